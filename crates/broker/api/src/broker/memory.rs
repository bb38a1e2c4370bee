//! The memory budgets of a shard's requests while they are handled, and of responses until they are written.
//!
//! *Invariants*: a request takes `decoded` first, and then either `records` or `responses`. It never waits for a budget
//! of which it holds a part, so requests cannot deadlock.
//! *Not here*: what a request is charged (`crate::memory`), the bytes of requests as they arrive (`connection::body`).
//!
//! **Small requests keep flowing.** A request of about 15 entries with a response of 4 KiB needs only its
//! connection's memory, so heartbeats and small commits never wait. `decoded_requests`, `fetched_records` and
//! `responses` each keep a quarter for amounts of up to 64 KiB.
//!
//! **Fetches shrink.** A fetch takes at most an eighth of what is left of `fetched_records`. A fetch that gets no
//! memory within its waiting time returns no records, and the consumer asks again. Consumers share the buffers of the
//! logs and of the read cache, but each consumer is charged for every buffer that it keeps alive. Slow consumers must
//! leave a part of the budget to the others.
//!
//! **Large responses take turns.** A batch or response that exceeds its whole budget is sent while no other large one
//! is being sent. The size of a list of groups or ACLs is known only once the list is built. A shard builds eight
//! such lists at a time. If `responses` has no room for a finished list, the shard drops the list, waits for that
//! much memory, and builds it again. A DescribeConfigs response may use three quarters of `decoded_requests`, at a
//! few KiB per topic.

use limits::ShardMemory;
use metrics::ShardMetrics;
use runtime::local::{Budget, Permit};

pub(crate) struct HandlerMemory {
    /// Requests other than Produce as structs, and what their handlers make for each entry.
    pub(crate) decoded: Lanes,
    /// Fetched records.
    pub(crate) records: Lanes,
    /// Other responses, if they are larger than their decoded requests.
    pub(crate) responses: Lanes,
    /// What produced batches have grown by in their recompression.
    pub(crate) recompression: Budget,
    /// Searches of the store for topics to restore, by their number.
    pub(crate) store_searches: Budget,
    /// Long DescribeConfigs responses that are being built, by their number.
    pub(crate) config_lists: Budget,
}

impl HandlerMemory {
    pub(crate) fn new(memory: &ShardMemory) -> HandlerMemory {
        let [decoded, records, responses] = [memory.decoded, memory.fetched, memory.responses].map(Lanes::new);
        HandlerMemory {
            decoded,
            records,
            responses,
            recompression: Budget::new(memory.recompression),
            store_searches: Budget::new(1),
            config_lists: Budget::new(1),
        }
    }

    pub(crate) fn show(&self, metrics: &ShardMetrics) {
        for (lanes, used, limit) in [
            (&self.decoded, &metrics.decoded_memory, &metrics.decoded_memory_max),
            (&self.records, &metrics.fetched_memory, &metrics.fetched_memory_max),
            (&self.responses, &metrics.response_memory, &metrics.response_memory_max),
        ] {
            used.set_size(lanes.small.used() + lanes.large.used());
            limit.set_size(lanes.small.total() + lanes.large.total());
        }
        metrics.recompression_memory.set_size(self.recompression.used());
        metrics.recompression_memory_max.set_size(self.recompression.total());
    }
}

/// A budget of which a quarter is kept for small amounts, so that those never wait behind large ones.
pub(crate) struct Lanes {
    small: Budget,
    large: Budget,
}

impl Lanes {
    fn new(bytes: usize) -> Lanes {
        Lanes { small: Budget::new(bytes / 4), large: Budget::new(bytes - bytes / 4) }
    }

    /// The largest amount that fits. A larger one is granted only while no other large one is held.
    pub(crate) fn amount_max(&self) -> usize {
        self.large.total()
    }

    pub(crate) fn left(&self) -> usize {
        self.small.left() + self.large.left()
    }

    pub(crate) fn is_overdrawn(&self) -> bool {
        self.large.used() > self.large.total()
    }

    /// Whether a large amount can become `bytes` now. It may exceed the budget only while it is the only one.
    pub(crate) fn can_resize(&self, permit: &Permit, bytes: usize) -> bool {
        bytes.min(self.large.total()) <= permit.bytes() + self.large.left()
    }

    /// Takes `bytes` only if that leaves a third for other large amounts, or if there are none.
    pub(crate) fn try_acquire_spare(&self, bytes: usize) -> Option<Permit> {
        let is_spare = self.large.used() == 0 || self.large.left() >= bytes + self.large.total() / 3;
        is_spare.then(|| self.large.try_acquire(bytes))?
    }

    pub(crate) fn try_acquire(&self, bytes: usize) -> Option<Permit> {
        self.lane(bytes).try_acquire(bytes).or_else(|| self.large.try_acquire(bytes))
    }

    pub(crate) async fn acquire(&self, bytes: usize) -> Permit {
        match self.try_acquire(bytes) {
            Some(permit) => permit,
            None => self.lane(bytes).acquire(bytes).await,
        }
    }

    fn lane(&self, bytes: usize) -> &Budget {
        if bytes <= limits::SMALL_AMOUNT_BYTES_MAX { &self.small } else { &self.large }
    }
}
