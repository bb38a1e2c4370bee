//! The manual names only what exists, needs no other tools, and its daily procedures work as written.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use crate::support::broker::{Broker, Options, cli};
use crate::support::clients::succeed;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::manual::{Manual, pages};
use crate::support::pump::Pump;

fn texts() -> Vec<String> {
    let reference = [
        include_str!("../../../docs/reference/chronik-bench.md"),
        include_str!("../../../docs/reference/deployment.md"),
        include_str!("../../../docs/reference/from-kafka.md"),
        include_str!("../../../docs/reference/groups.md"),
        include_str!("../../../docs/reference/releases.md"),
        include_str!("../../../docs/reference/security.md"),
        include_str!("../../../docs/reference/take-over.md"),
        include_str!("../../../docs/reference/top.md"),
    ];
    pages().into_iter().map(|(_, text)| text).chain(reference.map(str::to_owned)).collect()
}

/// What stands between backticks, line by line, and command by command.
fn code(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2).flat_map(|code| code.split(['\n', '|', '&', '#'])).map(str::trim)
}

#[test]
fn the_help_has_every_command_and_flag() {
    let (texts, mut helps) = (texts(), BTreeMap::new());
    let mut help = |path: &[&str]| -> String {
        helps.entry(path.join(" ")).or_insert_with(|| succeed(Command::new(cli()).args(path).arg("--help"))).clone()
    };
    for line in texts.iter().flat_map(|text| code(text)).filter_map(|it| it.strip_prefix("chronik ")) {
        let mut path = Vec::new();
        for word in line.split_whitespace() {
            let help = help(&path);
            let (is_flag, wants_command) = (word.starts_with("--"), help.contains("COMMAND"));
            let is_listed = help.split([' ', '\n', ',', ':']).any(|it| it == word);
            assert!(is_listed || !(is_flag || wants_command), "chronik {line}: there is no {word}");
            path.extend(wants_command.then_some(word));
        }
    }
    assert!(helps.contains_key("partition move"));
}

#[test]
fn the_reference_has_every_metric() {
    let (_, reference) = Broker::run_to_end(&["--print-reference"], LIMIT);
    let metrics = |text: &str| -> BTreeSet<String> {
        let names = code(text).filter(|it| it.starts_with("chronik_"));
        names.filter_map(|it| it.split('{').next()).map(str::to_owned).collect()
    };
    let mut named = metrics(&texts().concat());
    // The variables of the Ansible role also begin with `chronik_`, but are not metrics.
    let variables = include_str!("../../../packaging/ansible/roles/chronik/defaults/main.yml");
    named.retain(|name| !variables.split([' ', ':', '\n']).any(|word| word == name));
    assert!(!named.is_empty());
    assert_eq!(&named - &metrics(&reference), BTreeSet::new());
}

#[test]
fn no_procedure_needs_java_or_curl() {
    // These two pages are about other programs.
    let is_ours = |page: &std::path::Path| !page.ends_with("mirror-maker.md") && !page.ends_with("applications.md");
    for (page, text) in pages().iter().filter(|(page, _)| is_ours(page)) {
        let found = code(text).flat_map(str::split_whitespace).find(|word| word.ends_with(".sh") || *word == "curl");
        assert_eq!(found, None, "{}", page.display());
    }
}

#[test]
fn the_daily_procedures_work_beside_a_producer() {
    let mut cluster = Cluster::start();
    cluster.add(4, 1, &Options::default());
    cluster.launch(&[4]);
    assert_eq!(cluster.create_topic_with(1, "load", 1, 3), 0);
    let pump = Pump::start(&cluster.bootstrap(), "load", 1, 1);
    let questions = ["topic alter", "config set", "topic trim", "seek billing --topic orders", "delete-offsets"];
    let page = questions.into_iter().fold(Manual::open(&cluster.bootstrap()), Manual::confirming);
    page.run("Creating and changing topics");
    assert!(page.run("Writing and reading records").contains("ann 2 apples"));
    assert!(
        page.shell("echo bad | chronik produce orders -p 2; chronik group seek billing -t orders --to start -y")
            .status
            .success()
    );
    for heading in [
        "Lag",
        "Changing a group's offsets",
        "The consumer protocol",
        "Retention",
        "Compaction",
        "Share groups as queues",
        "Hung transactions",
        "Changing settings",
        "Quotas",
        "Moving partitions",
        "Throttles",
    ] {
        page.run(heading);
    }
    assert_eq!(cluster.replicas(1, "orders", 0).len(), 4);
    assert!(page.replacing("ssh -t", "echo").run("Restarting a cluster").contains("kafka3.example.com"));
    pump.finish();
}
