//! The memory budget that all producer tables of a shard share.
//!
//! *Which core*: a shard is a thread, so each thread has its own budget. In a simulation all shards share one.
//! *Invariants*: after every change, the producers take no more than the budget. Those that have been idle longest are
//! forgotten first. Those with an open transaction stay even beyond the budget: leaders must bound their number.
//! *Why* producers are evicted in bulk: finding the idlest ones requires a scan of all producers on the shard.

use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use super::{Clock, Known, Producer};
use crate::disk::SMALL_FILE_BYTES_MAX;

/// The largest budget. It holds about 400,000 producers with one batch each, or 200,000 with several batches each.
pub const BYTES_MAX: usize = 64 << 20;
/// A snapshot is smaller than its table in memory, so this guarantees that recovery can read any snapshot.
const _: () = assert!(BYTES_MAX as u64 <= SMALL_FILE_BYTES_MAX);
/// When the budget is used up, one in this many producers is forgotten.
const FORGOTTEN_SHARE: usize = 8;
/// An eviction ranks at most about this many producers. If there are more, it estimates from a sample how long a
/// producer must have been idle to be evicted.
const EVICTION_SAMPLE_MAX: usize = 4096;
/// Minimum interval between warnings about evicted producers.
const REPORT_INTERVAL_MS: u64 = 600_000;

thread_local!(static BUDGET: Rc<Budget> = Rc::new(Budget::new(BYTES_MAX)));

pub(super) fn of_this_thread() -> Rc<Budget> {
    BUDGET.with(Rc::clone)
}

/// Lowers the budget of this thread's shard. It takes effect when a table next grows.
pub fn limit_memory(bytes_max: usize) {
    BUDGET.with(|budget| budget.bytes_max.set(bytes_max.min(BYTES_MAX)));
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    pub bytes: usize,
    pub bytes_max: usize,
    /// Number of producers that were forgotten early, for lack of memory, since the process began.
    pub forgotten: u64,
}

/// Memory use of the idempotent producers of this thread's shard.
pub fn usage() -> Usage {
    BUDGET.with(|budget| budget.usage())
}

/// A shard's budget, and the tables that share it.
#[derive(Debug)]
pub(super) struct Budget {
    bytes_max: Cell<usize>,
    bytes: Cell<usize>,
    tables: RefCell<BTreeMap<u64, Weak<RefCell<Known>>>>,
    next_table: Cell<u64>,
    next_order: Cell<u64>,
    forgotten: Cell<u64>,
    /// Number of producers evicted since the last warning, which was logged at `reported_ms`.
    unreported: Cell<u64>,
    reported_ms: Cell<Option<i64>>,
}

impl Budget {
    pub(super) fn new(bytes_max: usize) -> Budget {
        Budget {
            bytes_max: Cell::new(bytes_max),
            bytes: Cell::new(0),
            tables: RefCell::default(),
            next_table: Cell::new(0),
            // Producers that were read from disk have order 0.
            next_order: Cell::new(1),
            forgotten: Cell::new(0),
            unreported: Cell::new(0),
            reported_ms: Cell::new(None),
        }
    }

    pub(super) fn usage(&self) -> Usage {
        Usage { bytes: self.bytes.get(), bytes_max: self.bytes_max.get(), forgotten: self.forgotten.get() }
    }

    /// Adds a table to this budget. Returns the table's number, for [`Budget::leave`].
    pub(super) fn admit(&self, table: &Rc<RefCell<Known>>) -> u64 {
        let number = self.next_table.replace(self.next_table.get() + 1);
        self.tables.borrow_mut().insert(number, Rc::downgrade(table));
        let bytes = table.borrow().bytes;
        self.resize(0, bytes);
        number
    }

    /// Removes a table that is being dropped.
    pub(super) fn leave(&self, number: u64, bytes: usize) {
        self.tables.borrow_mut().remove(&number);
        self.resize(bytes, 0);
    }

