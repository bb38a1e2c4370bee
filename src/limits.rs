//! Every bound of the server in one place, each with its reason.
//!
//! *Which core*: any. *Not here*: what the operator can set (`config`), and bounds of Kafka's protocol. Budgets of
//! memory are upper limits here. [`ShardMemory`] derives the actual ones from the available memory.

mod memory;

pub(crate) use memory::ShardMemory;

/// Messages in one ring between two executors. Fewer than about 1,000 cost throughput; each slot is small.
pub(crate) const RING_MESSAGES_MAX: usize = 4096;

/// Partitions that one produce request may name: the shard has 20 bits for a part's index.
pub(crate) const PRODUCE_PARTS_MAX: usize = 1 << 20;

/// Invalid records that the response names when a batch is refused.
pub(crate) const RECORD_ERRORS_MAX: usize = 1000;

/// Requests that one connection may have in flight. Responses must leave in order, so they pile up behind a slow one.
pub(crate) const REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX: usize = 1024;

/// Bytes of requests that one connection may have in flight. A larger request is accepted, but only if no other is in
/// flight.
pub(crate) const REQUEST_BYTES_PER_CONNECTION_MAX: usize = 16 << 20;

/// Requests other than produce requests count this many times their size against [`REQUEST_BYTES_PER_CONNECTION_MAX`],
/// because they are much larger when decoded.
pub(crate) const CONTROL_BYTES_WEIGHT: usize = 16;

/// Bytes of a request that are read before memory is taken from the shard's budget. So a request that never gets
/// further holds no budget.
pub(crate) const REQUEST_BYTES_READ_AHEAD_MAX: usize = 64 << 10;

/// Memory for large produce requests that one shard's connections are receiving. Slow ones have a second budget of the
/// same size.
pub(crate) const ARRIVING_BYTES_PER_SHARD_MAX: usize = 32 << 20;

/// Time after which a large request that is still arriving counts as slow, ms. It then uses the budget for slow
/// requests, and delays only those.
pub(crate) const REQUEST_ARRIVES_MS_MAX: u64 = 500;

/// A connection is closed if the next [`REQUEST_PIECE_BYTES`] of a request take longer than this, ms. 4 KiB/s are
/// enough, also in bursts.
pub(crate) const REQUEST_PIECE_MS_MAX: u64 = 10_000;
/// Bytes of a request that must arrive within [`REQUEST_PIECE_MS_MAX`].
pub(crate) const REQUEST_PIECE_BYTES: usize = 32 << 10;

/// Bytes of fetched records that one shard's connections may hold until they are written. When little is left, a fetch
/// gets less, but never nothing.
pub(crate) const RESPONSE_BYTES_PER_SHARD_MAX: usize = 256 << 20;

/// Bytes that a fetch may always return, however little is left of the budget.
pub(crate) const RESPONSE_BYTES_MIN: usize = 64 << 10;

/// Bytes after which no more responses are added to a write.
pub(crate) const RESPONSE_BYTES_PER_WRITE: usize = 256 << 10;

/// Partitions that are opened at once after a start or a creation: enough to keep the device busy, few enough for the
/// memory.
pub(crate) const PARTITIONS_OPENING_MAX: usize = 64;

/// Partitions in one response to DescribeTopicPartitions: Kafka's default.
pub(crate) const DESCRIBED_PARTITIONS_MAX: usize = 2_000;

/// Logs of a shard that are maintained at once (writing zeros, rolling, retention).
pub(crate) const LOGS_IN_MAINTENANCE_MAX: usize = 8;

/// Longest wait of a fetch, ms, even if the client allows more: a waiting fetch holds memory.
pub(crate) const FETCH_WAIT_MS_MAX: u64 = 300_000;

/// Longest wait of a fetch while less than a quarter of the memory for small requests is free, ms: other requests need
/// the memory.
pub(crate) const FETCH_WAIT_CROWDED_MS_MAX: u64 = 1_000;

/// Longest time that a flush cycle is delayed so that producers that were just answered can send their next batches,
/// us.
pub(crate) const GATHER_US_MAX: u64 = 1_000;

