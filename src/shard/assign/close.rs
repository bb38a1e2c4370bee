//! Closes partitions that this shard does not hold any more: the topic was deleted, or the replica has moved.
//!
//! *Invariants*: before a partition's files are set aside, clients that wait for it are answered, and all work on its
//! log has ended.

use metadata::image::Topic;
use model::PartitionId;
use replication::AckError;
use storage::data_dir::partitions::SetAside;

use super::Assigner;
use crate::shard::replicas::LocalReplica;

/// Why a replica is closed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Gone {
    TopicDeleted,
    Moved,
}

impl Assigner {
    /// Closes this shard's partitions of a deleted topic.
    pub(super) async fn close_topic(&self, topic: &Topic) {
        for (index, _) in topic.partitions.iter() {
            let id = PartitionId { topic_id: topic.id, partition: *index };
            if self.cx.owns(topic, id) {
                self.close(topic, id, Gone::TopicDeleted).await;
            }
        }
        self.cx.view.forget_topic(topic.id);
    }

    /// Closes a partition, and sets its files aside.
    pub(super) async fn close(&self, topic: &Topic, id: PartitionId, why: Gone) {
        self.followers.cancel_truncation(id).await;
        self.replicas.forget_failure(id);
        self.replicas.damage.forget(id).await;
        let (dir, mut replica) = (self.logs.dir_of(id), self.replicas.remove(id));
        if let Some(replica) = &mut replica {
            self.replicas.update(|_, effects| replica.role.resign(id, AckError::NotLeader, effects));
        }
        // The files in a directory that has failed are set aside at the next start that finds it.
        let Ok(dir) = dir else { return };
        dir.recovery.forget(id);
        // Files that this broker has not opened are kept for a while: the metadata may be older than they are.
        let aside = if why == Gone::Moved && replica.is_none() { SetAside::Stray } else { SetAside::Delete };
        if let Some(LocalReplica { log, at_work, .. }) = replica {
            at_work.emptied().await;
            let journalled = log.last_journalled();
            drop(log);
            // The partition may be assigned to this broker again, and must not find its old batches in the journal. A
            // deleted topic's id is never used again.
            if why == Gone::Moved
                && let Err(error) = dir.forget_journalled(journalled).await
            {
                self.replicas.on_not_opened(id, &error);
            }
        }
        if let Err(error) = dir.set_partition_aside(&topic.directory, id, aside).await {
            tracing::warn!(
                "cannot remove the files of {}-{}, which has no replica here any more: {error}",
                topic.name,
                id.partition
            );
        }
    }
}
