//! Follows the README and the quickstart.

use std::net::TcpListener;
use std::process::Command;

use harness::process::Process;

use crate::support::broker::{Broker, Options, cli};
use crate::support::load::LIMIT;
use crate::support::manual::Manual;
use crate::support::{eventually, reserve};

/// Runs the `chronik dev` of the first block under a heading, on ports that no other test takes.
pub(super) fn dev(manual: &Manual, heading: &str) -> (Process, u16) {
    let port = free_port();
    let words = manual.arguments(heading).into_iter().skip_while(|it| it != "dev").take_while(|it| it != "#");
    let mut command = Command::new(cli());
    command.args(words).args(["--port", &port.to_string()]).env_clear().env("CHRONIK_KAFKA_PORT", "not for dev");
    command.env("XDG_CONFIG_HOME", manual.folder()).env("TMPDIR", manual.folder());
    let mut process = Process::new(command, manual.folder().join(format!("log-{port}"))).expect("a log");
    process.start().expect("it runs");
    eventually(4 * LIMIT, "the cluster is ready", || {
        assert!(process.is_running(), "{}", process.log());
        process.log().contains("The cluster is ready").then_some(())
    });
    (process, port)
}

/// A value for `chronik dev --port`.
pub(super) fn free_port() -> u16 {
    (11_200..11_290).step_by(3).find(|port| reserve(port) && are_free(*port)).expect("some ports are free")
}

fn are_free(first: u16) -> bool {
    (first..first + 3)
        .flat_map(|port| [port, port + 100, port + 4000])
        .all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok())
}

#[track_caller]
fn assert_prints(manual: &Manual, heading: &str, block: usize, texts: &[&str]) {
    let output = manual.try_run(heading, block);
    assert!(
        output.status.success() && texts.iter().all(|it| output.stdout.contains(it)),
        "{}\n{}",
        output.stdout,
        output.stderr
    );
}

#[test]
fn the_readme_starts_a_broker_and_reads_a_record_that_it_keeps() {
    let manual = Manual::open("");
    let command = manual.arguments("Try it").into_iter().skip_while(|it| it != "--").skip(1).collect();
    let mut broker = Broker::start_with(Options { command, ..Options::default() });
    // The tests have built the program, and the broker has another port than a user's.
    let profile = format!("chronik profile save own -b {} && chronik profile use own", broker.bootstrap());
    let manual = manual.replacing("cargo build --release --bin chronik &&", format!("{profile} &&"));
    assert_prints(&manual, "Try it", 1, &["hello\n"]);
    broker.kill();
    broker.launch();
    assert_eq!(manual.shell("chronik consume greetings --until-end").stdout, "hello\n");
}

#[test]
fn the_quickstart_leads_through_a_secure_cluster_that_leaves_nothing_behind() {
    let manual = Manual::open("");
    let (mut cluster, port) = dev(&manual, "Logins and ACLs");
    assert_prints(
        &manual,
        "Logins and ACLs",
        1,
        &["3 replicas", "1\n2\n3\n4\ngroup", "a lag of 6", "is back", "8\n9\n10\n"],
    );
    assert!(manual.shell("chronik topic delete orders --yes --profile shop").stderr.contains("lacks an ACL"));
    assert!(manual.shell(&format!("chronik dev --port {port}")).stderr.contains("cannot use port"));

    cluster.signal(libc::SIGINT).unwrap();
    assert!(cluster.wait(LIMIT).unwrap().success());
    assert_eq!(manual.shell("find . -name '*dev*'").stdout, "");
}

#[test]
fn the_quickstart_works_as_written() {
    let manual = Manual::open("");
    let (mut broker, port) = dev(&manual, "Start a broker");
    assert_prints(&manual, "Send and read your first records", 0, &["ann went to pay", "has 3 partitions"]);
    assert_prints(&manual, "Read in a group", 0, &["a lag of 1", "\"lag\": 3"]);
    broker.kill_if_running();
    eventually(LIMIT, "the broker ends with its parent", || are_free(port).then_some(()));

    let (cluster, _) = dev(&manual, "Three brokers");
    let manual = manual.with("PID", cluster.log().lines().nth(1).unwrap().split(' ').next_back().unwrap());
    assert_prints(&manual, "Three brokers", 1, &["before\n", "after\n"]);
    assert_prints(&manual, "Profiles", 0, &["staging *"]);
}