/// Interval of checks for produce requests that have timed out, ms. There are no checks while no request waits.
pub(crate) const PRODUCE_TIMEOUT_SWEEP_MS: u64 = 20;
/// Longest wait of a produce request for a leadership that is about to start, ms. Later requests on its connection wait
/// too.
pub(crate) const LEADERSHIP_AWAITED_MS_MAX: u64 = 500;

/// Pause after a failed ISR change before the next proposal, ms. Metadata that explains the failure is probably on its
/// way.
pub(crate) const ISR_PROPOSAL_RETRY_MS: u64 = 100;

/// Size of a shard's epoch journal: room for about 100,000 changes before it is rewritten.
pub(crate) const EPOCH_JOURNAL_BYTES: u64 = 4 << 20;

/// When a shard's flush cycles use its journal, and how large the journal is. The simulator uses smaller values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalBounds {
    /// A flush cycle uses the journal if at least this many logs have new batches. Fewer logs can write to their own
    /// files just as fast. The limit is low because the journal saves writes: a fast disk has many small flush cycles,
    /// and a slow disk can do only a few writes per second.
    pub logs_min: usize,
    /// Size of each of the journal's two files. Whenever one is full, every log must write its own data. The contents
    /// are also held in memory, and the next start after a crash reads them.
    pub file_bytes: u64,
}

impl JournalBounds {
    /// Largest useful size of a file; more would not be worth its memory.
    pub(crate) const FILE_BYTES_MAX: usize = 32 << 20;
}

impl Default for JournalBounds {
    fn default() -> JournalBounds {
        JournalBounds { logs_min: 8, file_bytes: JournalBounds::FILE_BYTES_MAX as u64 }
    }
}

/// Pause before a shard creates its journal again after there was no space for it, ms.
pub(crate) const JOURNAL_RETRY_MS: u64 = 60_000;

/// Time for which a broker without a controller sends clients to other brokers, ms. Long enough for clients to find a
/// broker that has a controller.
pub(crate) const SENDS_AWAY_MS: u64 = 10_000;

/// Interval at which a shard checks whether its disk works, ms.
pub(crate) const DISK_LOOK_MS: u64 = 500;

/// Time for which a disk may stall or fail before other brokers should lead, ms.
pub const DISK_PATIENCE_MS: u64 = 2_000;

/// Time for which a disk failure counts as recent, ms. Longer than the pause after which logs retry.
pub(crate) const DISK_FAILURE_RECENT_MS: u64 = HOUSEKEEPING_MS + 1_000;

/// Time for which the disk may stall before a stopping broker closes its connections, ms.
pub(crate) const DISK_STOPPING_MS: u64 = 1_000;

/// Time for which the disk may stall before clients are sent to other brokers, ms. By then, other brokers lead.
pub(crate) const DISK_CLIENTS_MS: u64 = 4_000;

/// Interval of a shard's housekeeping, ms.
pub(crate) const HOUSEKEEPING_MS: u64 = 2_000;
/// Most partitions on one metrics page: the first ones by name.
pub(crate) const PARTITIONS_SHOWN_MAX: usize = 10_000;
/// Most consumer groups on one metrics page: those with the largest lag.
pub(crate) const GROUPS_SHOWN_MAX: usize = 1_000;
/// Most committed offsets of consumer groups on one metrics page; each takes about 200 bytes.
pub(crate) const GROUP_OFFSETS_SHOWN_MAX: usize = 5_000;
/// Committed offsets that a shard collects for the metrics before it lets other tasks run: about 100 us.
pub(crate) const GROUP_OFFSETS_PER_LOOK: usize = 1_000;
/// Pause between two collections of group metrics, as a multiple of the time that the last one took.
pub(crate) const GROUPS_SHOWN_PAUSE: u32 = 100;

/// Shortest time for which directories that the metadata does not know are kept, ms: one day to notice a mistake.
pub(crate) const STRAY_KEPT_MS: i64 = 24 * 3600 * 1000;

