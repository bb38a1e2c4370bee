//! Holds the kinds, the alert rules and the manual's table together.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

use super::*;

const PAGE: &str = "docs/operate/troubleshooting.md";
const RULES: &str = "monitoring/alerts.yml";
const UPDATE: &str = "UPDATE_TRANSCRIPTS=1 cargo test the_table_of_troubles";

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(file)
}

fn read(file: &str) -> String {
    fs::read_to_string(path(file)).expect(file)
}

/// An alert has either kinds, whose remedies apply, or a description with its own.
struct Alert<'a> {
    name: &'a str,
    kinds: Vec<&'a str>,
    description: Option<&'a str>,
}

fn alerts(rules: &str) -> impl Iterator<Item = Alert<'_>> {
    rules.split("- alert: ").skip(1).map(|rule| {
        let annotation = |key: &str| rule.lines().find_map(|line| line.trim().strip_prefix(key));
        Alert {
            name: rule.lines().next().expect("a name"),
            kinds: annotation("troubles: ").into_iter().flat_map(|names| names.split(' ')).collect(),
            description: annotation("description: ").map(|text| text.trim_matches('"')),
        }
    })
}

/// The kinds for which `ChronikTrouble` does not fire.
fn left_out(rules: &str) -> BTreeSet<&str> {
    let (_, rest) = rules.rsplit_once("chronik_troubles").expect("the rule");
    let (selector, _) = rest.split_once('}').expect("its end");
    selector.split('"').skip(1).step_by(2).flat_map(|names| names.split('|')).collect()
}

/// Turns the section that a text names at its end into a link.
fn linked(text: &str) -> String {
    let Some((before, target)) = text.trim_end_matches('.').split_once("docs/operate/") else { return text.to_owned() };
    let (page, anchor) = target.split_once('#').expect("it names a section");
    let page = read(&format!("docs/operate/{page}"));
    let mut headings = page.lines().filter_map(|line| Some(line.split_once("## ")?.1));
    let heading = headings.find(|it| it.to_lowercase().replace(' ', "-").replace('\'', "") == anchor).expect(target);
    format!("{before}[{heading}]({target}).")
}

fn table(rules: &str) -> String {
    let mut anchored = BTreeSet::new();
    // An alert's `runbook` leads to the first row that names it.
    let mut cell = |name: &str| match anchored.insert(name.to_owned()) {
        true => format!("<a id=\"{}\"></a>{name}", name.to_lowercase()),
        false => name.to_owned(),
    };
    let mut rows = vec!["| Trouble | Alert | Meaning and remedy |\n|---|---|---|\n".to_owned()];
    for (((name, severity, fails), meaning), remedy) in KINDS.iter().zip(MEANINGS).zip(REMEDIES) {
        let own = Vec::from_iter(alerts(rules).filter(|it| it.kinds.contains(name)).map(|it| cell(it.name)));
        let general = if left_out(rules).contains(name) { "none" } else { "ChronikTrouble" };
        let alert = if own.is_empty() { general.to_owned() } else { own.join(", ") };
        let (bold, severity) = (if *fails { "**" } else { "" }, severity.name());
        rows.push(format!("| {bold}`{name}`{bold} ({severity}) | {alert} | {meaning} {} |\n", linked(remedy)));
    }
    rows.extend(
        alerts(rules).filter_map(|it| Some(format!("| | {} | {} |\n", cell(it.name), linked(it.description?)))),
    );
    rows.concat()
}

#[test]
fn the_table_of_troubles_is_current() {
    let (page, begin, end) = (read(PAGE), format!("<!-- written by {UPDATE} -->\n"), "<!-- end -->");
    let (before, after) = (page.split_once(&begin).expect("a mark").0, page.split_once(end).expect("a mark").1);
    let current = format!("{before}{begin}{}\n{end}{after}", table(&read(RULES)));
    if env::var_os("UPDATE_TRANSCRIPTS").is_some() {
        fs::write(path(PAGE), &current).expect("it can be written");
    }
    assert!(read(PAGE) == current, "{PAGE} is outdated: run {UPDATE}");
}

#[test]
fn every_alert_has_a_remedy_and_names_only_kinds_that_exist() {
    let rules = read(RULES);
    let mut named = left_out(&rules);
    assert!(!named.is_empty());
    for alert in alerts(&rules) {
        assert_eq!(
            alert.kinds.is_empty(),
            alert.description.is_some(),
            "{} needs troubles or a description",
            alert.name
        );
        named.extend(alert.kinds);
    }
    for name in named {
        assert!(KINDS.iter().any(|kind| kind.0 == name), "{name} is no kind");
    }
}

#[test]
fn every_critical_kind_fails_health() {
    for (name, severity, fails) in KINDS {
        assert!(*fails || *severity != Severity::Critical, "{name}");
    }
}

#[test]
fn a_trouble_of_a_build_without_kinds_fails_health_if_it_is_critical() {
    let fails = |severity: &str| {
        let json = format!(r#"{{"severity": "{severity}", "what": "", "remedy": ""}}"#);
        serde_json::from_str::<Trouble>(&json).expect("it is read").fails_health()
    };
    assert_eq!(["Critical", "Warning", "Notice"].map(fails), [true, false, false]);
}
