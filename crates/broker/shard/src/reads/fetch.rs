//! Reads records for consumers.
//!
//! *Invariants*: nothing at or above the high watermark is served, and under `read_committed` nothing at or above the
//! last stable offset; a batch read from disk is checked before it is served.
//! *Why* read ahead: a consumer requests the next records only after it has processed the last ones, and the disk would
//! be idle until then. Checking the next response ahead, too, would gain at most 2 %.
//!
//! A shard reads up to 16 partitions of a fetch from the disk at once.

use std::cell::Cell;

use futures_util::{StreamExt, stream};
use mesh::message::{FetchError, FetchOutcome, FetchPart, Fetched, Isolation, ShardFetch, Unread};
use model::replication::ReadNotice;
use records::batch::ForConsumers;
use storage::log::ReadError;

use super::Reads;
use crate::replicas::{LocalReplica, Read, Role};

const CONCURRENT_READS_MAX: usize = 16;

/// What is left of a call's limit.
#[derive(Clone, Copy)]
pub(super) struct Limit {
    pub(super) bytes: usize,
    /// The next batch is returned up to this size, whatever the other limits.
    pub(super) first_batch_bytes: Option<usize>,
}

impl Limit {
    pub(super) fn has_room(self) -> bool {
        self.bytes > 0 || self.first_batch_bytes.is_some()
    }
}

impl Reads {
    /// Reads the requested partitions, up to the byte limit of `call`.
    pub async fn fetch(&self, call: ShardFetch) -> Vec<FetchOutcome> {
        let limit = Cell::new(Limit { bytes: call.bytes_max, first_batch_bytes: call.first_batch_bytes_max });
        let read = async |(number, part): (usize, &FetchPart)| {
            if number.is_multiple_of(limits::MESSAGES_PER_YIELD) {
                self.cx.rt.yield_if_needed().await;
            }
            let own = limit.replace(Limit { first_batch_bytes: None, ..limit.get() });
            let fetched = self.fetch_records(*part, own, &call).await?;
            // The caller has kept room apart for what a first batch has beyond its part's limit.
            let taken = fetched
                .withheld_bytes
                .unwrap_or(fetched.bytes() - fetched.records.len().saturating_sub(part.bytes_max));
            limit.update(|limit| Limit { bytes: limit.bytes.saturating_sub(taken), ..limit });
            Ok(fetched)
        };
        if call.is_concurrent {
            return stream::iter((1..).zip(&call.parts)).map(&read).buffered(CONCURRENT_READS_MAX).collect().await;
        }
        let mut outcomes = Vec::with_capacity(call.parts.len());
        for part in (1..).zip(&call.parts) {
            outcomes.push(read(part).await);
        }
        outcomes
    }

    /// Reads from one partition, and keeps reading while the result has only batches that compaction has emptied. The
    /// client gets such a batch only if no record follows that it may read.
    async fn fetch_records(&self, mut part: FetchPart, limit: Limit, call: &ShardFetch) -> FetchOutcome {
        loop {
            let mut fetched = self.fetch_part(part, limit, call).await?;
            if fetched.is_loading && self.cx.config.injected.await_store_in_fetch {
                self.cx.rt.sleep(limits::FETCH_MEMORY_WAIT).await;
                continue;
            }
            match ForConsumers::of(std::mem::take(&mut fetched.records)) {
                ForConsumers::OnlyOffsets(_) if fetched.has_more(call.isolation) => {
                    (part.offset, part.last_fetched_epoch) = (fetched.next_offset, None);
                }
                ForConsumers::Records(records) | ForConsumers::OnlyOffsets(records) => {
                    return Ok(Fetched { records, ..fetched });
                }
            }
        }
    }

    async fn fetch_part(&self, part: FetchPart, limit: Limit, call: &ShardFetch) -> FetchOutcome {
        if call.isolation == Isolation::ReadCommitted && limit.has_room() {
            self.replicas.load_aborts(part.partition, part.offset).await?;
        }
        let (mut empty, read) = self.plan(&part, limit, call)?;
        let Some(read) = read else { return Ok(empty) };
        let (is_backlog, dir) = (read.is_backlog(), read.dir.clone());
        let done = match read.within(limit.first_batch_bytes.unwrap_or(usize::MAX), part.offset).execute_paced().await {
            Ok(done) => done,
            // The segment has left the disk meanwhile. The next fetch finds out whether the store has its records.
            Err(ReadError::OutOfRange) if self.cx.view.borrow_image().tier(part.partition).is_some() => {
                return Ok(empty);
            }
            Err(error) => {
                if let ReadError::Disk(_) = error {
                    dir.on_disk_unreadable();
                }
                if self.replicas.on_read_failed(part.partition, &error) {
                    let (name, offset) = (self.cx.name_of(part.partition), part.offset);
                    tracing::error!("{name} cannot be read at offset {offset}; the consumer gets an error: {error}");
                }
                let table = &mut *self.replicas.table_mut();
                return self.on_unread(table.get_mut(part.partition).filter(|_| call.location.is_some()), empty, error);
            }
        };
        if let Some(replica) = self.replicas.table_mut().get_mut(part.partition) {
            replica.log.apply_read(&done);
            replica.metrics.counters.bytes_out.add(done.records.len() as u64);
        }
        if let Some(ahead) = done.ahead {
            dir.read_ahead(ahead, false);
        }
        empty.aborted.retain(|aborted| aborted.first_offset < done.next_offset && !done.records.is_empty());
        empty.aborted.shrink_to_fit();
        empty.aborted.sort_unstable_by_key(|aborted| aborted.first_offset);
        Ok(Fetched {
            records: done.records,
            next_offset: done.next_offset,
            is_backlog,
            withheld_bytes: done.withheld_bytes,
            ..empty
        })
    }

