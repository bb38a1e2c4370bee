//! A disk that is full, gone, slow or unreadable.

use std::time::Duration;

use harness::requests;
use kafka_protocol::messages::{ApiVersionsRequest, ProduceRequest};

use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::image::{Image, fill_up};
use crate::support::load::{
    LIMIT, Record, create_topic, delete_topic, offsets, produce, read, read_all, reader, try_produce,
};
use crate::support::pump::Pump;
use crate::support::wire::{PRODUCE_VERSION, Wire, batch};

const MIB: u64 = 1 << 20;

#[test]
#[ignore = "needs mounts"]
fn a_full_disk_refuses_writes_serves_reads_and_goes_on_when_there_is_space() {
    let image = Image::mounted(192 * MIB);
    let ballast = image.path().join("ballast");
    let mut broker = Broker::start_with(image.hold(Options::default()));
    create_topic(&broker.bootstrap(), "t", 1, &[("segment.bytes", "4194304")]);
    let fill = std::fs::File::create(&ballast).expect("a file");
    use std::os::unix::fs::FileExt;
    for at in 0..64 {
        fill.write_all_at(&vec![1; MIB as usize], at * MIB).expect("there is space");
    }
    fill.sync_all().expect("there is space");
    let megabyte: Vec<Record> = (0..10).map(|n| Record::of(vec![n; 100_000])).collect();
    let quick = [("message.timeout.ms", "3000"), ("batch.num.messages", "1")];
    let mut kept: Vec<Vec<u8>> = Vec::new();
    let refused = eventually(LIMIT * 2, "the disk is full", || {
        let outcomes = try_produce(&broker.bootstrap(), "t", 0, &quick, &megabyte);
        keep(&mut kept, &outcomes, &megabyte);
        outcomes.into_iter().find_map(Result::err)
    });
    println!("full after {} records: {refused}", kept.len());
    assert_holds(&broker, &kept);
    // Metadata and connections do not need the disk.
    assert_eq!(offsets(&broker.bootstrap(), "t", 0).0, 0);
    std::fs::remove_file(&ballast).expect("ours");
    drop(fill);
    eventually(LIMIT * 2, "there is space again", || {
        let outcomes = try_produce(&broker.bootstrap(), "t", 0, &quick, &megabyte);
        keep(&mut kept, &outcomes, &megabyte);
        outcomes.iter().all(Result::is_ok).then_some(())
    });
    broker.kill();
    broker.launch();
    assert_holds(&broker, &kept);
    broker.stop(LIMIT);
}

#[test]
#[ignore = "needs mounts"]
fn a_broker_killed_on_a_full_disk_serves_reads_and_appends_after_a_topic_deletion() {
    let image = Image::mounted(192 * MIB);
    let mut broker = Broker::start_with(image.hold(Options::with(&["log.retention.check.interval.ms=1000"])));
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    create_topic(&broker.bootstrap(), "unwanted", 1, &[]);
    let megabyte: Vec<Record> = (0..10).map(|n| Record::of(vec![n; 100_000])).collect();
    let quick = [("message.timeout.ms", "3000"), ("batch.num.messages", "1")];
    let mut kept: Vec<Vec<u8>> = Vec::new();
    for _ in 0..32 {
        produce(&broker.bootstrap(), "unwanted", 0, &[], &megabyte);
        keep(&mut kept, &try_produce(&broker.bootstrap(), "t", 0, &quick, &megabyte), &megabyte);
    }
    fill_up(&image.path().join("ballast"));
    let refused = |broker: &Broker, kept: &mut Vec<Vec<u8>>| {
        let outcomes = try_produce(&broker.bootstrap(), "t", 0, &quick, &megabyte);
        keep(kept, &outcomes, &megabyte);
        outcomes.into_iter().find_map(Result::err)
    };
    eventually(LIMIT * 2, "the disk is full", || refused(&broker, &mut kept));
    // Starts twice, because the first start may leave unfinished work to the second.
    for _ in 0..2 {
        broker.kill();
        fill_up(&image.path().join("more ballast"));
        broker.launch();
        assert_holds(&broker, &kept);
        eventually(LIMIT * 2, "nothing more is taken", || refused(&broker, &mut kept));
    }
    assert!(broker.log().contains("the disk is full"), "it was full");
    delete_topic(&broker.bootstrap(), "unwanted");
    eventually(LIMIT * 2, "there is space again", || refused(&broker, &mut kept).is_none().then_some(()));
    broker.kill();
    broker.launch();
    assert_holds(&broker, &kept);
    broker.stop(LIMIT);
}

