//! Metrics of one shard.
//!
//! *Which core*: written by its shard alone. *Invariants*: two shards' metrics never share a cache line.

use std::sync::Arc;
use std::time::Duration;

use model::BrokerId;

use super::instrument::{Amount, ByApi, ByError, Counter, Gauge, LatencyMs, SecondsByApi, SizeBytes, TimeSpanUnion};
use super::latest::Latest;
use super::links::Links;
use super::partition::PartitionMetrics;
use super::queue::QueueFigures;
use super::reasons::ByCloseReason;
use super::system::ThreadClock;
use super::table::metric_set;
use super::tier::LastError;
use super::transaction::OpenTransaction;

metric_set! {
    /// Counters of one shard. Only its executor writes them.
    #[repr(align(128))]
    pub struct ShardMetrics {
        /// Requests of clients, by API.
        requests: ByApi = "chronik_requests_total";
        /// The time of a request from the start of its handling until its response is ready, by API. It includes the
        /// waits of Fetch, JoinGroup and SyncGroup. Produce has chronik_produce_ms instead.
        request_time: SecondsByApi = "chronik_request_seconds";
        /// Errors sent to clients, by code: one for each partition or request that has one.
        errors: ByError = "chronik_errors_total";
        /// Connections closed because of a client's request: it was invalid, too large or too slow.
        requests_malformed: Counter = "chronik_requests_malformed_total";
        /// Logins of clients with SASL or a certificate, renewals included.
        logins: Counter = "chronik_logins_total";
        /// Logins and TLS handshakes of clients that have failed.
        logins_failed: Counter = "chronik_logins_failed_total";
        /// Operations that the ACLs have denied.
        denials: Counter = "chronik_denials_total";
        /// Requests after which a client had to pause because of its quota.
        throttled: Counter = "chronik_requests_throttled_total";
        /// Requests after which a client had to pause because of `request_percentage`.
        throttled_for_time: Counter = "chronik_request_time_throttled_total";
        /// Topics that were not created, enlarged or deleted because of `controller_mutation_rate`.
        mutations_refused: Counter = "chronik_mutations_refused_total";
        /// Parts of clients' requests that were passed to another shard, and reports of new records to consumers there.
        cross_shard_calls: Counter = "chronik_cross_shard_calls_total";
        /// Connections of clients that have moved to another shard: to the one whose partitions they mostly use, or away
        /// from other heavy connections.
        connections_moved: Counter = "chronik_connections_moved_total";
        /// Bytes received from clients.
        bytes_in: Counter = "chronik_network_in_bytes_total";
        /// Bytes sent to clients.
        bytes_out: Counter = "chronik_network_out_bytes_total";
        /// Records appended for producers.
        produce_records: Counter = "chronik_produce_records_total";
        /// Bytes of record batches appended for producers.
        produce_bytes: Counter = "chronik_produce_bytes_total";
        /// Records sent to consumers, counted by their offsets.
        fetch_records: Counter = "chronik_fetch_records_total";
        /// Bytes of record batches sent to consumers.
        fetch_bytes: Counter = "chronik_fetch_bytes_total";
        /// Partitions that fetches have looked at. On one connection, only those that have changed count.
        fetch_partitions: Counter = "chronik_fetch_partitions_total";
        /// Open fetch sessions that clients have asked for.
        fetch_sessions: Gauge = "chronik_fetch_sessions";
        /// Fetch sessions that were declined or closed for lack of memory. Their consumers go on with full fetches.
        fetch_sessions_declined: Counter = "chronik_fetch_sessions_declined_total";
        /// Open sessions of share consumers.
        share_sessions: Gauge = "chronik_share_sessions";
        /// The time of a produce request on the partitions' shard, from its arrival until its answer.
        produce: LatencyMs = "chronik_produce_ms";
        /// The time of a produce request by stage. The stage `queue` lasts from the request's last byte until the
        /// partitions' shard handles it.
        stage_queue: LatencyMs = "chronik_produce_stage_ms{stage=\"queue\"}";
        /// The stage `append` checks the batches, assigns offsets and copies the batches to the log.
        stage_append: LatencyMs = "chronik_produce_stage_ms{stage=\"append\"}";
        /// The stage `acks` lasts from the append until the records are durable on all replicas that the request's acks
        /// require.
        stage_acks: LatencyMs = "chronik_produce_stage_ms{stage=\"acks\"}";
        /// The time that a flush cycle takes for its writes and its flush.
        flush_turn: LatencyMs = "chronik_flush_turn_ms";
        /// The time that a flush cycle takes for its writes alone.
        flush_write: LatencyMs = "chronik_flush_write_ms";
        /// Logs that one flush cycle made durable.
        flush_turn_logs: Amount = "chronik_flush_turn_logs";
        /// Bytes that one flush cycle made durable.
        flush_turn_bytes: SizeBytes = "chronik_flush_turn_bytes";
        /// Logs that a flush cycle made durable through the shard's journal. They are written to their own files later.
        flush_journalled: Counter = "chronik_flush_journalled_logs_total";
        /// Bytes that were written over deleted segments, which is cheaper than writing into new space.
        reused_bytes: Counter = "chronik_flush_reused_bytes_total";
        /// Flush cycles, by method. With `barrier`, all logs of the cycle went through the journal.
        flush_turns_barrier: Counter = "chronik_flush_turns_total{by=\"barrier\"}";
        /// Flush cycles in which some logs wrote to their own files, and each of these was flushed.
        flush_turns_files: Counter = "chronik_flush_turns_total{by=\"files\"}";
        /// The value is 1 if one flush makes the journals of all shards durable on this file system, 0 if each needs
        /// its own.
        flush_barrier: Gauge = "chronik_flush_barrier";
        /// Background operations, such as write-backs and reads of old records, that have waited for their drive for more
        /// than 2 s. If the value stays above 0, the drive is overloaded.
        background_delayed: Gauge = "chronik_background_delayed_operations";
        /// The time for which background work has paused for producers or to keep to a limit, in microseconds, by
        /// class: backlog, catch_up, compaction, scrub, repair or upload. The class `backlog` is reading and sending old
        /// records, and large requests.
        paused_backlog: Counter = "chronik_background_paused_us_total{class=\"backlog\"}";
        /// The class `catch_up` is copying records to followers that are far behind.
        paused_catch_up: Counter = "chronik_background_paused_us_total{class=\"catch_up\"}";
        /// The class `compaction` is rewriting compacted logs.
        paused_compaction: Counter = "chronik_background_paused_us_total{class=\"compaction\"}";
        /// The class `scrub` is searching for damage.
        paused_scrub: Counter = "chronik_background_paused_us_total{class=\"scrub\"}";
        /// The class `repair` is replacing damaged batches.
        paused_repair: Counter = "chronik_background_paused_us_total{class=\"repair\"}";
        /// The class `upload` is reading closed segments for the store of tiered topics.
        paused_upload: Counter = "chronik_background_paused_us_total{class=\"upload\"}";
        /// Rebalances of consumer groups, by result. A rebalance has started when the members were asked to join again.
        rebalances_started: Counter = "chronik_group_rebalances_total{result=\"started\"}";
        /// Rebalances after which every member got its partitions, or no member is left.
        rebalances_completed: Counter = "chronik_group_rebalances_total{result=\"completed\"}";
        /// Rebalances that failed because a member was missing, the assignment was not stored, or another broker became
        /// the coordinator.
        rebalances_failed: Counter = "chronik_group_rebalances_total{result=\"failed\"}";
        /// Transactions that this broker's coordinators have ended, by outcome: committed or aborted.
        transactions_committed: Counter = "chronik_transactions_total{outcome=\"committed\"}";
        /// Transactions that were aborted by the producer, by its successor, or because of its timeout.
        transactions_aborted: Counter = "chronik_transactions_total{outcome=\"aborted\"}";
        /// Transactions that were aborted because they were open for longer than their `transaction.timeout.ms`.
        transactions_timed_out: Counter = "chronik_transactions_timed_out_total";
        /// Transactions that are ongoing, or whose markers are not all written.
        transactions_open: Gauge = "chronik_transactions_open";
        /// The age of the oldest open transaction, in seconds. Consumers with read_committed wait for it.
        transaction_age: Gauge = "chronik_transaction_oldest_seconds";
        /// Transactional ids that this broker coordinates.
        transactional_ids: Gauge = "chronik_transactional_ids";
        /// Bytes of record batches appended for leaders on other brokers.
        replicated_in: Counter = "chronik_replication_in_bytes_total";
        /// Bytes sent to followers on other brokers.
        replicated_out: Counter = "chronik_replication_out_bytes_total";
        /// The number of times that this broker refused a leader's data for a partition. It requests the data again.
        replication_errors: Counter = "chronik_replication_errors_total";
        /// The time from an append here until another replica has flushed the records. Measured for one append per ms
        /// and partition.
        replication_lag: LatencyMs = "chronik_replication_lag_ms";
        /// Open connections.
        connections_open: Gauge = "chronik_connections_open";
        /// Connections of clients that the broker has closed, by `reason`.
        connections_closed: ByCloseReason = "chronik_connections_closed_total";
        /// Connections closed because they were idle for too long.
        connections_idle_closed: Counter = "chronik_connections_idle_closed_total";
        /// The memory that requests hold, in bytes.
        request_memory: Gauge = "chronik_memory_used_bytes{budget=\"requests\"}";
        /// The memory that holds blocks of logs for readers that are behind, in bytes.
        cache_memory: Gauge = "chronik_memory_used_bytes{budget=\"read_cache\"}";
        /// The maximum memory that requests may hold, in bytes.
        request_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"requests\"}";
        /// The memory that blocks of logs may hold now, in bytes. It grows with demand. A full cache is normal.
        cache_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"read_cache\"}";
        /// The memory that holds the newest records of all logs, in bytes.
        tail_memory: Gauge = "chronik_memory_used_bytes{budget=\"tails\"}";
        /// The memory that the newest records may hold now, in bytes. It grows with demand. A full budget is normal.
        tail_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"tails\"}";
        /// The memory that requests other than Produce are charged while they are handled, in bytes.
        decoded_memory: Gauge = "chronik_memory_used_bytes{budget=\"decoded_requests\"}";
        /// Further requests with many entries wait when the budget holds this many bytes.
        decoded_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"decoded_requests\"}";
        /// The memory for records that consumers have fetched and not yet received, in bytes.
        fetched_memory: Gauge = "chronik_memory_used_bytes{budget=\"fetched_records\"}";
        /// Fetches return less as their memory nears this many bytes, and then wait.
        fetched_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"fetched_records\"}";
        /// The memory for other large responses that clients have not yet received, in bytes.
        response_memory: Gauge = "chronik_memory_used_bytes{budget=\"responses\"}";
        /// Further large responses wait when the budget holds this many bytes.
        response_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"responses\"}";
        /// The memory that unanswered batches have grown by in their recompression, in bytes.
        recompression_memory: Gauge = "chronik_memory_used_bytes{budget=\"recompression\"}";
        /// Further batches that may grow wait when the budget holds this many bytes.
        recompression_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"recompression\"}";
        /// The memory that open connections and their buffers are charged, in bytes.
        connection_memory: Gauge = "chronik_memory_used_bytes{budget=\"connections\"}";
        /// The maximum memory that connections may take, in bytes.
        connection_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"connections\"}";
        /// The bytes that leaders may send before their followers have flushed them. As a follower, this broker has granted
        /// these windows. As a leader, it has been granted them.
        granted_windows: Gauge = "chronik_replication_window_bytes{role=\"follower\"}";
        /// The same for the streams on which this broker leads.
        send_windows: Gauge = "chronik_replication_window_bytes{role=\"leader\"}";
        /// The memory that fetch sessions and share sessions are charged, in bytes.
        session_memory: Gauge = "chronik_memory_used_bytes{budget=\"fetch_sessions\"}";
        /// New share sessions are declined at this many bytes, and new fetch sessions at 7/8 of it.
        session_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"fetch_sessions\"}";
        /// New records on their way to consumers, and the fetch sessions that no client has asked for, in bytes.
        feed_memory: Gauge = "chronik_memory_used_bytes{budget=\"fetch_feeds\"}";
        /// At this many bytes, further consumers take more processor time.
        feed_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"fetch_feeds\"}";
        /// The memory that the state of idempotent producers takes, in bytes.
        producer_memory: Gauge = "chronik_memory_used_bytes{budget=\"producers\"}";
        /// The maximum memory that the state of idempotent producers may take, in bytes.
        producer_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"producers\"}";
        /// Idempotent producers whose state was dropped early because it took too much memory. If such a producer
        /// retries a batch, the batch is stored twice.
        producers_forgotten: Counter = "chronik_producers_forgotten_total";
        /// The memory that the indexes of active segments take, in bytes.
        index_memory: Gauge = "chronik_memory_used_bytes{budget=\"indexes\"}";
        /// Indexes are thinned once they take three quarters of this many bytes.
        index_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"indexes\"}";
        /// The memory that the lists of aborted transactions take, in bytes.
        abort_memory: Gauge = "chronik_memory_used_bytes{budget=\"aborts\"}";
        /// Above three quarters of this many bytes, the aborted transactions of sealed segments are read from the disk
        /// when needed.
        abort_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"aborts\"}";
        /// The memory that logs are charged while they are opened, or load their lists of aborted transactions, in
        /// bytes.
        recovery_memory: Gauge = "chronik_memory_used_bytes{budget=\"recovery\"}";
        /// Further logs wait when the budget holds this many bytes.
        recovery_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"recovery\"}";
        /// The budget `tier` holds uploads, downloads and the lists of tiered partitions, in bytes.
        tier_memory: Gauge = "chronik_memory_used_bytes{budget=\"tier\"}";
        /// Uploads and downloads wait, so that the budget holds at most this many bytes.
        tier_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"tier\"}";
        /// The memory for the keys of the log that is being compacted, in bytes.
        compaction_memory: Gauge = "chronik_memory_used_bytes{budget=\"compaction\"}";
        /// The maximum memory that the keys of all shards may take together, in bytes. It is 0 before a first
        /// compaction.
        compaction_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"compaction\"}";
        /// The memory that the replicas of partitions are charged, in bytes.
        partition_memory: Gauge = "chronik_memory_used_bytes{budget=\"partitions\"}";
        /// No partitions are created once their memory would exceed this many bytes, summed over the broker's shards.
        partition_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"partitions\"}";
        /// The memory that consumer groups and their committed offsets are charged, in bytes.
        group_memory: Gauge = "chronik_memory_used_bytes{budget=\"groups\"}";
        /// New offsets are refused above this many bytes, and new groups above three quarters of that.
        group_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"groups\"}";
        /// The memory that the members of groups are charged, in bytes.
        member_memory: Gauge = "chronik_memory_used_bytes{budget=\"group_members\"}";
        /// New members are refused above this many bytes, and those of new groups above three quarters of that.
        member_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"group_members\"}";
        /// The memory that transactional ids and their transactions would be charged if each of the shard's partitions
        /// of `__transaction_state` were like its fullest, in bytes.
        transaction_memory: Gauge = "chronik_memory_used_bytes{budget=\"transactions\"}";
        /// Transactions cannot grow above this many bytes, and new ids are refused above three quarters of that.
        transaction_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"transactions\"}";
        /// The memory that the locks of share groups and the records read for them are charged, in bytes.
        queue_memory: Gauge = "chronik_memory_used_bytes{budget=\"queues\"}";
        /// New share consumers are refused at this many bytes, and get fewer records above three quarters of that.
        queue_memory_max: Gauge = "chronik_memory_limit_bytes{budget=\"queues\"}";
        /// Records that are locked for the consumers of share groups.
        share_locks: Gauge = "chronik_share_locks";
        /// Records whose lock has expired before their consumer acknowledged them.
        share_expired: Counter = "chronik_share_locks_expired_total";
        /// Records that the consumers of share groups have accepted.
        share_accepted: Counter = "chronik_share_records_accepted_total";
        /// Records that the consumers of share groups have rejected.
        share_rejected: Counter = "chronik_share_records_rejected_total";
        /// Records that share groups have given up at `share.delivery.count.limit`.
        share_given_up: Counter = "chronik_share_records_given_up_total";
        /// Bytes that compaction has removed from logs.
        compaction_removed: Counter = "chronik_compaction_removed_bytes_total";
        /// The value is 1 while the disk stalls, is full or cannot be read, so that other brokers should lead.
        disk_trouble: Gauge = "chronik_disk_trouble";
        /// Open partitions.
        partitions_open: Gauge = "chronik_partitions_open";
        /// Logs that failed and stay offline until they are repaired or the broker is restarted.
        logs_offline: Gauge = "chronik_logs_offline";
        /// The number of times that a replica has set records aside since the start.
        set_aside: Counter = "chronik_set_aside_total";
        /// Bytes of logs that the scrubber has checked.
        scrubbed: Counter = "chronik_scrub_bytes_total";
        /// The time since the scrubber last completed a pass, or since it began its first, in seconds.
        scrub_age: Gauge = "chronik_scrub_age_seconds";
        /// Segments in which damage was found.
        damage_found: Counter = "chronik_damaged_segments_total";
        /// Damaged segments that were made whole.
        damage_repaired: Counter = "chronik_repaired_segments_total";
        /// Logs with damage that is not repaired yet.
        logs_damaged: Gauge = "chronik_logs_damaged";
        /// Damaged offsets of which no replica has a usable copy. They need an operator: see docs/operate/recovery.md.
        offsets_lost: Gauge = "chronik_unrepairable_offsets";
        /// Logs recovered since the start.
        logs_recovered: Counter = "chronik_recovery_logs_total";
        /// Bytes that recovery has scanned.
        recovery_scanned_bytes: Counter = "chronik_recovery_scanned_bytes_total";
        /// Logs whose end was incomplete and was truncated.
        recovery_torn_tails: Counter = "chronik_recovery_torn_tails_total";
    }
    also {
        /// The oldest open transactions that this shard coordinates.
        transactions: Latest<Vec<OpenTransaction>>;
        /// The partitions of this shard. Published after changes, at a limited rate, because thousands of partitions
        /// may change at once.
        partitions: Latest<Vec<Arc<PartitionMetrics>>>;
        /// The share groups that have lately got records from this shard.
        queues: Latest<Vec<QueueFigures>>;
        /// Why the shard's work with the store for the whole cluster has recently failed.
        store_error: LastError;
        /// Why this broker's store is not that of its cluster. Only shard 0 sets it.
        wrong_store: LastError;
        /// What to do about the inherited objects of purged topics, if some stay in the store. Only shard 0 sets it.
        inherited_leftovers: LastError;
        /// The processor time of the shard's thread.
        cpu: ThreadClock;
        /// The processor time for which the blocking pool has recompressed the batches of this shard's clients.
        recompressing_ns: Counter;
        /// The total time in which at least one flush cycle was in flight.
        flushing: TimeSpanUnion;
        /// The replication to each other broker.
        links: Links;
    }
}

