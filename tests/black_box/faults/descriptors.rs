//! A broker without free file descriptors.

use std::time::Duration;

use kafka_protocol::messages::ApiVersionsRequest;

use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::load::{LIMIT, create_topic};
use crate::support::pump::Pump;
use crate::support::wire::{Wire, batch};

#[test]
fn without_free_descriptors_old_connections_are_served_and_new_ones_wait() {
    let broker = Broker::start();
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    let pump = Pump::start(&broker.bootstrap(), "t", 1, 3);
    pump.advance(100);
    let open = broker.descriptors().expect("it runs").len();
    let plenty = set_descriptors_max(&broker, open as u64 + 50);
    let crowd: Vec<Wire> = (0..200).map(|_| broker.connect()).collect();
    std::thread::sleep(Duration::from_millis(200));
    pump.advance(2000);
    // Accepting a connection always fails now. The broker must not retry it in a busy loop.
    drop(pump);
    std::thread::sleep(Duration::from_millis(500));
    let ((), used) = broker.cpu_seconds_during(|| std::thread::sleep(Duration::from_secs(1)));
    assert!(used < 0.3, "{used} s of CPU in a second of refusing");
    set_descriptors_max(&broker, plenty);
    drop(crowd);
    eventually(LIMIT, "a new connection is served", || {
        let mut wire = broker.connect();
        wire.set_limit(Duration::from_secs(1));
        wire.send(&ApiVersionsRequest::default(), 0);
        wire.receive_raw().ok()
    });
}

#[test]
fn idle_connections_leave_enough_descriptors_for_log_files() {
    let broker = Broker::start_with(Options::default().shards(1));
    create_topic(&broker.bootstrap(), "old", 1, &[]);
    let mut wire = broker.connect();
    let send = |wire: &mut Wire, topic, count| wire.produce_to_all(topic, count, &batch(&[b"a"])).expect("a response");
    assert_eq!(send(&mut wire, "old", 1), 1);
    let plenty = set_descriptors_max(&broker, 300);
    // The broker handles connections in order. Once it has closed the last one, it has accepted or closed all others.
    let mut crowd: Vec<Wire> = (0..300).map(|_| broker.connect()).collect();
    assert!(crowd.last_mut().is_some_and(Wire::is_closed));
    // A new connection would be refused.
    assert_eq!(wire.create_topic("new", 40, 1).error_code, 0);
    eventually(LIMIT, "new logs are written to", || (send(&mut wire, "new", 40) == 40).then_some(()));
    let offline = broker.scrape().into_iter().filter(|(series, _)| series.starts_with("chronik_logs_offline"));
    assert_eq!(offline.map(|(_, count)| count).collect::<Vec<_>>(), [0.0]);
    assert!(broker.log().contains("RLIMIT_NOFILE is 300"), "{}", broker.log_tail());
    drop(crowd);
    set_descriptors_max(&broker, plenty);
}

#[test]
fn more_partitions_than_descriptors_take_records() {
    let broker = Broker::start_with(Options::default().shards(1).launcher(&["prlimit", "--nofile=300"]));
    create_topic(&broker.bootstrap(), "t", 350, &[]);
    assert_eq!(broker.connect().produce_to_all("t", 350, &batch(&[b"a"])).expect("a response"), 350);
    assert!(!broker.log().contains("Too many open files"), "{}", broker.log_tail());
}

/// Sets the soft limit for open descriptors of the broker's process. Returns the previous limit.
fn set_descriptors_max(broker: &Broker, soft: u64) -> u64 {
    let pid = i32::try_from(broker.pid().expect("it runs")).expect("a pid fits");
    let mut old = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both structs live until the calls return; the pid belongs to our own child.
    unsafe {
        assert_eq!(libc::prlimit(pid, libc::RLIMIT_NOFILE, std::ptr::null(), &raw mut old), 0);
        let new = libc::rlimit { rlim_cur: soft, rlim_max: old.rlim_max };
        assert_eq!(libc::prlimit(pid, libc::RLIMIT_NOFILE, &raw const new, std::ptr::null_mut()), 0);
    }
    old.rlim_cur
}
