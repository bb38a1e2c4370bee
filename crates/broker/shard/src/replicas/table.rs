//! The open replicas of a shard, by partition. Only [`super::Replicas`] adds and removes them.
//!
//! *Invariants*: each mutable borrow of a replica marks it as changed, for the leaders' timer and for the next
//! checkpoint. So the timer and the checkpoint visit only the replicas in use, and no caller can forget to tell them.

use hashbrown::HashSet;
use model::{LeaderEpoch, PartitionId};
use replication::Leader;
use uuid::Uuid;

use super::{Following, Leading, LocalReplica, Role};
use crate::Map;

type Ids = HashSet<PartitionId, foldhash::fast::FixedState>;

#[derive(Default)]
pub(crate) struct Table {
    slots: Map<PartitionId, Slot>,
    changed: ChangedReplicas,
}

struct Slot {
    replica: LocalReplica,
    /// Whether the replica is in both sets of [`ChangedReplicas`]. The flag spares a busy replica the lookups in the
    /// sets.
    is_noted: bool,
}

/// The replicas that have been borrowed mutably, and so may have changed.
#[derive(Default)]
struct ChangedReplicas {
    /// The replicas that the leaders' timer must visit next.
    since_tick: Ids,
    /// The replicas that the next checkpoint must visit, by the id of their data directory.
    since_checkpoint: Map<Uuid, Ids>,
}

impl ChangedReplicas {
    /// Marks the slot's replica as changed, and returns it.
    fn lend<'a>(&mut self, Slot { replica, is_noted }: &'a mut Slot) -> &'a mut LocalReplica {
        if !std::mem::replace(is_noted, true) {
            self.since_tick.insert(replica.id);
            self.since_checkpoint.entry(replica.dir.id()).or_default().insert(replica.id);
        }
        replica
    }
}

impl Table {
    pub(super) fn insert(&mut self, replica: LocalReplica) {
        let mut slot = Slot { replica, is_noted: false };
        let id = self.changed.lend(&mut slot).id;
        self.slots.insert(id, slot);
    }
    pub(super) fn remove(&mut self, id: PartitionId) -> Option<LocalReplica> {
        let replica = self.slots.remove(&id)?.replica;
        self.changed.since_tick.remove(&id);
        self.changed.since_checkpoint.entry(replica.dir.id()).or_default().remove(&id);
        Some(replica)
    }
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn get(&self, id: PartitionId) -> Option<&LocalReplica> {
        self.slots.get(&id).map(|slot| &slot.replica)
    }
    pub(crate) fn get_mut(&mut self, id: PartitionId) -> Option<&mut LocalReplica> {
        self.slots.get_mut(&id).map(|slot| self.changed.lend(slot))
    }
    pub(crate) fn iter(&self) -> impl Iterator<Item = &LocalReplica> {
        self.slots.values().map(|slot| &slot.replica)
    }
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut LocalReplica> {
        self.filter_mut(|_| true)
    }
    /// Iterates mutably over the replicas that meet `is_wanted`. Only those are marked as changed.
    pub(crate) fn filter_mut(
        &mut self,
        is_wanted: fn(&LocalReplica) -> bool,
    ) -> impl Iterator<Item = &mut LocalReplica> {
        self.slots.values_mut().filter(move |slot| is_wanted(&slot.replica)).map(|slot| self.changed.lend(slot))
    }
    pub(crate) fn ids(&self) -> Vec<PartitionId> {
        self.slots.keys().copied().collect()
    }

    /// Visits the replicas that may have changed since the last call, and those for which `tick` returned true then.
    /// Returns whether it has returned true for any.
    pub(crate) fn tick(&mut self, mut tick: impl FnMut(&mut LocalReplica) -> bool) -> bool {
        let ids = std::mem::take(&mut self.changed.since_tick);
        self.visit(ids, &mut tick);
        !self.changed.since_tick.is_empty()
    }

    /// Visits the replicas in a directory that may have changed since the last call, and those for which `save` returned
    /// false then.
    pub(crate) fn checkpoint(&mut self, directory: Uuid, mut save: impl FnMut(&LocalReplica) -> bool) {
        let ids = self.changed.since_checkpoint.remove(&directory).unwrap_or_default();
        self.visit(ids, &mut |replica| !save(replica));
    }

    fn visit(&mut self, ids: Ids, stays_noted: &mut impl FnMut(&mut LocalReplica) -> bool) {
        for id in ids {
            let slot = self.slots.get_mut(&id).expect("a replica leaves the sets with the table");
            slot.is_noted = false;
            if stays_noted(&mut slot.replica) {
                self.changed.lend(slot);
            }
        }
    }

    pub(crate) fn leader(&self, id: PartitionId) -> Option<&Leader> {
        self.get(id)?.role.leader()
    }
    /// The partition's leader, if this shard leads it in `leader_epoch`.
    pub(crate) fn leader_in_epoch(&self, id: PartitionId, leader_epoch: LeaderEpoch) -> Option<&Leader> {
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
