//! The checkers of consumer groups.
//!
//! `one-owner`: in a generation, each partition belongs to the member that the group's leader assigned it to.
//! `committed-offsets`: a member that continues from the offsets that the coordinator returns never commits an offset
//! below one that was acknowledged before.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

/// The combined observations of all members of a group.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The assignments that the group's leaders have made: (generation, member, partitions).
    named: BTreeSet<(i32, String, Vec<i32>)>,
    /// By generation and partition: the member that received the partition.
    owners: BTreeMap<(i32, i32), String>,
    /// By partition: the highest offset whose commit was acknowledged.
    committed: BTreeMap<i32, i64>,
    /// The partitions with a commit that was acknowledged after the last fault.
    pub recovered: BTreeSet<i32>,
}

impl Ledger {
    /// The group's leader is about to send a member's assignment. If the coordinator does not answer, the assignment
    /// may never take effect.
    pub(crate) fn on_named(&mut self, generation: i32, member: &str, partitions: &[i32]) {
        self.named.insert((generation, member.to_owned(), partitions.to_vec()));
    }

    /// A member received its assignment.
    pub(crate) fn on_given(&mut self, generation: i32, member: &str, partitions: &[i32]) -> Result<()> {
        let given = (generation, member.to_owned(), partitions.to_vec());
        ensure!(self.named.contains(&given), "no leader has made the assignment {given:?}");
        for partition in partitions {
            let owner = self.owners.entry((generation, *partition)).or_insert_with(|| member.to_owned());
            ensure!(
                owner == member,
                "partition {partition} belongs to {owner} and {member} in generation {generation}"
            );
        }
        Ok(())
    }

    /// The highest offset whose commit was acknowledged, or -1 if there is none.
    pub(crate) fn committed(&self, partition: i32) -> i64 {
        self.committed.get(&partition).copied().unwrap_or(-1)
    }

    /// A member's commit was acknowledged. `before` is the value of [`Ledger::committed`] when the member sent the
    /// commit.
    pub(crate) fn on_committed(&mut self, partition: i32, offset: i64, before: i64) -> Result<()> {
        self.committed.insert(partition, offset.max(self.committed(partition)));
        ensure!(offset >= before, "partition {partition}: {offset} is committed after {before}");
        Ok(())
    }
}