/// Stores each acknowledged record in `kept` at its offset. A failed record may be in the log too, if only its response
/// was lost.
fn keep(kept: &mut Vec<Vec<u8>>, outcomes: &[Result<i64, rdkafka::error::KafkaError>], records: &[Record]) {
    for (outcome, record) in outcomes.iter().zip(records) {
        if let Ok(offset) = outcome {
            let offset = usize::try_from(*offset).expect("not negative");
            kept.resize(kept.len().max(offset + 1), Vec::new());
            kept[offset] = record.value.clone().expect("it has one");
        }
    }
}

fn assert_holds(broker: &Broker, kept: &[Vec<u8>]) {
    let found = read_all(&broker.bootstrap(), "t", 0);
    assert!(found.len() >= kept.len(), "{} of {}", found.len(), kept.len());
    for (offset, (found, kept)) in found.iter().zip(kept).enumerate() {
        assert!(kept.is_empty() || found.value.as_ref() == Some(kept), "offset {offset}");
    }
}

#[test]
#[ignore = "needs mounts"]
fn a_failed_disk_is_logged_and_loses_no_acknowledged_record() {
    let image = Image::mounted(256 * MIB);
    let mut broker = Broker::start_with(image.hold(Options::default()));
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    let small: Vec<Record> = (0..500).map(|n| Record::of(format!("{n}"))).collect();
    let mut kept = Vec::new();
    let patient = [("message.timeout.ms", "30000"), ("linger.ms", "0")];
    keep(&mut kept, &try_produce(&broker.bootstrap(), "t", 0, &patient, &small), &small);
    assert_eq!(kept.len(), 500);
    image.shut_down();
    let after = try_produce(&broker.bootstrap(), "t", 0, &[("message.timeout.ms", "3000")], &[Record::of("lost")]);
    assert!(after[0].is_err(), "acknowledged though nothing can be written");
    // A failed write takes one log offline, and a failed flush ends the process. Here either may happen first, and both
    // are logged.
    eventually(LIMIT, "it says what has failed", || {
        let log = broker.log();
        (log.contains("Input/output error") || log.contains("os error 5") || log.contains("EIO")).then_some(())
    });
    broker.kill_if_running();
    image.remount();
    broker.launch();
    assert_holds(&broker, &kept);
    broker.stop(LIMIT);
}

#[test]
#[ignore = "needs mounts"]
fn a_stalled_disk_delays_only_produce_requests() {
    let image = Image::mounted(256 * MIB);
    let mut broker = Broker::start_with(image.hold(Options::default()));
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 2, &[]);
    // A file system writes everything before it is frozen, which takes long on a busy machine. The client's requests
    // must not time out meanwhile: a batch that timed out would be acknowledged after the next one.
    let patient = [("request.timeout.ms", "60000")];
    let pump = Pump::start_with(&bootstrap, "t", &[0; 2], 4, &patient);
    pump.advance(1000);
    let acknowledged = pump.acknowledged_each()[0];
    let stall = image.stall();
    eventually(LIMIT, "nothing is acknowledged", || {
        let before = pump.acknowledged();
        std::thread::sleep(Duration::from_millis(300));
        (pump.acknowledged() == before).then_some(())
    });
    let before = pump.acknowledged();
    // Neither of these requests writes anything.
    assert_eq!(offsets(&bootstrap, "t", 0).0, 0);
    read(&bootstrap, "t", 0, (acknowledged - 100).max(0), acknowledged);
    assert_eq!(pump.acknowledged(), before, "acknowledged while nothing could be flushed");
    drop(stall);
    pump.advance(1000);
    pump.finish();
    broker.stop(LIMIT);
}

