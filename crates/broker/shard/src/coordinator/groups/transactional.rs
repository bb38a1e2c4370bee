//! Handles offsets that are committed in transactions. Their partition of `__consumer_offsets` takes part like any
//! other, but its batches and markers pass through the group's coordinator, whose state follows the log.

use std::rc::Rc;

use groups::{Error, Response};
use mesh::Caller;
use mesh::message::{CommitInTransaction, CoordinateGroup, ProduceError, WriteMarker};
use model::transaction::EnlistError;

use super::GroupCoordinators;
use crate::calls::Calls;

impl GroupCoordinators {
    pub(crate) async fn commit_in_transaction(
        self: &Rc<Self>,
        CommitInTransaction { commit, transaction, producer }: CommitInTransaction,
        calls: &Rc<Calls>,
    ) -> Result<Result<Response, Error>, ProduceError> {
        let partition = commit.partition;
        let until = self.cx.rt.now().after(limits::ENLISTING_MIN);
        let mut confirmed = None;
        while let Some(guard) =
            self.replicas.enlist_guard(partition, producer)?.filter(|guard| confirmed != Some(*guard))
        {
            calls.enlist((&transaction, producer), vec![partition], guard.coordinator_epoch, until).await?;
            confirmed = Some(guard);
        }
        // No marker comes between here and the append: a commit waits only for a load, during which markers are refused.
        let (caller, reply) = Caller::here::<CoordinateGroup>();
        self.coordinate(partition, commit.ask, caller);
        reply.await.map_err(|_| ProduceError::NotEnlisted(EnlistError::Unavailable))
    }

    /// Writes a marker to any partition that this shard leads.
    pub(crate) async fn write_marker(self: &Rc<Self>, call: WriteMarker) -> Result<(), ProduceError> {
        let has_groups =
            metadata::controller::offsets_topic(&self.cx.image()).is_some_and(|it| it.id == call.partition.topic_id);
        let loaded =
            || self.current(call.partition).ok().filter(|it| it.is_loaded.get()).ok_or(ProduceError::NotLeader);
        let coordinator = has_groups.then(loaded).transpose()?;
        let (offset, replicated) = match self.replicas.write_marker(&call) {
            Err(ProduceError::Importing) if call.prepare_offset.is_some() => return self.skip_marker(&call).await,
            written => written?,
        };
        if let Some((coordinator, offset)) = coordinator.zip(offset) {
            coordinator.act(self, |groups, _, _| groups.replay_marker(offset, &call.marker));
        }
        replicated.await
    }

    /// A client may add a partition of an importing topic to its transaction, but cannot write there, so the partition
    /// needs no marker. That holds only if this shard's metadata is current: after a promotion, another leader may have
    /// taken the transaction's batches.
    async fn skip_marker(&self, call: &WriteMarker) -> Result<(), ProduceError> {
        let is_importing = || self.cx.view.topic_config(call.partition.topic_id).is_some_and(|it| it.is_importing);
        if self.cx.await_current_metadata().await && is_importing() { Ok(()) } else { Err(ProduceError::Importing) }
    }
}
