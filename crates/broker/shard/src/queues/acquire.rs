//! Reads records for a share session, and locks them.
//!
//! *Invariants*: records are chosen and locked after the read, in one step. So a read that fails or still waits for the
//! store counts no delivery, and a session that has closed meanwhile gets nothing.

use std::rc::Rc;
use std::time::Duration;

use mesh::message::{AcquireShares, Acquired, FetchError, ShareError};
use queues::{Demand, Grant, Queue};

use super::Queues;
use super::share::{Share, State};
use super::stock::Stock;
use crate::reads::Limit;

/// The size of a read that is kept for the next fetches, and of any other.
const STOCK_BYTES: usize = 1 << 20;
const READ_BYTES: usize = 128 << 10;
/// After this many reads without a record to deliver, the next partition has its turn.
const READS_MAX: usize = 4;

impl Queues {
    pub(crate) fn acquire(
        self: Rc<Self>,
        call: AcquireShares,
    ) -> impl Future<Output = Vec<Result<Acquired, ShareError>>> {
        let AcquireShares { session, partitions, mode, mut records_max, bytes_max, first_batch_bytes_max } = call;
        let shares = Vec::from_iter(partitions.iter().map(|id| self.join(&session, *id, Some(records_max))));
        let (holder, mut limit) =
            (session.holder, Limit { bytes: bytes_max, first_batch_bytes: first_batch_bytes_max });
        async move {
            let mut outcomes = Vec::with_capacity(shares.len());
            for share in shares {
                let demand =
                    Demand { holder, mode, records_max, allowance: 0, is_first: limit.first_batch_bytes.is_some() };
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

    async fn take_turn(
        self: &Rc<Self>,
        share: &Rc<Share>,
        demand: Demand,
        limit: Limit,
    ) -> Result<Acquired, ShareError> {
        let mut outcome = Ok(None);
        for _ in 0..READS_MAX {
            if matches!(outcome, Ok(None)) && demand.records_max > 0 && limit.has_room() {
                outcome = self.read_and_lock(share, demand, limit).await;
            }
        }
        self.update(share, |state| state.line.end_turn(demand.holder))?;
        let acquired: Acquired = outcome?.unwrap_or_default();
        if let Some(replica) = self.replicas.table().get(share.partition) {
            replica.metrics.counters.bytes_out.add_from_any_thread(acquired.records.len() as u64);
        }
        Ok(Acquired { withheld_bytes: acquired.withheld_bytes.filter(|_| demand.is_first), ..acquired })
    }

    /// Returns `None` if another read may find records.
    async fn read_and_lock(
        self: &Rc<Self>,
        share: &Rc<Share>,
        demand: Demand,
        limit: Limit,
    ) -> Result<Option<Acquired>, ShareError> {
        let plan = self.update(share, |state| {
            let (queue, isolation) = (state.queue.as_ref()?, state.isolation());
            let offset = queue.next_offset().filter(|_| state.allowance(demand.holder) > 0)?;
            let stock = state.stock.clone().filter(|it| it.offsets.contains(&offset) && it.isolation == isolation);
            Some((offset, offset == queue.end_offset(), isolation, stock))
        })?;
        let Some((offset, is_new, isolation, stock)) = plan else { return Ok(Some(Acquired::default())) };
        let (injected, mut outdated) = (self.cx.config.injected.shares, None);
        if injected.acquire_before_read {
            outdated = share.state.borrow().queue.clone();
            self.cx.rt.sleep(Duration::from_millis(20)).await;
        }
        let stock = match stock {
            Some(stock) => stock,
            None => {
                let bytes =
                    limit.bytes.min(if is_new && self.may_keep(STOCK_BYTES) { STOCK_BYTES } else { READ_BYTES });
                let first_batch_bytes = limit.first_batch_bytes.max(Some(limit.bytes));
                let (leadership, limit) = ((share.partition, share.leader_epoch), Limit { bytes, first_batch_bytes });
                let mut fetched = match self.reads.read_led(leadership, offset, limit, isolation).await {
                    // The log start has moved during the read, and the queue follows it.
                    Err(FetchError::OffsetOutOfRange { .. }) => return Ok(None),
                    outcome => outcome?,
                };
                if fetched.records.is_empty() {
                    return Ok(Some(Acquired { withheld_bytes: fetched.withheld_bytes, ..Acquired::default() }));
                }
                fetched.aborted.retain(|_| !injected.deliver_aborted);
                let pause = async || self.cx.rt.yield_if_needed().await;
                Rc::new(Stock::new(offset, isolation, &fetched, &self.decoders, pause).await)
            }
        };
        self.update(share, |state| self.lock(state, &stock, (demand, limit), outdated))
    }

    fn lock(
        &self,
        state: &mut State,
        stock: &Rc<Stock>,
        (demand, limit): (Demand, Limit),
        outdated: Option<Queue>,
    ) -> Option<Acquired> {
        let (now, demand) = (self.cx.rt.now(), Demand { allowance: state.allowance(demand.holder), ..demand });
        let queue = state.queue.as_mut()?;
        let offset = outdated.as_ref().unwrap_or(queue).next_offset()?;
        let read = match stock.within(offset.max(stock.offsets.start), limit) {
            Ok(read) => read,
            Err(bytes) => return Some(Acquired { withheld_bytes: Some(bytes), ..Acquired::default() }),
        };
        let grant = queue.acquire(now, demand, read.clone(), &stock.batches);
        let Grant { deliveries, is_alone } = outdated.map_or(grant, |mut queue| {
            queue.acquire(now, Demand { allowance: demand.allowance.max(1), ..demand }, read, &stock.batches)
        });
        if stock.offsets.contains(&queue.end_offset()) && self.may_keep(stock.held_bytes) {
            state.stock = Some(stock.clone());
        }
        let is_done = !deliveries.is_empty() || queue.next_offset() == Some(offset);
        is_done.then(|| Acquired { records: stock.records(&deliveries), deliveries, is_alone, withheld_bytes: None })
    }

    /// Kept reads leave half of the budget to locks and sessions.
    fn may_keep(&self, bytes: usize) -> bool {
        self.memory.used() + bytes <= self.memory.total() / 2
    }
}
