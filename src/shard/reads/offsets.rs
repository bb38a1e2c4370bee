//! Looks up offsets by timestamp, and the end offsets of leader epochs.

use model::LeaderEpoch;
use replication::Leader;

use super::Reads;
use super::fetch::read_error;
use crate::message::{
    EpochEndOutcome, EpochEndPart, FoundOffset, ListOffsetsError, ListOffsetsOutcome, ListOffsetsPart, OffsetQuery,
};
use crate::shard::replicas::LocalReplica;

impl Reads {
    /// Finds the requested offsets, one part after the other.
    pub(crate) async fn list_offsets(&self, parts: Vec<ListOffsetsPart>) -> Vec<ListOffsetsOutcome> {
        let mut outcomes = Vec::with_capacity(parts.len());
        for part in parts {
            outcomes.push(self.list_offset(part).await);
        }
        outcomes
    }

    async fn list_offset(&self, part: ListOffsetsPart) -> ListOffsetsOutcome {
        let (plan, log_start, high_watermark) = {
            let replica = &mut *self.replicas.led(part.partition, part.current_leader_epoch)?;
            let (log_start, high) = (replica.role.offsets().log_start().0, replica.role.offsets().high_watermark().0);
            let end = self.replicas.readable_end(replica, part.isolation);
            let plan = match part.query {
                OffsetQuery::Earliest => return Ok(Some(end_of(replica, log_start))),
                OffsetQuery::Latest if !replica.role.leader().is_some_and(Leader::knows_high_watermark) => {
                    return Err(ListOffsetsError::OffsetNotAvailable);
                }
                OffsetQuery::Latest => return Ok(Some(end_of(replica, end))),
                OffsetQuery::MaxTimestamp => replica.log.max_timestamp_plan(end),
                OffsetQuery::AtOrAfter(timestamp) => replica.log.timestamp_plan(timestamp, end),
            };
            (plan.map_err(|error| read_error(error, log_start, high))?, log_start, high)
        };
        let plan = if self.cx.config.injected.find_deleted_records { plan.ignoring_log_start() } else { plan };
        let found = plan.execute().await.inspect_err(|error| _ = self.replicas.on_read_failed(part.partition, error));
        let found = found.map_err(|error| read_error(error, log_start, high_watermark))?;
        Ok(found.map(|found| FoundOffset {
            offset: found.offset,
            timestamp: found.timestamp,
            leader_epoch: Some(found.leader_epoch),
        }))
    }

    pub(crate) fn epoch_ends(&self, parts: &[EpochEndPart]) -> Vec<EpochEndOutcome> {
        let end = |part: &EpochEndPart| {
            let replica = self.replicas.led(part.partition, part.current_leader_epoch)?;
            let log_end = replica.role.offsets().log_end().0;
            Ok(replica.log.epochs().end_offset_for(part.leader_epoch, log_end))
        };
        parts.iter().map(end).collect()
    }
}

/// Returns `offset` with the leader epoch of the record at that offset. At the log end, this is the leader epoch that
/// the next record will get.
fn end_of(replica: &LocalReplica, offset: i64) -> FoundOffset {
    let leader_epoch: Option<LeaderEpoch> = replica.log.epochs().epoch_at(offset);
    FoundOffset { offset, timestamp: -1, leader_epoch }
}
