//! The checkers of consumer groups.
//!
//! `one-owner`: in a generation, each partition belongs to the member that the group's leader assigned it to. With
//! KIP-848, no two members own a partition at the same time by their own view, while their sessions last.
//! `committed-offsets`: a member that continues from the offsets that the coordinator returns never commits an offset
//! below one that was acknowledged before.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Result, ensure};

/// The combined observations of all members of a group.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The assignments that the group's leaders have made: (generation, member, partitions).
    named: BTreeSet<(i32, String, Vec<i32>)>,
    /// By generation and partition: the member that received the partition.
    owners: BTreeMap<(i32, i32), String>,
    /// By partition: the client that owns it, and the time at which its session may end.
    leases: BTreeMap<i32, (String, u64)>,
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

    /// A member owns a partition during `lease_ns`, which begins now, unless it releases the partition earlier.
    pub(crate) fn on_claimed(&mut self, partition: i32, client: &str, lease_ns: &Range<u64>) -> Result<()> {
        if !lease_ns.is_empty()
            && let Some((owner, end_ns)) = self.leases.insert(partition, (client.to_owned(), lease_ns.end))
        {
            ensure!(
                owner == client || end_ns <= lease_ns.start,
                "partition {partition} belongs to {owner} and {client}"
            );
        }
        Ok(())
    }

    pub(crate) fn on_released(&mut self, client: &str, is_released: impl Fn(i32) -> bool) {
        self.leases.retain(|partition, (owner, _)| owner != client || !is_released(*partition));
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
