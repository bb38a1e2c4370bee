//! Broker settings under Kafka's names, and a few of our own: those that have an effect here, and why the others are
//! refused.
//!
//! *Which core*: any. *Invariants*: defaults are Kafka's, except where a setting's text says otherwise. Each of Kafka's
//! settings is in the table, or refused with a reason: none is accepted and ignored.
//! *Not here*: the process's own settings (`process`), topics' (`topic`).
//! *Why refuse*: operators rely on a setting that is accepted, and would notice too late that it has no effect.

mod refused;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Duration;

use metadata::controller::balancer::Mode;
use model::ReplicationDefaults;

use super::process::Derived;
use super::security::{self, ListenerSettings, SecuritySettings};
use super::setting::{Setting, settings};
use super::value::{Kind, Value, at_least, between};
use super::{suggest, topic};

const I32_MAX: i64 = i32::MAX as i64;
const LOG_DIRS_MAX: usize = 64;
const NO_LIMIT: &str = "9223372036854775807";
const RACK_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
pub(crate) const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";

/// `follower.read.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadPolicy {
    None,
    Unsafe,
    Safe,
}

settings! {
    /// Settings that have an effect here. Fields have the names of their settings, with `_` for `.`. Values are as in
    /// Kafka, also -1 for "no limit".
    pub struct BrokerConfig {
        /// The site that leads all topics whose `replica.placement` names it; `chronik-server switch-site` sets it.
        active_site: String = "active.site", Kind::Text(|_| Ok(())), Some("");
        /// Creates a missing topic with the defaults when a client asks for it.
        auto_create_topics_enable: bool = "auto.create.topics.enable", Kind::Bool, Some("true");
        /// Moves leaders back to their preferred replicas once more than a tenth of them are elsewhere; with
        /// `balance.mode=on`, all of them.
        auto_leader_rebalance_enable: bool = "auto.leader.rebalance.enable", Kind::Bool, Some("true");
        /// How long a broker may be down before the balancer rebuilds its replicas on other brokers, ms; -1: for ever.
        balance_absence_ms: i64 = "balance.absence.ms", Kind::LongOrMinusOne(at_least(1000)), Some("1800000");
        /// The balancer begins no move to a broker that is copying this many replicas.
        balance_copies_per_broker: usize = "balance.copies.per.broker", Kind::Int(between(1, 1000)), Some("2");
        /// Time between two reports of a broker's load, and between two plans of the balancer, ms.
        balance_interval_ms: u64 = "balance.interval.ms", Kind::Int(between(500, 300_000)), Some("10000");
        /// on: the balancer moves replicas and leaders; advise: it only plans; off: it only drains. Default: on, but
        /// advise in a cluster that a build without the balancer has created.
        balance_mode: Option<String> = "balance.mode", Kind::OneOf(Mode::NAMES), None;
        /// Moves all replicas off the broker; `chronik-server remove-node` sets it.
        broker_draining: bool = "broker.draining", Kind::Bool, Some("false");
        /// Time between two heartbeats to the controller, ms. Kafka's default is 2000.
        broker_heartbeat_interval_ms: u64 = "broker.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("250");
        /// The broker's rack: replicas are spread over racks. The part before the first `/` is its site.
        broker_rack: Option<String> = "broker.rack", Kind::Text(check_rack), None;
        /// How long a broker may be silent before others lead its partitions, ms. Kafka's default is 9000.
        broker_session_timeout_ms: u64 = "broker.session.timeout.ms", Kind::Int(at_least(1)), Some("2000");
        /// Level of gzip when the broker compresses batches again for `compression.type`; -1: gzip's default.
        compression_gzip_level: i32 = "compression.gzip.level", Kind::IntOrMinusOne(between(1, 9)), Some("-1");
        /// Codec of stored batches; producer: that of the producer. Batches with another codec are compressed again.
        compression_type: String = "compression.type", Kind::OneOf(topic::COMPRESSIONS), Some("producer");
        /// Level of zstd when the broker compresses batches again for `compression.type`.
        compression_zstd_level: i32 = "compression.zstd.level", Kind::Int(between(-131_072, 22)), Some("3");
        /// Idle time after which a connection is closed, ms; -1: never.
        connections_max_idle_ms: i64 = "connections.max.idle.ms", Kind::LongOrMinusOne(at_least(1)), Some("600000");
        /// Replicas of a topic that is created without a replication factor. In a cluster: the number of voters, at
        /// most 3.
        default_replication_factor: i16 = "default.replication.factor", Kind::Int(between(1, i16::MAX as i64)), Some("1");
        /// Lets clients delete topics.
        delete_topic_enable: bool = "delete.topic.enable", Kind::Bool, Some("true");
        /// How long `chronik-server undelete` can bring a deleted topic back, ms; 0: its space is freed at once. Kafka has
        /// no such setting.
        delete_topic_undo_ms: i64 = "delete.topic.undo.ms", Kind::Long(at_least(0)), Some("3600000");
        /// Largest response to a fetch, bytes; the first batch is sent whatever its size.
        fetch_max_bytes: usize = "fetch.max.bytes", Kind::Int(at_least(1024)), Some("57671680");
        /// Where a consumer with `client.rack` reads. none: from the leader; unsafe: from the nearest replica; safe: likewise,
        /// and each fetch sees all that was acknowledged with acks=-1 before it began.
        follower_read_policy: String = "follower.read.policy", Kind::OneOf(&["none", "unsafe", "safe"]), Some("unsafe");
        /// Bytes per second that this broker receives for throttled replicas, from all leaders together.
        follower_replication_throttled_rate: u64 = "follower.replication.throttled.rate", Kind::Long(at_least(1)), Some(NO_LIMIT);
        /// Time between two heartbeats of a member with `group.protocol=consumer`, ms.
        group_consumer_heartbeat_interval_ms: i32 =
            "group.consumer.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("5000");
        /// Longest `consumer.heartbeat.interval.ms` that a group may have.
        group_consumer_max_heartbeat_interval_ms: i32 =
            "group.consumer.max.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("15000");
        /// Longest `consumer.session.timeout.ms` that a group may have.
        group_consumer_max_session_timeout_ms: i32 =
            "group.consumer.max.session.timeout.ms", Kind::Int(at_least(1)), Some("60000");
        /// Most members of a group that has members with `group.protocol=consumer`; never more than 5,000.
        group_consumer_max_size: i32 = "group.consumer.max.size", Kind::Int(at_least(1)), Some("2147483647");
        /// Shortest `consumer.heartbeat.interval.ms` that a group may have.
        group_consumer_min_heartbeat_interval_ms: i32 =
            "group.consumer.min.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("5000");
        /// Shortest `consumer.session.timeout.ms` that a group may have.
        group_consumer_min_session_timeout_ms: i32 =
            "group.consumer.min.session.timeout.ms", Kind::Int(at_least(1)), Some("45000");
        /// Time without a heartbeat after which a member with `group.protocol=consumer` is removed, ms.
        group_consumer_session_timeout_ms: i32 =
            "group.consumer.session.timeout.ms", Kind::Int(at_least(1)), Some("45000");
        /// How long an empty group waits for more members after the first has joined, ms.
        group_initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms", Kind::Int(at_least(0)), Some("3000");
        /// Longest `session.timeout.ms` that a member of a group may have.
        group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms", Kind::Int(at_least(0)), Some("1800000");
        /// Most members of a group; never more than 5,000.
        group_max_size: i32 = "group.max.size", Kind::Int(at_least(1)), Some("2147483647");
        /// Shortest `session.timeout.ms` that a member of a group may have.
        group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms", Kind::Int(at_least(0)), Some("6000");
        /// Time between two checks for logs to compact, ms.
        log_cleaner_backoff_ms: u64 = "log.cleaner.backoff.ms", Kind::Long(at_least(0)), Some("15000");
        /// Memory for the keys of all logs that are being compacted, bytes; at most 1/16 of the memory, and 128 MiB for
        /// one log.
        log_cleaner_dedupe_buffer_size: usize = "log.cleaner.dedupe.buffer.size", Kind::Long(at_least(0)), Some("134217728");
        /// How long tombstones are kept after the first compaction that reads them, ms.
        log_cleaner_delete_retention_ms: i64 = "log.cleaner.delete.retention.ms", Kind::Long(at_least(0)), Some("86400000");
        /// Bytes per second that compaction reads and writes, in all shards together. Kafka has no limit by default.
        log_cleaner_io_max_bytes_per_second: f64 =
            "log.cleaner.io.max.bytes.per.second", Kind::Double(at_least(1.0)), Some("134217728.0");
        /// Longest time until a record is compacted, ms.
        log_cleaner_max_compaction_lag_ms: i64 =
            "log.cleaner.max.compaction.lag.ms", Kind::Long(at_least(1)), Some("9223372036854775807");
        /// Share of a log that must be new before it is compacted.
        log_cleaner_min_cleanable_ratio: f64 =
            "log.cleaner.min.cleanable.ratio", Kind::Double(between(0.0, 1.0)), Some("0.5");
        /// Shortest time until a record is compacted, ms.
        log_cleaner_min_compaction_lag_ms: i64 = "log.cleaner.min.compaction.lag.ms", Kind::Long(at_least(0)), Some("0");
        /// What becomes of old records in topics without a `cleanup.policy`: delete, compact, or both.
        log_cleanup_policy: Vec<String> = "log.cleanup.policy", Kind::ListOf(&["compact", "delete"]), Some("delete");
        /// Share of a data directory's file system from which on `log.dir.usage.policy` applies, percent; -1: no limit.
        log_dir_usage_max_percent: i32 = "log.dir.usage.max.percent", Kind::IntOrMinusOne(between(10, 99)), Some("-1");
        /// What happens at `log.dir.usage.max.percent`. refuse: producers are refused; delete-oldest: the oldest segments
        /// of topics whose `cleanup.policy` contains delete are deleted, on all their replicas.
        log_dir_usage_policy: String = "log.dir.usage.policy", Kind::OneOf(&["refuse", "delete-oldest"]), Some("refuse");
        /// Directories for replicas, one on each disk, separated by commas, in any order; at most 64. Default: `data-dir`.
        log_dirs: Option<String> = "log.dirs", Kind::Text(check_log_dirs), None;
        /// Bytes of a log between two entries of its index.
        log_index_interval_bytes: usize = "log.index.interval.bytes", Kind::Int(at_least(0)), Some("4096");
        /// How far a record's timestamp may lie after the broker's clock, ms.
        log_message_timestamp_after_max_ms: i64 =
            "log.message.timestamp.after.max.ms", Kind::Long(at_least(0)), Some("3600000");
        /// How far a record's timestamp may lie before the broker's clock, ms.
        log_message_timestamp_before_max_ms: i64 =
            "log.message.timestamp.before.max.ms", Kind::Long(at_least(0)), Some("9223372036854775807");
        /// Timestamp of stored records. CreateTime: the producer's; LogAppendTime: the time of the append.
        log_message_timestamp_type: String =
            "log.message.timestamp.type", Kind::OneOf(topic::TIMESTAMP_TYPES), Some("CreateTime");
        /// Bytes of a partition beyond which its oldest segments are deleted; -1: no limit.
        log_retention_bytes: i64 = "log.retention.bytes", Kind::Long(at_least(-1)), Some("-1");
        /// Time between two checks for segments to delete, ms.
        log_retention_check_interval_ms: u64 = "log.retention.check.interval.ms", Kind::Long(at_least(1)), Some("300000");
        /// Age at which segments are deleted, hours; -1: never. `log.retention.minutes` and `log.retention.ms` override
        /// it.
        log_retention_hours: i32 = "log.retention.hours", Kind::IntOrMinusOne(at_least(1)), Some("168");
        /// Age at which segments are deleted, minutes; -1: never.
        log_retention_minutes: Option<i32> = "log.retention.minutes", Kind::IntOrMinusOne(at_least(1)), None;
        /// Age at which segments are deleted, ms; -1: never. Overrides minutes and hours.
        log_retention_ms: Option<i64> = "log.retention.ms", Kind::LongOrMinusOne(at_least(1)), None;
        /// Age at which the active segment is rolled, hours.
        log_roll_hours: i32 = "log.roll.hours", Kind::Int(at_least(1)), Some("168");
        /// Age at which the active segment is rolled, ms. Overrides hours.
        log_roll_ms: Option<i64> = "log.roll.ms", Kind::Long(at_least(1)), None;
        /// Bytes per second that the scrubber reads from each data directory to find damage, in all shards together;
        /// 0: it reads nothing.
        log_scrub_bytes_per_second: u64 = "log.scrub.bytes.per.second", Kind::Long(at_least(0)), Some("10485760");
        /// Least time from the beginning of one pass of the scrubber to that of the next, ms.
        log_scrub_interval_ms: u64 = "log.scrub.interval.ms", Kind::Long(at_least(100)), Some("3600000");
        /// Size at which the active segment is rolled, bytes.
        log_segment_bytes: i32 = "log.segment.bytes", Kind::Int(at_least(1 << 20)), Some("1073741824");
        /// How long a busy partition may keep the file of a deleted segment to overwrite it, ms; 0: it is removed at once.
        log_segment_reuse_ms: i64 = "log.segment.reuse.ms", Kind::Long(at_least(0)), Some("900000");
        /// Most client connections at once; never more than 16,384 for each shard.
        max_connections: usize = "max.connections", Kind::Int(at_least(0)), Some("2147483647");
        /// Largest record batch, bytes, as sent by the producer and as stored.
        message_max_bytes: i32 = "message.max.bytes", Kind::Int(at_least(0)), Some("1048588");
        /// Changes of the metadata after which a snapshot is written and the metadata log truncated.
        metadata_log_max_entries_between_snapshots: u64 =
            "metadata.log.max.entries.between.snapshots", Kind::Long(at_least(1)), Some("100000");
        /// Bytes of the metadata log after which a snapshot is written. Kafka's default is 20971520.
        metadata_log_max_record_bytes_between_snapshots: u64 =
            "metadata.log.max.record.bytes.between.snapshots", Kind::Long(at_least(1 << 10)), Some("67108864");
        /// In-sync replicas that a write with acks=-1 needs; a topic with fewer replicas needs them all. In a cluster
        /// of 3 voters or more: 2.
        min_insync_replicas: i32 = "min.insync.replicas", Kind::Int(at_least(1)), Some("1");
        /// Partitions of a topic that is created without a number of partitions.
        num_partitions: i32 = "num.partitions", Kind::Int(between(1, I32_MAX)), Some("1");
        /// Time between two checks whether leaders should move back to their preferred replicas, s. Kafka's default is
        /// 300.
        leader_imbalance_check_interval_seconds: u64 =
            "leader.imbalance.check.interval.seconds", Kind::Long(at_least(1)), Some("10");
        /// Bytes per second that this broker sends to throttled replicas, to all followers together.
        leader_replication_throttled_rate: u64 = "leader.replication.throttled.rate", Kind::Long(at_least(1)), Some(NO_LIMIT);
        /// How long the state of an idempotent producer that writes nothing is kept, ms.
        producer_id_expiration_ms: i64 = "producer.id.expiration.ms", Kind::Int(at_least(1)), Some("86400000");
        /// Bytes of requests that may be in memory at once, in the whole broker; -1: the broker's own bound.
        queued_max_request_bytes: i64 = "queued.max.request.bytes", Kind::Long(at_least(-1)), Some("-1");
        /// Largest text that a client may store with a committed offset, bytes.
        offset_metadata_max_bytes: i32 = "offset.metadata.max.bytes", Kind::Int(at_least(0)), Some("4096");
        /// How long a committed offset may take to reach all replicas, ms.
        offsets_commit_timeout_ms: u64 = "offsets.commit.timeout.ms", Kind::Int(at_least(1)), Some("5000");
        /// Time between two checks for expired offsets, ms.
        offsets_retention_check_interval_ms: i64 =
            "offsets.retention.check.interval.ms", Kind::Long(at_least(1)), Some("600000");
        /// How long the offsets of a group without members are kept, minutes.
        offsets_retention_minutes: i32 = "offsets.retention.minutes", Kind::Int(at_least(1)), Some("10080");
        /// Partitions of the topic of committed offsets, when it is created.
        offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions", Kind::Int(at_least(1)), Some("50");
        /// Replicas of the topic of committed offsets, when it is created: as many as there are voters, at most 3.
        offsets_topic_replication_factor: i16 =
            "offsets.topic.replication.factor", Kind::Int(between(1, i16::MAX as i64)), Some("3");
        /// Size at which a segment of the topic of committed offsets is rolled, bytes.
        offsets_topic_segment_bytes: i32 = "offsets.topic.segment.bytes", Kind::Int(at_least(1 << 20)), Some("104857600");
        /// Checks the records inside compressed and very large batches. false saves processor time, but a faulty
        /// producer can then store a batch that stops consumers. Kafka always checks them.
        record_validation_enable: bool = "record.validation.enable", Kind::Bool, Some("true");
        /// Only stored, for Kafka's tool: a replica that changes its directory is copied from its leader.
        replica_alter_log_dirs_io_max_bytes_per_second: u64 =
            "replica.alter.log.dirs.io.max.bytes.per.second", Kind::Long(at_least(1)), Some(NO_LIMIT);
        /// Most bytes per second that a shard reads from disk for one replication stream, for replicas outside the ISR.
        replica_catch_up_bytes_per_second_max: u64 =
            "replica.catch.up.bytes.per.second.max", Kind::Long(at_least(1 << 16)), Some(NO_LIMIT);
        /// Records that a follower may lag before it leaves the in-sync replicas; -1: any number. Kafka removed this
        /// setting, because a burst of records makes healthy followers leave.
        replica_lag_max_messages: i64 = "replica.lag.max.messages", Kind::LongOrMinusOne(at_least(1)), Some("-1");
        /// A follower leaves the in-sync replicas if, for seconds, it flushes this much later than the others and takes
        /// twice as long, ms; -1: never. Kafka has no such setting.
        replica_lag_slow_ms: i64 = "replica.lag.slow.ms", Kind::LongOrMinusOne(at_least(1)), Some("20");
        /// Time after which a follower that has not caught up leaves the in-sync replicas, ms. Kafka's default is
        /// 30000.
        replica_lag_time_max_ms: u64 = "replica.lag.time.max.ms", Kind::Long(at_least(1)), Some("10000");
        /// The sites of a topic's replicas, in topics that do not say: see the topic config.
        replica_placement: String = "replica.placement", Kind::Text(topic::check_placement), Some("");
        /// Kafka's `LeaderSelector` means `follower.read.policy=none`; its `RackAwareReplicaSelector` is the default here.
        replica_selector_class: Option<String> = "replica.selector.class", Kind::OneOf(&[RACK_SELECTOR, LEADER_SELECTOR]), None;
        /// The socket buffers of a replication stream, at the follower and at the leader, bytes; -1: the kernel adapts them.
        replica_socket_receive_buffer_bytes: i32 = "replica.socket.receive.buffer.bytes", Kind::Int(at_least(-1)), Some("-1");
        /// The receive buffer of a client's socket, bytes, up to `net.core.rmem_max`; -1: the kernel adapts it.
        socket_receive_buffer_bytes: i32 = "socket.receive.buffer.bytes", Kind::Int(at_least(-1)), Some("-1");
        /// The send buffer of a client's socket, bytes, up to `net.core.wmem_max`; -1: the kernel adapts it.
        socket_send_buffer_bytes: i32 = "socket.send.buffer.bytes", Kind::Int(at_least(-1)), Some("-1");
        /// Largest request, bytes; a connection that sends more is closed.
        socket_request_max_bytes: usize = "socket.request.max.bytes", Kind::Int(at_least(1)), Some("104857600");
        /// Longest `transaction.timeout.ms` that a producer may ask for, ms.
        transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms", Kind::Int(at_least(1)), Some("900000");
        /// `min.insync.replicas` of the topic of transactions, when it is created. Default: that of other topics.
        transaction_state_log_min_isr: Option<i32> = "transaction.state.log.min.isr", Kind::Int(at_least(1)), None;
        /// Partitions of the topic of transactions, when it is created.
        transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions", Kind::Int(at_least(1)), Some("50");
        /// Replicas of the topic of transactions, when it is created. Default: `offsets.topic.replication.factor`.
        transaction_state_log_replication_factor: Option<i16> =
            "transaction.state.log.replication.factor", Kind::Int(between(1, i16::MAX as i64)), None;
        /// Size at which a segment of the topic of transactions is rolled, bytes.
        transaction_state_log_segment_bytes: i32 =
            "transaction.state.log.segment.bytes", Kind::Int(at_least(1 << 20)), Some("104857600");
        /// How long a transactional id without a transaction is kept, ms.
        transactional_id_expiration_ms: i64 = "transactional.id.expiration.ms", Kind::Int(at_least(1)), Some("604800000");
        /// Whether a replica that is not in sync may lead if no other can, in topics that do not say.
        unclean_leader_election_enable: bool = "unclean.leader.election.enable", Kind::Bool, Some("false");
    }
}

