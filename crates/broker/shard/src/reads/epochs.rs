//! Tells where a leader epoch ends, and so whether a consumer has read records that the partition has lost.
//!
//! *Invariants*: OffsetForLeaderEpoch and a fetch that names its last leader epoch (KIP-595) get the same answer,
//! wherever the records are. Such a fetch gets no records until the answer is known.

use mesh::message::FetchPart;
use model::LeaderEpoch;

use super::Reads;
use super::tiered::History;
use crate::remote::EpochEndSearch;
use crate::replicas::LocalReplica;

/// Where a leader epoch ends, or where that must be looked up.
pub(super) enum EpochEnd {
    /// The latest leader epoch up to the requested one, and its end offset, as
    /// [`model::epochs::EpochCache::end_offset_for`] defines them.
    Known(Option<(LeaderEpoch, i64)>),
    /// The remote store must be searched, because the local log knows the leader epochs only from its own start on.
    InStore(History),
}

/// How the records that a consumer has read compare with the partition's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EpochComparison {
    Agrees,
    /// The consumer has read records that the partition lacks. The fields are the last leader epoch that both may have,
    /// and its end offset.
    Diverges(LeaderEpoch, i64),
    /// The result is unknown until a search in the remote store has finished. The fetch is woken then.
    AwaitsStore,
    StoreFailed,
}

impl Reads {
    pub(super) fn locate_epoch_end(&self, replica: &LocalReplica, epoch: LeaderEpoch) -> EpochEnd {
        let epochs = replica.log.epochs();
        if self.cx.view.borrow_image().topic(replica.id.topic_id).is_some_and(|topic| topic.has_skipped(epoch)) {
            // The leader epoch is that of another topic, which had this name while this topic was deleted. So the
            // consumer has read nothing that is known to be in this log.
            let start = replica.start_offset();
            return EpochEnd::Known(Some((epochs.epoch_at(start).unwrap_or(LeaderEpoch(0)), start)));
        }
        let local = epochs.end_offset_for(epoch, replica.role.offsets().log_end().0);
        let evicted = local.filter(|(_, end)| *end <= replica.local_start_offset());
        let uploaded = replica.tier.as_ref().and_then(|tier| Some((tier.stored.as_ref()?.last_epoch, tier.end_offset)));
        match evicted.zip(uploaded) {
            Some((_, (last_epoch, _))) if last_epoch > epoch.0 => {
                self.history(replica).map_or(EpochEnd::Known(local), EpochEnd::InStore)
            }
            // The local log cannot tell which leader epoch preceded its first one, but the metadata has the last
            // uploaded epoch.
            Some(((_, end), (last_epoch, uploaded_end))) if end == uploaded_end => {
                EpochEnd::Known(Some((LeaderEpoch(last_epoch), end)))
            }
            Some(_) | None => EpochEnd::Known(local),
        }
    }

    /// Checks the leader epoch of the last record that a consumer has read against the replica's log. Starts a search
    /// in the remote store if the local log cannot tell.
    pub(super) fn compare_epochs(&self, replica: &LocalReplica, part: &FetchPart) -> EpochComparison {
        let Some(last_fetched) = part.last_fetched_epoch else { return EpochComparison::Agrees };
        let (epoch, end) = match self.locate_epoch_end(replica, last_fetched) {
            EpochEnd::Known(Some(known)) => known,
            EpochEnd::InStore(history) if self.needs_remote_search(replica, last_fetched, part.offset) => {
                match history.poll_epoch_end(last_fetched) {
                    EpochEndSearch::Found(epoch, end) => (epoch, end.max(replica.start_offset())),
                    EpochEndSearch::Pending => return EpochComparison::AwaitsStore,
                    EpochEndSearch::Failed => return EpochComparison::StoreFailed,
                }
            }
            EpochEnd::Known(None) | EpochEnd::InStore(_) => return EpochComparison::Agrees,
        };
        if epoch < last_fetched || end < part.offset {
            EpochComparison::Diverges(epoch, end)
        } else {
            EpochComparison::Agrees
        }
    }

    /// Whether a separate search in the remote store is needed to check that the leader epoch `epoch` lasts until
    /// `offset`. Usually the block of records that the fetch downloads anyway shows that. While that block is still
    /// loading, this returns false: the fetch gets no records yet, so the check can wait.
    fn needs_remote_search(&self, replica: &LocalReplica, epoch: LeaderEpoch, offset: i64) -> bool {
        if offset <= replica.start_offset() {
            return false;
        }
        if !replica.is_only_in_store(offset) {
            return true;
        }
        let Some((_, Some(block))) = self.replicas.remote.blocks.find(replica.id, offset) else { return false };
        let preceding = block.leader_epochs().take_while(|(_, base_offset)| *base_offset < offset).last();
        preceding.or_else(|| block.leader_epochs().next()).is_none_or(|(of_batch, _)| of_batch != epoch)
    }
}
