//! Ties a share group's stored progress to the log that it is about, and finds where another log diverges from that
//! one.
//!
//! Two logs that have the same leader epoch are equal until it ends in one of them. So a progress has an *epoch
//! history* (its field `lineage`): the last leader epochs of its log, with their end offsets. A leader looks for the
//! latest of these epochs that its own log has too (as in KIP-279).
//!
//! *Invariants*: an offset stays finished only if this log is known to have the same record there. Without a common
//! leader epoch, the group gets the whole log again. Clean elections never lead to that.
//! *Why* one leader epoch is not enough: if this log lacks that epoch, the epoch before it may end later in this log
//! than in the other.

use mesh::message::{EpochEndPart, FetchError, ShareError};
use model::LeaderEpoch;
use model::share::{ANCESTORS_MAX, Ancestor};

use super::Queues;
use super::share::SharePartition;
use crate::replicas::LocalReplica;

/// The leader epochs of a leader's records below `end_offset`, with their end offsets. The latest epoch comes first.
pub(super) fn of(replica: &LocalReplica, end_offset: i64) -> Vec<Ancestor> {
    let entries = replica.log.epochs().entries();
    let own = replica.role.leader_epoch();
    // Leader epochs that begin at or after `end_offset` are left out. The log's first epoch is always included, even if
    // the local log begins after `end_offset`.
    let needed = entries.partition_point(|(_, start)| *start < end_offset).max(1);
    let ended = entries.windows(2).take(needed).rev().map(|pair| (pair[0].0, pair[1].1));
    let all = [(own, end_offset)].into_iter().chain(ended).take(ANCESTORS_MAX - 1).chain(last_uploaded(replica));
    all.map(|(leader_epoch, end)| Ancestor { leader_epoch, end_offset: end.min(end_offset) }).collect()
}

/// The leader epoch of the last record in the remote store, and the end offset of the uploaded records.
fn last_uploaded(replica: &LocalReplica) -> Option<(LeaderEpoch, i64)> {
    let tier = replica.tier.as_ref()?;
    Some((LeaderEpoch(tier.stored.as_ref()?.last_epoch), tier.end_offset))
}

impl Queues {
    /// The offset up to which this leader's log is known to match an earlier leader's log, whose leader epochs and
    /// their end offsets are given in `history`.
    pub(super) async fn common_end_offset(
        &self,
        share: &SharePartition,
        history: &[Ancestor],
    ) -> Result<i64, ShareError> {
        for ancestor in history {
            if let Some(end) = self.end_shared_with_leader(share, ancestor.leader_epoch).await? {
                return Ok(end.min(ancestor.end_offset));
            }
        }
        let replica = self.replicas.led(share.partition, None)?;
        Ok(if history.is_empty() { replica.role.offsets().log_end().0 } else { replica.start_offset() })
    }

    /// The offset up to which this log matches the log of the leader of `leader_epoch`, or `None` if that is not known.
    async fn end_shared_with_leader(
        &self,
        share: &SharePartition,
        leader_epoch: LeaderEpoch,
    ) -> Result<Option<i64>, ShareError> {
        let part = EpochEndPart { partition: share.partition, current_leader_epoch: None, leader_epoch };
        let found = self.reads.epoch_ends(vec![part]).await.remove(0)?;
        let image = self.cx.image();
        let replica = self.replicas.led(share.partition, None)?;
        let partition = image.partition(share.partition).filter(|it| it.leader_epoch == share.leader_epoch);
        // A leader epoch without records leaves no trace in a log, so only the metadata can vouch for it.
        if partition.ok_or(FetchError::NotLeader)?.descends_from(leader_epoch) {
            return Ok(Some(found.map_or(replica.role.offsets().log_end().0, |(_, end)| end)));
        }
        // Ignore an end offset that the local log only assumes. Asked about any leader epoch before its first one, the
        // local log answers with its own start offset, even if the remote store does not have that epoch either.
        let is_after_uploads = last_uploaded(&replica).is_some_and(|(last, _)| last < leader_epoch);
        let is_claimed = |end| is_after_uploads && end <= replica.local_start_offset();
        Ok(found.filter(|(found, end)| *found == leader_epoch && !is_claimed(*end)).map(|(_, end)| end))
    }
}
