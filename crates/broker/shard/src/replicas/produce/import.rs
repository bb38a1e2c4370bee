//! Appends another cluster's batches at their own offsets, and fills the offsets between them with gap batches.
//!
//! *Invariants*: an import is appended only where its sender expects the log to end, so a retry or a second sender changes
//! nothing. A stored batch differs from the source's only in its leader epoch.
//! *Not here*: checking the batches (`api::records::produce::import`).
//!
//! A segment holds at most 2^31 offsets, so a long gap takes several small segments. Such a segment has no
//! timestamps, so retention counts its age from the import.

use std::ops::Range;

use futures_util::future::join_all;
use mesh::message::{ImportError, ImportOutcome, ImportPart, ProduceError, ShardImport};
use model::LeaderEpoch;
use records::batch::{self, BatchHeader};
use replication::Acks;

use super::Awaited;
use crate::replicas::{LocalReplica, Replicas};

impl Replicas {
    /// Appends the parts before it returns, so that calls keep their order. The future waits for the replicas.
    pub(crate) fn import(&self, call: ShardImport) -> impl Future<Output = Vec<ImportOutcome>> + use<> {
        join_all(call.parts.into_iter().map(|part| {
            let appended = self.append_import(&part).map(|(leader_epoch, log)| {
                let led = (part.partition, leader_epoch);
                (self.until_replicated_by(call.deadline, led, log.end, Awaited::Written), log)
            });
            async move {
                let (replicated, log) = appended?;
                replicated.await?;
                Ok(log)
            }
        }))
    }

    /// Returns the offsets of the log afterwards.
    fn append_import(&self, part: &ImportPart) -> Result<(LeaderEpoch, Range<i64>), ImportError> {
        let (table, now, injected) = (&mut *self.table_mut(), self.cx.rt.now(), &self.cx.config.injected);
        let replica = table.get_mut(part.partition).ok_or_else(|| self.not_led(part.partition))?;
        if !replica.log.config().is_importing && !injected.check_import_in_handler {
            return Err(ImportError::NotImporting);
        }
        replica.metrics.import.on_copier_heard(self.cx.monotonic_ms());
        self.admit(replica, Acks::All, now)?;
        if replica.client_offsets().end != part.span.start && !injected.import_anywhere {
            return Err(ImportError::EndsElsewhere(replica.client_offsets()));
        }
        if !part.span.is_empty() && replica.is_at_disk_limit(now) {
            return Err(ProduceError::Storage.into());
        }
        let now_ms = self.cx.rt.wall_ms();
        let skip = |replica: &mut LocalReplica, offsets| {
            batch::gaps(offsets).try_for_each(|(header, gap)| self.write(replica, &gap, &header, now, now_ms).map(drop))
        };
        let (mut rest, mut next_offset) = (&part.batches[..], part.span.start);
        while !rest.is_empty() {
            let header = BatchHeader::parse(rest).expect("the handler has checked it");
            if replica.lacks_room_for_transaction(&header) {
                return Err(ProduceError::TooManyTransactions.into());
            }
            let (batch, after) = rest.split_at(header.batch_bytes);
            skip(replica, next_offset..header.base_offset)?;
            self.write(replica, batch, &header, now, now_ms)?;
            (rest, next_offset) = (after, header.end_offset());
        }
        skip(replica, next_offset..part.span.end)?;
        Ok((replica.role.leader_epoch(), replica.client_offsets()))
    }
}

impl LocalReplica {
    /// From the start that clients see to the log end.
    fn client_offsets(&self) -> Range<i64> {
        self.start_offset()..self.log.offsets().log_end_offset
    }

    /// A producer with an open transaction is never forgotten, so their number bounds the memory.
    fn lacks_room_for_transaction(&self, header: &BatchHeader) -> bool {
        let producers = self.log.producers();
        header.is_transactional()
            && !header.is_control()
            && producers.open_transactions() >= limits::OPEN_TRANSACTIONS_MAX
            && producers.state(header.producer_id).is_none_or(|state| state.open_since.is_none())
    }
}