impl BrokerConfig {
    /// Derives the settings that depend on the number of initial voters, unless they were given.
    pub(super) fn derive(&mut self, voters: usize, is_given: impl Fn(&str) -> bool) -> Vec<Derived> {
        let ReplicationDefaults { min_insync_replicas: in_sync, replication_factor: replicas, .. } =
            ReplicationDefaults::of_cluster(voters);
        let mut derived = Vec::new();
        let mut derive = |name, value: i32| {
            derived.push(Derived { name, value: value.to_string(), from: format!("voters: {voters}") });
        };
        if voters < 3 && !is_given("offsets.topic.replication.factor") {
            self.offsets_topic_replication_factor = replicas;
            derive("offsets.topic.replication.factor", replicas.into());
        }
        if voters == 1 {
            return derived;
        }
        if !is_given("default.replication.factor") {
            self.default_replication_factor = replicas;
            derive("default.replication.factor", replicas.into());
        }
        if !is_given("min.insync.replicas") {
            self.min_insync_replicas = in_sync;
            derive("min.insync.replicas", in_sync);
        }
        derived
    }

    pub(super) fn replication_defaults(&self) -> ReplicationDefaults {
        ReplicationDefaults {
            min_insync_replicas: self.min_insync_replicas,
            replication_factor: self.default_replication_factor,
            offsets_replication_factor: self.offsets_topic_replication_factor,
        }
    }

