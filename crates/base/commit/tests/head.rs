//! The macro names the commit of this checkout.

use std::process::Command;

#[test]
fn the_commit_is_a_recent_one_of_the_checkout() {
    // Not only `HEAD`, because someone may commit while the tests run.
    let log = Command::new("git").args(["reflog", "-20", "--format=%H"]).output().map(|git| git.stdout);
    let log = String::from_utf8(log.unwrap_or_default()).unwrap();
    let commit = commit::head!();
    match option_env!("BUILD_COMMIT").filter(|given| !given.is_empty()) {
        Some(given) => assert_eq!(commit, given),
        None if log.is_empty() => assert_eq!(commit, "unknown"),
        None => assert!(commit.len() >= 8 && log.lines().any(|line| line.starts_with(commit)), "{commit}"),
    }
}