/// Bytes of logs that a shard keeps in memory after it read them from disk.
pub(crate) const READ_CACHE_BYTES_PER_SHARD: usize = 64 << 20;

/// Reads ahead of consumers that a shard may have in flight, of up to 4 MiB each: together half of the cache.
pub(crate) const READS_AHEAD_MAX: usize = 8;

/// A shard counts as having producers for this long after a flush cycle has begun, ms. Its readers then give way.
pub(crate) const PRODUCERS_RECENT_MS: u64 = 250;

/// Shortest time for which readers work before they give way to producers, us.
pub(crate) const READER_SLICE_US: u64 = 100;

/// Longest time for which readers wait for a flush cycle, us.
pub(crate) const READER_PAUSE_US_MAX: u64 = 1_000;

/// Bytes of a large response that are sent at once while the shard has producers.
pub(crate) const RESPONSE_PIECE_BYTES: usize = 128 << 10;

/// Longest time for which a leader waits for the acknowledgement of old records before it reads more of them, ms.
pub(crate) const CATCH_UP_ACK_MS_MAX: u64 = 20;

/// Caches shrink to a quarter while less than this fraction (1/16) of the memory is free.
pub(crate) const SHORT_OF_MEMORY_PART: u64 = 16;

/// Bytes of flushed records that all logs of a shard together keep in memory: the newest of each log, at most 4 MiB.
pub(crate) const TAIL_BYTES_PER_SHARD_MAX: usize = 64 << 20;

/// Memory for the keys of the log that a shard compacts: about three million keys.
pub(crate) const COMPACTION_BYTES_PER_SHARD_MAX: usize = 128 << 20;

/// Bytes of produce requests that one shard's connections may hold together.
pub(crate) const PRODUCE_BYTES_PER_SHARD_MAX: usize = 128 << 20;

/// Least memory that a produce request counts for: each has an entry in the queue of responses, and a call if another
/// shard has its partition.
pub(crate) const PRODUCE_BYTES_MIN: usize = 4 << 10;

/// Bytes of large requests other than produce requests (above [`REQUEST_BYTES_READ_AHEAD_MAX`]) that one shard's
/// connections may hold together. Also the largest size of one such request.
pub(crate) const CONTROL_BYTES_PER_SHARD_MAX: usize = 16 << 20;

/// Bytes of small requests other than produce requests that one shard's connections may hold together: room for a
/// waiting fetch of each connection, and as much again.
pub(crate) const SMALL_BYTES_PER_SHARD_MAX: usize = 32 << 20;

/// Least memory that a small request counts for.
pub(crate) const SMALL_BYTES_MIN: usize = 1 << 10;

/// Connections that one shard serves at once. Each has buffers of [`REQUEST_BYTES_READ_AHEAD_MAX`] and a little more.
pub(crate) const CONNECTIONS_PER_SHARD_MAX: usize = 16 << 10;

/// Descriptors that client connections leave to files, peers and the broker itself: half of all, but at most this many.
/// A log in use has one or two open files.
pub(crate) const DESCRIPTORS_RESERVED_MAX: u64 = 16 << 10;

/// Most client connections if the process may have `open_files_max` open files and sockets.
pub(crate) fn connections_max(open_files_max: u64) -> usize {
    let reserved = (open_files_max / 2).min(DESCRIPTORS_RESERVED_MAX);
    usize::try_from(open_files_max - reserved).unwrap_or(usize::MAX)
}

/// If fewer connections are possible, the broker warns at its start that the limit of open files is low.
pub(crate) const CONNECTIONS_MIN: usize = 1_000;

/// Interval at which the log repeats that connections are refused or cannot be accepted, ms. Clients retry all the
/// time.
pub(crate) const REFUSALS_LOGGED_MS: u64 = 300_000;

/// Longest time for which a stopping broker waits for requests in flight, ms.
pub(crate) const DRAIN_MS_MAX: u64 = 5_000;

/// Interval at which a stopping broker checks whether all connections are closed, ms.
pub(crate) const DRAIN_POLL_MS: u64 = 5;

/// Time for which a stopped shard still runs, so that its last answer is received, ms.
pub(crate) const FAREWELL_MS: u64 = 20;

