//! A broker in a container with many processors and little memory.

mod budgets;
mod crowd;
mod requests;

use records::batch::{BatchBuilder, Compression, NewRecord};

use crate::support::broker::{Broker, Options};
use crate::support::cgroup::Cgroup;
use crate::support::load::{create_topic, read};
use crate::support::wire::batch;
use crate::support::{eventually, load::LIMIT};

const MIB: usize = 1 << 20;

#[test]
#[ignore = "needs cgroups"]
fn eight_shards_with_512_mib_accept_more_records_than_fit_in_memory() {
    const PARTITIONS: i32 = 128;
    let cgroup = Cgroup::with_mib(512);
    let mut broker = Broker::start_with(cgroup.confine(Options::default().shards(8)));
    // The records have old timestamps, and a slow run lasts until retention looks at them.
    create_topic(&broker.bootstrap(), "t", PARTITIONS, &[("retention.ms", "-1")]);
    let (value, mut wire) = (vec![7; 50_000], broker.connect());
    wire.set_limit(LIMIT);
    // Write 4 MiB to each partition, which is how much each log would cache on a machine with plenty of memory.
    let records = batch(&[&value]);
    for _ in 0..84 {
        assert_eq!(wire.produce_to_all("t", PARTITIONS, &records), Some(PARTITIONS));
    }
    for partition in [0, 77] {
        assert_eq!(read(&broker.bootstrap(), "t", partition, 0, 84).len(), 84);
    }
    assert!(broker.is_running(), "it was killed");
}

#[test]
#[ignore = "needs cgroups"]
fn a_small_request_may_grow_to_more_than_the_memory_when_it_is_recompressed() {
    const PARTITIONS: i32 = 200;
    let cgroup = Cgroup::with_mib(128);
    let broker = Broker::start_with(cgroup.confine(Options::default().shards(2)));
    create_topic(&broker.bootstrap(), "t", PARTITIONS, &[("compression.type", "uncompressed")]);
    let (value, mut wire) = (vec![7; 1_000_000], broker.connect());
    wire.set_limit(LIMIT);
    let records = BatchBuilder::new(0).compression(Compression::Zstd).with(NewRecord::value(&value)).build();
    assert_eq!(wire.produce_to_all("t", PARTITIONS, &records.into()), Some(PARTITIONS));
}

#[test]
#[ignore = "needs cgroups"]
fn a_batch_may_not_grow_beyond_the_largest_request() {
    const MESSAGE_TOO_LARGE: i16 = 10;
    let cgroup = Cgroup::with_mib(256);
    let broker = Broker::start_with(cgroup.confine(Options::default().shards(2)));
    let configs = [("compression.type", "uncompressed"), ("max.message.bytes", "60000000")];
    create_topic(&broker.bootstrap(), "t", 1, &configs);
    let mut wire = broker.connect();
    let answers = [40 * MIB, MIB].map(|bytes| {
        let records = BatchBuilder::new(0).compression(Compression::Zstd).with(NewRecord::value(&vec![7; bytes]));
        wire.produce("t", 0, -1, records.build().into()).error_code
    });
    assert_eq!(answers, [MESSAGE_TOO_LARGE, 0]);
}

#[test]
#[ignore = "needs cgroups"]
fn shards_take_turns_with_batches_that_are_larger_than_their_share_of_the_memory() {
    let cgroup = Cgroup::with_mib(320);
    let broker = Broker::start_with(cgroup.confine(Options::default().shards(8)));
    create_topic(&broker.bootstrap(), "t", 1, &[("compression.type", "lz4")]);
    let value = vec![7; 60 * MIB];
    let records = BatchBuilder::new(0).compression(Compression::Zstd).with(NewRecord::value(&value)).build().into();
    std::thread::scope(|scope| {
        for mut wire in [(); 16].map(|()| broker.connect()) {
            wire.set_limit(LIMIT);
            let records = &records;
            scope.spawn(move || assert_eq!(wire.produce_to_all("t", 1, records), Some(1)));
        }
    });
}

#[test]
fn the_memory_of_an_empty_broker_is_linear_in_its_shards() {
    let broker = Broker::start_with(Options::default().shards(63));
    let mib = broker.resident_bytes() >> 20;
    assert!(mib < 63 * 4, "{mib} MiB");
}

#[test]
#[ignore = "needs huge pages"]
fn new_records_lie_on_huge_pages_and_the_heap_asks_for_none() {
    let broker = Broker::start_with(Options::default().shards(1));
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    let read = |file| std::fs::read_to_string(format!("/proc/{}/{file}", broker.pid().unwrap())).unwrap();
    let kib = |text: &str, name| -> Vec<usize> {
        text.lines().filter_map(|line| line.strip_prefix(name)?.trim().strip_suffix(" kB")?.parse().ok()).collect()
    };
    let (records, mut wire) = (batch(&[&vec![7; 200_000]]), broker.connect());
    eventually(LIMIT, "the pool has a huge page", || {
        assert_eq!(wire.produce_to_all("t", 1, &records), Some(1));
        (kib(&read("smaps_rollup"), "AnonHugePages:")[0] > 0).then_some(())
    });
    let mappings = read("smaps");
    let flags = mappings.lines().filter(|line| line.starts_with("VmFlags:"));
    let asking = kib(&mappings, "Size:").into_iter().zip(flags).filter(|(_, flags)| flags.contains(" hg"));
    let asking_kib: usize = asking.map(|(size, _)| size).sum();
    assert!(asking_kib <= 64 << 10, "{asking_kib} KiB ask for huge pages, which is more than the largest pool");
}

#[test]
fn the_request_memory_limit_follows_queued_max_request_bytes() {
    const SMALL_REQUESTS: f64 = (2 * 32 * MIB) as f64;
    let broker = Broker::start_with(Options::with(&["queued.max.request.bytes=20000000"]).shards(2));
    let is_limit = |series: &str| series.starts_with("chronik_memory_limit_bytes") && series.contains("\"requests\"");
    let limit = eventually(LIMIT, "both shards have shown it", || {
        let limit: f64 =
            broker.scrape().into_iter().filter(|(series, _)| is_limit(series)).map(|(_, bytes)| bytes).sum();
        (limit > SMALL_REQUESTS).then_some(limit - SMALL_REQUESTS)
    });
    assert!((19.9e6..=20e6).contains(&limit), "{limit}");
}
