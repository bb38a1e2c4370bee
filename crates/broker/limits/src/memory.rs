//! The memory budgets of one shard, derived from the memory of the process and the number of shards.
//!
//! *Which core*: any; a pure function of two numbers.
//! *Invariants*: memory that cannot be released at once (requests, responses, journals) takes at most half of the
//! total, and caches at most a quarter. What clients store (partitions, groups, producers) has budgets of its own; the
//! caches shrink if all are used at once.
//! *Not here*: reading how much memory there is (`runtime`).
//! *Why* budgets depend on the machine: a broker has a shard for each processor that it sees, and a container may see
//! 32 processors but have 1 GiB. With fixed budgets, the OOM killer would end the broker under load.

use config::JournalBounds;
use metadata::limits::partitions_bytes;

use super::{
    ARRIVING_BYTES_PER_SHARD_MAX, CONNECTIONS_PER_SHARD_MAX, CONTROL_BYTES_PER_SHARD_MAX, DECODED_BYTES_PER_SHARD_MAX,
    FETCHED_BYTES_PER_SHARD_MAX, METRICS_PAGE_BYTES_MAX, PRODUCE_BYTES_MIN, PRODUCE_BYTES_PER_SHARD_MAX,
    READ_CACHE_BYTES_PER_SHARD, READS_AHEAD_MAX, REPLICA_BYTES_PER_SHARD_MAX, RESPONSE_BYTES_PER_SHARD_MAX,
    SESSION_BYTES_PER_SHARD_MAX, SMALL_BYTES_PER_SHARD_MAX, TAIL_BYTES_PER_SHARD_MAX,
};

const MIB: usize = 1 << 20;

/// Memory that a connection uses without any budget: its tasks, a small read buffer, and one small request or response.
pub const CONNECTION_BYTES: usize = 16 << 10;

/// The size of a journal file is a multiple of this, and at least [`JOURNAL_FILE_BYTES_MIN`].
const JOURNAL_PIECE_BYTES: usize = MIB;
const JOURNAL_FILE_BYTES_MIN: usize = 2 * MIB;

/// The size of the metrics page of a broker with `memory_bytes`. Rendering takes up to three times as much.
pub fn metrics_page_bytes(memory_bytes: u64) -> usize {
    usize::try_from(memory_bytes / 64).unwrap_or(usize::MAX).min(METRICS_PAGE_BYTES_MAX)
}

/// The memory for the keys of all compactions of a broker with `memory_bytes`.
pub fn compaction_bytes(memory_bytes: u64) -> usize {
    usize::try_from(memory_bytes / 16).unwrap_or(usize::MAX)
}

/// The memory budgets of one shard, in bytes. `connections` and `reads_ahead` are counts, not bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardMemory {
    /// Budget for produce requests that are not answered yet.
    pub produces: usize,
    /// Budget for large produce requests that are still being received.
    pub arriving: usize,
    /// Budget for large produce requests that arrive slowly.
    pub arriving_slowly: usize,
    pub control: usize,
    pub small: usize,
    /// Budget for fetched records that are not written to their sockets yet.
    pub fetched: usize,
    /// Budget for requests other than Produce while they are handled.
    pub decoded: usize,
    /// Budget for large responses other than those of Fetch.
    pub responses: usize,
    /// Budget for what produced batches grow by when the broker recompresses them.
    pub recompression: usize,
    /// Budget for the large read buffers of busy connections.
    pub read_buffers: usize,
    /// The kernel may queue this much for a shard's first connection, half of it for its second, and so on.
    pub unsent: usize,
    /// Budget for records that leaders have sent and that are not flushed yet.
    pub replicas: usize,
    /// Size of each of the shard's two journal files. It counts as memory because logs also keep their journalled data
    /// in memory.
    pub journal_file: usize,
    /// Budget for cached segment pages that were read from disk.
    pub read_cache: usize,
    /// Maximum number of in-flight read-aheads. Together they take half of the read cache.
    pub reads_ahead: usize,
    /// Budget for the newest records of all logs.
    pub tails: usize,
    /// Budget for freed disk buffers that are kept for reuse.
    pub kept_buffers: usize,
    /// Size of the pool of huge pages. The part that is in use also counts in `tails` or in `journal_file`.
    pub huge_pages: usize,
    pub producers: usize,
    pub fetch_sessions: usize,
    /// The budget for new records that shards deliver to consumers' connections, and for the fetch sessions that no
    /// client has asked for.
    pub fetch_feeds: usize,
    pub produce_request_max: usize,
    pub control_request_max: usize,
    /// Maximum number of connections; each has some memory of its own.
    pub connections: usize,
}

/// The budgets of one shard for what clients store. They have no upper bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredMemory {
    /// The shard's share of [`partitions_bytes`], which the controller enforces for the whole broker.
    pub partitions: usize,
    pub groups: groups::Memory,
    pub transactions: usize,
    /// For the locks of share groups.
    pub queues: usize,
}