impl ShardMetrics {
    #[inline]
    pub fn requests(&self, key: i16) {
        self.requests.add(key);
    }

    /// Counts an error that a client was sent; 0 is ignored.
    pub fn error(&self, code: i16) {
        self.errors.add(code);
    }

    /// Counts a connection that is closed because of an invalid request.
    pub fn connection_refused_request(&self) {
        self.requests_malformed.add(1);
    }

    pub fn cross_shard_call(&self) {
        self.cross_shard_calls.add(1);
    }

    #[inline]
    pub fn bytes_in(&self, bytes: usize) {
        self.bytes_in.add(bytes as u64);
    }

    pub fn bytes_out(&self, bytes: usize) {
        self.bytes_out.add(bytes as u64);
    }

    /// Counts a batch that was appended for a producer.
    #[inline]
    pub fn produced(&self, records: usize, bytes: usize) {
        self.produce_records.add(records as u64);
        self.produce_bytes.add(bytes as u64);
    }

    /// Counts batches that were read for a consumer.
    pub fn fetched(&self, records: u64, bytes: usize) {
        self.fetch_records.add(records);
        self.fetch_bytes.add(bytes as u64);
    }

    /// Records the time from the arrival of a produce request until the partitions' shard handled it.
    #[inline]
    pub fn stage_queue(&self, time: Duration) {
        self.stage_queue.observe(time);
    }

