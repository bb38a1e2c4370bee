//! The checker `sequence`: an idempotent producer writes no duplicate and leaves no gap. Its values 0, 1, 2 and so on
//! are in the partition in this order, each once. Values may be missing only where records were deleted before a
//! consumer read them.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::history::History;

/// Checks a partition that consumers have read to its end. Values of idempotent producers are named
/// `i<producer>-<number>`.
pub(crate) fn check(history: &History) -> Result<()> {
    let deleted_end = history.deleted.possible_end();
    // By producer: the number that must come next, and whether numbers may be missing before it.
    let mut next: BTreeMap<&str, (u64, bool)> = BTreeMap::new();
    for (offset, record) in history.told() {
        let name = record.name().filter(|name| name.starts_with('i'));
        let Some((producer, number)) = name.and_then(|name| name.split_once('-')) else { continue };
        let (due, may_miss) = next.entry(producer).or_insert((0, deleted_end > 0));
        let number: u64 = number.parse()?;
        ensure!(
            number == *due || (*may_miss && number > *due),
            "offset {offset} holds {record} where {producer}-{due} is due"
        );
        (*due, *may_miss) = (number + 1, *offset < deleted_end);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_and_gaps_are_detected() {
        assert!(check(&History::of(&["i0-0", "i1-0", "p2-7", "a=", "i0-1"])).is_ok());
        assert!(check(&History::of(&["i0-0", "i0-0"])).is_err());
        assert!(check(&History::of(&["i0-0", "i0-2"])).is_err());
    }
}
