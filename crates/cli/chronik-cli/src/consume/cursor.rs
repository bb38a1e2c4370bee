//! A consumer's place in one partition.
//!
//! An offset alone does not show that the log was truncated and has grown again. The leader epochs of the records
//! that were read do: the leader compares the last one with its log at each fetch (KIP-595).

use std::collections::BTreeMap;
use std::ops::Range;

const EPOCHS_MAX: usize = 64;

pub(super) struct Cursor {
    /// The offsets that are still to be printed.
    pub wanted: Range<i64>,
    /// The first offset that was read in each of the latest leader epochs.
    epochs: BTreeMap<i32, i64>,
}

impl Cursor {
    pub(super) fn new(wanted: Range<i64>) -> Cursor {
        Cursor { wanted, epochs: BTreeMap::new() }
    }

    /// Moves on to `offset`, over records of this leader epoch.
    pub(super) fn advance(&mut self, offset: i64, leader_epoch: i32) {
        let offset = offset.min(self.wanted.end);
        if offset > self.wanted.start {
            self.epochs.retain(|known, _| *known <= leader_epoch);
            self.epochs.entry(leader_epoch).or_insert(self.wanted.start);
            self.wanted.start = offset;
        }
        if self.epochs.len() > EPOCHS_MAX {
            self.epochs.pop_first();
        }
    }

    /// -1 if it is unknown.
    pub(super) fn last_leader_epoch(&self) -> i32 {
        self.epochs.last_key_value().map_or(-1, |(leader_epoch, _)| *leader_epoch)
    }

    /// Goes back to the first offset at which the leader's log differs, given where that log ends this leader epoch.
    pub(super) fn rewind(&mut self, leader_epoch: i32, end_offset: i64) {
        let lost = self.epochs.split_off(&leader_epoch.saturating_add(1));
        self.wanted.start = lost.into_values().fold(self.wanted.start.min(end_offset), i64::min);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_goes_back_to_the_first_offset_that_differs() {
        for (leader_epoch, end_offset, expected) in [(3, 15, 15), (1, 7, 7), (1, 30, 10), (2, 30, 10)] {
            let mut cursor = Cursor::new(0..100);
            [(10, 1), (20, 3), (20, 4)].into_iter().for_each(|(offset, of)| cursor.advance(offset, of));
            assert_eq!(cursor.last_leader_epoch(), 3);
            cursor.rewind(leader_epoch, end_offset);
            assert_eq!(cursor.wanted.start, expected);
        }
    }
}
