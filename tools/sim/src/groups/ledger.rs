//! Tracks what the coordinators told the members of a group, and checks it against the group's guarantees.

use std::collections::{BTreeMap, BTreeSet};

use super::PARTITIONS;

/// A partition's newest commit.
#[derive(Clone, Copy, Debug, Default)]
struct Committed {
    offset: i64,
    /// How many commits were acknowledged.
    count: u64,
}

/// The combined observations of all members.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The assignments that the group's leaders have made: (generation, member, partitions).
    named: BTreeSet<(i32, String, Vec<i32>)>,
    /// By generation and partition: the member that received the partition.
    owners: BTreeMap<(i32, i32), String>,
    committed: BTreeMap<i32, Committed>,
    breach: Option<String>,
}

impl Ledger {
    /// The group's leader is about to send a member's assignment. If the coordinator does not answer, the assignment
    /// may never take effect.
    pub(crate) fn on_named(&mut self, generation: i32, member: &str, partitions: &[i32]) {
        self.named.insert((generation, member.to_owned(), partitions.to_vec()));
    }

    /// A member received its assignment.
    pub(crate) fn on_given(&mut self, generation: i32, member: &str, partitions: &[i32]) {
        let given = (generation, member.to_owned(), partitions.to_vec());
        if !self.named.contains(&given) {
            self.fail(format!("no leader has named what {given:?} says"));
        }
        for partition in partitions {
            let owner = self.owners.entry((generation, *partition)).or_insert_with(|| member.to_owned()).clone();
            if owner != member {
                self.fail(format!("partition {partition} belongs to {owner} and {member} in generation {generation}"));
            }
        }
    }

    /// The highest offset whose commit was acknowledged, or -1 if there is none.
    pub(crate) fn committed(&self, partition: i32) -> i64 {
        self.committed.get(&partition).map_or(-1, |committed| committed.offset)
    }

    /// A member's commit was acknowledged. `before` is the value of [`Ledger::committed`] when the member sent the
    /// commit.
    pub(crate) fn on_committed(&mut self, partition: i32, offset: i64, before: i64) {
        if offset < before {
            self.fail(format!("partition {partition}: {offset} is committed after {before}"));
        }
        let committed = self.committed.entry(partition).or_default();
        committed.offset = committed.offset.max(offset);
        committed.count += 1;
    }

    /// The lowest number of acknowledged commits in any partition.
    pub(crate) fn commits_min(&self) -> u64 {
        (0..PARTITIONS).map(|partition| self.committed.get(&partition).map_or(0, |it| it.count)).min().unwrap_or(0)
    }

    /// Notes a broken promise; only the first is kept.
    pub(crate) fn fail(&mut self, what: String) {
        self.breach.get_or_insert(what);
    }

    /// The first promise that was broken.
    pub(crate) fn breach(&self) -> Option<&str> {
        self.breach.as_deref()
    }
}
