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

use super::{Produces, ReplicationWaitPurpose};
use crate::replicas::{LocalReplica, Replicas, Table};

impl Replicas {
    /// Appends batches that were copied from another cluster. The appends are done when this function returns, so that
    /// calls keep their order. The returned future waits until the batches are replicated.
    pub(crate) fn import(&self, call: ShardImport) -> impl Future<Output = Vec<ImportOutcome>> + use<> {
        join_all(call.parts.into_iter().map(|part| {
            let appended = self.produces.append_import(&mut self.table_mut(), &part);
            let appended = appended.map(|(leader_epoch, log)| {
                let replicated = self.until_replicated_by(
                    call.deadline,
                    part.partition,
                    leader_epoch,
                    log.end,
                    ReplicationWaitPurpose::AckSingleWrite,
                );
                (replicated, log)
            });
            async move {
                let (replicated, log) = appended?;
                replicated.await?;
                Ok(log)
            }
        }))
    }
}

impl Produces {
    /// Appends the batches of one partition of an import. Returns the leader epoch, and the log's range of offsets
    /// after the append.
    fn append_import(&self, table: &mut Table, part: &ImportPart) -> Result<(LeaderEpoch, Range<i64>), ImportError> {
        let now = self.cx.rt.now();
        let injected = &self.cx.config.injected;
        let replica = table.get_mut(part.partition).ok_or_else(|| self.not_led(part.partition))?;
        if !replica.log.config().is_importing && !injected.check_import_in_handler.is_on() {
            return Err(ImportError::NotImporting);
        }
        replica.metrics.import.on_copier_heard(self.cx.monotonic_ms());
        self.admit(replica, Acks::All, now)?;
        if replica.client_offsets().end != part.span.start && !injected.import_anywhere.is_on() {
            return Err(ImportError::EndsElsewhere(replica.client_offsets()));
        }
        if !part.span.is_empty() && replica.is_at_disk_limit(now) {
            return Err(ProduceError::Storage.into());
        }
        let now_ms = self.cx.wall_ms();
        let skip = |replica: &mut LocalReplica, offsets| {
            batch::gaps(offsets).try_for_each(|(header, gap)| self.write(replica, &gap, &header, now, now_ms).map(drop))
        };
        let mut rest = &part.batches[..];
        let mut next_offset = part.span.start;
        while !rest.is_empty() {
            let header = BatchHeader::parse(rest).expect("the handler has checked it");
            if replica.lacks_room_for_transaction(&header) {
                return Err(ProduceError::TooManyTransactions.into());
            }
            let (batch, after) = rest.split_at(header.batch_bytes);
            skip(replica, next_offset..header.base_offset)?;
            self.write(replica, batch, &header, now, now_ms)?;
            rest = after;
            next_offset = header.end_offset();
        }
        skip(replica, next_offset..part.span.end)?;
        Ok((replica.role.leader_epoch(), replica.client_offsets()))
    }
}

impl LocalReplica {
    /// The offsets from the log start that clients see to the log end.
    fn client_offsets(&self) -> Range<i64> {
        self.start_offset()..self.log.offsets().log_end_offset
    }

    /// Whether the batch would open a transaction beyond the partition's limit. The limit bounds the memory, because a
    /// producer with an open transaction is never forgotten.
    fn lacks_room_for_transaction(&self, header: &BatchHeader) -> bool {
        let producers = self.log.producers();
        header.is_transactional()
            && !header.is_control()
            && producers.open_transactions() >= limits::OPEN_TRANSACTIONS_MAX
            && producers.state(header.producer_id).is_none_or(|state| state.open_since.is_none())
    }
}
