//! The checker `by-time`: a search by time finds the first record that is not deleted and is not older than the given
//! timestamp.

use anyhow::{Result, ensure};

use super::history::History;

/// A search, and what was known when it was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Search {
    /// The timestamp that is searched for: ms since the Unix epoch.
    pub timestamp: i64,
    /// Records below this offset had been deleted.
    deleted_end: i64,
    /// Records below this offset existed, or had been deleted.
    told_end: i64,
}

impl Search {
    /// A search for the timestamp of a random (possibly deleted) record, or for 1 ms later. Returns `None` if there is
    /// no record yet.
    pub(crate) fn draw(history: &History, random: u64) -> Option<Search> {
        let told_end = history.told_end();
        let (_, record) = history.told().range((random % told_end.max(1).unsigned_abs()) as i64..).next()?;
        let timestamp = record.timestamp_ms + i64::from(random.is_multiple_of(3));
        Some(Search { timestamp, deleted_end: history.deleted.end(i32::MAX), told_end })
    }

    /// Checks the answer: (offset, timestamp), or nothing. The client must have requested the log start after it.
    pub(crate) fn check(self, history: &History, answer: Option<(i64, i64)>) -> Result<()> {
        let Search { timestamp, deleted_end, told_end } = self;
        let about = format!("the first record since {timestamp} is said to be {answer:?}");
        if let Some((offset, found)) = answer {
            ensure!(offset >= deleted_end, "{about}, but all below {deleted_end} was deleted");
            ensure!(found >= timestamp, "{about}, which is older");
            let known = history.told().get(&offset).map(|record| record.timestamp_ms);
            ensure!(known.is_none_or(|known| known == found), "{about}, but its timestamp is {known:?}");
        }
        let first = history.kept().find(|(offset, record)| *offset < told_end && record.timestamp_ms >= timestamp);
        if let Some((first, _)) = first {
            ensure!(answer.is_some_and(|(offset, _)| offset <= first), "{about}, but {first} comes earlier");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Record;

    #[test]
    fn a_wrong_answer_to_a_search_by_time_is_detected() {
        let passes = |timestamp, answer, log_start| {
            let mut history = History::default();
            for (offset, timestamp_ms) in [(3, 50), (4, 70), (5, 60)] {
                history.on_told(offset, &Record { timestamp_ms, ..Record::parse("a") }).unwrap();
            }
            history.deleted.on_trimmed(log_start);
            Search { timestamp, deleted_end: 4, told_end: 6 }.check(&history, answer).is_ok()
        };
        assert!(passes(60, Some((4, 70)), 4));
        assert!(passes(60, Some((4, 70)), 5), "it was deleted meanwhile");
        assert!(passes(60, Some((5, 60)), 5), "just before that was looked for");
        assert!(passes(60, None, 6));
        assert!(!passes(60, Some((3, 60)), 4), "deleted");
        assert!(!passes(60, Some((5, 60)), 4), "not the first");
        assert!(!passes(60, Some((4, 60)), 4), "another timestamp");
        assert!(!passes(60, None, 4), "there is one");
        assert!(!passes(71, Some((4, 70)), 4), "too old");
    }
}
