//! Shares the shard's budgets for groups among its coordinators.
//!
//! *Invariants*: the coordinators get the part of the budgets that their partitions are of all partitions of
//! `__consumer_offsets` with a replica on this shard. The rest stays free for the groups that the shard takes over when
//! other brokers fail.

use groups::{Allowance, Budget, Memory};

use super::{GroupCoordinators, shortened};

impl GroupCoordinators {
    pub(super) fn allowance(&self) -> Allowance {
        Allowance { used: self.shared.memory_used.get(), limit: self.shared.memory_limit.get() }
    }

    /// Sets the limits for a shard that leads `led` partitions of `__consumer_offsets`.
    pub(super) fn limit_groups(&self, led: usize) {
        let replicas = self.local_partitions();
        let Memory { groups, members } = self.cx.budgets.memory.groups;
        self.shared.memory_limit.set(Memory { groups: groups / replicas * led, members: members / replicas * led });
    }

    pub(super) fn on_group_refused(&self, group_id: &str, budget: Budget) {
        let (name, remedy) = match budget {
            Budget::Groups => (
                "groups",
                "The unfinished records of one share group get only half. \
                 Delete unused groups, purge deleted topics (`chronik topic list --deleted`), lower offsets.retention.minutes,",
            ),
            Budget::Members => ("group_members", "Stop consumers that are not needed,"),
        };
        let Allowance { used, limit } = self.allowance();
        let (group_id, used, limit) = (shortened(group_id), used.of(budget), limit.of(budget));
        self.cx.budgets.on_refused(
            name,
            format_args!(
                "refused a request of group {group_id:?}: {used} of the {limit} bytes of this shard's memory budget \
                 \"{name}\" are used, and new groups get only three quarters of it. {remedy} or give the broker more memory."
            ),
        );
    }
}
