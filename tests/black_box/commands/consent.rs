//! What asks first, on a terminal and in a script.

use std::process::Command;

use harness::process::Process;

use crate::support::broker::{Broker, Options, cli};
use crate::support::clients::{self, Output};
use crate::support::load::LIMIT;
use crate::support::wire::Wire;
use crate::support::{eventually, temporary_folder};

/// A user whose current profile is `prod`.
struct User {
    home: tempfile::TempDir,
    broker: Broker,
}

impl User {
    fn new() -> User {
        let broker = Broker::start_with(Options::with(&[
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found=true",
        ]));
        let save = format!("profile save prod -b {}", broker.bootstrap());
        let user = User { home: temporary_folder("home-"), broker };
        for line in [&save, "profile use prod", "topic create t --set retention.ms=7d"] {
            user.runs(line, "");
        }
        user
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(cli());
        command.args(line.split(' ')).env("XDG_CONFIG_HOME", self.home.path());
        command
    }

    #[track_caller]
    fn runs(&self, line: &str, input: &str) -> String {
        let Output { status, stdout, stderr, .. } = clients::run(&mut self.command(line), input.as_bytes(), LIMIT);
        assert!(status.success(), "{line}: {stderr}");
        Vec::from_iter((stderr + &stdout).split_whitespace()).join(" ")
    }

    #[track_caller]
    fn fails(&self, line: &str, words: &str) {
        let Output { status, stderr, .. } = clients::run(&mut self.command(line), b"", LIMIT);
        assert!(!status.success() && stderr.contains(words), "{line}: {stderr}");
    }

    /// Runs the command on a terminal, and answers no.
    #[track_caller]
    fn declines(&self, line: &str) -> String {
        let mut terminal = clients::program("script");
        terminal.args(["-qec", &format!("\"$PROGRAM\" {line}"), "/dev/null"]).env("PROGRAM", cli());
        let Output { status, stdout, .. } =
            clients::run(terminal.env("XDG_CONFIG_HOME", self.home.path()), b"n\n", LIMIT);
        assert!(!status.success() && stdout.contains("profile prod") && stdout.contains("[y/N]"), "{line}: {stdout}");
        stdout
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn a_change_that_destroys_no_records_asks_on_a_terminal_and_warns_a_script() {
    let user = User::new();
    user.runs("user create u", "one");
    user.runs("config set log.dir.usage.max.percent=99 --yes", "");
    for line in [
        "config set min.insync.replicas=4",
        "topic alter t --set max.message.bytes=1KiB",
        "user password u",
        "acl add --user u --topic open --consumer",
        "acl add --user v --topic open --consumer --deny",
    ] {
        user.declines(line);
        assert!(user.runs(line, "two").contains("warning: this will"), "{line}");
    }
    for harmless in [
        "acl add --user w --topic open --consumer",
        "acl add --user * --group * --operation all",
        "config unset log.dir.usage.max.percent",
        "topic alter t --unset max.message.bytes --unset retention.ms",
        "config set log.retention.ms=8d",
    ] {
        assert!(!user.runs(harmless, "").contains("warning"), "{harmless}");
    }
    assert!(user.declines("config unset log.retention.ms").contains("7 d"));
}

#[test]
fn a_change_shows_both_values_with_units_and_scripts_get_plain_numbers() {
    let user = User::new();
    let said = user.runs("topic alter t --set retention.ms=2w", "");
    assert_eq!(said, "changed retention.ms of topic t CONFIG BEFORE NOW SOURCE retention.ms 7 d 14 d topic");
    assert!(user.runs("config set log.retention.bytes=10GiB --yes", "").ends_with("unlimited 10 GiB cluster"));
    assert_eq!(user.runs("config get log.retention.bytes", ""), "10737418240");
    assert!(user.runs("config unset log.retention.bytes --yes", "").ends_with("10 GiB unlimited default"));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_preview_of_a_deletion_names_who_uses_the_topic() {
    let user = User::new();
    user.runs("produce t", "first\nsecond");
    let mut member = Process::new(user.command("consume t -g billing"), user.home.path().join("log")).unwrap();
    member.start().unwrap();
    eventually(LIMIT, "the member reads", || member.log().contains("second").then_some(()));
    let said = user.declines("topic delete t");
    assert!(said.contains("wrote 2 records to t") && said.contains("group billing is reading t"), "{said}");
}

#[test]
fn what_acls_hide_is_not_taken_for_absent() {
    let user = User::new();
    let mut wire = Wire::connect(&user.broker.bootstrap());
    let instance = wire.start_instance("shop-1", 600_000);
    wire.begin(&instance, "t", 0, b"running");
    let abort = "transaction abort --hanging --older-than 0 --yes";
    for ids in ["shop-1", "shop --prefixed", "*"] {
        let acl = format!("--user shop --operation write --transactional-id {ids} --yes");
        user.runs(&format!("acl add {acl}"), "");
        user.fails(abort, "may not describe all transactional ids");
        user.runs(&format!("acl delete {acl}"), "");
    }
    assert!(user.runs(abort, "").contains("aborted 0"));
    user.runs("acl add --user shop --producer --topic t --prefixed", "");
    user.fails("transaction list --hanging", "may not describe all topics");
    user.fails("partition moves --wait", "may not describe all topics");
}
