//! `produce` and `consume` lose, skip and misplace no record without saying so.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};

use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::support::broker::{Broker, Options, cli};
use crate::support::clients::{self, Output};
use crate::support::cluster::Cluster;
use crate::support::load::{self, LIMIT};
use crate::support::temporary_folder;

/// A broker with a topic `t`.
pub(super) fn broker() -> Broker {
    let settings = [
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ];
    let broker = Broker::start_with(Options::with(&settings));
    run(&broker, "topic create t -p 1", "");
    broker
}

pub(super) fn command(broker: &Broker, line: &str) -> Command {
    let mut command = Command::new(cli());
    command.args(["-b", &broker.bootstrap()]).args(line.split(' '));
    command
}

/// Requires this exit code and this remark. Returns the output.
#[track_caller]
pub(super) fn says(broker: &Broker, line: &str, input: &str, code: i32, remark: &str) -> String {
    let Output { status, stdout, stderr } = clients::run(&mut command(broker, line), input.as_bytes(), LIMIT);
    assert!(status.code() == Some(code) && stderr.contains(remark), "{line} ended with {status}: {stderr}");
    stdout
}

#[track_caller]
pub(super) fn run(broker: &Broker, line: &str, input: &str) -> String {
    says(broker, line, input, 0, "")
}

pub(super) fn start(broker: &Broker, line: &str) -> Child {
    let mut command = command(broker, line);
    harness::process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()))
        .expect("it runs")
}

/// Returns once the consumer prints. With enough records, it then waits on its full pipe.
fn start_blocked(broker: &Broker, line: &str) -> Child {
    let mut child = start(broker, line);
    child.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("it prints");
    child
}

#[track_caller]
pub(super) fn ends(child: Child, code: i32, remark: &str) {
    let output = child.wait_with_output().expect("it ends");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(code) && stderr.contains(remark), "{}: {stderr}", output.status);
}

pub(super) fn long_line() -> String {
    "x".repeat(200_000)
}

#[test]
fn a_new_topic_gets_neither_the_offsets_nor_the_records_of_the_old_one() {
    let broker = broker();
    let mut producer = start(&broker, "produce t");
    writeln!(producer.stdin.as_ref().unwrap(), "{}", long_line()).unwrap();
    let consumer = start_blocked(&broker, "consume t -g g");
    run(&broker, "topic delete t --yes", "");
    run(&broker, "topic create t -p 1", "");
    run(&broker, "produce t", "new");
    writeln!(producer.stdin.take().unwrap(), "late").unwrap();
    [producer, consumer].into_iter().for_each(|it| ends(it, 1, "another topic has its name"));
    assert_eq!(run(&broker, "consume t -g g -e", ""), "new\n");
}

#[test]
fn a_member_reads_an_added_partition_from_its_start() {
    let broker = broker();
    run(&broker, "produce t", &long_line());
    let mut consumer = start_blocked(&broker, "consume t -g g --from -1 -n 2");
    run(&broker, "topic alter t -p 2 --yes", "");
    run(&broker, "produce t -p 1", "first\nsecond");
    assert_eq!(BufReader::new(consumer.stdout.take().unwrap()).lines().nth(1).unwrap().unwrap(), "first");
    ends(consumer, 0, "");
}

#[test]
fn a_consumer_notices_a_log_that_has_lost_records_and_grown_again() {
    let mut cluster = Cluster::start();
    let configs = "--set min.insync.replicas=1 --set unclean.leader.election.enable=true";
    run(&cluster[1], &format!("topic create t -p 1 -r 2 {configs}"), "");
    run(&cluster[1], "produce t", "kept");
    let leader = cluster.await_leader("t", 0);
    let follower = cluster.replicas(1, "t", 0).into_iter().find(|it| *it != leader).unwrap();
    cluster.kill(&[follower]);
    run(&cluster[leader], "produce t", &long_line());
    let consumer = start_blocked(&cluster[leader], "consume t --from 1 -n 2");
    cluster.kill(&[leader]);
    cluster.launch(&[follower]);
    run(&cluster[follower], "produce t", "a\nb");
    ends(consumer, 1, "read again from offset 1");
}

