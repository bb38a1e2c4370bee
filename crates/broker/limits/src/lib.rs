//! The bounds of connections, requests and shards, each with its reason. This file has the constants. `memory`,
//! `growth` and `descriptors` divide the machine's resources; `allowance` and `log_limit` limit rates. Lower crates
//! have their own `limits` modules.
//!
//! *Which core*: any. *Not here*: what the operator can set (`config`), and bounds of Kafka's protocol. The memory
//! budgets in this file are upper limits. [`ShardMemory`] derives the actual ones from the available memory.
//!
//! `docs/reference/limits.md` has the limits that an operator may meet. Clients cope with the following ones by
//! themselves, or reach them only by misbehaving.
//!
//! | what | limit | beyond the limit |
//! |---|---|---|
//! | changes queued at the controller | 4,096, for 5 s each | NOT_CONTROLLER, which clients retry |
//! | wait for a controller | the request's timeout, at most 60 s | NOT_CONTROLLER |
//! | partitions in a DescribeTopicPartitions response | 2,000 | The client gets a cursor for the rest. |
//! | invalid records named in a response | 1,000 for the first refused batch, one for each further batch | The response omits the rest. |
//! | one request that imports records | 262,144 batches of any size, and 2^40 offsets that end at or below 2^60 | INVALID_REQUEST if one partition exceeds this. Otherwise the remaining partitions get THROTTLING_QUOTA_EXCEEDED, and can be sent again. |
//! | wait of a fetch | 5 min, or at most 1 s while memory is short | The response is empty. |
//! | fetch sessions | one per connection, and about 65,000 partitions per GiB of a share, up to 2 GiB | The consumer continues with full fetches. |
//! | transactional producers in one Produce request | one | INVALID_RECORD |
//! | requests in flight on a connection | 1,024, or 16 MiB | The broker pauses reading. |
//! | a DescribeConfigs response | three quarters of `decoded_requests` | The remaining resources get POLICY_VIOLATION. |
//! | connections that have not logged in | 1,024 per shard | The broker closes the oldest. |
//! | incomplete requests above 4 KiB before the login | 4 MiB per shard | The broker closes the connection with the largest. |
//! | renewals of a login | one per second | ILLEGAL_SASL_STATE, and the broker closes the connection. |
//! | events queued for the audit log | 8 MiB, of which a principal may use only as much as remains free | The broker drops and counts that principal's events. |

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod allowance;
mod descriptors;
mod growth;
mod memory;
pub mod token_bucket;

use std::time::Duration;

use runtime::{Backoff, LogLimit};

pub use cluster::limits::{DISK_CHECK_INTERVAL, DISK_TROUBLE_MAX, DISK_WARNING_AFTER};
pub use descriptors::{connections_max, descriptors_needed};
pub use growth::MemoryLeft;
pub use memory::{CONNECTION_BYTES, ShardMemory, StoredMemory, compaction_bytes, metrics_page_bytes};

/// Number of messages from other cores after which an executor lets its other tasks run: many cores can keep one busy.
pub const MESSAGES_PER_YIELD: usize = 256;

/// Maximum number of partitions in one produce request: the shard has 20 bits for a part's index.
pub const PRODUCE_PARTS_MAX: usize = 1 << 20;
const _: () = assert!(DECODED_BYTES_PER_SHARD_MAX / ENTRY_BYTES <= PRODUCE_PARTS_MAX);

/// Maximum decompressed size of the records of a produced batch. It bounds the processor time of their check.
pub const BATCH_DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// A batch that is larger than this when decompressed is checked apart from the others, so that it does not delay them.
pub const USUAL_BATCH_DECOMPRESSED_BYTES: usize = 8 << 20;
/// So is a batch whose check takes more steps than this, such as one of thousands of empty gzip members.
pub const USUAL_BATCH_CHECK_STEPS: usize = 1024;

/// The most batches that one request imports. A shard appends its part of them without a pause.
pub const IMPORT_BATCHES_MAX: usize = 1 << 18;
/// The most offsets that the spans of one request cover. A segment holds 2^31 offsets, so these may take 512 segments.
pub const IMPORT_OFFSETS_MAX: i64 = 1 << 40;
/// No import ends beyond this offset, so that later records are far from an overflow.
pub const IMPORT_END_MAX: i64 = 1 << 60;

/// How long the check of a request's records runs before the shard's other tasks and its I/O get a turn.
pub const BATCH_CHECK_SLICE: Duration = Duration::from_micros(250);