    /// Records the duration of an append.
    #[inline]
    pub fn stage_append(&self, time: Duration) {
        self.stage_append.observe(time);
    }

    /// Records the time from an append until all required replicas acknowledged it.
    #[inline]
    pub fn stage_acks(&self, time: Duration) {
        self.stage_acks.observe(time);
    }

    /// Records the time from reading a produce request's last byte until the partitions' shard replied.
    #[inline]
    pub fn stage_total(&self, time: Duration) {
        self.produce.observe(time);
    }

    /// Records a flush cycle that made `bytes` bytes in `logs` logs durable. `by_barrier` is true if a single flush
    /// covered all logs.
    #[inline]
    pub fn cycle(&self, time: Duration, logs: usize, bytes: u64, by_barrier: bool) {
        self.flush_turn.observe(time);
        self.flush_turn_logs.observe(logs as u64);
        self.flush_turn_bytes.observe(bytes);
        let cycles = if by_barrier { &self.flush_turns_barrier } else { &self.flush_turns_files };
        cycles.add(1);
    }

    #[inline]
    pub fn cycle_writes(&self, time: Duration) {
        self.flush_write.observe(time);
    }

    /// Counts logs that a flush cycle wrote to the journal.
    pub fn journalled(&self, logs: usize) {
        self.flush_journalled.add(logs as u64);
    }

