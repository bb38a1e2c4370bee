//! The strict mode of a suite, in which a step fails if it skips a test because the machine lacks something.
//!
//! Two kinds of skip are expected, and fail nothing: a test that another command runs, and a test that needs io_uring
//! in a run with `--without-io-uring`.
//! Why: a machine without root would otherwise pass the gate without dozens of its tests.

use std::collections::BTreeSet;

use anyhow::{Result, bail};

use super::{Need, Tally};

/// Returns the step's `result`, or an error if the step has skipped a test for a need that is not in `waived`. Such
/// tests are added to the tally's failures, so that `--failed` repeats them.
pub(super) fn refuse_unexpected_skips(result: Result<()>, tally: &mut Tally, waived: &[Need]) -> Result<()> {
    // `--failed` repeats all of a step that has failed without naming a test. Adding names would narrow that run.
    if result.is_err() && tally.failures.is_empty() {
        return result;
    }
    let is_required = |name: &&str| waived.iter().all(|need| need.name() != *name);
    let mut all_missing = BTreeSet::new();
    for skip in &tally.skips {
        let missing = Vec::from_iter(skip.missing.iter().map(String::as_str).filter(is_required));
        if !missing.is_empty() {
            tally.failures.push(skip.test.clone());
            all_missing.extend(missing);
        }
    }
    if all_missing.is_empty() {
        return result;
    }
    let earlier_error = result.err().map(|error| format!("{error:#}, and ")).unwrap_or_default();
    bail!(
        "{earlier_error}tests were left out because this machine lacks: {}. Provide what is missing \
         (docs/internals/testing.md#what-is-left-out), or run the command without --strict",
        Vec::from_iter(all_missing).join(", ")
    )
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::super::tally::Skip;
    use super::*;

    /// A tally in which each of these tests was skipped, with the names of what the machine lacks for it.
    fn skipped(tests: &[(&str, &[&str])]) -> Tally {
        let skips = tests.iter().map(|(test, missing)| Skip {
            test: (*test).to_owned(),
            reason: String::new(),
            missing: missing.iter().map(|name| (*name).to_owned()).collect(),
        });
        Tally { skips: skips.collect(), ..Tally::default() }
    }

    #[test]
    fn a_test_that_another_command_runs_may_be_skipped() {
        let mut tally = skipped(&[("long", &[])]);
        refuse_unexpected_skips(Ok(()), &mut tally, &[]).unwrap();
        assert!(tally.failures.is_empty());
    }

    #[test]
    fn a_skip_for_a_need_fails_the_step_and_names_what_is_missing() {
        let mut tally = skipped(&[("a", &["mounts", "FUSE"]), ("long", &[]), ("b", &["mounts"])]);
        tally.skips.push(Skip::for_lack_of("actionlint", "c"));
        let error = refuse_unexpected_skips(Ok(()), &mut tally, &[]).unwrap_err().to_string();
        assert!(error.contains("lacks: FUSE, actionlint, mounts."), "{error}");
        assert_eq!(tally.failures, ["a", "b", "c"]);
    }

    #[test]
    fn a_waived_need_excuses_no_other_need() {
        let waived = [Need::IoUring];
        refuse_unexpected_skips(Ok(()), &mut skipped(&[("a", &["io_uring"])]), &waived).unwrap();
        let mut tally = skipped(&[("a", &["io_uring"]), ("b", &["io_uring", "FUSE"])]);
        let error = refuse_unexpected_skips(Ok(()), &mut tally, &waived).unwrap_err().to_string();
        assert!(error.contains("lacks: FUSE."), "{error}");
        assert_eq!(tally.failures, ["b"]);
    }

    #[test]
    fn failed_tests_are_reported_beside_the_skips() {
        let mut tally = Tally { failures: vec!["a".into()], ..skipped(&[("b", &["FUSE"])]) };
        let error = refuse_unexpected_skips(Err(anyhow!("a has failed")), &mut tally, &[]).unwrap_err().to_string();
        assert!(error.contains("a has failed") && error.contains("FUSE"), "{error}");
        assert_eq!(tally.failures, ["a", "b"]);
    }

    #[test]
    fn a_step_that_has_failed_as_a_whole_is_repeated_as_a_whole() {
        let mut tally = skipped(&[("a", &["FUSE"])]);
        refuse_unexpected_skips(Err(anyhow!("no program")), &mut tally, &[]).unwrap_err();
        assert!(tally.failures.is_empty());
    }
}