/// First pause after a failed accept, ms; doubled each time.
pub(crate) const ACCEPT_BACKOFF_MS_MIN: u64 = 10;

/// Longest pause after a failed accept, ms.
pub(crate) const ACCEPT_BACKOFF_MS_MAX: u64 = 1_000;

/// Connections that the kernel queues until the acceptor takes them.
pub(crate) const LISTEN_BACKLOG: i32 = 1024;

/// First pause before a peer is dialed again, ms; doubled each time. It is short so that this broker notices early when
/// the peer's process has ended: the peer's port then refuses connections.
pub(crate) const PEER_BACKOFF_MS_MIN: u64 = 3;

/// Longest pause before a peer is dialed again, ms.
pub(crate) const PEER_BACKOFF_MS_MAX: u64 = 1_000;

/// Largest frame while a cluster is created, bytes: some hundreds of voters.
pub(crate) const BOOTSTRAP_FRAME_BYTES_MAX: usize = 64 << 10;

/// Connections from peers at once. Each peer has some for metadata, and one for each pair of its shards and ours.
pub(crate) const PEER_CONNECTIONS_MAX: usize = 65_536;

/// Pause before a metadata request that found no controller is repeated, ms.
pub(crate) const METADATA_RETRY_MS: u64 = 50;

/// Interval of heartbeats while a broker stops, ms. It is short because clients wait for the next leaders.
pub(crate) const LEAVE_HEARTBEAT_MS: u64 = 20;

/// Longest time for which a stopping broker waits until others have taken over its leaderships, ms.
pub(crate) const LEAVE_MS_MAX: u64 = 5_000;

/// Longest time for which a client's request waits for a controller, ms, even if the client allows more.
pub(crate) const METADATA_WAIT_MS_MAX: u64 = 60_000;

/// Longest time for which a client's request without a timeout waits for a controller, ms: enough for several
/// elections.
pub(crate) const METADATA_WAIT_MS: u64 = 5_000;

/// Largest metadata request between brokers, and largest answer, bytes.
pub(crate) const CONTROL_FRAME_BYTES_MAX: usize = 8 << 20;

/// Metadata requests that one broker may have in flight to another.
pub(crate) const CONTROL_CALLS_MAX: usize = 1024;

/// Longest time for a metadata request between brokers, ms. Also the longest time for which the broker that sent it
/// then waits until it has applied the change itself.
pub(crate) const CONTROL_WAIT_MS_MAX: u64 = 10_000;

/// Largest frame of the metadata group, bytes: room for the largest command, which is then alone in its message.
pub(crate) const RAFT_FRAME_BYTES_MAX: usize = 8 << 20;

/// Messages of the metadata group that may wait for one peer's stream. Further messages are dropped, and raft is told.
pub(crate) const RAFT_QUEUE_MESSAGES_MAX: usize = 4096;

/// Bytes of entries in the messages that wait for one peer's stream. A larger message is accepted only if no other
/// waits.
pub(crate) const RAFT_QUEUE_BYTES_MAX: usize = 32 << 20;

/// Longest time for connecting and the handshake between two brokers, ms; then the peer is dialed again.
pub(crate) const PEER_HELLO_MS_MAX: u64 = 2_000;

/// First pause before a follower dials a leader again, ms; doubled each time.
pub(crate) const REPLICA_BACKOFF_MS_MIN: u64 = 50;

/// Longest pause before a follower dials a leader again, ms.
pub(crate) const REPLICA_BACKOFF_MS_MAX: u64 = 1_000;

/// Longest time for which metadata requests of clients wait for the next leader after a leader's stream has broken, ms.
pub(crate) const LEADER_DOUBT_MS: u64 = 500;

/// First pause before a follower retries to open a partition whose leader was not ready, ms; doubled each time.
pub(crate) const REPLICA_REOPEN_MS_MIN: u64 = 3;

/// Longest pause before a follower retries to open a partition whose leader was not ready, ms.
pub(crate) const REPLICA_REOPEN_MS_MAX: u64 = 100;