    /// Allocates the shard-wide sequence number for the next batch.
    pub(super) fn next_order(&self) -> u64 {
        self.next_order.replace(self.next_order.get() + 1)
    }

    /// Records that a table's memory usage changed from `before` to `after` bytes. Growth can evict producers from any
    /// table, so the caller must not hold a borrow of any table in that case.
    pub(super) fn resize(&self, before: usize, after: usize) {
        self.bytes.set(self.bytes.get() + after - before);
        while after > before && self.bytes.get() > self.bytes_max.get() {
            let forgotten = self.forget_idlest();
            if forgotten == 0 {
                return;
            }
            self.forgotten.set(self.forgotten.get() + forgotten);
            self.unreported.set(self.unreported.get() + forgotten);
        }
    }

    /// Evicts about a fixed share of the producers, choosing those that have been idle longest. Returns the number
    /// evicted.
    fn forget_idlest(&self) -> u64 {
        let tables: Vec<Rc<RefCell<Known>>> = self.tables.borrow().values().filter_map(Weak::upgrade).collect();
        let producers: usize = tables.iter().map(|known| known.borrow().producers.len()).sum();
        // If every sampled producer has an open transaction, and so cannot be evicted, all producers are ranked.
        let strides = [1 + producers / EVICTION_SAMPLE_MAX, 1];
        let Some(last) = strides.into_iter().find_map(|stride| eviction_cutoff(&tables, stride)) else { return 0 };
        let mut count = 0;
        for (table, known) in tables.iter().enumerate() {
            let mut known = known.borrow_mut();
            let clock = known.clock;
            let forgotten = known.forget(|id, producer| eviction_rank(table, clock, id, producer) <= last);
            known.evicted_id_max = known.evicted_id_max.max(forgotten.id_max);
            self.bytes.set(self.bytes.get() - forgotten.bytes);
            count += forgotten.count;
        }
        count
    }

    /// Logs from time to time how many producers were forgotten. `now_ms` may come from any clock.
    pub(super) fn report(&self, now_ms: i64) {
        let is_due = self.reported_ms.get().is_none_or(|at_ms| now_ms.abs_diff(at_ms) >= REPORT_INTERVAL_MS);
        if self.unreported.get() > 0 && is_due {
            self.reported_ms.set(Some(now_ms));
            tracing::warn!(
                "forgot the {} idempotent producers that were idle longest: all together took more than {} MiB of memory. \
                 If one of them repeats a batch, the batch is stored twice. Fewer new producers, or a lower \
                 producer.id.expiration.ms, avoid this",
                self.unreported.take(),
                self.bytes_max.get() >> 20,
            );
        }
    }
}

/// The order in which producers are evicted, lowest first: by idle time (longest first), then by the order of their
/// last writes, the index of their table, and their id. No two producers have the same rank.
type EvictionRank = (Reverse<i64>, u64, usize, i64);

fn eviction_rank(table_index: usize, clock: Clock, id: i64, producer: &Producer) -> EvictionRank {
    (Reverse(producer.idle_ms(clock)), producer.last_written_order, table_index, id)
}

/// Samples one in `stride` producers, and returns the rank up to which producers must be evicted so that one in
/// `FORGOTTEN_SHARE` goes. `None`: the sample has no producer that can be evicted.
fn eviction_cutoff(tables: &[Rc<RefCell<Known>>], stride: usize) -> Option<EvictionRank> {
    let tables = Vec::from_iter(tables.iter().map(|known| known.borrow()));
    let all = tables.iter().enumerate().flat_map(|(table, known)| known.producers.iter().map(move |it| (table, it)));
    let sample = all.step_by(stride).filter(|(_, (_, producer))| producer.open_since().is_none());
    let mut ranks = Vec::from_iter(sample.map(|(table, (id, it))| eviction_rank(table, tables[table].clock, *id, it)));
    let index = ranks.len().div_ceil(FORGOTTEN_SHARE).checked_sub(1)?;
    Some(*ranks.select_nth_unstable(index).1)
}
