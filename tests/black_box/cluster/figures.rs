//! Measures how fast a replica is copied, and what a copy or a slow follower costs producers.
//!
//! The tests print their figures; `cargo xtask measure replicas` stores them.
//! `CHRONIK_COPY_MEGABYTES` is the replica's size.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::support::bad_disk::{BadDisk, Behaviour};
use crate::support::broker::Options;
use crate::support::clients::{program, succeed};
use crate::support::cluster::{Cluster, NODES};
use crate::support::load::create_topic;
use crate::support::wire::batch;
use crate::support::{latency, number_from_environment, temporary_folder};

#[test]
#[ignore = "measures for minutes: cargo xtask measure replicas"]
fn a_large_replica_is_copied_alone_and_beside_a_producer() {
    let megabytes = number_from_environment("CHRONIK_COPY_MEGABYTES").unwrap_or(5_000);
    let disk_mb_per_s = flushed_write_rate(megabytes);
    let cluster = Cluster::start();
    let (mut wire, megabyte) = (cluster[1].connect(), batch(&[[7; 10_000].as_slice(); 100]));
    wire.create_topic_on("large", &[1], &[("retention.ms", "-1")]);
    (0..megabytes).for_each(|_| assert_eq!(wire.produce("large", 0, -1, megabyte.clone()).error_code, 0));
    let copy_to = |node| {
        let begun = Instant::now();
        cluster.reassign(1, "large", 0, &[node]);
        cluster.await_reassigned_within(1, Duration::from_secs(3_600));
        f64::from(megabytes) / begun.elapsed().as_secs_f64()
    };
    let alone = copy_to(2);

    create_topic(&cluster.bootstrap(), "others", 3, &[]);
    let mut beside = 0.0;
    let (before, during) = latency::while_producing(&cluster.bootstrap(), "others", |waits| {
        (waits.p99_ms(), waits.p99_ms_during(|| beside = copy_to(3)))
    });
    let result = json!({
        "rate_ratio": alone / disk_mb_per_s,
        "p99_ratio": during / before,
        "mb_per_s": { "disk": disk_mb_per_s, "alone": alone, "beside_a_producer": beside },
        "p99_ms_before_and_during": [before, during],
    });
    println!("{}", json!({ "figures": result }));
}

/// MB/s of sequential direct writes with a flush at the end, on the brokers' disk.
fn flushed_write_rate(megabytes: u32) -> f64 {
    let (folder, mut fio) = (temporary_folder("disk-"), program("fio"));
    fio.args("--name=write --rw=write --bs=1m --iodepth=8 --ioengine=io_uring --direct=1 --end_fsync=1".split(' '));
    fio.args(["--output-format=json", &format!("--size={megabytes}m")]).current_dir(folder.path());
    let report: serde_json::Value = serde_json::from_str(&succeed(&mut fio)).expect("fio prints JSON");
    report["jobs"][0]["write"]["bw_bytes"].as_f64().expect("fio reports a rate") / 1e6
}

#[test]
#[ignore = "measures for minutes: cargo xtask measure replicas"]
fn one_follower_flushes_50_ms_later() {
    let disks = NODES.map(|_| BadDisk::mounted(512 << 20));
    let options = Options::with(&["replica.lag.slow.ms=20"]);
    let cluster = Cluster::in_folders(&disks.each_ref().map(BadDisk::path), &options).started();
    cluster[1].connect().create_topic_on("t", &NODES, &[]);
    let [healthy, at_first, later] = latency::while_producing(&cluster.bootstrap(), "t", |waits| {
        let healthy = waits.p99_ms();
        disks[2].set(Behaviour::IsSlow);
        [healthy, waits.p99_ms_during(|| std::thread::sleep(Duration::from_secs(10))), waits.p99_ms()]
    });
    let result =
        json!({ "p99_ratio": later / healthy, "p99_ms_healthy_at_first_and_later": [healthy, at_first, later] });
    println!("{}", json!({ "figures": result }));
}
