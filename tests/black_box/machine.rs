//! Tests that a broker runs where io_uring is forbidden. With io_uring, it must not show as iowait, lock buffers, or
//! run the kernel's workers on other processors than its blocking pool.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::support::broker::{Broker, Options, cli};
use crate::support::clients::{run, succeed};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::load::{LIMIT, Record, create_topic, produce};
use crate::support::pump::Pump;

const SLOWER_MODE_MESSAGE: &str = "the slower mode without io_uring, because";

fn without_io_uring() -> Options {
    Options { confinement: Some(project::io_uring::forbid), ..Options::default() }
}

/// Reads `/proc/PID/task/TID/FILE` for each of the broker's threads whose name begins with `prefix`.
fn read_thread_files(broker: &Broker, prefix: &str, file: &str) -> Vec<String> {
    let threads = fs::read_dir(format!("/proc/{}/task", broker.pid().expect("it runs"))).expect("it runs").flatten();
    let read = |thread: &fs::DirEntry, file| fs::read_to_string(thread.path().join(file)).ok();
    let named = threads.filter(|thread| read(thread, "comm").is_some_and(|name| name.starts_with(prefix)));
    named.filter_map(|thread| read(&thread, file)).collect()
}

fn status_field(status: &str, name: &str) -> String {
    status.lines().find_map(|line| line.strip_prefix(name)).expect(name).trim().to_owned()
}

#[test]
fn a_cluster_without_io_uring_says_so_and_keeps_every_acknowledged_record_through_kills() {
    const PARTITIONS: usize = 12;
    let mut cluster = Cluster::build(&[4, 4, 4], |_| without_io_uring()).started();
    create_topic(&cluster.bootstrap(), "t", PARTITIONS as i32, &[("segment.bytes", "1048576")]);
    let mut pump = Pump::start(&cluster.bootstrap(), "t", PARTITIONS, 1);
    for killed in [&[2][..], &[1, 2, 3]] {
        pump.advance(1_000);
        cluster.kill(killed);
        cluster.launch(killed);
        pump.advance(1);
        pump.audit();
    }
    let ends = pump.finish();
    cluster.await_in_sync(&[1, 2, 3]);
    cluster[1].await_logged(SLOWER_MODE_MESSAGE);
    eventually(LIMIT, "health passes, and names the mode of each broker", || {
        let health = run(Command::new(cli()).args(["health", "-b", &cluster.bootstrap()]), b"", LIMIT);
        (health.status.success() && health.stdout.matches(SLOWER_MODE_MESSAGE).count() == 3).then_some(())
    });
    cluster.finish_alike(&[("t", ends)]);
}

#[test]
fn a_broker_that_requires_io_uring_refuses_to_start_without_it() {
    let mut broker = Broker::new(without_io_uring().arguments(&["--io-uring", "required"]));
    broker.launch_only();
    assert!(!broker.wait(LIMIT).success() && broker.log().contains("io-uring is required"), "{}", broker.log());
}

#[test]
fn a_check_without_io_uring_only_warns_and_its_script_is_valid() {
    let options = Options { command: vec!["check".into()], ..without_io_uring() };
    let broker = Broker::new(options.arguments(&["--no-disk-test", "--script"]));
    let script = succeed(&mut broker.next_command());
    assert!(script.contains(SLOWER_MODE_MESSAGE), "{script}");
    assert!(run(Command::new("sh").arg("-n"), script.as_bytes(), LIMIT).status.success(), "{script}");
}

#[test]
#[ignore = "needs io_uring"]
fn an_idle_broker_neither_counts_as_iowait_nor_locks_buffers() {
    const NO_IOWAIT: u64 = 1 << 7;
    let broker = Broker::start_with(Options::default().shards(8).arguments(&["--io-uring", "required"]));
    create_topic(&broker.bootstrap(), "t", 8, &[]);
    // The file `syscall` has the number of the thread's current system call, and then its arguments.
    let sleeps_idly = |call: &&String| match call.split(' ').collect::<Vec<_>>()[..] {
        [number, _, _, _, flags, ..] if number == libc::SYS_io_uring_enter.to_string() => {
            u64::from_str_radix(&flags[2..], 16).expect("it is hexadecimal") & NO_IOWAIT != 0
        }
        [number, ..] => number == libc::SYS_ppoll.to_string(),
        [] => false,
    };
    eventually(LIMIT, "all shards sleep without iowait", || {
        (read_thread_files(&broker, "shard-", "syscall").iter().filter(sleeps_idly).count() == 8).then_some(())
    });
    assert_eq!(status_field(&read_thread_files(&broker, "shard-", "status")[0], "VmPin:"), "0 kB");
}

#[test]
#[ignore = "needs io_uring"]
fn the_kernels_workers_run_where_the_blocking_pool_does() {
    let broker = Broker::start_with(Options::default().shards(1).arguments(&["--pin", "--io-uring", "required"]));
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    let processors = |prefix: &str| -> BTreeSet<String> {
        read_thread_files(&broker, prefix, "status")
            .iter()
            .map(|status| status_field(status, "Cpus_allowed_list:"))
            .collect()
    };
    // The executor and its blocking pool have the same thread name. The executor is listed first, and the pool last.
    let threads = read_thread_files(&broker, "shard-0", "status");
    let workers = format!("iou-wrk-{}", status_field(&threads[0], "Pid:"));
    let of_pool = BTreeSet::from([status_field(&threads[threads.len() - 1], "Cpus_allowed_list:")]);
    eventually(LIMIT, "the shard has workers, and they have the pool's processors", || {
        produce(&broker.bootstrap(), "t", 0, &[], &[Record::of("x".repeat(500_000))]);
        (processors(&workers) == of_pool).then_some(())
    });
}
