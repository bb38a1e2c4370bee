//! Brokers with a thread that does not run, as when a hung device blocks it inside a system call. When a device blocks
//! a thread depends on the file system's journal, so these tests halt the thread itself.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use harness::requests;
use kafka_protocol::messages::MetadataRequest;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::load::create_topic;
use crate::support::wire::{PRODUCE_VERSION, batch, encode, frame};

/// A thread of a broker that does not run until this is dropped.
struct Halted(libc::pid_t);

impl Halted {
    fn new(broker: &Broker, name: &str) -> Halted {
        let mut tasks = std::fs::read_dir(format!("/proc/{}/task", broker.pid().expect("it runs"))).expect("it runs");
        // The first thread with this name is the executor: the threads of its blocking pool have the same name, but the
        // kernel lists older threads first, even if thread ids have wrapped.
        let named = tasks.find_map(|task| {
            let task = task.ok()?;
            let is_it = std::fs::read_to_string(task.path().join("comm")).ok()?.starts_with(name);
            task.file_name().to_str()?.parse().ok().filter(|_| is_it)
        });
        let halted = Halted(named.expect("a thread of this name"));
        assert!(halted.trace(libc::PTRACE_SEIZE), "{}", std::io::Error::last_os_error());
        assert!(halted.trace(libc::PTRACE_INTERRUPT));
        // SAFETY: the status may be null.
        assert_eq!(unsafe { libc::waitpid(halted.0, std::ptr::null_mut(), libc::__WALL) }, halted.0);
        halted
    }

    fn trace(&self, request: libc::c_uint) -> bool {
        // SAFETY: the requests used here access no memory.
        unsafe { libc::ptrace(request, self.0, 0usize, 0usize) == 0 }
    }
}

impl Drop for Halted {
    fn drop(&mut self) {
        self.trace(libc::PTRACE_DETACH);
    }
}

/// Waits until the other brokers lead all partitions of the topic `t`, and take records for them.
fn await_replaced(cluster: &Cluster, victim: i32) {
    let other = 1 + victim % 3;
    let is_led = |partition| cluster.leader(other, "t", partition).is_some_and(|leader| leader != victim);
    eventually(LIMIT, "other brokers lead", || (0..3).all(is_led).then_some(()));
    (0..3).for_each(|partition| cluster.produce(other, "t", partition, -1, b"value"));
}

/// The partitions are idle, so no follower and no flush shows that the shard has stopped.
#[test]
fn other_brokers_lead_while_a_shard_is_blocked() {
    for is_controller in [false, true] {
        let mut cluster = Cluster::start();
        assert_eq!(cluster.create_topic(1, "t"), 0);
        cluster.await_alike(&NODES, 1);
        let controller = cluster.controller(&NODES);
        let victim = if is_controller { controller } else { 1 + controller % 3 };
        let halted = Halted::new(&cluster[victim], "shard-0");
        await_replaced(&cluster, victim);
        cluster[victim].await_logged("shard 0 is blocked");
        assert!(cluster[victim].connect().is_closed(), "new clients do not wait for it");
        drop(halted);
        cluster.await_in_sync(&NODES);
        assert!(cluster[victim].connect().try_ask(&MetadataRequest::default(), 12).is_some());
    }
}

#[test]
fn other_brokers_lead_while_the_metadata_core_is_blocked_too() {
    let mut cluster = Cluster::start();
    assert_eq!(cluster.create_topic(1, "t"), 0);
    cluster.await_alike(&NODES, 1);
    let victim = cluster.controller(&NODES);
    let threads = ["shard-0", "metadata"].map(|thread| Halted::new(&cluster[victim], thread));
    await_replaced(&cluster, victim);
    drop(threads);
    cluster.await_in_sync(&NODES);
}

/// Nothing but the requests' memory budget bounds the queue between two shards.
#[test]
fn produces_without_acks_do_not_pile_up_for_a_blocked_shard() {
    let broker = Broker::start_with(Options::default().shards(2));
    let mut stream = TcpStream::connect(broker.bootstrap()).expect("it listens");
    create_topic(&broker.bootstrap(), "t", 2, &[]);
    let records = batch(&[&vec![7; 500_000]]);
    assert_eq!(broker.connect().produce_to_all("t", 2, &records), Some(2));
    assert_eq!(broker.scrape()["chronik_cross_shard_calls_total"], 1.0);
    let request =
        |partition| frame(&encode(&requests::produce("t", partition, 0, records.clone()), PRODUCE_VERSION, 0));
    let megabyte = [request(0), request(1)].concat();
    // The first connection belongs to the first shard.
    let _halted = Halted::new(&broker, "shard-1");
    stream.set_write_timeout(Some(Duration::from_millis(500))).expect("it is not zero");
    assert!((0..200).any(|_| stream.write_all(&megabyte).is_err()), "the broker has read everything");
}

#[test]
fn more_requests_than_the_controller_can_take_cost_no_broker_its_leaderships() {
    let mut cluster = Cluster::build(&[1, 1, 1], |_| Options::default()).started();
    create_topic(&cluster.bootstrap(), "t", 3, &[]);
    let forwarding = cluster.controller(&NODES) % 3 + 1;
    let epochs = || Vec::from_iter(cluster.metadata(forwarding).topics[0].partitions.iter().map(|it| it.leader_epoch));
    let before = epochs();
    let request = requests::create_partitions("t", 10_000).with_validate_only(true);
    runtime::raise_limits();
    let mut wires = Vec::from_iter((0..1_100).map(|_| cluster[forwarding].connect()));
    for wire in &mut wires {
        wire.set_limit(crate::support::load::LIMIT);
        wire.send_raw(&frame(&encode(&request, 1, 0)).repeat(2)).expect("it is open");
    }
    wires.iter_mut().for_each(|wire| drop(wire.receive_raw().expect("it is answered")));
    assert_eq!(epochs(), before);
}
