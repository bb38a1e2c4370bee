//! The balancer's inputs in the metadata, such as draining brokers and assignments by hand.
//!
//! *Which core*: any. Pure.
//! *Not here*: what the balancer makes of it (`controller::balancer`).

use std::collections::BTreeMap;
use std::sync::Arc;

use model::BrokerId;

use super::{Image, Topic};
use crate::change::HoldBalancer;

/// The config of a single broker that asks for its replicas to be moved away.
pub const DRAINING: &str = "broker.draining";
/// The config of a single broker that asks for its leaderships to be moved away.
pub const DEMOTED: &str = "broker.demoted";
/// A feature whose level is the newest metadata level of the build that created the cluster.
pub(super) const CREATED_FEATURE: &str = "chronik.created";

/// The counts that the balancer evens out: a partition counts for its preferred leader, whichever broker leads it now,
/// and a move counts as complete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionCountsByBroker(BTreeMap<BrokerId, PartitionCounts>);

/// How many partitions a broker or a shard leads, and of how many it has a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionCounts {
    pub(crate) leaders: isize,
    pub(crate) replicas: isize,
}

impl PartitionCountsByBroker {
    pub(crate) fn of(&self, broker: BrokerId) -> PartitionCounts {
        self.0.get(&broker).copied().unwrap_or_default()
    }

    /// Adds `count_change` partitions with these replicas, the preferred leader first.
    pub(crate) fn count(&mut self, target: &[BrokerId], count_change: isize) {
        for (place, broker) in target.iter().enumerate() {
            let share = self.0.entry(*broker).or_default();
            share.leaders += if place == 0 { count_change } else { 0 };
            share.replicas += count_change;
            if share.replicas == 0 {
                self.0.remove(broker);
            }
        }
    }

    /// Adds each partition of these topics `count_change` times.
    pub(crate) fn with_topics<'a>(
        mut self,
        topics: impl IntoIterator<Item = &'a Arc<Topic>>,
        count_change: isize,
    ) -> PartitionCountsByBroker {
        topics
            .into_iter()
            .flat_map(|topic| topic.partitions.values())
            .for_each(|it| self.count(it.target(), count_change));
        self
    }
}

impl Image {
    /// The numbers of leaders and replicas on each broker, over all topics that are not deleted.
    pub(crate) fn counts_by_broker(&self) -> &PartitionCountsByBroker {
        &self.counts_by_broker
    }

    /// Whether the broker is being emptied. It gets no new replicas.
    pub fn is_draining(&self, broker: BrokerId) -> bool {
        self.is_set_for(broker, DRAINING)
    }

    /// Whether the broker leads only where no other replica can. It keeps its replicas.
    pub fn is_demoted(&self, broker: BrokerId) -> bool {
        self.is_set_for(broker, DEMOTED)
    }

    fn is_set_for(&self, broker: BrokerId, name: &str) -> bool {
        self.broker_configs(Some(broker)).and_then(|configs| configs.get(name)).is_some_and(|value| is_true(value))
    }

    /// Whether an operator has moved replicas since the last broker was added, and since the balancer's mode was set.
    pub fn is_assigned_by_hand(&self) -> bool {
        self.is_assigned_by_hand
    }

    pub(super) fn hold_balancer(&mut self, hold: &HoldBalancer) -> Result<(), String> {
        self.is_assigned_by_hand = hold.is_held;
        hold.unpinned.iter().try_for_each(|id| {
            self.change_topic((*id).into(), |topic| {
                topic.is_pinned = false;
                Ok(())
            })
        })
    }

    /// The newest metadata level of the build that created the cluster; 0 if that was below level 6.
    pub(super) fn created_level(&self) -> u32 {
        self.features.get(CREATED_FEATURE).map_or(0, |level| level.unsigned_abs().into())
    }
}

/// Values are stored as the client wrote them.
pub(crate) fn is_true(value: &str) -> bool {
    value.trim_matches(|c| c <= ' ').eq_ignore_ascii_case("true")
}
