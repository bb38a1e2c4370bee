//! A share group of confluent-kafka's consumers, each in a process of its own, and the checks of what they have got.

use std::collections::BTreeMap;

use harness::process::Process;
use serde_json::Value;
use tempfile::TempDir;

use super::clients::python_command;
use super::cluster::LIMIT;
use super::manual::Manual;
use super::{eventually, temporary_folder};

const GROUP: &str = "workers";
const DELIVERY_LIMIT: i64 = 5;

pub(crate) struct Workers {
    bootstrap: String,
    topic: &'static str,
    shell: Manual,
    running: Vec<Process>,
    killed: Vec<Process>,
    folder: TempDir,
}

/// What the members have reported about one record. The times are those of the machine's monotonic clock.
#[derive(Default)]
struct RecordHistory {
    /// The earliest time at which a member can have asked for the record's latest delivery.
    last_asked_ns: i64,
    /// When the broker confirmed that the record was accepted or rejected.
    confirmed_ns: Option<i64>,
}

impl Workers {
    /// Starts `members` consumers, whose group begins at the start of the topic.
    pub(crate) fn start(bootstrap: &str, topic: &'static str, members: usize) -> Workers {
        let mut workers = Workers {
            bootstrap: bootstrap.to_owned(),
            topic,
            shell: Manual::open(bootstrap),
            running: Vec::new(),
            killed: Vec::new(),
            folder: temporary_folder("workers-"),
        };
        workers.chronik(&format!("group config {GROUP} --set share.auto.offset.reset=earliest"));
        (0..members).for_each(|_| workers.add());
        workers
    }

    /// Runs `chronik` with the arguments `line` against the group's cluster, and returns what it prints.
    pub(crate) fn chronik(&self, line: &str) -> String {
        let output = self.shell.shell(&format!("chronik -b $BROKERS {line}"));
        assert!(output.status.success(), "{line}: {}", output.stderr);
        output.stdout
    }

    fn add(&mut self) {
        let command = python_command("share_worker.py", &[&self.bootstrap, self.topic, GROUP]);
        let number = self.running.len() + self.killed.len();
        let mut worker = Process::new(command, self.folder.path().join(number.to_string())).expect("a log");
        worker.start().expect("it runs");
        self.running.push(worker);
    }

    /// Starts a new member, and kills the one that has run longest.
    pub(crate) fn replace_oldest(&mut self) {
        self.add();
        let mut victim = self.running.remove(0);
        assert!(victim.is_running(), "{}", victim.log_tail());
        victim.kill_if_running();
        self.killed.push(victim);
    }

    /// Runs `step`, and waits until a member has reported a record since `step` began.
    pub(crate) fn advance_with(&self, step: impl FnOnce()) {
        let logged_bytes = || self.running.iter().map(|it| it.log().len()).sum::<usize>();
        let before = logged_bytes();
        step();
        eventually(LIMIT, "the members work", || (logged_bytes() > before).then_some(()));
    }

    /// Waits until the group has no lag. Asserts that it has got `records` distinct records, and that none was
    /// delivered again after the broker had confirmed its acceptance or rejection.
    pub(crate) fn finish(mut self, records: i64) {
        eventually(2 * LIMIT, "all records are finished", || {
            let described = self.chronik(&format!("group describe {GROUP} --json"));
            (serde_json::from_str::<Value>(&described).expect("it is JSON")["lag"] == 0).then_some(())
        });
        self.running.iter_mut().for_each(|worker| assert!(worker.is_running(), "{}", worker.log_tail()));
        let mut histories = BTreeMap::<_, RecordHistory>::new();
        for line in String::from_iter(self.running.iter().chain(&self.killed).map(Process::log)).lines() {
            let [word, index, offset, count, at_ns, "."] = Vec::from_iter(line.split(' '))[..] else { continue };
            let [index, offset, count, at_ns] =
                [index, offset, count, at_ns].map(|it| it.parse::<i64>().expect("a number"));
            assert!((1..=DELIVERY_LIMIT).contains(&count), "{line}");
            let history = histories.entry((index, offset)).or_default();
            if word == "finished" {
                assert!(history.confirmed_ns.replace(at_ns).is_none(), "a second time: {line}");
            } else {
                history.last_asked_ns = history.last_asked_ns.max(at_ns);
            }
            assert!(
                history.confirmed_ns.is_none_or(|it| history.last_asked_ns < it),
                "delivered after its confirmation: {line}"
            );
        }
        let confirmed = histories.values().filter(|history| history.confirmed_ns.is_some()).count();
        assert_eq!(histories.len() as i64, records);
        assert!(confirmed > histories.len() / 2, "only {confirmed} were confirmed");
        println!("{records} records delivered to a share group, {confirmed} confirmed as finished");
    }
}
