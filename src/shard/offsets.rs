//! Looks up offsets by timestamp, looks up the end offsets of leader epochs, and deletes records for clients.

use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use model::{LeaderEpoch, Monotonic, PartitionId};
use replication::Leader;
use replication::offsets::LogStartOffset;

use crate::message::{
    DeleteRecordsError, DeleteRecordsPart, EpochEndOutcome, EpochEndPart, FetchError, FoundOffset, ListOffsetsError,
    ListOffsetsOutcome, ListOffsetsPart, OffsetQuery,
};
use crate::shard::fetch::read_error;
use crate::shard::replica::Role;
use crate::shard::{LocalReplica, Shard};

/// How often a deletion that waits for replicas checks which of them are in sync.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

impl Shard {
    /// Finds the requested offsets, one part after the other.
    pub async fn list_offsets(&self, parts: Vec<ListOffsetsPart>) -> Vec<ListOffsetsOutcome> {
        let mut outcomes = Vec::with_capacity(parts.len());
        for part in parts {
            outcomes.push(self.list_offset(part).await);
        }
        outcomes
    }

    async fn list_offset(&self, part: ListOffsetsPart) -> ListOffsetsOutcome {
        let (plan, log_start, high_watermark) = {
            let state = &mut *self.state.borrow_mut();
            let replica = state.led(part.partition, part.current_leader_epoch)?;
            let (log_start, high) = (replica.role.offsets().log_start().0, replica.role.offsets().high_watermark().0);
            let plan = match part.query {
                OffsetQuery::Earliest => return Ok(Some(end_of(replica, log_start))),
                OffsetQuery::Latest if !replica.role.leader().is_some_and(Leader::knows_high_watermark) => {
                    return Err(ListOffsetsError::OffsetNotAvailable);
                }
                OffsetQuery::Latest => return Ok(Some(end_of(replica, high))),
                OffsetQuery::MaxTimestamp => replica.log.max_timestamp_plan(high),
                OffsetQuery::AtOrAfter(timestamp) => replica.log.timestamp_plan(timestamp, high),
            };
            (plan.map_err(|error| read_error(error, log_start, high))?, log_start, high)
        };
        let plan = if self.config.injected.find_deleted_records { plan.ignoring_log_start() } else { plan };
        let found = plan.execute().await.map_err(|error| read_error(error, log_start, high_watermark))?;
        Ok(found.map(|found| FoundOffset {
            offset: found.offset,
            timestamp: found.timestamp,
            leader_epoch: Some(found.leader_epoch),
        }))
    }

    pub(crate) fn epoch_ends(&self, parts: &[EpochEndPart]) -> Vec<EpochEndOutcome> {
        let state = &mut *self.state.borrow_mut();
        let end = |part: &EpochEndPart| {
            let replica = state.led(part.partition, part.current_leader_epoch)?;
            let log_end = replica.role.offsets().log_end().0;
            Ok(replica.log.epochs().end_offset_for(part.leader_epoch, log_end))
        };
        parts.iter().map(end).collect()
    }

    /// Raises log start offsets, durably: after the reply, neither a restart nor another leader brings the records
    /// back.
    pub async fn delete_records(
        self: &Rc<Self>,
        parts: Vec<DeleteRecordsPart>,
        timeout: Duration,
    ) -> Vec<Result<i64, DeleteRecordsError>> {
        let answer_by = self.rt.now().after(timeout);
        let outcomes: Vec<_> = parts.iter().map(|part| self.trim(part)).collect();
        if outcomes.iter().any(Result::is_ok) && self.write_checkpoint().await.is_err() {
            // The records are not served any more, but a restart may bring them back: the client must repeat the
            // request.
            return outcomes.into_iter().map(|outcome| outcome.and(Err(FetchError::Storage.into()))).collect();
        }
        let mut final_outcomes = Vec::with_capacity(outcomes.len());
        for (part, outcome) in parts.iter().zip(outcomes) {
            final_outcomes.push(match outcome {
                Ok(to) => self.deleted_everywhere(part.partition, to, answer_by).await.map(|()| to),
                Err(error) => Err(error),
            });
        }
        final_outcomes
    }

    /// Waits until every in-sync replica has deleted the records below `offset`.
    async fn deleted_everywhere(
        &self,
        id: PartitionId,
        offset: i64,
        answer_by: Monotonic,
    ) -> Result<(), DeleteRecordsError> {
        loop {
            let is_done = match &self.state.borrow_mut().led(id, None)?.role {
                Role::Leader(leading) => leading.is_deleted_everywhere(offset),
                Role::Follower(_) => return Err(FetchError::NotLeader.into()),
            };
            let now = self.rt.now();
            if is_done {
                return Ok(());
            }
            if now >= answer_by {
                return Err(DeleteRecordsError::TimedOut);
            }
            // A replica that fails leaves the in-sync replicas without sending anything, so check again after a while.
            let look_again = self.rt.sleep(LOOK_INTERVAL.min(answer_by.since(now)));
            or(self.log_starts_moved.next(), look_again).await;
        }
    }

    fn trim(&self, part: &DeleteRecordsPart) -> Result<i64, DeleteRecordsError> {
        let state = &mut *self.state.borrow_mut();
        let replica = state.led(part.partition, None)?;
        let offsets = replica.role.offsets();
        let (log_start_offset, high_watermark) = (offsets.log_start().0, offsets.high_watermark().0);
        let to = part.before_offset.unwrap_or(high_watermark);
        if to > high_watermark {
            return Err(FetchError::OffsetOutOfRange { log_start_offset, high_watermark }.into());
        }
        if to > log_start_offset {
            replica.log.trim(to);
            self.change(state, |state, effects| {
                if let Some(replica) = state.partitions.get_mut(&part.partition) {
                    replica.role.on_trimmed(part.partition, LogStartOffset(to), effects);
                    replica.show();
                }
            });
        }
        Ok(to.max(log_start_offset))
    }
}

/// Returns `offset` with the leader epoch of the record at that offset. At the log end, this is the leader epoch that
/// the next record will get.
fn end_of(replica: &LocalReplica, offset: i64) -> FoundOffset {
    let leader_epoch: Option<LeaderEpoch> = replica.log.epochs().epoch_at(offset);
    FoundOffset { offset, timestamp: -1, leader_epoch }
}
