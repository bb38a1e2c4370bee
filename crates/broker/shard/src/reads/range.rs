//! Reads a range of offsets from a replica's log or from the store, whatever the replica's role.
//!
//! *Invariants*: nothing at or above the high watermark is served, and under `read_committed` nothing at or above the
//! last stable offset; a batch read from disk is checked before it is served.
//! *Why* read ahead: a consumer requests the next records only after it has processed the last ones, and the disk would
//! be idle until then. Checking the next response ahead, too, would gain at most 2 %.

use mesh::message::{FetchOutcome, FetchPart, Fetched, Isolation, Obstacle, Unread};
use model::{LeaderEpoch, PartitionId};
use storage::drive::Work;
use storage::log::ReadError;

use super::Reads;
use super::fetch::read_error;
use crate::replicas::{LocalReplica, PlannedRead};

/// What is left of a call's limit.
#[derive(Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) bytes: usize,
    /// The next batch is returned up to this size, whatever the other limits.
    pub(crate) first_batch_bytes: Option<usize>,
}

impl Limit {
    pub(crate) fn has_room(self) -> bool {
        self.bytes > 0 || self.first_batch_bytes.is_some()
    }
}

impl Reads {
    /// Reads the batches of a leader as they are stored, also those without records.
    pub(crate) async fn read_led(
        &self,
        (partition, leader_epoch): (PartitionId, LeaderEpoch),
        offset: i64,
        limit: Limit,
        isolation: Isolation,
    ) -> FetchOutcome {
        if isolation == Isolation::ReadCommitted {
            self.replicas.load_aborts(partition, offset).await?;
        }
        let bytes_max = limit.bytes;
        let current_leader_epoch = Some(leader_epoch);
        let part = FetchPart {
            partition,
            offset,
            bytes_max,
            current_leader_epoch,
            last_fetched_epoch: None,
            is_in_doubt: false,
        };
        let (planned, mut fetched) = {
            let replica = &mut *self.replicas.led(partition, current_leader_epoch)?;
            let mut fetched = self.offsets_of(replica, offset);
            (self.plan_range(replica, (&part, limit, isolation), &mut fetched), fetched)
        };
        let Fetched { log_start_offset, high_watermark, .. } = fetched;
        let failed = |error| read_error(error, log_start_offset, high_watermark);
        if let Some(read) = planned.map_err(failed)? {
            self.execute(read, (&part, limit), &mut fetched).await.map_err(failed)?;
        }
        Ok(fetched)
    }

    /// The result of a read at `offset`, without records.
    pub(super) fn offsets_of(&self, replica: &LocalReplica, offset: i64) -> Fetched {
        Fetched {
            high_watermark: replica.role.offsets().high_watermark().0,
            last_stable_offset: replica.readable_end(Isolation::ReadCommitted),
            log_start_offset: replica.reported_start_offset(),
            ..Fetched::unknown(offset)
        }
    }

    /// Adds to `fetched` what is known at once, and returns the read for the rest if one is needed.
    pub(super) fn plan_range(
        &self,
        replica: &mut LocalReplica,
        (part, limit, isolation): (&FetchPart, Limit, Isolation),
        fetched: &mut Fetched,
    ) -> Result<Option<PlannedRead>, ReadError> {
        if replica.is_only_in_store(part.offset) {
            *fetched = self.read_tiered(replica, (part, limit, isolation), fetched.clone())?;
            return Ok(None);
        }
        let mut end_offset = match self.cx.config.injected.serve_unreplicated.is_on() {
            true => replica.role.offsets().log_end().0,
            false => fetched.end_offset(isolation),
        };
        if !limit.has_room() {
            if part.offset < end_offset {
                let unread = if replica.log.holds_in_memory(part.offset) {
                    Unread::InMemory { bytes: replica.log.readable_bytes(part.offset, end_offset) }
                } else {
                    Unread::OnDisk { bytes_max: replica.log.stored_bytes_from(part.offset) }
                };
                fetched.obstacle = Some(Obstacle::NoRoom(unread));
            }
            return Ok(None);
        }
        if isolation == Isolation::ReadCommitted {
            end_offset = replica.log.end_within_aborts(part.offset..end_offset, limits::ABORTS_PER_READ);
        }
        let bytes_max = part.bytes_max.min(limit.bytes);
        let read = replica.plan_read(part.offset..end_offset, bytes_max, limit.first_batch_bytes.is_some())?;
        // The list belongs to the plan: compaction may replace the segment during the read.
        if isolation == Isolation::ReadCommitted && part.offset < read.end_offset_max() {
            fetched.aborted = replica.log.aborted(part.offset..read.end_offset_max());
        }
        Ok(Some(read))
    }

    /// Adds the records of a planned read to `fetched`.
    pub(super) async fn execute(
        &self,
        read: PlannedRead,
        (part, limit): (&FetchPart, Limit),
        fetched: &mut Fetched,
    ) -> Result<(), ReadError> {
        let is_backlog = read.is_backlog();
        let dir = read.dir.clone();
        let done = match read
            .withhold_batch_above(limit.first_batch_bytes.unwrap_or(usize::MAX), part.offset)
            .execute_as(Work::Backlog)
            .await
        {
            Ok(done) => done,
            // The segment has left the disk meanwhile. The next fetch finds out whether the store has its records.
            Err(ReadError::OutOfRange) if self.cx.view.borrow_image().tier(part.partition).is_some() => return Ok(()),
            Err(error) => {
                if let ReadError::Disk(_) = error {
                    dir.on_disk_unreadable();
                }
                if self.replicas.on_read_failed(part.partition, &error) {
                    let name = self.cx.name_of(part.partition);
                    let offset = part.offset;
                    tracing::error!("{name} cannot be read at offset {offset}; the consumer gets an error: {error}");
                }
                return Err(error);
            }
        };
        if let Some(replica) = self.replicas.table_mut().get_mut(part.partition) {
            replica.log.apply_read(&done);
        }
        if let Some(ahead) = done.ahead {
            dir.read_ahead(ahead);
        }
        fetched.aborted.retain(|aborted| aborted.first_offset < done.next_offset && !done.records.is_empty());
        fetched.aborted.shrink_to_fit();
        fetched.aborted.sort_unstable_by_key(|aborted| aborted.first_offset);
        fetched.records = done.records;
        fetched.next_offset = done.next_offset;
        fetched.is_backlog = is_backlog;
        fetched.obstacle = done.withheld_bytes.map(|bytes| Obstacle::BatchTooLarge { bytes });
        Ok(())
    }
}
