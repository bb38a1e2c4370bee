//! The ordinary commands. Both brokers must give the same results, and Kafka's tools and librdkafka must agree.

use std::process::Command;

use harness::process::Process;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::{Value, json};

use crate::support::broker::{Broker, Options, cli, free_port};
use crate::support::clients::{self, Output, kcat, run_tool};
use crate::support::load::{self, LIMIT};
use crate::support::{eventually, temporary_folder};

const SETTINGS: [&str; 5] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
];

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_commands_work_against_chronik() {
    let broker = Broker::start_with(Options::with(&SETTINGS));
    Cli(broker.bootstrap()).try_all();
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_commands_work_against_apache_kafka() {
    let (folder, port, controller) = (temporary_folder("kafka-"), free_port(), free_port());
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{controller}");
    let settings = [&SETTINGS[..], &[&listeners, &voters]].concat();
    let kafka = harness::kafka::start(|_| Ok(clients::java()), folder.path(), port, 1, &settings).unwrap();
    Cli(kafka.bootstrap()).try_all();
}

#[test]
fn a_consumer_finds_new_partitions_and_takes_no_other_topic_for_its_own() {
    let (broker, folder) = (Broker::start(), temporary_folder("consumer-"));
    let cli = Cli(broker.bootstrap());
    cli.run("topic create t");
    let mut consumer = Process::new(cli.command("consume t"), folder.path().join("log")).unwrap();
    consumer.start().unwrap();
    for index in 0..2 {
        cli.run(&format!("topic alter t -p {}", index + 1));
        cli.feed(&format!("produce t -p {index}"), &format!("old {index}"));
        eventually(LIMIT, "it prints the record", || consumer.log().contains(&format!("old {index}")).then_some(()));
    }
    consumer.signal(libc::SIGSTOP).unwrap();
    cli.run("topic delete t --yes");
    cli.run("topic create t -p 2");
    cli.feed("produce t", "fresh\nfresh");
    consumer.signal(libc::SIGCONT).unwrap();
    assert!(!consumer.wait(LIMIT).unwrap().success() && !consumer.log().contains("fresh"), "{}", consumer.log());
}

#[test]
fn the_command_and_the_metrics_count_assigned_partitions_but_no_aborted_records() {
    let broker = Broker::start_with(Options::with(&SETTINGS));
    let cli = Cli(broker.bootstrap());
    cli.run("topic create t -p 2");
    cli.feed("produce t -p 1", &numbers(0..7));
    let producer: BaseProducer = load::config(&cli.0).set("transactional.id", "p").create().unwrap();
    producer.init_transactions(LIMIT).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<str, str>::to("t").partition(0).payload("aborted")).unwrap();
    producer.flush(LIMIT).unwrap();
    producer.abort_transaction(LIMIT).unwrap();
    cli.run("group seek a -t t -p 0 --to start --yes");
    let mut wire = crate::support::wire::Wire::to_coordinator(&cli.0, "a");
    assert_eq!(wire.ask(&crate::support::heartbeats::join("a", "m", &["t"]), 1).error_code, 0);
    cli.shows("group describe a", "/lag", 7);
    let lag = || broker.scrape().get("chronik_group_lag{group=\"a\",topic=\"t\"}").copied();
    eventually(LIMIT, "the metrics agree", || (lag() == Some(7.0)).then_some(()));
    cli.shows("group describe a", "/stalled_partitions", 0);
    cli.shows("group list", "/groups/0/stalled_partitions", 0);
    cli.shows("group list", "/groups/0/lag", 7);
}

#[test]
fn a_group_stalls_after_its_own_timeout_and_a_restart_remembers_it() {
    let mut broker = Broker::start_with(Options::with(&SETTINGS));
    let cli = Cli(broker.bootstrap());
    cli.run("topic create t");
    cli.feed("produce t", "waits");
    cli.run("group seek a -t t --to start --yes");
    cli.refuses("group config a --set stall.timeout.ms=0", "", "from 1000");
    cli.run("group config a --set stall.timeout.ms=1s");
    let mut wire = crate::support::wire::Wire::to_coordinator(&cli.0, "a");
    let join = crate::support::heartbeats::join("a", "m", &["t"]);
    assert_eq!(wire.ask(&join, 1).error_code, 0);
    cli.shows("group describe a", "/stalled_partitions", 1);
    wire.ask(&join.with_member_epoch(-1), 1);
    cli.shows("group describe a", "/state", "Empty");
    broker.kill();
    broker.launch();
    cli.shows("group describe a", "/stalled_partitions", 1);
}

#[test]
fn a_member_whose_output_blocks_still_sends_heartbeats() {
    let broker = Broker::start_with(Options::with(&SETTINGS));
    let cli = Cli(broker.bootstrap());
    cli.run("topic create t");
    cli.feed("produce t", &numbers(0..30_000));
    let member =
        harness::process::spawn(cli.command("consume t -g a -e").stdout(std::process::Stdio::piped())).unwrap();
    let is_beating = |(name, count): (String, f64)| name.contains("requests_total{api=\"Heartbeat\"") && count >= 2.0;
    eventually(LIMIT, "it sends heartbeats", || broker.scrape().into_iter().any(is_beating).then_some(()));
    assert!(member.wait_with_output().unwrap().stdout == numbers(0..30_000).as_bytes());
}

