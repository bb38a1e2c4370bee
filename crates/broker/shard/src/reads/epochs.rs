//! Tells where a leader epoch ends, and so whether a consumer has read records that the partition has lost.
//!
//! *Invariants*: OffsetForLeaderEpoch and a fetch that names its last leader epoch (KIP-595) get the same answer,
//! wherever the records are. Such a fetch gets no records until the answer is known.

use mesh::message::FetchPart;
use model::LeaderEpoch;

use super::Reads;
use super::tiered::History;
use crate::remote::EpochSearch;
use crate::replicas::LocalReplica;

pub(super) enum EpochEnd {
    /// See [`model::epochs::EpochCache::end_offset_for`].
    Known(Option<(LeaderEpoch, i64)>),
    /// A log knows the leader epochs only from its local start on.
    InStore(History),
}

/// How the records that a consumer has read compare with the partition's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparison {
    Agrees,
    /// With the last leader epoch that both may have, and its end offset.
    Diverges(LeaderEpoch, i64),
    /// The store's answer will wake the fetch.
    AwaitsStore,
    StoreFailed,
}

impl Reads {
    pub(super) fn locate_epoch_end(&self, replica: &LocalReplica, epoch: LeaderEpoch) -> EpochEnd {
        let epochs = replica.log.epochs();
        if self.cx.view.borrow_image().topic(replica.id.topic_id).is_some_and(|topic| topic.has_skipped(epoch)) {
            // The consumer's position is from another log, so it has read nothing that is known to be in this one.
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
            // The log cannot tell which leader epoch has preceded its first one.
            Some(((_, end), (last_epoch, uploaded_end))) if end == uploaded_end => {
                EpochEnd::Known(Some((LeaderEpoch(last_epoch), end)))
            }
            Some(_) | None => EpochEnd::Known(local),
        }
    }

    /// Starts a search in the store if only that can tell.
    pub(super) fn compare_epochs(&self, replica: &LocalReplica, part: &FetchPart) -> Comparison {
        let Some(last_fetched) = part.last_fetched_epoch else { return Comparison::Agrees };
        let (epoch, end) = match self.locate_epoch_end(replica, last_fetched) {
            EpochEnd::Known(Some(known)) => known,
            EpochEnd::InStore(history) if self.needs_search(replica, last_fetched, part.offset) => {
                match history.poll_epoch_end(last_fetched) {
                    EpochSearch::Found(epoch, end) => (epoch, end.max(replica.start_offset())),
                    EpochSearch::Pending => return Comparison::AwaitsStore,
                    EpochSearch::Failed => return Comparison::StoreFailed,
                }
            }
            EpochEnd::Known(None) | EpochEnd::InStore(_) => return Comparison::Agrees,
        };
        if epoch < last_fetched || end < part.offset { Comparison::Diverges(epoch, end) } else { Comparison::Agrees }
    }

    /// The block that a fetch needs anyway usually shows that `epoch` reaches `offset`. Until that block has arrived,
    /// the fetch gets no records, so the comparison can wait.
    fn needs_search(&self, replica: &LocalReplica, epoch: LeaderEpoch, offset: i64) -> bool {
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
