//! Reads records for a share session, and locks them.
//!
//! *Invariants*: records are chosen and locked after the read, in one step. So a read that fails or still waits for the
//! store counts no delivery, and a session that has closed meanwhile gets nothing. What is locked is sent, even
//! if a later read fails. The batches of a partition ascend in a response, and none comes twice.

use std::ops::ControlFlow::{self, Break, Continue};
use std::rc::Rc;
use std::time::Duration;

use mesh::message::{AcquireShares, Acquired, FetchError, Isolation, MeasureShares, ShareError};
use queues::{Demand, Grant, Queue};
use records::batch::SharedBatches;

use super::Queues;
use super::share::{SharePartition, SharePartitionState};
use super::stock::{BatchStock, LockedPortion};
use crate::reads::Limit;

/// The size of a read whose records are kept in memory for the group's next fetches.
const STOCK_BYTES: usize = 1 << 20;
/// The size of a read whose records serve only the current fetch.
const READ_BYTES: usize = 128 << 10;
/// After this many reads without a record to deliver, the next partition has its turn.
const FRUITLESS_READS_MAX: usize = 4;

/// The state of one share fetch while it reads and locks the records of one partition.
struct PartitionFetch {
    demand: Demand,
    /// How many more bytes the response may take.
    limit: Limit,
    grant: Grant,
    records: SharedBatches,
    /// The end offset of the last batch in `records`.
    records_end_offset: i64,
    /// The size of the next batch, if it did not fit into the response.
    withheld_bytes: Option<usize>,
}

impl PartitionFetch {
    /// Lowers the number of records that this fetch may lock to the session's current fair share. The number never
    /// rises again for this partition, so a fetch that reads several times gets no more records than one that reads
    /// once.
    fn limit_to_fair_share(&mut self, state: &SharePartitionState) {
        self.demand.allowance =
            self.demand.allowance.min(self.grant.record_count() + state.allowance(self.demand.holder));
    }

    /// The next offset that this fetch should read. `None` if there is no such offset, or if it is below the end of the
    /// batches that the response has already.
    fn next_read_offset(&self, queue: &Queue) -> Option<i64> {
        queue.next_read_offset(self.demand, &self.grant).filter(|offset| *offset >= self.records_end_offset)
    }

    fn add_batches(&mut self, batches: SharedBatches) {
        let Some(last) = batches.headers().last() else { return };
        self.records_end_offset = last.end_offset();
        self.limit = Limit { bytes: self.limit.bytes.saturating_sub(batches.len()), first_batch_bytes: None };
        self.records.append(batches);
    }
}

impl Queues {
    /// Estimates the bytes that wait for a share group, without locking any records. Like Kafka, this counts from
    /// each partition's first available record to its end. Returns `None` if a partition has an error.
    pub(crate) fn estimate_available_bytes(self: &Rc<Self>, call: &MeasureShares) -> Option<usize> {
        call.partitions.iter().try_fold(0, |sum: usize, id| {
            let share = self.join(&call.session, *id, None).ok()?;
            let first = |state: &mut SharePartitionState| {
                let offset = state.queue.as_ref()?.next_offset()?;
                (state.lockable_offsets > 0).then_some((offset, state.isolation()))
            };
            let Some((offset, isolation)) = self.update(&share, first).ok()? else { return Some(sum) };
            let replica = self.replicas.led(*id, None).ok()?;
            let bytes = match replica.is_only_in_store(offset) {
                true => usize::MAX,
                false => replica.log.readable_bytes(offset, replica.readable_end(isolation)),
            };
            Some(sum.saturating_add(bytes.max(1)))
        })
    }