/// First pause before a follower reopens a partition after its leader has sent invalid data, ms; doubled each time.
pub(crate) const REPLICA_REFUSED_MS_MIN: u64 = 50;

/// Longest pause before a follower reopens a partition after its leader has sent invalid data, ms.
pub(crate) const REPLICA_REFUSED_MS_MAX: u64 = 5_000;

/// Longest time until followers are told a new high watermark if no data is sent to them, ms.
pub(crate) const REPLICA_QUIET_MS: u64 = 5;

/// Size at which a frame to followers is complete, bytes. The last batch may exceed it.
pub(crate) const REPLICA_FRAME_BYTES: usize = 512 << 10;

/// Bytes of one partition in a frame, so that the other partitions get their turn. The last batch may exceed it.
pub(crate) const REPLICA_READ_BYTES: usize = 256 << 10;

/// Bytes that one stream may have sent to a follower's shard and that are not flushed there. The last batch may exceed
/// it.
pub(crate) const REPLICA_WINDOW_BYTES_MAX: usize = 16 << 20;

/// Smallest limit of unflushed bytes for one stream, for followers with little memory or many leaders: two partitions'
/// parts of a frame.
pub(crate) const REPLICA_WINDOW_BYTES_MIN: usize = 2 * REPLICA_READ_BYTES;

/// Bytes that all streams together may have sent to one follower's shard and that are not flushed there.
pub(crate) const REPLICA_BYTES_PER_SHARD_MAX: usize = 64 << 20;

/// Answers to session requests that may wait to be sent. While there are more, the leader reads nothing from the
/// follower.
pub(crate) const REPLICA_ANSWERS_MAX: usize = 4096;

/// Largest frame from followers, bytes: room for a million partitions of one shard.
pub(crate) const FOLLOWER_FRAME_BYTES_MAX: usize = 64 << 20;

/// Longest time for which a shard waits for the controller's answer, ms. Then the result counts as unknown.
pub(crate) const CONTROLLER_ANSWER_MS_MAX: u64 = 3_000;

/// First pause before a shard reports failed logs to the controller again, ms.
pub(crate) const FAILED_LOGS_PAUSE_MS_MIN: u64 = 100;
/// Longest pause before a shard reports failed logs again, ms.
pub(crate) const FAILED_LOGS_PAUSE_MS_MAX: u64 = 1_000;
/// Failed logs in one report to the controller.
pub(crate) const FAILED_LOGS_PER_REPORT_MAX: usize = 1_000;

/// Time for which a follower may lack records and flush none, and still be proposed for the ISR, ms. Every write with
/// acks=-1 waits for the follower as soon as it is proposed, even if the controller refuses the proposal.
pub(crate) const REPLICA_STANDS_STILL_MS: u64 = 1_000;

/// Time for which an in-sync follower may take to open its partitions with a new leader, ms. It must first learn of the
/// election, and may have to truncate its log. A follower that cannot reach the leader would otherwise delay all
/// acks=-1 for `replica.lag.time.max.ms`.
pub(crate) const REPLICA_OPEN_MS: u64 = 2_500;

/// Time for which an in-sync follower may take to reopen its partitions after its stream has broken, ms.
pub(crate) const REPLICA_REOPEN_MS: u64 = 500;

/// Interval at which leaders check whether followers still lag, ms. There are no checks while none lags.
pub(crate) const ISR_LOOK_MS: u64 = 500;

/// Longest pause before the next attempt to truncate a busy log, ms.
pub(crate) const TRUNCATE_RETRY_MS_MAX: u64 = 100;

/// Pause before a necessary write is retried after there was no space, ms.
pub(crate) const NO_SPACE_RETRY_MS: u64 = 500;

#[cfg(test)]
mod tests {
    use super::connections_max;

    #[test]
    fn files_keep_half_of_the_descriptors_but_at_most_16384() {
        assert_eq!([300, 1024, 65_536].map(connections_max), [150, 512, 49_152]);
        assert_eq!(connections_max(u64::MAX), usize::MAX - (16 << 10));
        assert_eq!(connections_max(0), 0);
    }
}
