//! chronik-bench against our brokers, for what librdkafka's mock cluster lacks: sessions, configs and deletions.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use extensions::DELETED_TAG;
use extensions::deleted::DeletedTopic;
use harness::broker::Options;
use harness::cluster::Cluster;
use harness::requests;
use harness::wire::Wire;
use kafka_protocol::messages::ListGroupsRequest;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

struct Rig {
    cluster: Cluster,
    folder: TempDir,
}

impl Rig {
    fn new(first_port: u16, nodes: u16) -> Self {
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("the rig works");
        let port = crate::free_ports(first_port, nodes);
        let cluster = Cluster::chronik(&crate::server(), folder.path(), port, nodes, |_| Options::default().shards(2));
        Self { cluster: cluster.expect("the rig works"), folder }
    }

    fn start(&self, arguments: &str) -> Child {
        let mut bench = Command::new(crate::BENCH);
        bench
            .args(["-b", &self.cluster.bootstrap(), "--json", "-", "--warm-up", "0s"])
            .args(arguments.split_whitespace());
        bench
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the rig works")
    }

    fn run(&self, arguments: &str) -> Result<Vec<Value>, String> {
        outcome(self.start(arguments))
    }

    /// The topics that can be undeleted, and so still have their space.
    fn deleted_topics(&self) -> Vec<String> {
        let mut wire = Wire::greet(&self.cluster.bootstrap(), "test").expect("the rig works");
        let response = wire.call(&requests::describe_cluster_extension(DELETED_TAG, Vec::new()), 0);
        let list = &response.expect("the rig works").unknown_tagged_fields[&DELETED_TAG];
        serde_json::from_slice::<Vec<DeletedTopic>>(list)
            .expect("the rig works")
            .into_iter()
            .map(|it| it.name)
            .collect()
    }

    fn topics(&self) -> Vec<String> {
        let mut wire = Wire::greet(&self.cluster.bootstrap(), "test").expect("the rig works");
        let topics = wire.call(&requests::metadata_of_all_topics(), 9).expect("the rig works").topics;
        topics.into_iter().filter(|it| !it.is_internal).map(|it| it.name.expect("the rig works").to_string()).collect()
    }
}

/// Waits for chronik-bench to exit. Returns the JSON line of each run if it succeeded, and otherwise its standard
/// error.
fn outcome(bench: Child) -> Result<Vec<Value>, String> {
    let output = bench.wait_with_output().expect("the rig works");
    let runs =
        output.stdout.lines().map(|line| serde_json::from_str(&line.expect("the rig works")).expect("the rig works"));
    if output.status.success() {
        Ok(runs.collect())
    } else {
        Err(String::from_utf8(output.stderr).expect("the rig works"))
    }
}

fn await_line(bench: &mut Child, part: &str) {
    let mut lines = BufReader::new(bench.stderr.as_mut().expect("the rig works")).lines();
    assert!(lines.any(|line| line.expect("the rig works").contains(part)), "no line has {part}");
}

#[test]
fn each_group_gets_every_record_of_a_workload_and_nothing_is_left_behind() {
    let rig = Rig::new(28_100, 1);
    let workload = "mode = 'end-to-end'\ntopics = 2\npartitions = 3\nproducers = 6\nrate = 600\nrecords = 600\nkeys = 50\n\
                    key-skew = 1\ncompression = 'lz4'\ngroups = 2\nconsumers = 2\ncommit-interval = 0\nbacklog = '64kB'\n\
                    audit = true\n[topic-config]\nretention.ms = '1h'";
    std::fs::write(rig.folder.path().join("own.toml"), workload).unwrap();
    let clients = [("librdkafka", false), ("java-like", true), ("java-like --fetch-sessions=false", false)];
    let benches = clients.map(|(client, _)| rig.start(&format!("--workload own.toml --client {client}")));
    for (bench, (client, has_sessions)) in benches.into_iter().zip(clients) {
        let run = &outcome(bench).unwrap()[0];
        let counts = [&run["messages"], &run["latencies"], &run["audit"]["read"], &run["backlog"]["records"]];
        assert_eq!(counts, [600, 1200, 600, 250], "{client}");
        assert!(run["traffic"]["commits"].as_u64() >= Some(4), "{client}");
        assert_eq!(run["traffic"]["session_fetches"] != 0, has_sessions, "{client}");
    }
    assert_eq!([rig.topics(), rig.deleted_topics()].concat(), [""; 0]);
    let mut wire = Wire::greet(&rig.cluster.bootstrap(), "test").unwrap();
    assert_eq!(wire.call(&ListGroupsRequest::default(), 3).unwrap().groups, []);
}

