//! The open replicas of a shard, by partition. Only [`super::Replicas`] adds and removes them.

use model::{LeaderEpoch, PartitionId};
use replication::Leader;

use super::{Following, Leading, LocalReplica, Role};
use crate::shard::Map;

#[derive(Default)]
pub(crate) struct Table(Map<PartitionId, LocalReplica>);

impl Table {
    pub(super) fn insert(&mut self, replica: LocalReplica) {
        self.0.insert(replica.id, replica);
    }
    pub(super) fn remove(&mut self, id: PartitionId) -> Option<LocalReplica> {
        self.0.remove(&id)
    }
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn get(&self, id: PartitionId) -> Option<&LocalReplica> {
        self.0.get(&id)
    }
    pub(crate) fn get_mut(&mut self, id: PartitionId) -> Option<&mut LocalReplica> {
        self.0.get_mut(&id)
    }
    pub(crate) fn iter(&self) -> impl Iterator<Item = &LocalReplica> {
        self.0.values()
    }
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut LocalReplica> {
        self.0.values_mut()
    }
    pub(crate) fn ids(&self) -> Vec<PartitionId> {
        self.0.keys().copied().collect()
    }

    pub(crate) fn leader(&self, id: PartitionId) -> Option<&Leader> {
        self.get(id)?.role.leader()
    }
    /// The partition's leader, if this shard leads it in `leader_epoch`.
    pub(crate) fn leader_in(&self, id: PartitionId, leader_epoch: LeaderEpoch) -> Option<&Leader> {
        self.leader(id).filter(|leader| leader.leader_epoch() == leader_epoch)
    }
    pub(crate) fn leading(&mut self, id: PartitionId) -> Option<&mut Leading> {
        match &mut self.get_mut(id)?.role {
            Role::Leader(leading) => Some(leading),
            Role::Follower(_) => None,
        }
    }
    pub(crate) fn following(&mut self, id: PartitionId) -> Option<&mut Following> {
        match &mut self.get_mut(id)?.role {
            Role::Follower(following) => Some(following),
            Role::Leader(_) => None,
        }
    }
}
