//! Closes partitions that this shard does not hold any more: the topic was deleted, or the replica has moved.
//!
//! *Invariants*: before a partition's files are set aside, clients that wait for it are answered, and all work on its
//! log has ended.

use metadata::image::Topic;
use model::PartitionId;
use replication::AckError;
use storage::data_dir::partitions::SetAside;

use crate::shard::{Shard, placement};

impl Shard {
    /// Closes this shard's partitions of a deleted topic.
    pub(super) async fn close_topic(&self, topic: &Topic) {
        for (index, _) in topic.partitions.iter() {
            let id = PartitionId { topic_id: topic.id, partition: *index };
            if placement::shard_of(id, self.shards) == self.id {
                self.close(topic, id, SetAside::Delete).await;
            }
        }
        self.state.borrow_mut().topic_configs.remove(&topic.id);
    }

    /// Closes a partition, and sets its files aside.
    pub(super) async fn close(&self, topic: &Topic, id: PartitionId, why: SetAside) {
        self.cancel_truncation(id).await;
        let closed = {
            let state = &mut *self.state.borrow_mut();
            state.failures.forget(id);
            self.recovery.forget(id);
            self.change(state, |state, effects| {
                let mut replica = state.partitions.remove(&id)?;
                state.tails.forget(&replica);
                replica.role.resign(id, AckError::NotLeader, effects);
                self.on_partitions_changed(state);
                Some((replica.at_work, replica.log))
            })
        };
        if let Some((at_work, log)) = closed {
            at_work.emptied().await;
            let journalled = log.last_journalled();
            drop(log);
            // The partition may be assigned to this broker again, and must not find its old batches in the journal. A
            // deleted topic's id is never used again.
            if why == SetAside::Stray
                && let Err(error) = self.forget_journalled(journalled).await
            {
                self.on_not_opened(id, &error);
            }
        }
        let (now, random) = (self.rt.wall_ms(), self.rt.random_u64());
        if let Err(error) = self.data_dir.set_partition_aside(&topic.directory, id, why, now, random).await {
            tracing::warn!(
                "cannot remove the files of {}-{}, which has no replica here any more: {error}",
                topic.name,
                id.partition
            );
        }
    }
}