    pub(crate) fn acquire(
        self: Rc<Self>,
        call: AcquireShares,
    ) -> impl Future<Output = Vec<Result<Acquired, ShareError>>> {
        let AcquireShares { session, partitions, mode, mut records_max, bytes_max, first_batch_bytes_max } = call;
        let shares = Vec::from_iter(partitions.iter().map(|id| self.join(&session, *id, Some(records_max))));
        let holder = session.holder;
        let mut limit = Limit { bytes: bytes_max, first_batch_bytes: first_batch_bytes_max };
        async move {
            let mut outcomes = Vec::with_capacity(shares.len());
            for share in shares {
                let demand = Demand {
                    holder,
                    mode,
                    records_max,
                    allowance: usize::MAX,
                    is_first: limit.first_batch_bytes.is_some(),
                };
                let outcome = async { self.take_turn(&share?, demand, limit).await }.await;
                match &outcome {
                    Ok(acquired) if acquired.is_alone || acquired.withheld_bytes.is_some() => records_max = 0,
                    Ok(acquired) if !acquired.deliveries.is_empty() => {
                        records_max = records_max.saturating_sub(acquired.count());
                        limit = Limit {
                            bytes: limit.bytes.saturating_sub(acquired.records.len()),
                            first_batch_bytes: None,
                        };
                    }
                    Ok(_) | Err(_) => {}
                }
                outcomes.push(outcome);
                self.cx.rt.yield_if_needed().await;
            }
            outcomes
        }
    }

    /// Reads and locks the records of one partition for a fetch.
    async fn take_turn(
        self: &Rc<Self>,
        share: &Rc<SharePartition>,
        demand: Demand,
        limit: Limit,
    ) -> Result<Acquired, ShareError> {
        let mut turn = PartitionFetch {
            demand,
            limit,
            grant: Grant::default(),
            records: SharedBatches::default(),
            records_end_offset: 0,
            withheld_bytes: None,
        };
        let outcome = self.read_until_fetch_full(share, &mut turn).await;
        self.update(share, |state| state.line.end_turn(demand.holder))?;
        let PartitionFetch { grant, records, withheld_bytes, .. } = turn;
        if records.is_empty() {
            outcome?;
            return Ok(Acquired { withheld_bytes: withheld_bytes.filter(|_| demand.is_first), ..Acquired::default() });
        }
        if let Some(replica) = self.replicas.serving(share.partition) {
            replica.metrics.counters.bytes_out.add_from_any_thread(records.len() as u64);
        }
        Ok(Acquired {
            records,
            is_alone: grant.excludes_other_partitions(),
            deliveries: grant.deliveries,
            withheld_bytes: None,
        })
    }

    /// Reads and locks records until the fetch is full or the partition has no more for it.
    async fn read_until_fetch_full(
        self: &Rc<Self>,
        share: &Rc<SharePartition>,
        turn: &mut PartitionFetch,
    ) -> Result<(), ShareError> {
        let mut empty_reads = 0;
        while empty_reads < FRUITLESS_READS_MAX
            && turn.grant.record_count() < turn.demand.records_max
            && turn.limit.has_room()
        {
            let before = turn.grant.record_count();
            if self.read_and_lock(share, turn).await?.is_break() {
                break;
            }
            empty_reads += usize::from(turn.grant.record_count() == before);
            self.cx.rt.yield_if_needed().await;
        }
        Ok(())
    }