/// Runs commands against this address.
struct Cli(String);

impl Cli {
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

    #[track_caller]
    fn refuses(&self, line: &str, input: &str, why: &str) {
        let Output { status, stderr, .. } = clients::run(&mut self.command(line), input.as_bytes(), LIMIT);
        assert!(!status.success() && stderr.contains(why), "{line}: {stderr}");
    }

    /// Kafka's broker learns of a change after it has answered.
    fn shows(&self, line: &str, pointer: &str, expected: impl Into<Value>) {
        let expected = expected.into();
        eventually(LIMIT, &format!("`{line}` has {expected} at {pointer}"), || {
            let Output { stdout, .. } = clients::run(self.command(line).arg("--json"), b"", LIMIT);
            (serde_json::from_str::<Value>(&stdout).ok()?.pointer(pointer).unwrap_or(&Value::Null) == &expected)
                .then_some(())
        });
    }

    fn destroys(&self, line: &str) {
        self.refuses(line, "yes\n", "nothing was changed");
        self.run(&format!("{line} --yes"));
    }

    fn try_all(&self) {
        self.topics();
        self.records();
        self.groups();
        self.transactions();
        self.access();
        self.settings();
    }

    fn topics(&self) {
        self.run("topic create t -p 2 --set max.message.bytes=2000");
        self.refuses("topic create other t", "", "exists");
        self.refuses("produce other", "a", "no topic other");
        self.run("topic create t --if-not-exists");
        self.run("topic alter t -p 3 --set retention.ms=-1");
        self.destroys("topic alter t --set retention.bytes=99999999");
        self.shows("topic list", "/topics", json!([{"name": "t", "partitions": 3, "replicas": 1}]));
        let theirs = run_tool("TopicCommand", &self.0, "--describe --topic t");
        self.shows("topic describe t", "/id", theirs.split_whitespace().nth(3));
        assert!(theirs.contains("retention.ms=-1"), "{theirs}");

        self.feed("produce t -p 1", &numbers(0..1000));
        self.refuses("produce t", &"x".repeat(3000), "max.message.bytes");
        assert_eq!(self.run("consume t -e"), numbers(0..1000));
        self.refuses("topic trim t -p 1 --before 1001 --yes", "", "ends at offset 1000");
        self.destroys("topic trim t --before -10");
        assert_eq!(load::offsets(&self.0, "t", 1), (990, 1000));
        self.destroys("topic delete t");
        self.shows("topic list", "/topics", json!([]));
    }

    fn records(&self) {
        self.run("topic create ours theirs -p 7");
        let lines = String::from_iter((0..40).map(|it| format!("{}ä{it}:v\n", "k".repeat(it))));
        for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
            self.feed(&format!("produce ours --key-separator : -H h=1 -z {codec}"), &lines);
            kcat(
                &["-Pb", &self.0, "-t", "theirs", "-K:", "-Hh=1", "-z", codec, "-Xpartitioner=murmur2"],
                lines.as_bytes(),
            );
        }
        let ours = kcat(&["-Ceb", &self.0, "-t", "ours", "-f", r"%p,%o,%k,%s,%h\n"], b"");
        assert_eq!(
            sorted(&ours),
            sorted(&self.run("consume theirs -e -f {partition},{offset},{key},{value},{headers}"))
        );
        assert_eq!(ours.lines().count(), 200);