impl StoredMemory {
    /// The budgets of each of `shards` shards in a process with `memory_bytes`.
    pub fn new(memory_bytes: u64, shards: usize) -> StoredMemory {
        let share = usize::try_from(memory_bytes).unwrap_or(usize::MAX) / shards.max(1);
        let groups = groups::Memory { groups: share / 8, members: share / 16 };
        StoredMemory {
            partitions: partitions_bytes(memory_bytes) / shards.max(1),
            groups,
            transactions: share / 32,
            queues: share / 32,
        }
    }
}

/// Budgets with which a shard still works well: requests of 16 MiB, and 64 MiB in all (see [`ShardMemory::held`]). With
/// less memory, they are scaled down.
const SMALL: ShardMemory = ShardMemory {
    produces: 16 * MIB,
    arriving: 4 * MIB,
    arriving_slowly: 4 * MIB,
    control: MIB,
    small: 3 * MIB,
    fetched: 8 * MIB,
    replicas: 4 * MIB,
    journal_file: 4 * MIB,
    ..LARGE
};

/// Budgets above which more memory brings no gain.
const LARGE: ShardMemory = ShardMemory {
    produces: PRODUCE_BYTES_PER_SHARD_MAX,
    arriving: ARRIVING_BYTES_PER_SHARD_MAX,
    arriving_slowly: ARRIVING_BYTES_PER_SHARD_MAX,
    control: CONTROL_BYTES_PER_SHARD_MAX,
    small: SMALL_BYTES_PER_SHARD_MAX,
    fetched: FETCHED_BYTES_PER_SHARD_MAX,
    decoded: DECODED_BYTES_PER_SHARD_MAX,
    responses: RESPONSE_BYTES_PER_SHARD_MAX,
    recompression: PRODUCE_BYTES_PER_SHARD_MAX / 2,
    read_buffers: 64 * MIB,
    unsent: 128 * MIB,
    replicas: REPLICA_BYTES_PER_SHARD_MAX,
    journal_file: JournalBounds::FILE_BYTES_MAX,
    read_cache: READ_CACHE_BYTES_PER_SHARD,
    reads_ahead: READS_AHEAD_MAX,
    tails: TAIL_BYTES_PER_SHARD_MAX,
    kept_buffers: storage::disk::KEPT_BYTES_MAX,
    huge_pages: TAIL_BYTES_PER_SHARD_MAX,
    producers: storage::producers::BYTES_MAX,
    fetch_sessions: SESSION_BYTES_PER_SHARD_MAX,
    fetch_feeds: SESSION_BYTES_PER_SHARD_MAX / 2,
    // Only `socket.request.max.bytes` limits the request size. A request that is larger than the budget for produce
    // requests takes the whole budget.
    produce_request_max: usize::MAX,
    control_request_max: CONTROL_BYTES_PER_SHARD_MAX,
    connections: CONNECTIONS_PER_SHARD_MAX,
};

impl ShardMemory {
    /// The budgets of each of `shards` shards in a process with `memory_bytes`.
    pub fn new(memory_bytes: u64, shards: usize) -> ShardMemory {
        let share = usize::try_from(memory_bytes).unwrap_or(usize::MAX) / shards.max(1);
        let held = share / 2;
        let memory = if held >= LARGE.held() {
            LARGE
        } else if held >= SMALL.held() {
            let (above, range) = (held - SMALL.held(), LARGE.held() - SMALL.held());
            SMALL.with_each(LARGE, |small, large| small + part(large - small, above, range))
        } else {
            SMALL.with_each(LARGE, |small, _| part(small, held, SMALL.held()))
        };
        let journal_file = memory.journal_file / JOURNAL_PIECE_BYTES * JOURNAL_PIECE_BYTES;
        ShardMemory {
            journal_file: journal_file.max(JOURNAL_FILE_BYTES_MIN),
            read_cache: LARGE.read_cache.min(share / 8),
            reads_ahead: part(LARGE.reads_ahead, LARGE.read_cache.min(share / 8), LARGE.read_cache).max(1),
            tails: LARGE.tails.min(share / 8),
            kept_buffers: LARGE.kept_buffers.min(share / 32),
            huge_pages: LARGE.huge_pages.min(share / 32),
            producers: LARGE.producers.min(share / 16),
            decoded: LARGE.decoded.min(share / 8),
            responses: LARGE.responses.min(share / 32),
            recompression: LARGE.recompression.min(share / 32),
            read_buffers: LARGE.read_buffers.min(share / 32),
            unsent: LARGE.unsent.min(share / 16),
            fetch_sessions: LARGE.fetch_sessions.min(share / 32),
            fetch_feeds: LARGE.fetch_feeds.min(share / 64),
            produce_request_max: if memory == LARGE { LARGE.produce_request_max } else { memory.produces },
            control_request_max: memory.control,
            connections: LARGE.connections.min(share / 8 / CONNECTION_BYTES),
            ..memory
        }
    }