    /// The retention time in ms, from the first of `log.retention.ms`, `.minutes` and `.hours` that is set; -1: no
    /// limit.
    pub fn retention_ms(&self) -> i64 {
        let in_ms = |count: i32, unit_ms: i64| if count < 0 { -1 } else { i64::from(count) * unit_ms };
        self.log_retention_ms
            .or(self.log_retention_minutes.map(|minutes| in_ms(minutes, 60_000)))
            .unwrap_or(in_ms(self.log_retention_hours, 3_600_000))
    }

    /// The settings of the coordinators of consumer groups.
    pub fn groups(&self) -> groups::Settings {
        groups::Settings {
            min_session_timeout_ms: self.group_min_session_timeout_ms,
            max_session_timeout_ms: self.group_max_session_timeout_ms,
            initial_rebalance_delay_ms: self.group_initial_rebalance_delay_ms,
            max_group_size: self.group_max_size,
            consumer_max_size: self.group_consumer_max_size,
            consumer_max_session_timeout_ms: self.group_consumer_max_session_timeout_ms,
            offsets_retention_minutes: self.offsets_retention_minutes,
            offsets_retention_check_interval_ms: self.offsets_retention_check_interval_ms,
            offset_metadata_max_bytes: self.offset_metadata_max_bytes,
            ..groups::Settings::default()
        }
    }