    /// Reads once, and locks the records that the fetch may have. Returns `Continue` if another read may find more.
    async fn read_and_lock(
        self: &Rc<Self>,
        share: &Rc<SharePartition>,
        turn: &mut PartitionFetch,
    ) -> Result<ControlFlow<()>, ShareError> {
        let plan = self.update(share, |state| {
            turn.limit_to_fair_share(state);
            let queue = state.queue.as_ref()?;
            let offset = turn.next_read_offset(queue)?;
            let isolation = state.isolation();
            let stock = state.stock.clone().filter(|it| it.offsets.contains(&offset) && it.isolation == isolation);
            Some((offset, offset == queue.end_offset(), isolation, stock))
        })?;
        let Some((offset, is_new, isolation, stock)) = plan else { return Ok(Break(())) };
        let mut outdated = None;
        if self.cx.config.injected.shares.acquire_before_read.is_on() {
            outdated = share.state.borrow().queue.clone();
            self.cx.rt.sleep(Duration::from_millis(20)).await;
        }
        let stock = match stock {
            Some(stock) => stock,
            None => match self.read_batches(share, turn, offset, is_new, isolation).await {
                Ok(Some(stock)) => Rc::new(stock),
                Ok(None) => return Ok(Break(())),
                // Retention has deleted the offset during the read. The next attempt moves the queue to the new log
                // start, and reads from there.
                Err(FetchError::OffsetOutOfRange { .. }) => return Ok(Continue(())),
                Err(error) => return Err(error.into()),
            },
        };
        let Some(portions) = self.update(share, |state| self.lock(state, &stock, turn, outdated))? else {
            return Ok(Break(()));
        };
        turn.add_batches(self.cut_to_portions(&stock, &portions).await);
        Ok(Continue(()))
    }

    /// Reads batches from `offset` on. Returns `None` if the log has no batch now that fits into the response. `is_new`
    /// means that the group has never been sent the records.
    async fn read_batches(
        &self,
        share: &SharePartition,
        turn: &mut PartitionFetch,
        offset: i64,
        is_new: bool,
        isolation: Isolation,
    ) -> Result<Option<BatchStock>, FetchError> {
        let limit = Limit {
            bytes: turn.limit.bytes.min(if is_new && self.may_cache(STOCK_BYTES) { STOCK_BYTES } else { READ_BYTES }),
            first_batch_bytes: turn.limit.first_batch_bytes.max(Some(turn.limit.bytes)),
        };
        let mut fetched = self.reads.read_led((share.partition, share.leader_epoch), offset, limit, isolation).await?;
        if fetched.records.is_empty() {
            turn.withheld_bytes = fetched.withheld_bytes();
            return Ok(None);
        }
        fetched.aborted.retain(|_| !self.cx.config.injected.shares.deliver_aborted.is_on());
        let pause = async || self.cx.rt.yield_if_needed().await;
        Ok(Some(BatchStock::new(offset, isolation, &fetched, &self.decoders, pause).await))
    }

    /// Locks records of `stock` for the fetch, and returns them grouped by batch. Returns `None` if the fetch can get
    /// no more from this partition. `outdated` is `None` except when the simulator injects a fault that chooses records
    /// from an old copy of the queue.
    fn lock(
        &self,
        state: &mut SharePartitionState,
        stock: &Rc<BatchStock>,
        turn: &mut PartitionFetch,
        mut outdated: Option<Queue>,
    ) -> Option<Vec<LockedPortion>> {
        if outdated.is_none() {
            turn.limit_to_fair_share(state);
        }
        let now = self.cx.rt.now();
        let queue = state.queue.as_mut()?;
        let offset = turn.next_read_offset(outdated.as_ref().unwrap_or(queue))?.max(stock.offsets.start);
        let read = stock.within(offset, turn.limit).inspect_err(|bytes| turn.withheld_bytes = Some(*bytes)).ok()?;
        if outdated.is_some() {
            queue.acquire(now, turn.demand, read.clone(), &stock.batches, &mut turn.grant.clone());
        }
        outdated.as_mut().unwrap_or(queue).acquire(now, turn.demand, read, &stock.batches, &mut turn.grant);
        if stock.offsets.contains(&queue.end_offset()) && self.may_cache(stock.held_bytes) {
            state.stock = Some(stock.clone());
        }
        Some(stock.group_by_batch(&turn.grant.deliveries, offset))
    }

    /// The memory that is left for keeping records for later fetches. Kept records may fill only half of the budget, so
    /// that locks and sessions have room.
    pub(super) fn cache_bytes_left(&self) -> usize {
        (self.memory.total() / 2).saturating_sub(self.memory.used())
    }

    pub(super) fn may_cache(&self, bytes: usize) -> bool {
        bytes <= self.cache_bytes_left()
    }
}
