//! Reads records for consumers.
//!
//! *Invariants*: nothing at or above the high watermark is served; a batch read from disk is checked before it is
//! served.
//! *Why* read ahead: a consumer requests the next records only after it has processed the last ones, and the disk would
//! be idle until then. Copying and checking the next response ahead, too, would gain at most 2 %.

use model::LeaderEpoch;
use model::injected::InjectedFaults;
use storage::batch::ForConsumers;
use storage::log::ReadError;

use super::Reads;
use crate::message::{FetchError, FetchOutcome, FetchPart, Fetched, ShardFetch};
use crate::shard::replicas::{LocalReplica, Read};

/// A planned read, or an answer that needs no read.
enum Planned {
    Read { read: Read, high_watermark: i64, log_start_offset: i64 },
    Diverging { high_watermark: i64, log_start_offset: i64, epoch: LeaderEpoch, end_offset: i64 },
}

impl Reads {
    /// Reads the requested partitions in sequence, up to the byte limit of `call`.
    pub(crate) async fn fetch(&self, call: ShardFetch) -> Vec<FetchOutcome> {
        let mut outcomes = Vec::with_capacity(call.parts.len());
        let mut bytes_left = call.bytes_max;
        let mut first = call.first_batch_always;
        for part in call.parts {
            let outcome = self.fetch_records(part, bytes_left, first).await;
            if let Ok(fetched) = &outcome {
                bytes_left = bytes_left.saturating_sub(fetched.records.len());
                first &= fetched.records.is_empty();
            }
            outcomes.push(outcome);
        }
        outcomes
    }

    /// Reads from one partition, and keeps reading while the result has only batches that compaction has emptied. The
    /// client gets such a batch only if no record follows below the high watermark.
    async fn fetch_records(&self, mut part: FetchPart, bytes_left: usize, at_least_one: bool) -> FetchOutcome {
        loop {
            let mut fetched = self.fetch_part(part, bytes_left, at_least_one).await?;
            match ForConsumers::of(std::mem::take(&mut fetched.records)) {
                ForConsumers::OnlyOffsets(_) if fetched.next_offset < fetched.high_watermark => {
                    (part.offset, part.last_fetched_epoch) = (fetched.next_offset, None);
                }
                ForConsumers::Records(records) | ForConsumers::OnlyOffsets(records) => {
                    return Ok(Fetched { records, ..fetched });
                }
            }
        }
    }

    async fn fetch_part(&self, part: FetchPart, bytes_left: usize, at_least_one: bool) -> FetchOutcome {
        let planned = {
            let replica = &mut *self.replicas.led(part.partition, part.current_leader_epoch)?;
            plan(replica, &part, bytes_left, at_least_one, self.cx.config.injected)?
        };
        match planned {
            Planned::Diverging { high_watermark, log_start_offset, epoch, end_offset } => Ok(Fetched {
                high_watermark,
                log_start_offset,
                records: bytes::Bytes::new(),
                next_offset: part.offset,
                diverging: Some((epoch, end_offset)),
                is_backlog: false,
            }),
            Planned::Read { read, high_watermark, log_start_offset } => {
                let (is_backlog, dir) = (read.is_backlog(), read.dir.clone());
                let done = read.execute_paced().await.map_err(|error| {
                    if let ReadError::Disk(_) = error {
                        dir.on_disk_unreadable();
                    }
                    if self.replicas.on_read_failed(part.partition, &error) {
                        let (name, offset) = (self.cx.name_of(part.partition), part.offset);
                        tracing::error!(
                            "{name} cannot be read at offset {offset}; the consumer gets an error: {error}"
                        );
                    }
                    read_error(error, log_start_offset, high_watermark)
                })?;
                if let Some(replica) = self.replicas.table_mut().get_mut(part.partition) {
                    replica.log.apply_read(&done);
                    replica.metrics.counters.bytes_out.add(done.records.len() as u64);
                }
                if let Some(ahead) = done.ahead {
                    dir.read_ahead(ahead, false);
                }
                let (records, next_offset) = (done.records, done.next_offset);
                Ok(Fetched { high_watermark, log_start_offset, records, next_offset, diverging: None, is_backlog })
            }
        }
    }
}

fn plan(
    replica: &mut LocalReplica,
    part: &FetchPart,
    bytes_left: usize,
    at_least_one: bool,
    injected: InjectedFaults,
) -> Result<Planned, FetchError> {
    let offsets = replica.role.offsets();
    let (high_watermark, log_start_offset, log_end) =
        (offsets.high_watermark().0, offsets.log_start().0, offsets.log_end().0);
    if let Some(last_fetched) = part.last_fetched_epoch {
        // KIP-595: the client's last record may be one that this log does not have.
        let known = replica.log.epochs().end_offset_for(last_fetched, log_end);
        if let Some((epoch, end_offset)) = known.filter(|(epoch, end)| *epoch < last_fetched || *end < part.offset) {
            return Ok(Planned::Diverging { high_watermark, log_start_offset, epoch, end_offset });
        }
    }
    if part.offset < log_start_offset || part.offset > log_end {
        return Err(FetchError::OffsetOutOfRange { log_start_offset, high_watermark });
    }
    let bytes_max = part.bytes_max.min(bytes_left);
    let end_offset = if injected.serve_unreplicated { log_end } else { high_watermark };
    let read = replica.plan_read(part.offset..end_offset, bytes_max, at_least_one);
    let read = read.map_err(|error| read_error(error, log_start_offset, high_watermark))?;
    Ok(Planned::Read { read, high_watermark, log_start_offset })
}

pub(super) fn read_error(error: ReadError, log_start_offset: i64, high_watermark: i64) -> FetchError {
    match error {
        ReadError::OutOfRange => FetchError::OffsetOutOfRange { log_start_offset, high_watermark },
        ReadError::Corrupt { .. } => FetchError::Corrupt,
        ReadError::Offline | ReadError::Disk(_) => FetchError::Storage,
    }
}