#[test]
#[ignore = "needs mounts"]
fn a_broker_stopped_during_a_disk_stall_closes_its_connections_without_the_disk() {
    let image = Image::mounted(256 * MIB);
    let mut broker = Broker::start_with(image.hold(Options::default()));
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    let mut wire = broker.connect();
    let produce = requests::produce("t", 0, -1, batch(&[b"x"]));
    assert_eq!(wire.ask(&produce, PRODUCE_VERSION).responses[0].partition_responses[0].error_code, 0);
    let stall = image.stall();
    wire.set_limit(Duration::from_millis(300));
    // Send requests until one gets no response, which shows that the disk has stalled.
    let is_answered = |wire: &mut Wire| {
        wire.send(&produce, PRODUCE_VERSION);
        wire.receive_raw().is_ok()
    };
    while is_answered(&mut wire) {}
    broker.signal(libc::SIGTERM);
    wire.set_limit(LIMIT);
    assert!(wire.is_closed());
    assert!(!broker.log().contains("the stop took too long"), "only the end of the process closed the connection");
    drop(stall);
    // The exit status may be an error, if the disk stalled for too long, so it is not checked.
    broker.wait(LIMIT);
}

#[test]
#[ignore = "needs mounts"]
fn produce_requests_that_fill_the_memory_do_not_block_metadata_requests() {
    let image = Image::mounted(1024 * MIB);
    let mut broker = Broker::start_with(image.hold(Options::default().shards(1)));
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 1, &[]);
    // Large requests would wait in their sockets. These few bytes pass, and each request takes a page of memory.
    let produce = requests::produce("t", 0, -1, batch(&[b"x"]));
    std::thread::scope(|scope| {
        let stall = image.stall();
        for _ in 0..80 {
            scope.spawn(|| {
                let mut wire = Wire::connect(&bootstrap);
                wire.set_limit(LIMIT);
                let sent: Vec<i32> = (0..400).map(|_| wire.send(&produce, PRODUCE_VERSION)).collect();
                for id in sent {
                    let answer = wire.receive::<ProduceRequest>(PRODUCE_VERSION, id);
                    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
                }
            });
        }
        // The budget that pipelined requests share. Further ones wait for it.
        let shared = (112 * MIB) as f64;
        eventually(LIMIT, "produces hold all that they may", || (broker.request_bytes() >= shared).then_some(()));
        for _ in 0..5 {
            let mut wire = Wire::connect(&bootstrap);
            assert_eq!(wire.ask(&ApiVersionsRequest::default(), 0).error_code, 0);
            assert_eq!(wire.ask(&requests::metadata_of_all_topics(), 9).topics.len(), 1);
        }
        assert!(broker.request_bytes() < shared + (4 * MIB) as f64, "the other 13 MiB of requests wait");
        drop(stall);
    });
    broker.stop(LIMIT);
}

#[test]
#[ignore = "needs mounts"]
fn an_unreadable_log_is_logged_and_the_broker_continues() {
    let image = Image::mounted(256 * MIB);
    let options = Options::default().arguments(&["--log-level", "info,chronik::server=debug"]);
    let mut broker = Broker::start_with(image.hold(options));
    let bootstrap = broker.bootstrap();
    create_topic(&bootstrap, "t", 1, &[]);
    let records: Vec<Record> = (0..20).map(|n| Record::of(vec![n; 1000])).collect();
    produce(&bootstrap, "t", 0, &[], &records);
    // When a consumer first asks for its group's coordinator, the broker creates the topic for committed offsets. That
    // must happen before the disk is gone.
    let first = reader(&bootstrap, "t", 0, 0);
    eventually(LIMIT, "committed offsets have a topic", || {
        let _ = first.poll(Duration::from_millis(10));
        broker.log().contains("topic __consumer_offsets is created").then_some(())
    });
    drop(first);
    // The restart removes the records from memory, so that a consumer's fetch must read the disk. Once startup is
    // complete, the broker has nothing left to write, so only reads fail.
    assert!(broker.stop(LIMIT).success());
    let starts = |broker: &Broker| broker.log().matches("epoch journals of earlier runs").count();
    let before = starts(&broker);
    broker.launch();
    eventually(LIMIT, "its start is over", || (starts(&broker) > before).then_some(()));
    image.shut_down();
    let reader = reader(&bootstrap, "t", 0, 0);
    let lost = reader.poll(Duration::from_secs(3));
    assert!(!matches!(lost, Some(Ok(_))), "read from a disk that is gone");
    eventually(LIMIT, "it says what cannot be read", || {
        let log = broker.log();
        (log.contains("t-0 cannot be read") && log.contains("os error 5")).then_some(())
    });
    assert_eq!(offsets(&bootstrap, "t", 0), (0, 20), "it goes on");
    broker.kill();
}