/// Maximum number of in-flight requests per connection. Responses must be sent in order, so they pile up behind a slow
/// request.
pub const REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX: usize = 1024;

/// Maximum total size of the in-flight requests of one connection. A larger request is accepted, but only if no other
/// is in flight.
pub const REQUEST_BYTES_PER_CONNECTION_MAX: usize = 16 << 20;

/// Requests other than produce requests count this many times their size against [`REQUEST_BYTES_PER_CONNECTION_MAX`],
/// because they are much larger when decoded.
pub const CONTROL_BYTES_WEIGHT: usize = 16;

/// What each entry of a request's arrays is charged: for its struct, for what its handler makes of it, and for its entry
/// in the response.
pub const ENTRY_BYTES: usize = 512;

/// Per-shard memory budget for decoded requests. One request may have about 200,000 entries.
pub const DECODED_BYTES_PER_SHARD_MAX: usize = 128 << 20;

/// A decoded request up to this size is part of its connection's memory.
pub const FREE_DECODED_BYTES: usize = 16 * ENTRY_BYTES;
/// So is a response up to this size.
pub const FREE_RESPONSE_BYTES: usize = 4 << 10;
/// A request or a response that needs no more than this never waits behind larger ones.
pub const SMALL_AMOUNT_BYTES_MAX: usize = 64 << 10;

/// Maximum number of groups, transactions or markers of one request that are in progress at a time.
pub const CALLS_PER_REQUEST_MAX: usize = 256;

/// Maximum number of responses of unknown size that a shard builds at a time.
pub const LISTINGS_MAX: usize = 8;

/// Longest time for which a connection may stall with memory that other connections wait for.
pub const HOLDING_MAX: Duration = Duration::from_secs(10);
/// The same, while the shard has recently closed a connection for that reason.
pub const HOLDING_CROWDED_MAX: Duration = Duration::from_secs(1);

/// The same for a response that is being received slowly. By then, clients have given up on it.
pub const TRICKLING_MAX: Duration = Duration::from_secs(60);

/// Number of unsent bytes that the kernel may queue for any connection.
pub const UNSENT_BYTES_MIN: usize = 32 << 10;

/// Memory for large produce requests that one shard's connections are receiving. Requests that arrive slowly have a
/// second budget of the same size.
pub const ARRIVING_BYTES_PER_SHARD_MAX: usize = 32 << 20;

/// Time after which a large request that is still arriving counts as slow. It then uses the budget for slow
/// requests, and delays only other slow requests.
pub const REQUEST_ARRIVES_MAX: Duration = Duration::from_millis(500);

/// A connection is closed if the next [`REQUEST_PIECE_BYTES`] of a request take longer than this to arrive. A rate
/// of 4 KiB/s is enough, even if the data comes in bursts.
pub const REQUEST_PIECE_MAX: Duration = Duration::from_secs(10);
/// Number of bytes of a request that must arrive within [`REQUEST_PIECE_MAX`].
pub const REQUEST_PIECE_BYTES: usize = 32 << 10;

/// Per-shard memory budget for fetched records that have not been written to their sockets yet. When the budget runs
/// low, fetches return less data, and then wait.
pub const FETCHED_BYTES_PER_SHARD_MAX: usize = 256 << 20;

/// Per-shard memory budget for other large responses that have not been written yet.
pub const RESPONSE_BYTES_PER_SHARD_MAX: usize = 64 << 20;

/// Once a socket write has reached this size, no more responses are added to it.
pub const RESPONSE_BYTES_PER_WRITE: usize = 256 << 10;

/// Maximum number of partitions that are opened concurrently at startup or after a topic is created: enough to keep the
/// disk busy without using too much memory.
pub const PARTITIONS_OPENING_MAX: usize = 64;

/// Maximum number of partitions in one response to DescribeTopicPartitions: Kafka's default.
pub const DESCRIBED_PARTITIONS_MAX: usize = 2_000;

/// Maximum number of logs per shard that undergo maintenance concurrently (rolling, sealing, retention).
pub const LOGS_IN_MAINTENANCE_MAX: usize = 8;

/// Longest wait of a fetch, even if the client allows more: a waiting fetch holds memory.
pub const FETCH_WAIT_MAX: Duration = Duration::from_secs(300);