    /// The settings of the coordinators of transactions.
    pub fn transactions(&self) -> transactions::Settings {
        transactions::Settings {
            max_timeout_ms: self.transaction_max_timeout_ms,
            id_expiration_ms: self.transactional_id_expiration_ms,
            ..transactions::Settings::default()
        }
    }

    /// The segment roll time in ms, from `log.roll.ms` if it is set, otherwise from `log.roll.hours`.
    pub(crate) fn roll_ms(&self) -> i64 {
        self.log_roll_ms.unwrap_or(i64::from(self.log_roll_hours) * 3_600_000)
    }

    pub fn read_policy(&self) -> ReadPolicy {
        match self.follower_read_policy.as_str() {
            _ if self.replica_selector_class.as_deref() == Some(LEADER_SELECTOR) => ReadPolicy::None,
            "safe" => ReadPolicy::Safe,
            "unsafe" => ReadPolicy::Unsafe,
            _ => ReadPolicy::None,
        }
    }

    /// `replica.lag.max.messages`; `None`: no limit.
    pub fn lag_records_max(&self) -> Option<i64> {
        (self.replica_lag_max_messages >= 0).then_some(self.replica_lag_max_messages)
    }

    /// `replica.lag.slow.ms`; `None`: slow followers stay in sync.
    pub fn lag_slow(&self) -> Option<Duration> {
        u64::try_from(self.replica_lag_slow_ms).ok().map(Duration::from_millis)
    }

