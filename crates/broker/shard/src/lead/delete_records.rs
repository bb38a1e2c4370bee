//! Deletes records for clients, on the leader and on all in-sync replicas.

use std::time::Duration;

use futures_lite::future::or;
use futures_util::stream::{self, StreamExt};
use mesh::message::{DeleteRecordsError, DeleteRecordsPart, FetchError};
use model::{Monotonic, PartitionId};

use super::Leaders;

/// How often a deletion that waits for replicas checks which of them are in sync.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The commits of so many tiered partitions share a request to the controller.
const TRIMS_AT_ONCE: usize = 256;

impl Leaders {
    /// Raises log start offsets, durably: after the reply, neither a restart nor another leader brings the records
    /// back.
    pub(crate) async fn delete_records(
        &self,
        parts: Vec<DeleteRecordsPart>,
        timeout: Duration,
    ) -> Vec<Result<i64, DeleteRecordsError>> {
        let answer_by = self.cx.rt.now().after(timeout);
        let outcomes: Vec<_> = stream::iter(&parts).map(|part| self.trim(part)).buffered(TRIMS_AT_ONCE).collect().await;
        let trimmed = parts.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
        if self.logs.write_checkpoints_of(&Vec::from_iter(trimmed.map(|(part, _)| part.partition))).await.is_err() {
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
            let is_done = self.replicas.led(id, None)?.role.leader_mut().is_some_and(|it| it.confirm_deletion(offset));
            let now = self.cx.rt.now();
            if is_done {
                return Ok(());
            }
            if now >= answer_by {
                return Err(DeleteRecordsError::TimedOut);
            }
            // A replica that fails leaves the in-sync replicas without sending anything, so check again after a while.
            let look_again = self.cx.rt.sleep(CHECK_INTERVAL.min(answer_by.since(now)));
            or(self.log_starts_moved.next(), look_again).await;
        }
    }

    async fn trim(&self, part: &DeleteRecordsPart) -> Result<i64, DeleteRecordsError> {
        let id = part.partition;
        if self.replicas.led(id, None)?.log.config().is_importing != part.is_import {
            return Err(DeleteRecordsError::WrongWriter);
        }
        let (log_start_offset, high_watermark, leader_epoch, is_tiered) = self.replicas.led(id, None).map(|it| {
            (it.start_offset(), it.role.offsets().high_watermark().0, it.role.leader_epoch(), it.log.config().is_tiered)
        })?;
        let to = part.before_offset.unwrap_or(high_watermark);
        if to > high_watermark {
            return Err(FetchError::OffsetOutOfRange { log_start_offset, high_watermark }.into());
        }
        if is_tiered && to > log_start_offset {
            let is_committed = self.replicas.change_tier((id, leader_epoch), |tier, _| Some(tier.trimmed(to))).await;
            self.replicas.led(id, Some(leader_epoch)).map_err(|_| FetchError::NotLeader)?;
            if !is_committed {
                return Err(DeleteRecordsError::TimedOut);
            }
        }
        let to = to.max(log_start_offset);
        self.replicas.update(|table, effects| table.get_mut(id).expect("it is led here").trim(to, effects));
        Ok(to)
    }
}