    /// Returns the result without its records, and the read for those if one is needed.
    fn plan(&self, part: &FetchPart, limit: Limit, call: &ShardFetch) -> Result<(Fetched, Option<Read>), FetchError> {
        let from = call.location.as_ref();
        let may_follow = from.is_some_and(|from| self.is_near(&from.rack));
        let replica = &mut *match self.replicas.readable(part.partition, part.current_leader_epoch, may_follow) {
            // The consumer may have been sent to a follower here that has since been moved away, or has failed.
            Err(error @ (FetchError::NotLeader | FetchError::Storage)) if may_follow => {
                let leader = self.leader_of(part.partition).map_err(|_| error)?;
                return Ok((Fetched { preferred_replica: Some(leader), ..Fetched::unknown(part.offset) }, None));
            }
            replica => replica?,
        };
        let offsets = replica.role.offsets();
        let (log_start_offset, high_watermark, log_end) =
            (replica.reported_start_offset(), offsets.high_watermark().0, offsets.log_end().0);
        let last_stable_offset = self.replicas.readable_end(replica, Isolation::ReadCommitted);
        let empty = Fetched { high_watermark, last_stable_offset, log_start_offset, ..Fetched::unknown(part.offset) };
        // KIP-595: the client's last record may be one that this log does not have.
        let diverging = part.last_fetched_epoch.and_then(|last_fetched| {
            let known = replica.log.epochs().end_offset_for(last_fetched, log_end);
            known.filter(|(epoch, end)| *epoch < last_fetched || *end < part.offset)
        });
        let is_in_store = replica.is_only_in_store(part.offset);
        // A follower may learn of a tier later than of the local start that it allows.
        let is_here = match &replica.tier {
            Some(tier) if is_in_store => part.offset < tier.end_offset,
            Some(_) | None => part.offset >= replica.start_offset(),
        };
        let preferred_replica = match &mut replica.role {
            Role::Leader(_) if part.is_in_doubt => return Err(FetchError::NotLeader),
            Role::Leader(_) if diverging.is_some() => return Ok((Fetched { diverging, ..empty }, None)),
            Role::Leader(_) if part.offset < log_start_offset || part.offset > log_end => {
                return Err(FetchError::OffsetOutOfRange { log_start_offset, high_watermark });
            }
            Role::Leader(leading) => from.and_then(|from| self.nearer_follower(leading, part, from, is_in_store)),
            Role::Follower(following) if diverging.is_none() && is_here && self.follower_serves(following, part) => {
                following.readers(part.partition);
                None
            }
            Role::Follower(_) => Some(self.leader_of(part.partition)?),
        };
        if preferred_replica.is_some() || part.offset > log_end {
            return Ok((Fetched { preferred_replica, ..empty }, None));
        }
        if is_in_store {
            let read = self.read_tiered(replica, (part, limit, call.isolation), empty.clone());
            return Ok((read.or_else(|error| self.on_unread(Some(replica), empty, error))?, None));
        }
        let mut end_offset =
            if self.cx.config.injected.serve_unreplicated { log_end } else { empty.end_offset(call.isolation) };
        if !limit.has_room() {
            let unread = (part.offset < end_offset).then(|| match replica.log.holds_in_memory(part.offset) {
                true => Unread::InMemory { bytes: replica.log.readable_bytes(part.offset, end_offset) },
                false => Unread::OnDisk { bytes_max: replica.log.stored_bytes_from(part.offset) },
            });
            return Ok((Fetched { unread, ..empty }, None));
        }
        if call.isolation == Isolation::ReadCommitted {
            end_offset = replica.log.end_within_aborts(part.offset..end_offset, limits::ABORTS_PER_READ);
        }
        match replica.plan_read(
            part.offset..end_offset,
            part.bytes_max.min(limit.bytes),
            limit.first_batch_bytes.is_some(),
        ) {
            // The list belongs to the plan: compaction may replace the segment during the read.
            Ok(read) if call.isolation == Isolation::ReadCommitted && part.offset < read.end_offset_max() => {
                let aborted = replica.log.aborted(part.offset..read.end_offset_max());
                Ok((Fetched { aborted, ..empty }, Some(read)))
            }
            Ok(read) => Ok((empty, Some(read))),
            Err(error) => Ok((self.on_unread(Some(replica), empty, error)?, None)),
        }
    }

    /// The outcome of a read that has failed. A follower leaves the consumer to its leader.
    fn on_unread(&self, replica: Option<&mut LocalReplica>, empty: Fetched, error: ReadError) -> FetchOutcome {
        let Some(LocalReplica { id, role: Role::Follower(following), .. }) = replica else {
            return Err(read_error(error, empty.log_start_offset, empty.high_watermark));
        };
        following.tell_leader(*id, ReadNotice::Unreadable);
        Ok(Fetched { preferred_replica: Some(self.leader_of(*id)?), ..empty })
    }
}

pub(super) fn read_error(error: ReadError, log_start_offset: i64, high_watermark: i64) -> FetchError {
    match error {
        ReadError::OutOfRange => FetchError::OffsetOutOfRange { log_start_offset, high_watermark },
        ReadError::Corrupt { .. } => FetchError::Corrupt,
        ReadError::Offline | ReadError::Disk(_) => FetchError::Storage,
    }
}