    /// `queued.max.request.bytes`; `None`: the broker's own bound.
    pub fn queued_request_bytes_max(&self) -> Option<u64> {
        u64::try_from(self.queued_max_request_bytes).ok()
    }
}

fn check_log_dirs(text: &str) -> Result<(), String> {
    let paths: Vec<&Path> = split_paths(text).collect();
    if paths.len() > LOG_DIRS_MAX {
        return Err(format!("it names more than {LOG_DIRS_MAX} directories"));
    }
    paths.iter().enumerate().try_for_each(|(index, path)| match paths[..index].contains(path) {
        _ if path.as_os_str().is_empty() => Err("a directory's name is empty".into()),
        true => Err(format!("it names {} twice", path.display())),
        false => Ok(()),
    })
}

pub(super) fn split_paths(text: &str) -> impl Iterator<Item = &Path> {
    text.split(',').map(|path| Path::new(path.trim()))
}

fn check_rack(text: &str) -> Result<(), String> {
    if text.trim().is_empty() { Err("it is empty".into()) } else { Ok(()) }
}

/// Settings that a broker can only be started with at their defaults. Other brokers act on them too, so their values
/// must be in the metadata, where clients put them.
pub(crate) const RUN_TIME_ONLY: [&str; 7] = [
    "active.site",
    "broker.draining",
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "log.cleanup.policy",
    "replica.placement",
    "unclean.leader.election.enable",
];