/// Longest wait of a fetch while less than a quarter of the memory for small requests is free: other requests need
/// the memory.
pub const FETCH_WAIT_CROWDED_MAX: Duration = Duration::from_secs(1);

/// Interval at which a waiting fetch looks whether other requests need its memory. It is also the least time for which
/// a fetch waits for memory.
pub const FETCH_MEMORY_WAIT: Duration = Duration::from_millis(250);

/// Per-shard memory budget for fetch sessions: about 130,000 partitions.
pub const SESSION_BYTES_PER_SHARD_MAX: usize = 64 << 20;
/// What a fetch session is charged for each partition and each topic.
pub const SESSION_ENTRY_BYTES: usize = 512;
/// What a fetch session is charged for itself, and for each shard that may have one of its partitions.
pub const SESSION_SHARD_BYTES: usize = 2 << 10;

/// Interval of checks for produce requests that have timed out. There are no checks while no request waits.
pub const PRODUCE_TIMEOUT_SWEEP: Duration = Duration::from_millis(20);
/// Maximum time that a produce request waits when this shard is about to become the leader. Later requests on the
/// same connection wait too.
pub const LEADERSHIP_AWAITED_MAX: Duration = Duration::from_millis(500);
/// For this time after a connection has produced to an unknown topic, its requests do not wait for one to appear.
pub const MISSED_TOPIC_REMEMBERED: Duration = Duration::from_secs(10);

/// Size of a shard's epoch journal: room for about 100,000 changes before it is rewritten.
pub const EPOCH_JOURNAL_BYTES: u64 = 4 << 20;

/// Delay before a shard tries again to create its journal after running out of space.
pub const JOURNAL_RETRY: Duration = Duration::from_secs(60);

/// Time for which a broker without a controller sends clients to other brokers. Long enough for clients to find a
/// broker that has a controller.
pub const REDIRECT_TIME: Duration = Duration::from_secs(10);

/// Time for which a disk failure counts as recent. Longer than the interval at which logs retry failed operations.
pub const DISK_FAILURE_RECENT: Duration = HOUSEKEEPING_INTERVAL.saturating_add(Duration::from_secs(1));

/// Time for which the disk may stall before a stopping broker closes its connections.
pub const DISK_STALL_WHEN_STOPPING_MAX: Duration = Duration::from_secs(1);

/// Time for which the disk may stall before clients are sent to other brokers. By then, other brokers have taken
/// over as leaders.
pub const DISK_STALL_FOR_CLIENTS_MAX: Duration = Duration::from_secs(4);

pub const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum size of the metrics page, however much memory there is.
pub const METRICS_PAGE_BYTES_MAX: usize = 32 << 20;
/// Number of committed offsets that a shard collects for the metrics before it yields to other tasks. Collecting this
/// many takes about 100 us.
pub const GROUP_OFFSETS_PER_LOOK: usize = 1_000;
/// Pause between two collections of group metrics, as a multiple of the time that the last one took.
pub const GROUPS_SHOWN_PAUSE: u32 = 100;

/// The pause after a shard has listed the members of a group for the status page.
pub const MEMBERS_SHOWN_PAUSE: Duration = Duration::from_millis(10);

/// Size of a shard's cache of log data that was read from disk.
pub const READ_CACHE_BYTES_PER_SHARD: usize = 64 << 20;

/// Maximum number of in-flight read-aheads per shard. Each reads up to 4 MiB, so together they fill at most half of the
/// read cache.
pub const READS_AHEAD_MAX: usize = 8;

/// Number of added replicas that one replication stream copies at a time.
pub const COPIES_PER_STREAM_MAX: usize = 2;

/// Caches shrink to a quarter while less than this fraction (1/16) of the memory is free.
pub const SHORT_OF_MEMORY_PART: u64 = 16;

/// Per-shard memory budget for the newest records of all logs, before it grows into free memory.
pub const TAIL_BYTES_PER_SHARD_MAX: usize = 64 << 20;

/// Memory for the keys of one compaction: about three million keys.
pub const COMPACTION_BYTES_MAX: usize = 128 << 20;
/// Maximum number of compactions in a broker at a time. Each takes at most half of a core.
pub const COMPACTIONS_MAX: usize = 4;
/// Interval at which a compaction renews its turn, and learns how many others share the rate with it.
pub const COMPACTION_RENEWAL: Duration = Duration::from_millis(250);
/// Time after which other shards stop waiting for a compaction that makes no progress.
pub const COMPACTION_TURN: Duration = Duration::from_secs(10);

