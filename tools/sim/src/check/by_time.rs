//! A search by time finds the first record that is not deleted and is not older than the given timestamp.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

/// Timestamps of all records that were acknowledged or consumed, by partition and offset.
#[derive(Default)]
pub(crate) struct Times(BTreeMap<(i32, i64), i64>);

/// What was known when a search was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    /// The timestamp that is searched for: ms since the Unix epoch.
    pub timestamp: i64,
    /// Records below this offset had been deleted.
    pub deleted_end: i64,
    /// Records below this offset existed, or had been deleted.
    pub told_end: i64,
}

impl Times {
    /// A record was acknowledged or consumed. The record's value contains the timestamp that its producer gave it.
    pub(crate) fn on_told(&mut self, partition: i32, offset: i64, value: &[u8]) {
        let timestamp = value.split(|byte| *byte == b' ').nth(1).and_then(|text| std::str::from_utf8(text).ok());
        if let Some(timestamp) = timestamp.and_then(|text| text.parse().ok()) {
            self.0.insert((partition, offset), timestamp);
        }
    }

    /// The records of a partition from `start` to `end`: (offset, timestamp).
    pub(crate) fn between(&self, partition: i32, start: i64, end: i64) -> impl DoubleEndedIterator<Item = (i64, i64)> {
        let range = (partition, start)..(partition, end.max(start));
        self.0.range(range).map(|((_, offset), timestamp)| (*offset, *timestamp))
    }

    /// Checks the answer to a search: (offset, timestamp), or nothing. Records from `log_start` on are known to still
    /// exist.
    pub(crate) fn check(&self, partition: i32, asked: Asked, answer: Option<(i64, i64)>, log_start: i64) -> Result<()> {
        let Asked { timestamp, deleted_end, told_end } = asked;
        let about = format!("partition {partition}: the first record since {timestamp} is said to be {answer:?}");
        if let Some((offset, found)) = answer {
            ensure!(offset >= deleted_end, "{about}, but all below {deleted_end} was deleted");
            ensure!(found >= timestamp, "{about}, which is older");
            let known = self.0.get(&(partition, offset));
            ensure!(known.is_none_or(|known| *known == found), "{about}, but its timestamp is {known:?}");
        }
        if let Some((first, _)) = self.between(partition, log_start, told_end).find(|(_, known)| *known >= timestamp) {
            ensure!(answer.is_some_and(|(offset, _)| offset <= first), "{about}, but {first} comes earlier");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_answer_to_a_search_by_time_is_detected() {
        let mut times = Times::default();
        for (offset, value) in [(3, "i0-0 50"), (4, "i0-1 70 ..."), (5, "i0-2 60")] {
            times.on_told(0, offset, value.as_bytes());
        }
        let asked = Asked { timestamp: 60, deleted_end: 4, told_end: 6 };
        assert!(times.check(0, asked, Some((4, 70)), 4).is_ok());
        assert!(times.check(0, asked, Some((4, 70)), 5).is_ok(), "it was deleted meanwhile");
        assert!(times.check(0, asked, Some((5, 60)), 5).is_ok(), "just before that was looked for");
        assert!(times.check(0, asked, None, 6).is_ok());
        assert!(times.check(0, asked, Some((3, 60)), 4).is_err(), "deleted");
        assert!(times.check(0, asked, Some((5, 60)), 4).is_err(), "not the first");
        assert!(times.check(0, asked, Some((4, 60)), 4).is_err(), "another timestamp");
        assert!(times.check(0, asked, None, 4).is_err(), "there is one");
        assert!(times.check(0, Asked { timestamp: 71, ..asked }, Some((4, 70)), 4).is_err(), "too old");
    }
}
