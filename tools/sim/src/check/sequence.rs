//! The checker `sequence`: an idempotent producer writes no duplicate and leaves no gap. Its values 0, 1, 2 and so on
//! are in the partition in this order, each once. Values may be missing only where records were deleted before a
//! consumer read them.
//!
//! There are two exceptions. A replica that copies the log anew from its start learns of deleted batches only from its
//! leader, and a crash before its next snapshot loses that. If it then leads, it writes a retry again. And the
//! leader of an undeleted topic writes a producer's retries again, once, if only the store still has the originals.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

use super::history::History;

/// Checks a partition that consumers have read to its end. Values of idempotent producers are named
/// `i<producer>-<number>`.
pub(crate) fn check(history: &History, is_replicated: bool) -> Result<()> {
    let deleted_end = history.deleted.possible_end();
    // By producer: the number that must come next, and the offset of the one before it.
    let mut next: BTreeMap<&str, (u64, i64)> = BTreeMap::new();
    let mut repeated_after_undeletion = BTreeSet::new();
    for (offset, record) in history.told() {
        let name = record.name().filter(|name| name.starts_with('i'));
        let Some((producer, number)) = name.and_then(|name| name.split_once('-')) else { continue };
        let number: u64 = number.parse()?;
        let (due, previous) = next.insert(producer, (number + 1, *offset)).unwrap_or((0, 0));
        let is_allowed = match number.cmp(&due) {
            Ordering::Equal => true,
            Ordering::Greater => previous < deleted_end,
            Ordering::Less if is_replicated && previous < history.deleted_end_when_told(*offset) => true,
            Ordering::Less => {
                history.tiered_undeletion_from.is_some_and(|from| *offset >= from)
                    && repeated_after_undeletion.insert(producer)
            }
        };
        ensure!(is_allowed, "offset {offset} holds {record} where {producer}-{due} is due");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Record;

    #[test]
    fn duplicates_and_gaps_are_detected() {
        assert!(check(&History::of(&["i0-0", "i1-0", "p2-7", "a=", "i0-1"]), true).is_ok());
        assert!(check(&History::of(&["i0-0", "i0-0"]), true).is_err());
        assert!(check(&History::of(&["i0-0", "i0-2"]), true).is_err());
    }

    #[test]
    fn the_undeletion_of_a_tiered_topic_excuses_one_later_repetition() {
        let undeleted = |from, records: &[&str]| {
            let mut history = History::of(records);
            history.tiered_undeletion_from = Some(from);
            check(&history, true).is_ok()
        };
        assert!(undeleted(1, &["i0-0", "i0-0"]));
        assert!(!undeleted(2, &["i0-0", "i0-0"]));
        assert!(!undeleted(1, &["i0-0", "i0-0", "i0-0"]));
    }

    #[test]
    fn a_retry_may_be_written_again_only_after_the_deletion_of_the_producers_records() {
        let retried = |deleted_before, deleted_after| {
            let mut history = History::of(&["i0-0", "i0-1"]);
            history.deleted.on_asked(deleted_before);
            history.on_told(2, &Record::parse("i0-0")).unwrap();
            history.deleted.on_asked(deleted_after);
            history
        };
        assert!(check(&retried(2, 2), true).is_ok());
        assert!(check(&retried(2, 2), false).is_err(), "a single replica remembers its producers");
        assert!(check(&retried(1, 1), true).is_err(), "the log still had a record of the producer");
        assert!(check(&retried(0, 2), true).is_err(), "the deletion came after the duplicate");
    }
}