/// Every Kafka setting that has no effect here, with the reason why it is refused.
pub fn refused() -> impl Iterator<Item = (&'static str, &'static str)> {
    refused::GROUPS.iter().flat_map(|(why, names)| names.iter().map(|name| (*name, *why)))
}

/// The refused settings, grouped by reason.
pub(crate) fn refused_groups() -> &'static [(&'static str, &'static [&'static str])] {
    refused::GROUPS
}

/// The table's row for a setting that has an effect here.
pub fn setting(name: &str) -> Option<&'static Setting> {
    BrokerConfig::TABLE.iter().find(|setting| setting.name == name).or_else(|| security::setting(name))
}

/// The rows of all settings with names like Kafka's.
pub(crate) fn table() -> impl Iterator<Item = &'static Setting> {
    BrokerConfig::TABLE.iter().chain(SecuritySettings::TABLE).chain(ListenerSettings::TABLE)
}

/// Every name in Kafka's configuration, for suggestions and environment variables.
pub fn names() -> impl Iterator<Item = &'static str> {
    let acting = table().map(|setting| setting.name);
    acting.chain(refused().map(|(name, _)| name))
}

/// Checks a name and a value from the operator. The error is a sentence for the operator.
pub fn check(name: &str, text: &str) -> Result<Value, String> {
    match setting(name) {
        Some(setting) => setting.kind.parse(name, text),
        None => Err(refusal(name).unwrap_or_else(|| unknown(name, names()))),
    }
}

