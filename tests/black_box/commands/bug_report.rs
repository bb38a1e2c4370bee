//! Tests `chronik bug-report` on a secure cluster. The tests of the crate `chronik-cli` cover a cluster that is down.

use std::fs;

use super::first_steps::dev;
use crate::support::manual::Manual;

/// Commands that give the broker a password and a record. The password, and the record's key, value and header, have
/// the word `hush`, which the report must not contain.
const PLANT_SECRETS: &str = "
    chronik broker log-level trace
    chronik topic create orders
    echo hush-password | chronik user create ann
    echo hush-value | chronik produce orders -k hush-key -H source=hush-header
    chronik consume orders --until-end";

#[test]
fn a_bug_report_has_the_brokers_state_but_no_secret_and_no_record() {
    let manual = Manual::open("").replacing("--brokers 3 --secure", "--secure --set ssl.key.password=hush-flag");
    let (cluster, _) = dev(&manual, "Logins and ACLs");
    let pid = cluster.log().lines().nth(1).unwrap().split(' ').next_back().unwrap().to_owned();
    assert!(manual.shell(PLANT_SECRETS).stdout.contains("hush-value"));

    // `--pid` limits the report to this test's broker, because the brokers of other tests run on this machine too.
    let manual = manual.replacing("chronik bug-report", format!("chronik bug-report --pid {pid}"));
    let said = manual.run("Reporting a bug");
    let report = fs::read_to_string(manual.folder().join("report.txt")).unwrap();
    for part in ["settings of", "check of", "metrics of", "log of", "chronik health", "chronik top", "chronik config"] {
        assert!(report.contains(&format!("===== {part} ")), "{part}: {said}");
    }
    let login = manual.shell("cat chronik-dev-*/admin.password").stdout;
    for secret in ["hush-", login.trim(), "PRIVATE KEY"] {
        assert_eq!(report.lines().find(|line| line.contains(secret)), None);
    }
}
