//! A broker without free file descriptors.

use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use kafka_protocol::messages::{ApiVersionsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::Compression;

use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::load::{LIMIT, create_topic};
use crate::support::pump::Pump;
use crate::support::wire::{PRODUCE_VERSION, Wire, batch, produce_to_all};

#[test]
fn without_free_descriptors_old_connections_are_served_and_new_ones_wait() {
    let broker = Broker::start();
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    let pump = Pump::start(&broker.bootstrap(), "t", 1, 3);
    pump.advance(100);
    let open = std::fs::read_dir(format!("/proc/{}/fd", broker.pid())).expect("it runs").count();
    let plenty = set_descriptors_max(&broker, open as u64 + 50);
    let crowd: Vec<Wire> = (0..200).map(|_| Wire::connect(&broker.bootstrap())).collect();
    std::thread::sleep(Duration::from_millis(200));
    pump.advance(2000);
    // Accepting a connection always fails now. The broker must not retry it in a busy loop.
    drop(pump);
    std::thread::sleep(Duration::from_millis(500));
    let used = broker.cpu_seconds();
    std::thread::sleep(Duration::from_secs(1));
    let used = broker.cpu_seconds() - used;
    assert!(used < 0.3, "{used} s of CPU in a second of refusing");
    set_descriptors_max(&broker, plenty);
    drop(crowd);
    eventually(LIMIT, "a new connection is served", || {
        let mut wire = Wire::connect(&broker.bootstrap());
        wire.set_limit(Duration::from_secs(1));
        wire.send(&ApiVersionsRequest::default(), 0);
        wire.receive_raw().ok()
    });
}

#[test]
fn idle_connections_leave_enough_descriptors_for_log_files() {
    let broker = Broker::start_with(Options { arguments: vec!["--shards=1".into()], ..Options::default() });
    create_topic(&broker.bootstrap(), "old", 1, &[]);
    let mut wire = Wire::connect(&broker.bootstrap());
    let send = |wire: &mut Wire, topic: &str, partitions: i32| {
        let request = produce_to_all(topic, partitions, &batch(&[b"a"], Compression::None));
        let answer = wire.ask(&request, PRODUCE_VERSION);
        let codes = answer.responses.iter().flat_map(|topic| &topic.partition_responses).map(|part| part.error_code);
        codes.filter(|code| *code == 0).count()
    };
    assert_eq!(send(&mut wire, "old", 1), 1);
    let plenty = set_descriptors_max(&broker, 300);
    // The broker handles connections in order. Once it has closed the last one, it has accepted or closed all others.
    let mut crowd: Vec<Wire> = (0..300).map(|_| Wire::connect(&broker.bootstrap())).collect();
    assert!(crowd.last_mut().is_some_and(Wire::is_closed));
    create_topic_on(&mut wire, "new", 40);
    eventually(LIMIT, "new logs are written to", || (send(&mut wire, "new", 40) == 40).then_some(()));
    let offline = broker.scrape().into_iter().filter(|(series, _)| series.starts_with("chronik_logs_offline"));
    assert_eq!(offline.map(|(_, count)| count).collect::<Vec<_>>(), [0.0]);
    assert!(broker.log().contains("RLIMIT_NOFILE is 300"), "{}", broker.log_tail());
    drop(crowd);
    set_descriptors_max(&broker, plenty);
}

/// Creates a topic over an existing connection, because a new one would be refused.
fn create_topic_on(wire: &mut Wire, name: &str, partitions: i32) {
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_num_partitions(partitions)
        .with_replication_factor(1);
    let created = wire.ask(&CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(25_000), 5);
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
}

/// Sets the soft limit for open descriptors of the broker's process. Returns the previous limit.
fn set_descriptors_max(broker: &Broker, soft: u64) -> u64 {
    let pid = i32::try_from(broker.pid()).expect("a pid fits");
    let mut old = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both structs live until the calls return; the pid belongs to our own child.
    unsafe {
        assert_eq!(libc::prlimit(pid, libc::RLIMIT_NOFILE, std::ptr::null(), &raw mut old), 0);
        let new = libc::rlimit { rlim_cur: soft, rlim_max: old.rlim_max };
        assert_eq!(libc::prlimit(pid, libc::RLIMIT_NOFILE, &raw const new, std::ptr::null_mut()), 0);
    }
    old.rlim_cur
}
