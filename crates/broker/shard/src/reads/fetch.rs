//! Serves fetches: divides their limit, and decides whether this replica may answer.
//!
//! A shard reads up to 16 partitions of a fetch from the disk at once.

use std::cell::Cell;

use futures_util::{StreamExt, stream};
use mesh::message::{FetchError, FetchOutcome, FetchPart, Fetched, Isolation, Obstacle, Reader, ShardFetch};
use model::replication::ReadNotice;
use records::batch::ForConsumers;
use storage::log::ReadError;

use super::Reads;
use super::epochs::EpochComparison;
use super::range::Limit;
use crate::replicas::{LocalReplica, PlannedRead, Role};

const CONCURRENT_READS_MAX: usize = 16;

impl Reads {
    /// Reads the requested partitions, up to the byte limit of `call`. If the call asks for it, new records of the
    /// partitions that were read to their end are delivered to its fetch session from now on.
    pub async fn fetch(&self, call: ShardFetch) -> Vec<FetchOutcome> {
        let outcomes = self.fetch_parts(&call).await;
        self.subscriptions.subscribe(call, &outcomes);
        outcomes
    }

    async fn fetch_parts(&self, call: &ShardFetch) -> Vec<FetchOutcome> {
        let limit = Cell::new(Limit { bytes: call.bytes_max, first_batch_bytes: call.first_batch_bytes_max });
        let read = async |(number, part): (usize, &FetchPart)| {
            if number.is_multiple_of(limits::MESSAGES_PER_YIELD) {
                self.cx.rt.yield_if_needed().await;
            }
            let own = limit.replace(Limit { first_batch_bytes: None, ..limit.get() });
            let fetched = self.fetch_past_empty_batches(*part, own, &call.reader).await?;
            // The caller has kept room apart for what a first batch has beyond its part's limit.
            let taken = fetched
                .withheld_bytes()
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
    pub(super) async fn fetch_past_empty_batches(
        &self,
        mut part: FetchPart,
        limit: Limit,
        reader: &Reader,
    ) -> FetchOutcome {
        let first_offset = part.offset;
        let mut begins_in_tail = true;
        loop {
            let mut fetched = self.fetch_part(part, limit, reader).await?;
            begins_in_tail &= fetched.begins_in_tail;
            if fetched.is_loading() && self.cx.config.injected.await_store_in_fetch.is_on() {
                self.cx.rt.sleep(limits::FETCH_MEMORY_WAIT).await;
                continue;
            }
            match ForConsumers::of(std::mem::take(&mut fetched.records)) {
                ForConsumers::OnlyOffsets(_) if fetched.has_more(reader.isolation) => {
                    part.offset = fetched.next_offset;
                    part.last_fetched_epoch = None;
                }
                ForConsumers::Records(records) | ForConsumers::OnlyOffsets(records) => {
                    return Ok(Fetched { records, first_offset, begins_in_tail, ..fetched });
                }
            }
        }
    }

    async fn fetch_part(&self, part: FetchPart, limit: Limit, reader: &Reader) -> FetchOutcome {
        if reader.isolation == Isolation::ReadCommitted && limit.has_room() {
            self.replicas.load_aborts(part.partition, part.offset).await?;
        }
        let (mut fetched, read) = self.plan_fetch(&part, limit, reader)?;
        let Some(read) = read else { return Ok(fetched) };
        let Err(error) = self.execute(read, (&part, limit), &mut fetched).await else { return Ok(fetched) };
        let table = &mut *self.replicas.table_mut();
        self.on_read_error(table.get_mut(part.partition).filter(|_| reader.location.is_some()), fetched, error)
    }

    /// Returns the result without its records, and the read for those if one is needed.
    fn plan_fetch(
        &self,
        part: &FetchPart,
        limit: Limit,
        reader: &Reader,
    ) -> Result<(Fetched, Option<PlannedRead>), FetchError> {
        let from = reader.location.as_ref();
        let may_follow = from.is_some_and(|from| self.is_near(&from.rack));
        let replica = &mut *match self.replicas.readable(part.partition, part.current_leader_epoch, may_follow) {
            // The consumer may have been sent to a follower here that has since been moved away, or has failed.
            Err(error @ (FetchError::NotLeader | FetchError::Storage)) if may_follow => {
                let leader = self.leader_of(part.partition).map_err(|_| error)?;
                return Ok((Fetched::unknown(part.offset).stopped_by(Obstacle::PreferredReplica(leader)), None));
            }
            replica => replica?,
        };
        let mut empty = self.offsets_of(replica, part.offset);
        let log_end = replica.role.offsets().log_end().0;
        let Fetched { log_start_offset, high_watermark, .. } = empty;
        let comparison = self.compare_epochs(replica, part);
        let diverges = matches!(comparison, EpochComparison::Diverges(..));
        let is_in_store = replica.is_only_in_store(part.offset);
        // A follower may learn of a tier later than of the local start that it allows.
        let is_here = match &replica.tier {
            Some(tier) if is_in_store => part.offset < tier.end_offset,
            Some(_) | None => part.offset >= replica.start_offset(),
        };
        let preferred_replica = match &mut replica.role {
            Role::Leader(_) if part.is_in_doubt => return Err(FetchError::NotLeader),
            Role::Leader(_) if comparison != EpochComparison::Agrees => None,
            Role::Leader(_) if part.offset < log_start_offset || part.offset > log_end => {
                return Err(FetchError::OffsetOutOfRange { log_start_offset, high_watermark });
            }
            Role::Leader(leading) => from.and_then(|from| self.nearer_follower(leading, part, from, is_in_store)),
            Role::Follower(following) if !diverges && is_here && self.follower_serves(following, part) => {
                following.readers(part.partition);
                empty.is_lagging_follower = following.behind_since().is_some();
                None
            }
            Role::Follower(_) => Some(self.leader_of(part.partition)?),
        };
        if let Some(broker) = preferred_replica {
            return Ok((empty.stopped_by(Obstacle::PreferredReplica(broker)), None));
        }
        match comparison {
            EpochComparison::Diverges(leader_epoch, end_offset) => {
                return Ok((empty.stopped_by(Obstacle::Diverged { leader_epoch, end_offset }), None));
            }
            EpochComparison::AwaitsStore => return Ok((empty.stopped_by(Obstacle::Loading), None)),
            EpochComparison::StoreFailed => {
                return Ok((self.on_read_error(Some(replica), empty, ReadError::Offline)?, None));
            }
            EpochComparison::Agrees if part.offset > log_end => return Ok((empty, None)),
            EpochComparison::Agrees => {}
        }
        empty.begins_in_tail = replica.log.holds_in_memory(part.offset);
        match self.plan_range(replica, (part, limit, reader.isolation), &mut empty) {
            Ok(read) => Ok((Fetched { metrics: limit.has_room().then(|| replica.metrics.clone()), ..empty }, read)),
            Err(error) => Ok((self.on_read_error(Some(replica), empty, error)?, None)),
        }
    }

    /// The outcome of a read that has failed. A follower leaves the consumer to its leader.
    fn on_read_error(&self, replica: Option<&mut LocalReplica>, empty: Fetched, error: ReadError) -> FetchOutcome {
        let Some(LocalReplica { id, role: Role::Follower(following), .. }) = replica else {
            return Err(read_error(error, empty.log_start_offset, empty.high_watermark));
        };
        following.tell_leader(*id, ReadNotice::Unreadable);
        Ok(empty.stopped_by(Obstacle::PreferredReplica(self.leader_of(*id)?)))
    }
}

pub(super) fn read_error(error: ReadError, log_start_offset: i64, high_watermark: i64) -> FetchError {
    match error {
        ReadError::OutOfRange => FetchError::OffsetOutOfRange { log_start_offset, high_watermark },
        ReadError::Corrupt { .. } => FetchError::Corrupt,
        ReadError::Offline | ReadError::Disk(_) => FetchError::Storage,
    }
}
