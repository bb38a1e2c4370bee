//! Limits how often a log line about peers is repeated: a broker dials many times a second, and from every shard.

use std::collections::BTreeMap;
use std::time::Duration;

use model::Monotonic;

const INTERVAL: Duration = Duration::from_secs(300);
/// Maximum number of lines in an interval. Anyone who reaches the port can cause new ones.
const SUBJECTS_MAX: usize = 64;

/// When each subject was last logged.
#[derive(Default)]
pub struct Repeats(BTreeMap<String, Monotonic>);

impl Repeats {
    pub(super) const fn new() -> Repeats {
        Repeats(BTreeMap::new())
    }

    /// Whether a line about `subject` should be logged now. If so, the next is due after the interval.
    pub fn is_due(&mut self, subject: &str, now: Monotonic) -> bool {
        self.0.retain(|_, logged| now < logged.after(INTERVAL));
        let is_due = self.0.len() < SUBJECTS_MAX && !self.0.contains_key(subject);
        if is_due {
            self.0.insert(subject.to_owned(), now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_due_once_in_an_interval_and_subjects_are_bounded() {
        let (mut repeats, now) = (Repeats::new(), Monotonic(0));
        let mut count_due = |now| (0..1_000).filter(|number| repeats.is_due(&(number / 2).to_string(), now)).count();
        assert_eq!(count_due(now), SUBJECTS_MAX);
        assert_eq!(count_due(now.after(INTERVAL / 2)), 0);
        assert_eq!(count_due(now.after(INTERVAL)), SUBJECTS_MAX);
    }
}
