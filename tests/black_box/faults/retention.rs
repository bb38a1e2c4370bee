//! Deleting old records and topics frees their space, on a full disk and soon after a start.

use std::time::Duration;

use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::image::Image;
use crate::support::load::{LIMIT, Record, create_topic, delete_topic, offsets, produce, try_produce};
use crate::support::wire::{SET, TOPIC};

const MIB: u64 = 1 << 20;

fn megabyte() -> Vec<Record> {
    (0..10).map(|n| Record::of(vec![n; 100_000])).collect()
}

#[test]
#[ignore = "needs mounts"]
fn a_full_disk_accepts_records_again_after_retention_deletes_segments() {
    let image = Image::mounted(192 * MIB);
    let mut broker = Broker::start_with(image.hold(Options::with(&["log.retention.check.interval.ms=1000"])));
    create_topic(&broker.bootstrap(), "t", 1, &[("segment.bytes", "4194304")]);
    std::fs::write(image.path().join("ballast"), vec![1; 96 * MIB as usize]).expect("there is space");
    let quick = [("message.timeout.ms", "3000"), ("batch.num.messages", "1")];
    let is_taken = || try_produce(&broker.bootstrap(), "t", 0, &quick, &megabyte()).iter().all(Result::is_ok);
    eventually(LIMIT * 4, "the disk is full", || {
        is_taken();
        broker.log().contains("t-0 takes no records until there is space").then_some(())
    });
    let (start, end) = offsets(&broker.bootstrap(), "t", 0);
    assert_eq!(start, 0);
    assert_eq!(broker.connect().alter_config((TOPIC, "t"), SET, "retention.bytes", "8388608").0, 0);
    eventually(LIMIT * 2, "records are taken again", || is_taken().then_some(()));
    let (start, _) = offsets(&broker.bootstrap(), "t", 0);
    assert!(start > 0 && start <= end, "{start}: what was deleted had been there when the disk was full, {end}");
    broker.stop(LIMIT);
}

#[test]
fn a_broker_deletes_old_data_soon_after_its_start_and_logs_it() {
    // By default, the broker looks for old data every five minutes. This test does not wait that long after the
    // restart.
    let mut broker = Broker::start_with(Options::with(&["delete.topic.undo.ms=5000"]));
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "large", 1, &[("segment.bytes", "1048576"), ("retention.bytes", "1048576")]);
    create_topic(&bootstrap, "deleted", 1, &[]);
    for _ in 0..5 {
        produce(&bootstrap, "large", 0, &[], &megabyte());
    }
    produce(&bootstrap, "deleted", 0, &[], &megabyte());
    delete_topic(&bootstrap, "deleted");
    assert!(broker.stop(LIMIT).success());
    for line in ["topic deleted is created, partitions: 1", "topic deleted is deleted"] {
        assert_eq!(broker.log().matches(line).count(), 1, "{line}");
    }
    broker.launch();
    let partitions = broker.data_dir().join("partitions");
    eventually(Duration::from_secs(90), "both have gone", || {
        let names = std::fs::read_dir(&partitions).expect("it is there").flatten();
        let is_left = names.map(|entry| entry.file_name()).any(|name| name.to_string_lossy().starts_with("deleted"));
        (!is_left && offsets(&bootstrap, "large", 0).0 > 0).then_some(())
    });
    broker.await_logged("of topic large: its partitions were larger");
    broker.stop(LIMIT);
}
