//! Imported logs and what deletes, moves or searches their records.

use harness::requests::{self, EARLIEST, EARLIEST_LOCAL, LATEST};

use super::*;
use crate::support::image::Image;
use crate::support::manual::Manual;
use crate::support::replicas::segment_files;
use crate::support::store::{Store, await_reported};
use crate::support::wire::{BROKER, SET, batch};

const STORAGE_ERROR: i16 = 56;

fn offset(wire: &mut Wire, topic: &str, timestamp: i64) -> i64 {
    let request = requests::list_offsets(topic, 0, timestamp);
    eventually(LIMIT, "the leader lists the offset", || {
        let found = wire.ask(&request, 8).topics.remove(0).partitions.remove(0);
        (found.error_code == 0).then_some(found.offset)
    })
}

/// Imports records at these offsets, each a second newer than the one before, and a gap after the last.
fn import_far_apart(wire: &mut Wire, target: Target, offsets: [i64; 3]) -> i64 {
    let batch = |(second, offset): (i64, i64)| {
        batch_at(offset, LONG_AGO_MS + 1000 * second).with(NewRecord::value(b"v")).build()
    };
    let end = offsets[2] + FAR;
    assert_eq!(wire.import(target, 0..end, &Vec::from_iter((0..).zip(offsets).map(batch))), (0, end));
    end
}

#[test]
fn long_gaps_are_read_searched_and_recovered_and_expire_after_the_promotion() {
    let mut broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let target = wire.create_target("t", 1, &[("retention.ms", "1"), ("retention.bytes", "1")]);
    let offsets = [FAR, FAR + 1, 3 * FAR];
    let end = import_far_apart(&mut wire, target, offsets);
    assert_eq!(wire.trim(target, FAR - 7), (0, FAR - 7));
    broker.kill();
    broker.launch();

    let mut wire = broker.connect();
    wire.create_topic_on("witness", &[1], &[("retention.ms", "1")]);
    assert_eq!(wire.produce("witness", 0, -1, batch(&[b"old"])).error_code, 0);
    eventually(LIMIT, "retention has run", || (offset(&mut wire, "witness", EARLIEST) == 1).then_some(()));
    let found = [EARLIEST, 0, LONG_AGO_MS + 1001, LONG_AGO_MS + 2001, LATEST].map(|it| offset(&mut wire, "t", it));
    assert_eq!(found, [FAR - 7, FAR, 3 * FAR, -1, end]);
    assert_eq!([FAR - 7, 2 * FAR, end - 1].map(|from| read(&broker, "t", from)), [&offsets[..], &offsets[2..], &[]]);

    assert_eq!(wire.promote(target), 0);
    eventually(LIMIT, "everything expires", || (offset(&mut wire, "t", EARLIEST) == end).then_some(()));
    assert_eq!(wire.produce("t", 0, -1, batch(&[b"new"])).base_offset, end);
}

#[test]
fn old_records_with_gaps_between_them_share_a_segment() {
    let broker = Broker::start_with(options(&[]));
    let mut wire = broker.connect();
    let target = wire.create_target("t", 1, &[]);
    for start in (0..100).step_by(10) {
        assert_eq!(wire.import(target, start..start + 10, &[record_at(start), record_at(start + 5)]).0, 0);
    }
    assert_eq!(segment_files(&broker.partition_dir("t", 0)).len(), 1);
}

#[test]
fn a_compacted_topic_is_compacted_and_trimmed_inside_a_batch() {
    let broker = Broker::start_with(options(&["log.cleaner.backoff.ms=50"]));
    let mut wire = broker.connect();
    let target = wire.create_target("t", 1, &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]);
    let keyed = |key: &'static [u8]| NewRecord { key: Some(key), ..NewRecord::value(b"value") };
    let batches = [
        batch_at(3, LONG_AGO_MS).with(keyed(b"a")).with(keyed(b"b")).with(keyed(b"c")).with(keyed(b"d")).build(),
        emptied(&marker_at(9, imported_producer(0), Abort)),
        batch_at(FAR, LONG_AGO_MS).with(keyed(b"c")).build(),
    ];
    assert_eq!(wire.import(target, 0..2 * FAR, &batches).0, 0);
    assert_eq!(wire.trim(target, 4), (0, 4));
    eventually(LIMIT, "the old value is removed", || (read(&broker, "t", 4) == [4, 6, FAR]).then_some(()));
    assert_eq!(offset(&mut wire, "t", EARLIEST), 4);
}

#[test]
fn a_tiered_topic_uploads_its_gaps_keeps_its_history_and_is_restored_as_an_ordinary_one() {
    let store = Store::directory();
    let start = || {
        let broker = Broker::start_with(store.attach(options(&["remote.log.manager.task.interval.ms=20"])));
        await_reported(&broker);
        broker
    };
    let mut broker = start();
    let mut wire = broker.connect();
    let target = wire.create_target("t", 1, &[("remote.storage.enable", "true"), ("retention.bytes", "1")]);
    let offsets = [FAR, FAR + 1, 3 * FAR];
    import_far_apart(&mut wire, target, offsets);
    eventually(LIMIT, "the records leave the disk", || {
        (offset(&mut wire, "t", EARLIEST_LOCAL) > 3 * FAR).then_some(())
    });
    assert_eq!(read(&broker, "t", 0), offsets);
    assert_eq!(offset(&mut wire, "t", LONG_AGO_MS + 1001), 3 * FAR);
    assert_eq!(wire.trim(target, FAR + 1), (0, FAR + 1));
    assert_eq!(read(&broker, "t", FAR + 1), offsets[1..]);
    broker.kill();

    let broker = start();
    let restored = Manual::open(&broker.bootstrap()).shell("chronik topic restore t --yes -b $BROKERS");
    assert!(restored.status.success(), "{}", restored.stderr);
    assert_eq!(broker.connect().produce("t", 0, -1, batch(&[b"new"])).error_code, 0);
}

#[test]
#[ignore = "needs mounts"]
fn a_disk_at_its_limit_refuses_imports_and_deletes_none() {
    let image = Image::mounted(128 << 20);
    let limit = ["log.dir.usage.max.percent=30", "log.dir.usage.policy=delete-oldest"];
    let broker = Broker::start_with(image.hold(options(&limit)));
    let mut wire = broker.connect();
    let (target, mut end) = (wire.create_target("t", 1, &[("segment.bytes", "1048576")]), 0);
    let mut grow = |wire: &mut Wire| {
        let batch = batch_at(end, LONG_AGO_MS).with(NewRecord::value(&[7; 200_000])).build();
        let (code, _) = wire.import(target, end..end + 1, &[batch]);
        end += i64::from(code == 0);
        code
    };
    eventually(2 * LIMIT, "the import is refused", || (grow(&mut wire) == STORAGE_ERROR).then_some(()));
    assert_eq!((broker.log_dir_metric("refusing", &broker.data_dir()), offset(&mut wire, "t", EARLIEST)), (1.0, 0));
    assert_eq!(wire.alter_config((BROKER, ""), SET, "log.dir.usage.max.percent", "99").0, 0);
    eventually(LIMIT, "the import goes on", || (grow(&mut wire) == 0).then_some(()));
}