/// Memory budget for produce requests, shared by all connections of a shard.
pub const PRODUCE_BYTES_PER_SHARD_MAX: usize = 128 << 20;

/// Minimum amount that a produce request is charged against the memory budget. Even a tiny request needs an entry in
/// the response queue, and a cross-core call if another shard owns its partition.
pub const PRODUCE_BYTES_MIN: usize = 4 << 10;

/// Per-shard memory budget for large non-produce requests (above [`SMALL_AMOUNT_BYTES_MAX`]). It is also the
/// maximum size of one such request.
pub const CONTROL_BYTES_PER_SHARD_MAX: usize = 16 << 20;

/// Per-shard memory budget for small non-produce requests: twice the amount needed for one waiting fetch on every
/// connection.
pub const SMALL_BYTES_PER_SHARD_MAX: usize = 32 << 20;

/// Minimum amount that a small request is charged against the memory budget.
pub const SMALL_BYTES_MIN: usize = 1 << 10;

pub const CONNECTIONS_PER_SHARD_MAX: usize = 16 << 10;

/// The broker warns at startup if the open-file limit allows fewer connections than this.
pub const CONNECTIONS_MIN: usize = 1_000;

/// Minimum interval between log messages about connections that are refused or cannot be accepted. Clients retry
/// constantly and would flood the log.
pub const REFUSALS_LOGGED: Duration = Duration::from_secs(300);

/// Minimum interval between a shard's log messages about requests that exceed the same memory budget.
pub const OVER_BUDGET_LOGGED: Duration = Duration::from_secs(60);

/// Limits a kind of log line that clients can cause.
pub const fn client_lines() -> LogLimit {
    LogLimit::new(50, Duration::from_secs(10))
}

/// Longest time for which a stopping broker waits for requests in flight.
pub const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Interval at which a stopping broker checks whether all connections are closed.
pub const DRAIN_POLL: Duration = Duration::from_millis(5);

/// The pauses after a failed accept.
pub const ACCEPT_BACKOFF: Backoff = Backoff::from_millis(10, 1_000);

/// Maximum number of connections that the kernel queues until the acceptor takes them. All clients connect at once
/// after a restart. `net.core.somaxconn` may allow fewer.
pub const LISTEN_BACKLOG: i32 = 16 << 10;

/// Maximum number of concurrent connections from peers. Each peer opens a few for metadata, and one from each of its
/// shards to each of this broker's shards.
pub const PEER_CONNECTIONS_MAX: usize = 65_536;

/// Pause before a metadata request that found no controller is repeated.
pub const METADATA_RETRY: Duration = Duration::from_millis(50);

/// Interval of heartbeats while a broker stops. It is short because clients wait for the next leaders.
pub const LEAVE_HEARTBEAT: Duration = Duration::from_millis(20);

/// Longest time for which a stopping broker waits until others have taken over its leaderships.
pub const LEAVE_MAX: Duration = Duration::from_secs(5);

/// Longest time for which a client's request waits for a controller, even if the client allows more.
pub const METADATA_WAIT_MAX: Duration = Duration::from_secs(60);

/// Longest time for which a client's request without a timeout waits for a controller: enough for several
/// elections.
pub const METADATA_WAIT: Duration = Duration::from_secs(5);

/// The pauses before a follower dials a leader again.
pub const REPLICA_BACKOFF: Backoff = Backoff::from_millis(50, 1_000);

/// Maximum time that clients' metadata requests wait for a new leader after the replication stream from the old leader
/// has broken.
pub const LEADER_SUSPECTED_MAX: Duration = Duration::from_millis(500);

/// How long an added replica waits for the choice of its data directory, on a broker that has several. Kafka's tool
/// names the directory only after it has begun the reassignment, which a small partition would complete before that.
pub const DIRECTORY_CHOICE_WAIT: Duration = Duration::from_secs(3);

/// The pauses before a follower requests a session again from a leader that was not ready.
pub const REPLICA_REOPEN_BACKOFF: Backoff = Backoff::from_millis(3, 100);

/// The pauses before a follower reopens a partition after its leader has sent invalid data.
pub const REPLICA_REFUSED_BACKOFF: Backoff = Backoff::from_millis(50, 5_000);

