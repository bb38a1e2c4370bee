//! The alert rules and the dashboard in `monitoring/`: their files here, and a real Prometheus in `live`.

mod live;
mod prometheus;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::clients::{program, succeed};
use crate::support::cluster::LIMIT;

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

fn read(file: &str) -> String {
    std::fs::read_to_string(path(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// The identifiers in `text` that begin with `prefix`.
fn names<'a>(text: &'a str, prefix: &str) -> BTreeSet<&'a str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with(prefix) && *word != prefix).collect()
}

/// The queries of all panels, with the dashboard's variables in them.
fn dashboard_queries() -> Vec<String> {
    let dashboard: Value = serde_json::from_str(&read("monitoring/dashboard.json")).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels").iter().filter(|panel| panel["type"] != "row");
    let targets = panels.flat_map(|panel| panel["targets"].as_array().expect("every panel has a query"));
    targets.map(|target| target["expr"].as_str().expect("a query").to_owned()).collect()
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn promtool_accepts_the_example_and_passes_the_tests_of_the_rules() {
    let promtool = |arguments: [&str; 3]| succeed(program("promtool").args(arguments).current_dir(path("monitoring")));
    assert!(promtool(["check", "config", "prometheus.yml"]).contains("rules found"));
    promtool(["test", "rules", "alerts.test.yml"]);
}

#[test]
fn the_rules_and_the_dashboard_name_only_metrics_of_the_reference() {
    let (_, reference) = Broker::run_to_end(&["--print-reference"], LIMIT);
    let known = names(&reference, "chronik_");
    for text in [read("monitoring/alerts.yml"), dashboard_queries().join("\n")] {
        let used = names(&text, "chronik_");
        assert!(!used.is_empty());
        for name in used {
            let histogram = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| name.strip_suffix(suffix));
            assert!(known.contains(name) || histogram.is_some_and(|name| known.contains(name)), "{name} is unknown");
        }
    }
}

#[test]
fn every_alert_has_a_test_and_links_its_row_of_the_guide() {
    let (rules, tests) = (read("monitoring/alerts.yml"), read("monitoring/alerts.test.yml"));
    let mut alerts = BTreeSet::new();
    for rule in rules.split("- alert: ").skip(1) {
        let alert = rule.lines().next().expect("a name");
        let link = format!("runbook: docs/operate/troubleshooting.md#{}\n", alert.to_lowercase());
        assert!(rule.contains(&link), "{alert} lacks {link}");
        alerts.insert(alert);
    }
    assert_eq!(names(&tests, "Chronik"), alerts);
}