    /// Limits the memory for queued requests in all `shards` together to `bytes` (`queued.max.request.bytes`). Small
    /// requests other than produce requests do not count, as in Kafka: most of them are fetches that wait for records.
    /// A request that is larger than the budget of its kind is still read, but only while no other request uses that
    /// budget.
    pub fn with_queued_requests(self, bytes: u64, shards: usize) -> ShardMemory {
        let share = usize::try_from(bytes).unwrap_or(usize::MAX) / shards.max(1);
        let queued = self.produces + self.arriving + self.arriving_slowly + self.control;
        if share >= queued {
            return self;
        }
        let less = |budget| part(budget, share, queued).max(PRODUCE_BYTES_MIN);
        ShardMemory {
            produces: less(self.produces),
            arriving: less(self.arriving),
            arriving_slowly: less(self.arriving_slowly),
            control: less(self.control),
            ..self
        }
    }

    /// Upper bound on the shard's memory that cannot be freed on demand. A produce request counts twice, because its
    /// records are copied to their logs.
    const fn held(&self) -> usize {
        let requests = 2 * self.produces + self.arriving + self.arriving_slowly + self.control + self.small;
        requests + self.fetched + self.replicas + 2 * self.journal_file
    }

    /// Computes each budget that is part of [`ShardMemory::held`] from its values in `self` and `other`. The rest stays
    /// as in `self`.
    fn with_each(self, other: ShardMemory, make: impl Fn(usize, usize) -> usize) -> ShardMemory {
        ShardMemory {
            produces: make(self.produces, other.produces),
            arriving: make(self.arriving, other.arriving),
            arriving_slowly: make(self.arriving_slowly, other.arriving_slowly),
            control: make(self.control, other.control),
            small: make(self.small, other.small),
            fetched: make(self.fetched, other.fetched),
            replicas: make(self.replicas, other.replicas),
            journal_file: make(self.journal_file, other.journal_file),
            ..self
        }
    }
}

/// `whole * numerator / denominator`, without overflow in between.
fn part(whole: usize, numerator: usize, denominator: usize) -> usize {
    (whole as u128 * numerator as u128 / denominator as u128) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn a_large_machine_has_the_largest_budgets() {
        for (memory, shards) in [(2 * GIB, 1), (32 * GIB, 15), (u64::MAX, 1024)] {
            assert_eq!(ShardMemory::new(memory, shards), LARGE, "{memory} bytes for {shards} shards");
        }
    }

    #[test]
    fn eight_shards_in_one_gib_take_requests_of_16_mib() {
        let memory = ShardMemory::new(GIB, 8);
        assert_eq!((memory.produce_request_max, memory.control_request_max), (16 * MIB, MIB));
        assert_eq!((memory.fetched, memory.journal_file), (8 * MIB, 4 * MIB));
        assert_eq!((memory.read_cache, memory.tails), (16 * MIB, 16 * MIB));
        assert_eq!((memory.kept_buffers, memory.producers), (4 * MIB, 8 * MIB));
        assert_eq!((memory.reads_ahead, memory.connections), (2, 1024));
    }

    #[test]
    fn shards_hold_at_most_half_of_the_memory_and_caches_a_quarter() {
        for shards in [1, 2, 7, 8, 31, 64] {
            for mib in (256..40_000).step_by(97) {
                let memory = ShardMemory::new(mib << 20, shards);
                let (total, all) = ((mib << 20) as usize, |bytes: usize| bytes * shards);
                // With less memory, even journals of the minimum size exceed their share of it.
                if total / shards >= 64 * MIB {
                    assert!(all(memory.held()) <= total / 2, "{mib} MiB, {shards} shards: {memory:?}");
                }
                assert!(all(memory.read_cache + memory.tails) <= total / 4, "{mib} MiB, {shards} shards: {memory:?}");
            }
        }
    }

    #[test]
    fn more_memory_never_lowers_a_budget() {
        let mut before = ShardMemory::new(64 << 20, 4);
        for mib in 65..=8192 {
            let now = ShardMemory::new(mib << 20, 4);
            assert!(now.produces >= before.produces && now.fetched >= before.fetched, "{mib} MiB");
            assert!(now.produce_request_max >= before.produce_request_max, "{mib} MiB");
            assert!(now.small >= before.small && now.journal_file >= before.journal_file, "{mib} MiB");
            before = now;
        }
        assert_eq!(before, LARGE);
    }

    #[test]
    fn the_queue_setting_limits_queued_bytes_but_not_the_request_size() {
        let limited = LARGE.with_queued_requests(80 << 20, 4);
        let queued = limited.produces + limited.arriving + limited.arriving_slowly + limited.control;
        assert!((19 * MIB..=20 * MIB).contains(&queued), "{queued}");
        assert_eq!((limited.small, limited.fetched), (LARGE.small, LARGE.fetched));
        assert_eq!(limited.control_request_max, LARGE.control_request_max);
        assert_eq!(LARGE.with_queued_requests(GIB, 4), LARGE, "it is more than the broker's own bound");
        assert_eq!(
            LARGE.with_queued_requests(0, 4).produces,
            PRODUCE_BYTES_MIN,
            "one request at a time is always read"
        );
    }
}
