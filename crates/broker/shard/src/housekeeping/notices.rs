//! Summarizes frequent events for the log: one line for each subject, at most every ten minutes, with the totals since
//! the previous line.
//!
//! *Invariants*: everything that is counted is eventually logged; a subject without new events takes no memory.
//! *Not here*: the text of the lines (the caller writes them).

use std::collections::BTreeMap;
use std::time::Duration;

use model::Monotonic;

/// The minimum time between two lines about the same subject.
const INTERVAL: Duration = Duration::from_secs(600);

/// A number of records and their total size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sum {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

/// Running totals per subject. A subject is, for example, a topic together with the reason why its records were
/// deleted.
pub(crate) struct Notices<Subject> {
    subjects: BTreeMap<Subject, Noticed>,
}

#[derive(Default)]
struct Noticed {
    unlogged: Sum,
    logged_at: Option<Monotonic>,
}

impl<Subject> Default for Notices<Subject> {
    fn default() -> Notices<Subject> {
        Notices { subjects: BTreeMap::new() }
    }
}

impl<Subject: Ord + Clone> Notices<Subject> {
    pub(crate) fn count(&mut self, subject: Subject, more: Sum) {
        let unlogged = &mut self.subjects.entry(subject).or_default().unlogged;
        unlogged.records += more.records;
        unlogged.bytes += more.bytes;
    }
    pub(crate) fn take_due(&mut self, now: Monotonic) -> Vec<(Subject, Sum)> {
        let mut due = Vec::new();
        self.subjects.retain(|subject, noticed| {
            let is_recent = noticed.logged_at.is_some_and(|at| now.since(at) < INTERVAL);
            if is_recent {
                return true;
            }
            let unlogged = std::mem::take(&mut noticed.unlogged);
            if unlogged == Sum::default() {
                return false;
            }
            noticed.logged_at = Some(now);
            due.push((subject.clone(), unlogged));
            true
        });
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_is_due_at_once_and_then_summed_up_every_ten_minutes() {
        let at = |minute: u64| Monotonic(minute * 60_000_000_000);
        let sum = |records| Sum { records, bytes: records * 100 };
        let mut notices = Notices::default();
        notices.count("a", sum(1));
        notices.count("a", sum(2));
        assert_eq!(notices.take_due(at(0)), [("a", sum(3))]);
        notices.count("a", sum(4));
        notices.count("b", sum(5));
        assert_eq!(notices.take_due(at(5)), [("b", sum(5))], "the other was told just now");
        notices.count("a", sum(6));
        assert_eq!(notices.take_due(at(10)), [("a", sum(10))]);
        assert_eq!(notices.take_due(at(30)), []);
        assert!(notices.subjects.is_empty());
    }
}