        self.run("topic create j --set retention.ms=-1");
        let record = r#"{"topic":"j","partition":0,"offset":0,"timestamp":1000,"key":{"base64":"/wA="},"value":null,"headers":[]}"#;
        self.refuses(
            "produce j -f json",
            &format!("{record}\r\n\n{{\"key\":\"k\"}}\n{record}"),
            "line 3: missing field `value`",
        );
        assert_eq!(self.run("consume j -e --json").trim(), record);
        self.feed("produce j", "new");
        assert_eq!(self.run("consume j -e --from 1h"), "new\n");
    }

    /// Group a is at offset 4 of g-0, before and after.
    fn edit_offsets(&self) {
        let saved = self.run("group seek a --export");
        self.run("group seek a --to end --dry-run");
        self.destroys("group seek a -p 0 --by -1");
        assert_eq!(self.run("group seek a -p 0 --export"), "g,0,3\n");
        self.destroys("group delete-offsets a --topic g");
        self.refuses("group seek a --export", "", "no committed offsets");
        let restore = "group seek a --from-file /dev/stdin --yes";
        for (line, why) in [("g,0,99", "ends at offset 10"), ("g,7,0", "no such partition"), ("g,0", "line 1")] {
            self.refuses(restore, line, why);
        }
        self.feed(restore, &saved);
        assert_eq!(self.run("group seek a --export"), saved);
        self.run("group config a --set consumer.session.timeout.ms=50s");
        eventually(LIMIT, "it is set", || self.run("group config a --json").contains("\"50000\"").then_some(()));
    }

    fn groups(&self) {
        self.run("topic create g -p 2");
        self.feed("produce g -p 0", &numbers(0..10));
        assert_eq!([self.run("consume g -g a -n 3"), self.run("consume g -g a -n 1")], [numbers(0..3), numbers(3..4)]);
        self.shows("group describe a", "/lag", 6);
        self.shows("group list", "/groups/0/lag", 6);
        self.edit_offsets();
        self.destroys("group seek a --to -8");
        let theirs = run_tool("consumer.group.ConsumerGroupCommand", &self.0, "--describe --group a");
        assert!(Vec::from_iter(theirs.split_whitespace()).join(" ").contains("a g 0 2 10 8"), "{theirs}");

        let folder = temporary_folder("members-");
        let mut members =
            ["1", "2"].map(|log| Process::new(self.command("consume g -g a"), folder.path().join(log)).expect("a log"));
        members.iter_mut().for_each(|it| it.start().expect("it runs"));
        self.shows("group describe a", "/members/1/partitions/0/topic", "g");
        self.shows("group describe a", "/lag", 0);
        self.refuses("group seek a --to end --yes", "", "2 members");
        members.iter_mut().for_each(Process::shut_down);
        self.destroys("group delete a");
        self.shows("group list", "/groups", json!([]));

        // A frozen member holds up the rebalance, in which the other one is stopped.
        let [frozen, joining] = &mut members;
        frozen.start().expect("it runs");
        self.shows("group describe a", "/members/0/partitions/1/topic", "g");
        frozen.signal(libc::SIGSTOP).expect("it runs");
        joining.start().expect("it runs");
        self.shows("group describe a", "/members/1/client_id", "chronik");
        joining.shut_down();
        frozen.signal(libc::SIGCONT).expect("it runs");
        frozen.shut_down();
        self.destroys("group delete a");
    }

    fn transactions(&self) {
        self.run("topic create x");
        let producer: BaseProducer = load::config(&self.0).set("transactional.id", "p").create().expect("it is valid");
        producer.init_transactions(LIMIT).and_then(|()| producer.begin_transaction()).expect("it begins");
        producer.send(BaseRecord::<str, str>::to("x").payload("aborted")).expect("there is room");
        producer.flush(LIMIT).expect("it is stored");
        self.feed("produce x", "plain");
        assert_eq!([self.run("consume x -e"), self.run("consume x -e --uncommitted")], ["", "aborted\nplain\n"]);
        self.shows("transaction list", "/transactions/0/state", "Ongoing");
        self.shows("transaction describe p", "/partitions/0/topic", "x");
        assert!(self.run("transaction producers x --json").contains("\"open_from_offset\": 0"));
        self.destroys("transaction abort p");
        assert_eq!(self.run("consume x -n 1"), "plain\n");
        assert!(producer.commit_transaction(LIMIT).is_err());
    }

    fn access(&self) {
        self.feed("user create u", "one");
        self.shows("user list", "/users/0/mechanisms", json!(["SCRAM-SHA-256", "SCRAM-SHA-512"]));
        self.refuses("user create u", "two", "exists already");
        self.feed("user password u", "two");
        self.destroys("user delete u");
        self.shows("user list", "/users", json!([]));

        let flags = "--producer --consumer --topic t --group g --transactional-id x";
        run_tool("AclCommand", &self.0, &format!("--add --allow-principal User:v {flags}"));
        let added: Value =
            serde_json::from_str(&self.run(&format!("acl add --user u {flags} --json")).replace("User:u", "User:v"))
                .expect("JSON");
        self.shows("acl list --user v", "", added);
        self.run("acl add --user u --deny --operation all --topic s --prefixed");
        self.shows("acl list --topic secret", "/acls/0/name", "s");
        self.destroys("acl delete --user u");
        self.shows("acl list --user u", "/acls/1", Value::Null);
        self.shows("acl list --user u", "/acls/0/permission", "Deny");

        self.run("quota set producer_byte_rate=1024 --user u --default-client-id");
        self.shows("quota list --user u", "/quotas/0/rates/producer_byte_rate", 1024.0);
        self.run("quota unset producer_byte_rate --user u --default-client-id");
        self.shows("quota list", "/quotas", json!([]));
    }

    fn settings(&self) {
        self.run("config set max.connections.per.ip=500");
        self.shows("config get max.connections.per.ip", "/value", "500");
        self.run("config unset max.connections.per.ip");
        self.shows("config get max.connections.per.ip", "/source", "default");
        self.run("broker log-level error");
        self.shows("broker log-level", "/levels/0", json!({"broker": 1, "logger": "root", "level": "error"}));
    }
}

fn numbers(range: std::ops::Range<u32>) -> String {
    range.map(|it| format!("{it}\n")).collect()
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines = Vec::from_iter(text.lines());
    lines.sort_unstable();
    lines
}
