//! Brokers with a thread that does not run, as when a hung device blocks it inside a system call. When a device blocks
//! a thread depends on the file system's journal, so these tests halt the thread itself.

use kafka_protocol::messages::MetadataRequest;

use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;

/// A thread of a broker that does not run until this is dropped.
struct Halted(libc::pid_t);

impl Halted {
    fn new(broker: &Broker, name: &str) -> Halted {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", broker.pid().expect("it runs"))).expect("it runs");
        let named = tasks.filter_map(|task| {
            let task = task.ok()?;
            let is_it = std::fs::read_to_string(task.path().join("comm")).ok()?.starts_with(name);
            task.file_name().to_str()?.parse().ok().filter(|_| is_it)
        });
        // An executor's blocking pool inherits its name, and starts later.
        let halted = Halted(named.min().expect("a thread of this name"));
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