#[test]
fn a_position_is_kept_or_its_change_is_explained() {
    let broker = broker();
    let producer: BaseProducer = load::config(&broker.bootstrap()).set("transactional.id", "p").create().unwrap();
    producer.init_transactions(LIMIT).and_then(|()| producer.begin_transaction()).unwrap();
    producer.send(BaseRecord::<str, str>::to("t").payload("0")).unwrap();
    producer.flush(LIMIT).unwrap();
    run(&broker, "produce t", "1\n2");
    says(&broker, "consume t -g g --from 2 -e", "", 0, "an open transaction holds back t-0 from offset 0");
    producer.commit_transaction(LIMIT).unwrap();
    assert_eq!(says(&broker, "consume t -g g --from 0 -n 1", "", 0, "--from does not apply"), "2\n");
    run(&broker, "topic trim t --before 1 --yes", "");
    says(&broker, "consume t --from 0 -e", "", 0, "using offset 1 of t-0");
    says(&broker, "consume t --from 99 -e", "", 0, "before 99");
    says(&broker, "consume t --from 1700000000000 -e", "", 1, "write @1700000000000");
    assert_eq!(says(&broker, "consume t --from 2020-01-31 -e", "", 0, "2020-01-31T00:00:00.000Z"), "1\n2\n");
}

#[test]
fn a_key_goes_to_its_partition_or_the_user_is_warned() {
    let broker = broker();
    run(&broker, "topic create wide -p 6", "");
    ["t", "wide"].iter().for_each(|it| _ = run(&broker, &format!("produce {it} --key-separator :"), "a:1\n\n"));
    let copy = run(&broker, "consume t -e --json", "");
    run(&broker, "produce wide -f json --by-key", &copy);
    says(&broker, "produce wide -f json", &copy, 0, "its key belongs in partition 4");
    assert_eq!(run(&broker, "consume wide -e -f {partition}", ""), "0\n4\n4\n");
}

#[test]
fn a_quota_does_not_delay_what_is_done() {
    let broker = broker();
    run(&broker, "quota set producer_byte_rate=100 consumer_byte_rate=100 --default-client-id", "");
    for (line, input) in [("produce t", long_line()), ("consume t -e", String::new())] {
        let Output { status, stderr, .. } = clients::run(&mut command(&broker, line), input.as_bytes(), LIMIT);
        assert!(status.success() && stderr.is_empty(), "{line}: {stderr}");
    }
}

#[test]
fn a_command_fails_if_its_output_cannot_be_written() {
    let broker = broker();
    run(&broker, "produce t", "a");
    for line in ["health", "broker list --json", "topic list", "consume t -g g -e", "topic --help"] {
        let output = command(&broker, line).stdout(File::create("/dev/full").unwrap()).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{line}");
    }
    assert_eq!(run(&broker, "consume t -g g -e", ""), "a\n");
}

#[test]
fn a_saved_login_is_tried() {
    let (broker, folder) = (Broker::start(), temporary_folder("profiles-"));
    let mut save = command(&broker, "profile save p --user ann");
    let Output { stderr, .. } = clients::run(save.env("XDG_CONFIG_HOME", folder.path()), b"wrong", LIMIT);
    assert!(stderr.contains("this profile does not work"), "{stderr}");
}

#[test]
fn a_producer_goes_around_a_frozen_broker() {
    let mut cluster = Cluster::start();
    assert_eq!([cluster.create_topic_with(1, "t", 1, 3), cluster.create_topic_with(1, "single", 3, 1)], [0, 0]);
    let leader = cluster.await_leader("t", 0);
    let other = &cluster[leader % 3 + 1];
    let producer = start(other, "produce t");
    writeln!(producer.stdin.as_ref().unwrap(), "a").unwrap();
    run(other, "consume t -n 1", "");
    cluster[leader].signal(libc::SIGSTOP);
    writeln!(producer.stdin.as_ref().unwrap(), "b").unwrap();
    ends(producer, 0, "");
    cluster.kill(&[leader]);
    let other = &cluster[leader % 3 + 1];
    assert_eq!(run(other, "consume t -e", ""), "a\nb\n");
    (0..12).for_each(|_| _ = run(other, "produce single", "no key"));
}
