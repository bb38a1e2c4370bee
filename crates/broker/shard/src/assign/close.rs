//! Closes partitions that this shard does not hold any more, and decides what becomes of their files.
//!
//! *Invariants*: before a partition's files are given up, clients that wait for it are answered, and all work on its
//! log has ended. The files are destroyed only if the metadata shows a deletion or a finished move; otherwise they are
//! set aside.
//!
//! A replica that is moved away before it has compared its log with a leader's is set aside as `stray`. If it knows
//! that the leader lacks committed records, it is set aside as `overruled`.

use std::sync::Arc;

use metadata::image::{Image, Partition, Topic};
use model::PartitionId;
use replication::AckError;
use storage::data_dir::aside::{Cause, Disposal};
use storage::destroy::DeleteReason;

use super::backlog::Retiree;
use super::{Assigner, ROLE_CHANGES_MAX};
use crate::replicas::{LocalReplica, Role};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Gone {
    TopicDeleted,
    /// The metadata lacks the partition, and knows of no deletion.
    Absent,
    Moved,
    /// The replica begins anew in another data directory of this broker.
    Relocated,
}

impl Assigner {
    /// Closes this shard's partitions of a topic that the metadata no longer has.
    pub(super) async fn close_topic(&self, topic: &Arc<Topic>, why: Gone) {
        let ids = topic.partitions.iter().map(|(index, _)| PartitionId { topic_id: topic.id, partition: *index });
        let closing = ids.filter(|id| self.cx.owns(topic, *id)).map(|id| self.close(topic, id, why));
        self.run_all(closing, ROLE_CHANGES_MAX).await;
        self.cx.view.forget_topic(topic.id);
        if why == Gone::TopicDeleted {
            // Any journal may have its records, because replicas move and the number of shards changes.
            self.logs.dirs.working().for_each(|dir| dir.on_topic_purged());
        }
    }

    /// Closes those of the `changed` partitions that `image` lacks: a recovery of the metadata has lost their creation.
    pub(super) async fn close_absent(&self, image: &Image, changed: impl Iterator<Item = &PartitionId>) {
        let before = self.cx.image();
        for id in changed.filter(|id| image.partition(**id).is_none()) {
            if let Some(topic) = before.topic(id.topic_id).filter(|topic| self.cx.owns(topic, *id)) {
                self.close(topic, *id, Gone::Absent).await;
            }
        }
    }

    /// Closes a partition, and leaves its files to the backlog.
    pub(super) async fn close(&self, topic: &Arc<Topic>, id: PartitionId, why: Gone) {
        self.followers.cancel_truncation(id).await;
        if why == Gone::Moved && self.replicas.table().leader(id).is_some() {
            self.with_role(id, |role, effects| {
                self.resign(id, role, effects);
                *role = Role::without_leader(role.leader_epoch(), *role.offsets(), self.cx.config.injected);
            });
        }
        let disposal = disposal(why, topic.partition(id.partition), self.replicas.table().get(id));
        if let Disposal::SetAside(_) = disposal {
            self.with_role(id, |role, effects| {
                role.resign(id, AckError::NotLeader, effects);
                *role = Role::without_leader(role.leader_epoch(), *role.offsets(), self.cx.config.injected);
            });
            self.followers.cancel_truncation(id).await;
            self.logs.complete_files(id).await;
        }
        self.replicas.states.forget_failure(id);
        self.replicas.damage.forget(id).await;
        let dir = self.logs.dir_of(id);
        let mut replica = self.replicas.remove(id);
        if let Some(replica) = &mut replica {
            self.replicas.update(|_, effects| replica.role.resign(id, AckError::NotLeader, effects));
        }
        // The files in a directory that has failed are given up at the next start that finds it.
        let Ok(dir) = dir else { return };
        dir.recovery.forget(id);
        if why == Gone::TopicDeleted {
            dir.forget_postponed_writes(id);
        }
        if let Some(LocalReplica { log, at_work, .. }) = replica {
            at_work.emptied().await;
            // Remember the replica's journal entries, so that they are not replayed if the partition returns to this
            // directory. A deleted topic cannot return, because its id is never used again.
            if why != Gone::TopicDeleted {
                dir.on_replica_departed(id, log.last_journalled());
            }
        }
        self.backlog.borrow_mut().retire(Retiree { dir, topic: topic.clone(), id, disposal });
    }
}

fn disposal(why: Gone, partition: Option<&Partition>, replica: Option<&LocalReplica>) -> Disposal {
    match (why, partition.zip(replica)) {
        (Gone::TopicDeleted, _) => Disposal::Destroy(DeleteReason::TopicDeleted),
        (Gone::Absent, _) => Disposal::SetAside(Cause::Absent),
        (Gone::Relocated, _) => Disposal::SetAside(Cause::Moving),
        (Gone::Moved, Some((_, replica))) if objects(replica) => Disposal::SetAside(Cause::Overruled),
        (Gone::Moved, Some((partition, replica))) if is_inherited(replica, partition) => {
            Disposal::Destroy(DeleteReason::Moved)
        }
        // That includes files which this broker has not opened: the metadata may be older than they are.
        (Gone::Moved, _) => Disposal::SetAside(Cause::Stray),
    }
}

/// Whether the replica has committed records that its leader lacks.
fn objects(replica: &LocalReplica) -> bool {
    matches!(&replica.role, Role::Follower(it) if it.has_warned && !it.follower.is_following())
}

/// Whether the partition's leaders have inherited the replica's committed records.
fn is_inherited(replica: &LocalReplica, partition: &Partition) -> bool {
    // An idle log has no record of the epoch in which it last agreed with a leader.
    let agrees = replica.proof.holds() || matches!(&replica.role, Role::Follower(it) if it.follower.is_following());
    let epoch = if agrees { Some(replica.role.leader_epoch()) } else { replica.log.epochs().latest() };
    // The metadata does not show that a leader runs on an older copy of its disk.
    let is_compared = agrees || replica.has_agreed || replica.role.serves();
    epoch.is_none_or(|epoch| is_compared && partition.descends_from(epoch))
}
