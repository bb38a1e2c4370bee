//! `chronik take-over` from end to end. Most tests copy from a second Chronik broker, which starts faster than Kafka.
//!
//! Not here: load, kills and real applications (`cargo xtask take-over`), and the broker's side (`import`).

mod access;
mod apache_kafka;
mod mistakes;
mod monitoring;
mod oddities;

use std::process::Command;

use harness::process::Process;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;
use tempfile::TempDir;

use crate::support::broker::{Broker, Options, cli};
use crate::support::clients::{self, Output};
use crate::support::load::{self, LIMIT};
use crate::support::{eventually, temporary_folder};

const SETTINGS: [&str; 5] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
];
const PROMOTE: &str = "promote --yes --quiet 1 --watch 0";
const COPY: &str = "copy --yes --until-end";

fn broker() -> Broker {
    Broker::start_with(Options::with(&SETTINGS).shards(2))
}

/// The addresses of one cluster.
#[derive(Clone)]
struct Side(String);

impl Side {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(cli());
        command.args(["-b", &self.0]).args(line.split(' '));
        command
    }

    fn feed(&self, line: &str, input: &str) -> String {
        clients::succeed_with_input(&mut self.command(line), input.as_bytes())
    }

    fn run(&self, line: &str) -> String {
        self.feed(line, "")
    }

    /// The committed records of a topic, by another client than the copier.
    fn records(&self, topic: &str) -> Vec<String> {
        let all = clients::kcat(&["-b", &self.0, "-C", "-e", "-q", "-t", topic, "-f", "%p %o %T %k %S %h\n"], b"");
        let mut lines = Vec::from_iter(all.lines().map(str::to_owned));
        lines.sort();
        lines
    }

    fn offsets(&self, topic: &str) -> (i64, i64) {
        load::offsets(&self.0, topic, 0)
    }

    /// Begins a transaction with one record in partition 0.
    fn begin(&self, id: &str, topic: &str) -> BaseProducer {
        let mut config = load::config(&self.0);
        config.set("transactional.id", id).set("transaction.timeout.ms", "600000");
        let producer: BaseProducer = config.create().expect("valid");
        producer.init_transactions(LIMIT).and_then(|()| producer.begin_transaction()).expect("it begins");
        producer.send(BaseRecord::to(topic).partition(0).key(id).payload(id)).expect("there is room");
        producer.flush(LIMIT).expect("it is sent");
        producer
    }
}

struct TakeOver {
    from: Side,
    here: Side,
}

impl TakeOver {
    fn new(from: String, here: String) -> TakeOver {
        TakeOver { from: Side(from), here: Side(here) }
    }

    fn command(&self, line: &str) -> Command {
        self.here.command(&format!("take-over {line} --from {}", self.from.0))
    }

    /// Requires this exit code, and this text in the output.
    #[track_caller]
    fn ends(&self, line: &str, code: i32, text: &str) {
        let Output { status, stdout, stderr } = clients::run(&mut self.command(line), b"", LIMIT);
        let printed = stdout + &stderr;
        assert!(status.code() == Some(code) && printed.contains(text), "{line} ended with {status}:\n{printed}");
    }

    /// Waits until `status` has this value.
    fn shows(&self, pointer: &str, expected: impl Into<Value>) {
        let expected = expected.into();
        eventually(LIMIT, &format!("the status has {expected} at {pointer}"), || {
            let Output { stdout, .. } = clients::run(&mut self.command("status --json"), b"", LIMIT);
            (serde_json::from_str::<Value>(&stdout).ok()?.pointer(pointer) == Some(&expected)).then_some(())
        });
    }

    fn start(&self, line: &str) -> (Process, TempDir) {
        let folder = temporary_folder("take-over-");
        let mut process = Process::new(self.command(line), folder.path().join("log")).expect("it has a log");
        process.start().expect("it starts");
        (process, folder)
    }
}