/// The longest time for which a leader holds back a new high watermark, in the hope of sending it to a follower along
/// with records. It is longer than the usual pause between the batches of one shard among many, because a frame without
/// records wakes a shard on both brokers. No client waits for it: a follower with readers is told at once, and a new
/// leader with enough replicas in sync computes its own.
pub const HIGH_WATERMARK_DELAY_MAX: Duration = Duration::from_millis(250);

/// The same for a partition that may have too few replicas in sync after the loss of its leader's rack or site. The next
/// leader could not raise the high watermark, so consumers would miss the records above the one that it was told.
pub const HIGH_WATERMARK_DELAY_AT_MIN_ISR: Duration = Duration::from_millis(25);

/// Longest wait of a `safe` read on a follower, for the leader's confirmation and for the records below it.
pub const CONFIRMATION_MAX: Duration = cluster::limits::READ_INDEX_MAX.saturating_mul(2);

/// For this long after a follower has failed to read, its leader sends no consumers to it.
pub const UNREADABLE_FOR: Duration = Duration::from_secs(10);

/// A follower that catches up gets one more chunk in flight for each such part of the round trip: 128 MB/s.
pub const ROUND_TRIP_PER_CHUNK: Duration = Duration::from_millis(2);

/// Size at which a frame to followers is complete, bytes. The last batch may exceed it.
pub const REPLICA_FRAME_BYTES: usize = 512 << 10;

/// Maximum number of bytes per partition in a frame, so that the other partitions get their turn. The last batch may
/// exceed it.
pub const REPLICA_READ_BYTES: usize = 256 << 10;

/// Maximum number of bytes that have been sent on one replication stream but not yet flushed by the follower. The last
/// batch may exceed it.
pub const REPLICA_WINDOW_BYTES_MAX: usize = 16 << 20;

/// Number of bytes that quiet partitions may have in flight on a replication stream beyond its full window.
pub const REPLICA_PASSING_BYTES: usize = 64 << 10;

/// A window that lets two partitions add their most to a frame. An older follower's window is never smaller. A stream that
/// needs less reports its need only if its window is hardly larger.
pub const REPLICA_SMALL_WINDOW_BYTES: usize = 2 * REPLICA_READ_BYTES;

/// How often a leader repeats what window its stream needs.
pub const REPLICA_NEED_INTERVAL: Duration = Duration::from_secs(1);

/// For this long a follower goes by a need that the leader has not repeated.
pub const REPLICA_NEED_LIFETIME: Duration = Duration::from_secs(3);

/// Maximum number of bytes that have been sent to a follower's shard, over all streams, but not yet flushed there.
pub const REPLICA_BYTES_PER_SHARD_MAX: usize = 64 << 20;

/// Maximum number of queued answers to session requests. While the queue is longer, the leader stops reading from the
/// follower.
pub const REPLICA_ANSWERS_MAX: usize = 4096;

/// Largest frame from followers, bytes: room for a million partitions of one shard.
pub const FOLLOWER_FRAME_BYTES_MAX: usize = 64 << 20;

/// Longest time for which a shard waits for the controller's answer. Then the result counts as unknown.
pub const CONTROLLER_ANSWER_MAX: Duration = Duration::from_secs(3);

/// The pauses before a shard reports failed logs to the controller again.
pub const FAILED_LOGS_BACKOFF: Backoff = Backoff::from_millis(100, 1_000);
pub const FAILED_LOGS_PER_REPORT_MAX: usize = 1_000;

/// Interval at which leaders check whether followers still lag. There are no checks while none lags.
pub const ISR_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The pauses before the next attempt to truncate a busy log.
pub const TRUNCATE_BACKOFF: Backoff = Backoff::from_millis(1, 100);

/// How long the first write of a transaction waits for its coordinator. Then the producer sends it again. Between these
/// bounds a batch waits for its request's timeout: a busy cluster could miss a short limit at every attempt.
pub const ENLISTING_MIN: Duration = Duration::from_secs(3);
pub const ENLISTING_MAX: Duration = Duration::from_secs(30);
/// The most abort markers in one read of committed records. A read from disk lists its aborted transactions before it
/// knows where it ends, and would otherwise list those of the whole segment.
pub const ABORTS_PER_READ: usize = 1_024;
/// The maximum number of open transactions in one partition. Their producers cannot be forgotten.
pub const OPEN_TRANSACTIONS_MAX: usize = 20_000;
/// The same while its aborted transactions that span segments exceed their budget. A segment then adds at most 2 KiB.
pub const OPEN_TRANSACTIONS_CROWDED_MAX: usize = 64;