    /// Counts batches that were received from a leader on another broker.
    pub fn replicated_in(&self, bytes: usize) {
        self.replicated_in.add(bytes as u64);
    }

    /// Sets whether the disk is unusable at the moment.
    pub fn set_disk_trouble(&self, is_there: bool) {
        self.disk_trouble.set(is_there.into());
    }

    /// Counts one occasion on which a follower on this shard refused data from its leader.
    pub fn replication_error(&self) {
        self.replication_errors.add(1);
    }

    /// Counts a frame that was sent to followers on another broker.
    pub fn replicated_out(&self, bytes: usize) {
        self.replicated_out.add(bytes as u64);
    }

    /// Records the time from a local append until another replica has flushed the records.
    pub fn observe_replication_lag(&self, follower: BrokerId, time: Duration) {
        self.replication_lag.observe(time);
        self.links.to(follower).inspect(|link| link.lag.observe(time));
    }

    /// Sets whether one flush makes all logs durable on this file system.
    pub fn set_barrier(&self, holds: bool) {
        self.flush_barrier.set(holds.into());
    }

    pub fn connection_opened(&self) {
        self.connections_open.add(1);
    }

    pub fn connection_closed(&self) {
        self.connections_open.add(-1);
    }

    /// Counts connections that were closed because they were idle for too long.
    pub fn connections_idle_ended(&self, count: usize) {
        self.connections_idle_closed.add(count as u64);
    }