#[test]
fn a_copy_of_a_copy_keeps_the_transactions_of_both_sources_apart() {
    let brokers = [broker(), broker(), broker()];
    let [first, second] = [0, 1].map(|at| TakeOver::new(brokers[at].bootstrap(), brokers[at + 1].bootstrap()));
    first.from.run("topic create t");
    first.from.begin("one", "t").commit_transaction(LIMIT).unwrap();
    eventually(LIMIT, "the marker is written", || (first.from.offsets("t") == (0, 2)).then_some(()));
    first.ends(COPY, 0, "all records are copied");
    first.ends(PROMOTE, 0, "promoted 1 topic");
    second.from.begin("two", "t").abort_transaction(LIMIT).unwrap();
    eventually(LIMIT, "the marker is written", || (second.from.offsets("t") == (0, 4)).then_some(()));
    second.ends(COPY, 0, "all records are copied");
    second.ends(PROMOTE, 0, "promoted 1 topic");
    second.here.begin("three", "t").commit_transaction(LIMIT).unwrap();
    eventually(LIMIT, "both commits are read", || (second.here.run("consume t -e") == "one\nthree\n").then_some(()));
    let producers: Value = serde_json::from_str(&second.here.run("transaction producers t --json")).unwrap();
    assert_eq!(producers["producers"].as_array().unwrap().len(), 3, "{producers}");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_worker_uses_the_same_memory_in_each_turn() {
    let brokers = [broker(), broker()];
    let it = TakeOver::new(brokers[0].bootstrap(), brokers[1].bootstrap());
    it.from.run("topic create t -p 4");
    let records = format!("{}\n", "x".repeat(1000)).repeat(25_000);
    for partition in ["0", "1", "2", "3"] {
        let arguments = ["-b", &it.from.0, "-P", "-t", "t", "-p", partition, "-X", "batch.size=131072"];
        clients::kcat(&arguments, records.as_bytes());
    }

    let (copier, _folder) = it.start("copy --yes --workers 1");
    it.shows("/topics/0/lag", 0);
    let page_faults = copier.page_faults().unwrap();
    let copied_pages = 4 * records.len() / 4096;
    assert!(page_faults < copied_pages / 3, "{page_faults} page faults for {copied_pages} pages");
}

#[test]
fn a_promotion_waits_for_asynchronous_replicas() {
    let site = |node| format!("broker.rack={}", if node == 3 { "west" } else { "east" });
    let mut cluster =
        crate::support::cluster::Cluster::build(&[1, 1, 1], |node| Options::with(&[site(node)])).started();
    let source = Broker::start();
    let it = TakeOver::new(source.bootstrap(), cluster.bootstrap());
    it.from.run("topic create t");
    it.ends(&format!("{COPY} --set replica.placement=east:2,west:1:async"), 0, "all records are copied");
    cluster.kill(&[3]);
    it.from.feed("produce t", "a");
    it.ends(COPY, 0, "all records are copied");
    it.shows("/topics/0/blockers/0", "partition 0: the asynchronous replica on broker 3 lacks records");
    cluster.launch(&[3]);
    it.ends(PROMOTE, 0, "promoted 1 topic");
}

#[test]
fn a_share_group_moves_with_its_start_offsets_and_configs() {
    let brokers = [broker(), broker()];
    let it = TakeOver::new(brokers[0].bootstrap(), brokers[1].bootstrap());
    it.from.run("topic create t");
    it.from.feed("produce t", "a\nb\nc\n");
    it.from.run("group config q --set share.auto.offset.reset=earliest --set share.assignment.interval.ms=500");
    assert_eq!(it.from.run("consume t -g q --share -n 1"), "a\n");
    it.ends(COPY, 0, "finished records beyond those offsets are delivered again");
    it.here.run("group seek q -t t --to end --yes");
    it.ends("group --all", 1, "another kind of group has its name");
    it.here.run("group delete q --yes");
    it.ends("group --all", 0, "moved with 1 offset and 2 configs");
    it.ends("group q", 0, "moved already");
    assert!(it.here.run("group config q").contains("earliest"));
    assert_eq!(it.here.run("consume t -g q --share -e"), "b\nc\n");
    it.ends("group --all", 0, "no group is left to move");
}
