//! `chronik bug-report` on a secure cluster. The program's own tests cover a cluster that is down.

use std::fs;

use super::first_steps::dev;
use crate::support::manual::Manual;

/// Every password and every part of a record has the word `hush`.
const PLANT: &str = "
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
    assert!(manual.shell(PLANT).stdout.contains("hush-value"));

    // The brokers of other tests run on this machine too.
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