/// As [`check`], for a setting that a broker is started with.
pub(crate) fn check_at_start(name: &str, text: &str) -> Result<Value, String> {
    let value = check(name, text)?;
    if RUN_TIME_ONLY.contains(&name) && setting(name).and_then(|it| it.default) != Some(&value.to_string()) {
        return Err(format!(
            "{name} cannot be set at a start, because other brokers must know it too: set it in the running cluster \
             (kafka-configs.sh --entity-type brokers --entity-default)"
        ));
    }
    Ok(value)
}

/// Why a Kafka setting is refused; `None` if it is not refused.
pub(super) fn refusal(name: &str) -> Option<String> {
    let (_, why) = refused().find(|(refused, _)| {
        *refused == name || (name.starts_with("listener.name.") && name.ends_with(&format!(".{refused}")))
    })?;
    Some(format!("{name} is a setting of Kafka's that does nothing here: {why}"))
}

/// Builds the error message for an unknown setting, suggesting the closest match among `candidates`.
pub(super) fn unknown(name: &str, candidates: impl Iterator<Item = &'static str>) -> String {
    let hint = suggest::nearest(name, candidates).map_or_else(String::new, |nearest| suggestion(nearest, nearest));
    format!("there is no setting {name}{hint}")
}

/// Suggests the setting `name`, spelled as `written`. If that setting is refused too, gives the reason instead.
pub(super) fn suggestion(written: &str, name: &str) -> String {
    refusal(name).map_or_else(|| format!("; did you mean {written}?"), |why| format!("; {why}"))
}
