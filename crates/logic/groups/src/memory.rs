//! Accounts for the memory of groups, and holds them to their budgets.
//!
//! *Invariants*: only requests are refused, never records of the log. A request that needs no more memory than its
//! group has already is never refused.
//! *Why* two budgets: members leave by themselves, offsets stay for days. Consumers must be able to restart while the
//! offsets of other groups fill their budget.
//! *Why* fixed charges: they include the copies for the metrics, and leave room for small changes, so that a commit or
//! a rejoin of ordinary size costs nothing.
//!
//! An offset in an open transaction takes 512 bytes more, and such offsets may exceed the budget by a quarter. The
//! responses to group requests have no field for a message, so only the broker's log explains a refusal.

use std::ops::{Add, Sub};

use model::share::Unfinished;

use crate::record::share::PartitionCounts;

/// The charge for a group, besides its id: mostly the first node of its tree of offsets.
pub(crate) const GROUP_BYTES: usize = 1 << 10;
/// The charge for an offset with up to [`METADATA_BYTES_INCLUDED`] of metadata.
const OFFSET_BYTES: usize = 256;
const METADATA_BYTES_INCLUDED: usize = 64;
/// The charge for a member whose strings and subscriptions take up to [`MEMBER_BYTES_INCLUDED`].
const MEMBER_BYTES: usize = 2 << 10;
const MEMBER_BYTES_INCLUDED: usize = 1_536;
/// The size of an assignment that is accepted whatever the budget, for each member.
pub(crate) const ASSIGNMENT_BYTES_INCLUDED: usize = 1 << 10;

/// The charge for each name that a KIP-848 group keeps in a set, besides its length.
pub(crate) const NAME_BYTES: usize = 64;

/// The charge for the partitions of a member of a KIP-848 group: as its target, as assigned, and as held.
pub(crate) fn assignment_bytes(topics: usize, partitions: usize) -> usize {
    topics * 384 + partitions * 96
}

/// The charge for a share group's progress in a partition, with its lineage and [`RANGES_INCLUDED`] unfinished ranges.
const PROGRESS_BYTES: usize = 768;
const RANGES_INCLUDED: usize = 16;

/// The charge for a share group's topic. The group id counts for each record, because a deletion builds all keys at once.
pub(crate) fn share_topic_bytes(group_id: &str, counts: Option<PartitionCounts>) -> usize {
    counts.map_or(0, |counts| (1 + counts.present as usize) * (PROGRESS_BYTES + group_id.len()))
}

pub(crate) fn ranges_bytes(ranges: usize) -> usize {
    ranges.saturating_sub(RANGES_INCLUDED) * size_of::<Unfinished>()
}

pub(crate) fn offset_bytes(metadata: &str) -> usize {
    OFFSET_BYTES + metadata.len().saturating_sub(METADATA_BYTES_INCLUDED)
}

/// The charge for a member whose strings and subscriptions take `bytes`.
pub(crate) fn member_bytes(bytes: usize) -> usize {
    MEMBER_BYTES + bytes.saturating_sub(MEMBER_BYTES_INCLUDED)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Budget {
    /// Groups and their committed offsets or progress.
    Groups,
    /// Members, with their subscriptions and assignments.
    Members,
}

/// A number of bytes for each [`Budget`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    pub groups: usize,
    pub members: usize,
}

/// The budgets that a partition's groups share with those of other partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// What all these groups use.
    pub used: Memory,
    pub limit: Memory,
}

impl Default for Allowance {
    fn default() -> Allowance {
        Allowance { used: Memory::default(), limit: Memory { groups: usize::MAX, members: usize::MAX } }
    }
}

impl Allowance {
    /// Whether an existing group may take `bytes` more.
    pub(crate) fn lets_grow(&self, budget: Budget, bytes: usize) -> bool {
        bytes == 0 || self.used.of(budget) + bytes <= self.limit.of(budget)
    }

    /// Whether offsets may take `bytes` until their transaction ends. They may exceed the budget by a quarter: most only
    /// replace an offset, and a full budget must not stop the applications that run already.
    pub(crate) fn lets_pend(&self, bytes: usize) -> bool {
        self.used.groups + bytes <= self.limit.groups.saturating_add(self.limit.groups / 4)
    }

    /// Whether a share group may have `group_bytes` of ranges, while all ranges grow by `growth`. A full budget must not
    /// stop it either. But ranges outlast their consumers, so they leave room for transactions and for other groups.
    pub(crate) fn lets_fragment(&self, group_bytes: usize, growth: usize) -> bool {
        let limit = self.limit.groups;
        group_bytes <= limit / 2 && self.used.groups + growth <= limit.saturating_add(limit / 8)
    }

    /// Whether a new group may take `bytes`. The last quarter of each budget is kept for the existing groups.
    pub(crate) fn lets_begin(&self, budget: Budget, bytes: usize) -> bool {
        self.used.of(budget) + bytes <= self.limit.of(budget) / 4 * 3
    }

    /// The most bytes that [`Allowance::lets_begin`] or [`Allowance::lets_grow`] accepts.
    pub(crate) fn room(&self, budget: Budget, is_new: bool) -> usize {
        let limit = self.limit.of(budget);
        (if is_new { limit / 4 * 3 } else { limit }).saturating_sub(self.used.of(budget))
    }
}

impl Memory {
    pub fn of(self, budget: Budget) -> usize {
        match budget {
            Budget::Groups => self.groups,
            Budget::Members => self.members,
        }
    }
}

impl Add for Memory {
    type Output = Memory;

    fn add(self, other: Memory) -> Memory {
        Memory { groups: self.groups + other.groups, members: self.members + other.members }
    }
}

impl Sub for Memory {
    type Output = Memory;

    fn sub(self, other: Memory) -> Memory {
        Memory { groups: self.groups - other.groups, members: self.members - other.members }
    }
}