    /// Counts a log that failed.
    pub fn log_offline(&self) {
        self.logs_offline.add(1);
    }

    /// Counts a recovered log. `cut` is true if recovery truncated an incomplete tail.
    pub fn recovered(&self, scanned_bytes: u64, cut: bool) {
        self.logs_recovered.add(1);
        self.recovery_scanned_bytes.add(scanned_bytes);
        self.recovery_torn_tails.add(cut.into());
    }

    pub fn set_partitions_open(&self, count: usize) {
        self.partitions_open.set_size(count);
    }

    /// Sets the memory that requests hold, and its limit.
    pub fn set_request_memory(&self, bytes: usize, bytes_max: usize) {
        self.request_memory.set_size(bytes);
        self.request_memory_max.set_size(bytes_max);
    }

    /// Sets the memory that the read cache holds, and its limit.
    pub fn set_cache_memory(&self, bytes: usize, bytes_max: usize) {
        self.cache_memory.set_size(bytes);
        self.cache_memory_max.set_size(bytes_max);
    }

    pub fn set_tail_memory(&self, bytes: usize, bytes_max: usize) {
        self.tail_memory.set_size(bytes);
        self.tail_memory_max.set_size(bytes_max);
    }

    pub fn set_index_memory(&self, bytes: usize, bytes_max: usize) {
        self.index_memory.set_size(bytes);
        self.index_memory_max.set_size(bytes_max);
    }