#[test]
fn a_topic_has_the_settings_of_the_report_or_the_run_is_refused() {
    let rig = Rig::new(28_200, 1);
    for _ in 0..2 {
        rig.run("--topic kept --records 10 --topic-config retention.ms=1h").unwrap();
    }
    for (flag, reason) in [
        ("--topic-config retention.ms=5", "has retention.ms=3600000, not 5"),
        ("--replication-factor 3", "has the replication factor 1, not 3"),
    ] {
        let report = rig.run(&format!("--topic kept --records 10 --delete-topic --yes {flag}")).unwrap_err();
        assert!(report.contains(reason), "{report}");
    }
    let compacted = "--topic table --topic-config cleanup.policy=compact --keys 3 --records 10 --delete-topic";
    assert_eq!(rig.run(compacted).unwrap()[0]["messages"], 10);
    assert!(rig.run(&format!("{compacted} --audit")).unwrap_err().contains("--audit needs topics without compaction"));
    let swept = rig.run("--topic kept --records 10 --sweep partitions=1,3").unwrap();
    assert_eq!([&swept[0]["config"]["partitions"], &swept[1]["config"]["partitions"]], [1, 3]);
    assert_eq!(rig.run("--topic kept --mode consume --client java-like").unwrap()[0]["messages"], 20);
    let large = rig.run("--workload max-rate --mode produce --message-size 500kB --records 1").unwrap();
    assert_eq!(large[0]["config"]["concurrency"], 268);

    let mut bench = rig.start("--rate 100 --sweep records=10,100000 --topic brief --delete-topic --html page.html");
    await_line(&mut bench, "--records=100000");
    await_line(&mut bench, "measured");
    kill_process(Pid::from_child(&bench), Signal::INT).unwrap();
    assert_eq!(bench.wait_with_output().unwrap().stdout.lines().count(), 1);
    assert!(std::fs::read_to_string(rig.folder.path().join("page.html")).unwrap().contains("interrupted"));
    assert!(rig.run("--topic kept --records 10 --delete-topic").unwrap_err().contains("add --yes"));
    assert_eq!(rig.topics(), ["kept"]);
    rig.run("--topic kept --records 10 --delete-topic --yes").unwrap();
    assert_eq!(rig.deleted_topics(), ["kept"], "only a topic that the run has created is purged");
}

#[test]
fn java_like_clients_lose_and_repeat_nothing_when_a_broker_is_killed() {
    let mut rig = Rig::new(28_300, 3);
    let mut bench =
        rig.start("--workload keyed --partitions 6 --groups 3 --rate 300 --records 900 --commit-interval 0 --audit");
    await_line(&mut bench, "measured");
    rig.cluster.brokers[1].kill_if_running();
    let run = &outcome(bench).unwrap()[0];
    assert_eq!([&run["latencies"], &run["audit"]["read"], &run["config"]["replication_factor"]], [2700, 900, 3]);
    assert!(
        ["leader_changes", "isr_changes"].iter().all(|it| run["changes"][it].as_u64() > Some(0)),
        "{}",
        run["changes"]
    );
}

#[test]
fn a_broker_that_stands_still_is_seen_in_the_tail_of_a_run_that_keeps_its_rate() {
    let rig = Rig::new(28_400, 1);
    let mut bench = rig.start("--client raw --rate 200 --duration 4s");
    await_line(&mut bench, "measured");
    let broker = Pid::from_raw(rig.cluster.brokers[0].pid().unwrap() as i32).unwrap();
    kill_process(broker, Signal::STOP).unwrap();
    await_line(&mut bench, "measured");
    kill_process(broker, Signal::CONT).unwrap();
    let run = &outcome(bench).unwrap()[0];
    let verdict = &run["bottleneck"];
    assert!(run["msgs_per_s"].as_f64() <= Some(200.0) && !verdict.to_string().contains("no long tail"), "{verdict}");
    assert!(verdict["cause"] != "drive" && verdict["cause"] != "follower", "{verdict}");
}

#[test]
fn commits_to_a_frozen_coordinator_end() {
    let rig = Rig::new(28_500, 1);
    let mut bench = rig.start("--mode commit --client raw --concurrency 1 --duration 2s --timeout 1s");
    await_line(&mut bench, "measured");
    let broker = Pid::from_raw(rig.cluster.brokers[0].pid().unwrap() as i32).unwrap();
    kill_process(broker, Signal::STOP).unwrap();
    let ended = harness::poll(Duration::from_secs(120), harness::PAUSE, "the run's end", || Ok(bench.try_wait()?));
    kill_process(broker, Signal::CONT).unwrap();
    ended.unwrap();
    assert!(outcome(bench).is_err());
}
