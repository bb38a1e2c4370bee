//! confluent-kafka's share consumers work through a topic while they and the brokers are killed, and partitions move.
//!
//! `CHRONIK_CRASH_ROUNDS` sets the number of faults; `CHRONIK_CRASH_SEED` repeats their choice.

use std::collections::BTreeSet;

use harness::process::Process;
use rand::Rng;

use crate::support::broker::Options;
use crate::support::clients::python_command;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::manual::Manual;
use crate::support::{eventually, number_from_environment, random_from_environment, temporary_folder};

const PARTITIONS: i32 = 4;
/// For each partition and round.
const RECORDS: i64 = 500;
const DELIVERY_LIMIT: i64 = 5;

#[test]
#[ignore = "needs cargo xtask tools"]
fn every_record_is_delivered_and_none_is_finished_twice() {
    let rounds: u32 = number_from_environment("CHRONIK_CRASH_ROUNDS").unwrap_or(3);
    let (mut random, folder) = (random_from_environment("CHRONIK_CRASH_SEED"), temporary_folder("workers-"));
    // A killed member keeps its partitions until its session ends.
    let options = Options::with(&[
        "offsets.topic.num.partitions=2",
        "group.share.min.session.timeout.ms=3000",
        "group.share.session.timeout.ms=3000",
        "group.share.min.heartbeat.interval.ms=500",
        "group.share.heartbeat.interval.ms=500",
    ]);
    let mut cluster = Cluster::build(&[2, 2, 3], |_| options.clone()).started();
    let (bootstrap, shell) = (cluster.bootstrap(), Manual::open(&cluster.bootstrap()));
    let run = |line: &str| {
        let output = shell.shell(&format!("chronik -b $BROKERS {line}"));
        assert!(output.status.success(), "{line}: {}", output.stderr);
        output.stdout
    };
    run(&format!("topic create jobs -p {PARTITIONS}"));
    run("group config workers --set share.auto.offset.reset=earliest");
    let start = |number: usize| {
        let command = python_command("share_worker.py", &[&bootstrap, "jobs", "workers"]);
        let mut worker = Process::new(command, folder.path().join(number.to_string())).expect("a log");
        worker.start().expect("it runs");
        worker
    };
    let (mut workers, mut killed) = (Vec::from_iter((0..5).map(start)), Vec::new());
    for round in 0..rounds {
        let told = |workers: &[Process]| workers.iter().map(|it| it.log().len()).sum::<usize>();
        let before = told(&workers);
        (0..PARTITIONS).for_each(|index| _ = run(&format!("produce jobs -p {index} < <(seq {RECORDS})")));
        eventually(LIMIT, "the members work", || (told(&workers) > before).then_some(()));
        let (node, index) = (random.random_range(1..=3), random.random_range(0..PARTITIONS));
        match round % 3 {
            0 => {
                cluster.kill(&[node]);
                cluster.launch(&[node]);
            }
            1 => {
                workers.push(start(workers.len() + killed.len()));
                let mut victim = workers.remove(0);
                assert!(victim.is_running(), "{}", victim.log_tail());
                victim.kill_if_running();
                killed.push(victim);
            }
            _ => _ = run(&format!("partition move jobs-{index} --to {node},{} --yes", node % 3 + 1)),
        }
    }
    eventually(2 * LIMIT, "all records are finished", || {
        (serde_json::from_str::<serde_json::Value>(&run("group describe workers --json")).unwrap()["lag"] == 0)
            .then_some(())
    });

    let (mut delivered, mut finished) = (BTreeSet::new(), BTreeSet::new());
    for line in String::from_iter(workers.iter().chain(&killed).map(Process::log)).lines() {
        let [word, index, offset, count, "."] = Vec::from_iter(line.split(' '))[..] else { continue };
        let [index, offset, count] = [index, offset, count].map(|it| it.parse::<i64>().unwrap());
        assert!((1..=DELIVERY_LIMIT).contains(&count), "{line}");
        assert!(word != "finished" || finished.insert((index, offset)), "a second time: {line}");
        delivered.insert((index, offset));
    }
    assert_eq!(delivered.len() as i64, i64::from(rounds) * i64::from(PARTITIONS) * RECORDS);
    assert!(finished.len() > delivered.len() / 2, "only {} were confirmed", finished.len());
    println!("{} records delivered, {} confirmed as finished", delivered.len(), finished.len());
}