    pub fn set_abort_memory(&self, bytes: usize, bytes_max: usize) {
        self.abort_memory.set_size(bytes);
        self.abort_memory_max.set_size(bytes_max);
    }

    pub fn set_tier_memory(&self, bytes: usize, bytes_max: usize) {
        self.tier_memory.set_size(bytes);
        self.tier_memory_max.set_size(bytes_max);
    }

    pub fn set_recovery_memory(&self, bytes: usize, bytes_max: usize) {
        self.recovery_memory.set_size(bytes);
        self.recovery_memory_max.set_size(bytes_max);
    }

    /// Sets the memory that the keys of a compaction hold, and its limit.
    pub fn set_compaction_memory(&self, bytes: usize, bytes_max: usize) {
        self.compaction_memory.set_size(bytes);
        self.compaction_memory_max.set_size(bytes_max);
    }

    pub fn set_partition_memory(&self, bytes: usize, bytes_max: usize) {
        self.partition_memory.set_size(bytes);
        self.partition_memory_max.set_size(bytes_max);
    }

    /// Counts the bytes that a compaction removed from a log.
    pub fn compacted(&self, removed_bytes: u64) {
        self.compaction_removed.add(removed_bytes);
    }

    /// Sets the memory that the state of idempotent producers holds, its limit, and how many producers were forgotten
    /// since the start because of that limit.
    pub fn set_producers(&self, bytes: usize, bytes_max: usize, forgotten: u64) {
        self.producer_memory.set_size(bytes);
        self.producer_memory_max.set_size(bytes_max);
        self.producers_forgotten.add(forgotten.saturating_sub(self.producers_forgotten.get()));
    }
}
