//! The table of the broker settings that have an effect here. Most have Kafka's names.
//!
//! *Which core*: any. *Invariants*: defaults are Kafka's, except where a setting's text says otherwise. Each of Kafka's
//! settings is in the table, ignored with a notice, or refused with a reason.
//! *Not here*: the process's own settings (`process`), topics' (`topic`).

mod derive;
pub(crate) mod ignored;
mod lookup;
pub(crate) mod refused;
#[cfg(test)]
mod tests;

use std::path::Path;

use metadata::controller::balancer::Mode;

pub(crate) use self::refused::NO_RECORD_LIMIT;
pub use derive::ReadPolicy;
pub(crate) use lookup::{NODE_ID_NAMES, RUN_TIME_ONLY, check_at_start, refusal, suggestion, table, unknown};
pub use lookup::{always_ignored, check, names, setting, why_ignored, without_effect};

use super::setting::settings;
use super::topic;
use super::value::{Kind, at_least, between};

const NEW_PARTITIONS_MAX: i64 = metadata::controller::PARTITIONS_PER_REQUEST_MAX as i64;
const LOG_DIRS_MAX: usize = 64;
const NO_LIMIT: &str = "9223372036854775807";
const RACK_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
pub(crate) const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";

settings! {
    /// Settings that have an effect here. Fields have the names of their settings, with `_` for `.`. Values are as in
    /// Kafka, also -1 for "no limit".
    pub struct BrokerConfig {
        /// This site leads all topics whose `replica.placement` names it. `chronik site switch` sets it.
        active_site: String = "active.site", Kind::Text(|_| Ok(())), Some("");
        /// Creates a missing topic with the defaults when a client asks for it.
        auto_create_topics_enable: bool = "auto.create.topics.enable", Kind::Bool, Some("true");
        /// Moves leaders back to their preferred replicas once more than a tenth of them are elsewhere. With
        /// `balance.mode=on`, every leader moves back.
        auto_leader_rebalance_enable: bool = "auto.leader.rebalance.enable", Kind::Bool, Some("true");
        /// How long a broker may be down before the balancer rebuilds its replicas on other brokers, in milliseconds.
        /// The value -1 means for ever.
        balance_absence_ms: i64 = "balance.absence.ms", Kind::LongOrMinusOne(at_least(1000)), Some("1800000");
        /// The balancer begins no move to a broker that is copying this many replicas.
        balance_copies_per_broker: usize = "balance.copies.per.broker", Kind::Int(between(1, 1000)), Some("2");
        /// The time between two reports of a broker's load, and between two plans of the balancer, in milliseconds.
        balance_interval_ms: u64 = "balance.interval.ms", Kind::Int(between(500, 300_000)), Some("10000");
        /// With `on`, the balancer moves replicas and leaders. With `advise`, it only plans moves. With `off`, it
        /// plans none. Drains and `replica.placement` apply in every mode. A new cluster begins with `on`.
        balance_mode: Option<String> = "balance.mode", Kind::OneOf(Mode::NAMES), None;
        /// Moves the broker's leaderships to other in-sync replicas. `chronik broker demote` sets it.
        broker_demoted: bool = "broker.demoted", Kind::Bool, Some("false");
        /// Moves all replicas off the broker. `chronik broker remove` sets it.
        broker_draining: bool = "broker.draining", Kind::Bool, Some("false");
        /// The time between two heartbeats to the controller, in milliseconds. Kafka's default is 2000.
        broker_heartbeat_interval_ms: u64 = "broker.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("250");
        /// The broker's rack. Chronik spreads replicas over racks. The part before the first `/` names the broker's
        /// site.
        broker_rack: Option<String> = "broker.rack", Kind::Text(check_rack), None;
        /// How long a broker may be silent before others lead its partitions, in milliseconds. Kafka's default is 9000.
        broker_session_timeout_ms: u64 = "broker.session.timeout.ms", Kind::Int(at_least(1)), Some("2000");
        /// The level of gzip when the broker compresses batches again for `compression.type`. The value -1 means gzip's
        /// default.
        compression_gzip_level: i32 = "compression.gzip.level", Kind::IntOrMinusOne(between(1, 9)), Some("-1");
        /// The broker stores batches with this codec, and recompresses those that have another one. The value
        /// `producer` keeps the producer's codec.
        compression_type: String = "compression.type", Kind::OneOf(topic::COMPRESSIONS), Some("producer");
        /// The level of zstd when the broker compresses batches again for `compression.type`.
        compression_zstd_level: i32 = "compression.zstd.level", Kind::Int(between(-131_072, 22)), Some("3");
        /// The idle time after which a connection is closed, in milliseconds. The value -1 means never.
        connections_max_idle_ms: i64 = "connections.max.idle.ms", Kind::LongOrMinusOne(at_least(1)), Some("600000");
        /// A topic gets this many replicas if its creator names no number. In a cluster, the default is the number of
        /// voters, but at most 3.
        default_replication_factor: i16 = "default.replication.factor", Kind::Int(between(1, i16::MAX as i64)), Some("1");
        /// Lets clients delete topics.
        delete_topic_enable: bool = "delete.topic.enable", Kind::Bool, Some("true");
        /// How long `chronik topic undelete` can bring a deleted topic back, in milliseconds. With 0, its space is
        /// freed at once. Kafka has no such setting.
        delete_topic_undo_ms: i64 = "delete.topic.undo.ms", Kind::Long(at_least(0)), Some("3600000");
        /// The largest response to a fetch, in bytes. The first batch is sent whatever its size.
        fetch_max_bytes: usize = "fetch.max.bytes", Kind::Int(at_least(1024)), Some("57671680");
        /// Decides where a consumer with `client.rack` reads. With `none`, it reads from the leader. With `unsafe` or
        /// `safe`, it reads from the nearest replica. With `safe`, each fetch also sees every record that was
        /// acknowledged with acks=-1 before the fetch began.
        follower_read_policy: String = "follower.read.policy", Kind::OneOf(&["none", "unsafe", "safe"]), Some("unsafe");
        /// Bytes per second that this broker receives for throttled replicas, from all leaders together.
        follower_replication_throttled_rate: u64 = "follower.replication.throttled.rate", Kind::Long(at_least(1)), Some(NO_LIMIT);
        /// The time between two heartbeats of a member with `group.protocol=consumer`, in milliseconds.
        group_consumer_heartbeat_interval_ms: i32 =
            "group.consumer.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("5000");
        /// The longest `consumer.heartbeat.interval.ms` that a group may have.
        group_consumer_max_heartbeat_interval_ms: i32 =
            "group.consumer.max.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("15000");
        /// The longest `consumer.session.timeout.ms` that a group may have.
        group_consumer_max_session_timeout_ms: i32 =
            "group.consumer.max.session.timeout.ms", Kind::Int(at_least(1)), Some("60000");
        /// The maximum number of members of a group that has members with `group.protocol=consumer`. A group never has
        /// more than 5,000.
        group_consumer_max_size: i32 = "group.consumer.max.size", Kind::Int(at_least(1)), Some("2147483647");
        /// The shortest `consumer.heartbeat.interval.ms` that a group may have.
        group_consumer_min_heartbeat_interval_ms: i32 =
            "group.consumer.min.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("5000");
        /// The shortest `consumer.session.timeout.ms` that a group may have.
        group_consumer_min_session_timeout_ms: i32 =
            "group.consumer.min.session.timeout.ms", Kind::Int(at_least(1)), Some("45000");
        /// The time without a heartbeat after which a member with `group.protocol=consumer` is removed, in
        /// milliseconds.
        group_consumer_session_timeout_ms: i32 =
            "group.consumer.session.timeout.ms", Kind::Int(at_least(1)), Some("45000");
        /// How long an empty group waits for more members after the first has joined, in milliseconds.
        group_initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms", Kind::Int(at_least(0)), Some("3000");
        /// The longest `session.timeout.ms` that a member of a group may have.
        group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms", Kind::Int(at_least(0)), Some("1800000");
        /// The maximum number of members of a group. A group never has more than 5,000.
        group_max_size: i32 = "group.max.size", Kind::Int(at_least(1)), Some("2147483647");
        /// The shortest `session.timeout.ms` that a member of a group may have.
        group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms", Kind::Int(at_least(0)), Some("6000");
        /// How often a share group gets a record before it is given up.
        group_share_delivery_count_limit: i32 =
            "group.share.delivery.count.limit", Kind::Int(between(2, 10)), Some("5");
        /// The time between two heartbeats of a member of a share group, in milliseconds.
        group_share_heartbeat_interval_ms: i32 =
            "group.share.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("5000");
        /// The greatest `share.delivery.count.limit` that a group may have.
        group_share_max_delivery_count_limit: i32 =
            "group.share.max.delivery.count.limit", Kind::Int(between(5, 25)), Some("10");
        /// The greatest `share.heartbeat.interval.ms` that a group may have.
        group_share_max_heartbeat_interval_ms: i32 =
            "group.share.max.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("15000");
        /// The greatest `share.partition.max.record.locks` that a group may have.
        group_share_max_partition_max_record_locks: i32 =
            "group.share.max.partition.max.record.locks", Kind::Int(between(2000, 10_000)), Some("4000");
        /// The greatest `share.record.lock.duration.ms` that a group may have.
        group_share_max_record_lock_duration_ms: i32 =
            "group.share.max.record.lock.duration.ms", Kind::Int(between(30_000, 3_600_000)), Some("60000");
        /// The greatest `share.session.timeout.ms` that a group may have.
        group_share_max_session_timeout_ms: i32 =
            "group.share.max.session.timeout.ms", Kind::Int(at_least(1)), Some("60000");
        /// How many members of share groups may fetch from this broker at once.
        group_share_max_share_sessions: i32 =
            "group.share.max.share.sessions", Kind::Int(at_least(1)), Some("2000");
        /// The maximum number of members of a share group.
        group_share_max_size: i32 =
            "group.share.max.size", Kind::Int(between(1, 1000)), Some("200");
        /// The least `share.delivery.count.limit` that a group may have.
        group_share_min_delivery_count_limit: i32 =
            "group.share.min.delivery.count.limit", Kind::Int(between(2, 5)), Some("2");
        /// The least `share.heartbeat.interval.ms` that a group may have.
        group_share_min_heartbeat_interval_ms: i32 =
            "group.share.min.heartbeat.interval.ms", Kind::Int(at_least(1)), Some("5000");
        /// The least `share.partition.max.record.locks` that a group may have.
        group_share_min_partition_max_record_locks: i32 =
            "group.share.min.partition.max.record.locks", Kind::Int(between(100, 2000)), Some("100");
        /// The least `share.record.lock.duration.ms` that a group may have.
        group_share_min_record_lock_duration_ms: i32 =
            "group.share.min.record.lock.duration.ms", Kind::Int(between(1000, 30_000)), Some("15000");
        /// The least `share.session.timeout.ms` that a group may have.
        group_share_min_session_timeout_ms: i32 =
            "group.share.min.session.timeout.ms", Kind::Int(at_least(1)), Some("45000");
        /// How many records of a partition a share group may have received, but not finished.
        group_share_partition_max_record_locks: i32 =
            "group.share.partition.max.record.locks", Kind::Int(between(100, 10_000)), Some("2000");
        /// How long a member of a share group holds a record, in milliseconds.
        group_share_record_lock_duration_ms: i32 =
            "group.share.record.lock.duration.ms", Kind::Int(between(1000, 3_600_000)), Some("30000");
        /// The time without a heartbeat after which a member of a share group is removed, in milliseconds.
        group_share_session_timeout_ms: i32 =
            "group.share.session.timeout.ms", Kind::Int(at_least(1)), Some("45000");
        /// The time between two checks for logs to compact, in milliseconds.
        log_cleaner_backoff_ms: u64 = "log.cleaner.backoff.ms", Kind::Long(at_least(0)), Some("15000");
        /// Compaction may use this many bytes of memory for keys. It never uses more than 1/16 of the broker's memory,
        /// or more than 128 MiB for one log.
        log_cleaner_dedupe_buffer_size: usize = "log.cleaner.dedupe.buffer.size", Kind::Long(at_least(0)), Some("134217728");
        /// How long tombstones are kept after the first compaction that reads them, in milliseconds.
        log_cleaner_delete_retention_ms: i64 = "log.cleaner.delete.retention.ms", Kind::Long(at_least(0)), Some("86400000");
        /// Bytes per second that compaction reads and writes, in all shards together. Kafka has no limit by default.
        log_cleaner_io_max_bytes_per_second: f64 =
            "log.cleaner.io.max.bytes.per.second", Kind::Double(at_least(1.0)), Some("134217728.0");
        /// The longest time until a record is compacted, in milliseconds.
        log_cleaner_max_compaction_lag_ms: i64 =
            "log.cleaner.max.compaction.lag.ms", Kind::Long(at_least(1)), Some("9223372036854775807");
        /// The share of a log that must be new before it is compacted.
        log_cleaner_min_cleanable_ratio: f64 =
            "log.cleaner.min.cleanable.ratio", Kind::Double(between(0.0, 1.0)), Some("0.5");
        /// The shortest time until a record is compacted, in milliseconds.
        log_cleaner_min_compaction_lag_ms: i64 = "log.cleaner.min.compaction.lag.ms", Kind::Long(at_least(0)), Some("0");
        /// What becomes of old records in topics without a `cleanup.policy`: delete, compact, or both.
        log_cleanup_policy: Vec<String> = "log.cleanup.policy", Kind::ListOf(&["compact", "delete"]), Some("delete");
        /// `log.dir.usage.policy` applies once the file system of a data directory is this many percent full. The value
        /// -1 means no limit.
        log_dir_usage_max_percent: i32 = "log.dir.usage.max.percent", Kind::IntOrMinusOne(between(10, 99)), Some("-1");
        /// Decides what happens at `log.dir.usage.max.percent`. With `refuse`, the broker refuses producers. With
        /// `delete-oldest`, all replicas delete the oldest segments of topics whose `cleanup.policy` contains `delete`.
        log_dir_usage_policy: String = "log.dir.usage.policy", Kind::OneOf(&["refuse", "delete-oldest"]), Some("refuse");
        /// Up to 64 directories for replicas, separated by commas, in any order. Give one for each disk. The default is
        /// `data-dir`.
        log_dirs: Option<String> = "log.dirs", Kind::Text(check_log_dirs), None;
        /// Bytes of a log between two entries of its index.
        log_index_interval_bytes: usize = "log.index.interval.bytes", Kind::Int(at_least(0)), Some("4096");
        /// Bytes of a tiered partition beyond which uploaded segments leave the brokers' disks. The value -2 means the
        /// topic's `retention.bytes`.
        log_local_retention_bytes: i64 = "log.local.retention.bytes", Kind::Long(at_least(-2)), Some("-2");
        /// The age at which uploaded segments of a tiered topic leave the brokers' disks, in milliseconds. The value -2
        /// means the topic's `retention.ms`.
        log_local_retention_ms: i64 = "log.local.retention.ms", Kind::Long(at_least(-2)), Some("-2");
        /// How far a record's timestamp may lie after the broker's clock, in milliseconds.
        log_message_timestamp_after_max_ms: i64 =
            "log.message.timestamp.after.max.ms", Kind::Long(at_least(0)), Some("3600000");
        /// How far a record's timestamp may lie before the broker's clock, in milliseconds.
        log_message_timestamp_before_max_ms: i64 =
            "log.message.timestamp.before.max.ms", Kind::Long(at_least(0)), Some("9223372036854775807");
        /// With `CreateTime`, a record keeps the producer's timestamp. With `LogAppendTime`, it gets the time of the
        /// append.
        log_message_timestamp_type: String =
            "log.message.timestamp.type", Kind::OneOf(topic::TIMESTAMP_TYPES), Some("CreateTime");
        /// Bytes of a partition beyond which its oldest segments are deleted. The value -1 means no limit.
        log_retention_bytes: i64 = "log.retention.bytes", Kind::Long(at_least(-1)), Some("-1");
        /// The time between two checks for segments to delete, in milliseconds.
        log_retention_check_interval_ms: u64 = "log.retention.check.interval.ms", Kind::Long(at_least(1)), Some("300000");
        /// The age at which segments are deleted, in hours. The value -1 means never. `log.retention.minutes` and
        /// `log.retention.ms` override it.
        log_retention_hours: i32 = "log.retention.hours", Kind::IntOrMinusOne(at_least(1)), Some("168");
        /// The age at which segments are deleted, in minutes. The value -1 means never.
        log_retention_minutes: Option<i32> = "log.retention.minutes", Kind::IntOrMinusOne(at_least(1)), None;
        /// The age at which segments are deleted, in milliseconds. The value -1 means never. It overrides the settings
        /// in minutes and hours.
        log_retention_ms: Option<i64> = "log.retention.ms", Kind::LongOrMinusOne(at_least(1)), None;
        /// The age at which the active segment is rolled, in hours.
        log_roll_hours: i32 = "log.roll.hours", Kind::Int(at_least(1)), Some("168");
        /// The most by which a segment is rolled before its age is reached, in hours.
        log_roll_jitter_hours: i32 = "log.roll.jitter.hours", Kind::Int(at_least(0)), Some("0");
        /// The most by which a segment is rolled before its age is reached, in milliseconds. It overrides
        /// `log.roll.jitter.hours`.
        log_roll_jitter_ms: Option<i64> = "log.roll.jitter.ms", Kind::Long(at_least(0)), None;
        /// The age at which the active segment is rolled, in milliseconds. It overrides `log.roll.hours`.
        log_roll_ms: Option<i64> = "log.roll.ms", Kind::Long(at_least(1)), None;
        /// Bytes per second that the scrubber reads from each data directory to find damage, in all shards together.
        /// With 0, it reads nothing.
        log_scrub_bytes_per_second: u64 = "log.scrub.bytes.per.second", Kind::Long(at_least(0)), Some("10485760");
        /// The minimum time from the beginning of one pass of the scrubber to that of the next, in milliseconds.
        log_scrub_interval_ms: u64 = "log.scrub.interval.ms", Kind::Long(at_least(100)), Some("3600000");
        /// The size at which the active segment is rolled, in bytes.
        log_segment_bytes: i32 = "log.segment.bytes", Kind::Int(at_least(1 << 20)), Some("1073741824");
        /// How long a busy partition may keep the file of a deleted segment to overwrite it, in milliseconds. With 0,
        /// it is removed at once.
        log_segment_reuse_ms: i64 = "log.segment.reuse.ms", Kind::Long(at_least(0)), Some("900000");
        /// Writes of at least this many bytes go straight to their segment, and are not first written to the journal. A
        /// lower value spares the drive, and takes more processor time. With 0, no write uses the journal. With -1, the
        /// broker chooses by the drive.
        log_write_once_min_bytes: i32 = "log.write.once.min.bytes", Kind::Int(at_least(-1)), Some("-1");
        /// The broker accepts at most this many client connections, and never more than 16,384 for each shard. A value
        /// that you set at run time must be at least 4.
        max_connections: usize = "max.connections", Kind::Int(at_least(0)), Some("2147483647");
        /// The largest record batch, in bytes, as sent by the producer and as stored.
        message_max_bytes: i32 = "message.max.bytes", Kind::Int(at_least(0)), Some("1048588");
        /// Changes of the metadata after which a snapshot is written and the metadata log truncated.
        metadata_log_max_entries_between_snapshots: u64 =
            "metadata.log.max.entries.between.snapshots", Kind::Long(at_least(1)), Some("100000");
        /// Bytes of the metadata log after which a snapshot is written. Kafka's default is 20971520.
        metadata_log_max_record_bytes_between_snapshots: u64 =
            "metadata.log.max.record.bytes.between.snapshots", Kind::Long(at_least(1 << 10)), Some("67108864");
        /// A write with acks=-1 needs this many in-sync replicas. A topic with fewer replicas needs them all. With 3
        /// voters or more, the default is 2.
        min_insync_replicas: i32 = "min.insync.replicas", Kind::Int(at_least(1)), Some("1");
        /// A topic gets this many partitions if its creator names no number.
        num_partitions: i32 = "num.partitions", Kind::Int(between(1, NEW_PARTITIONS_MAX)), Some("1");
        /// The time between two checks whether leaders should move back to their preferred replicas, in seconds.
        /// Kafka's default is 300.
        leader_imbalance_check_interval_seconds: u64 =
            "leader.imbalance.check.interval.seconds", Kind::Long(at_least(1)), Some("10");
        /// Bytes per second that this broker sends to throttled replicas, to all followers together.
        leader_replication_throttled_rate: u64 = "leader.replication.throttled.rate", Kind::Long(at_least(1)), Some(NO_LIMIT);
        /// How long the state of an idempotent producer that writes nothing is kept, in milliseconds.
        producer_id_expiration_ms: i64 = "producer.id.expiration.ms", Kind::Int(at_least(1)), Some("86400000");
        /// Bytes of requests that may be in memory at once, in the whole broker. The value -1 means the broker's own
        /// bound.
        queued_max_request_bytes: i64 = "queued.max.request.bytes", Kind::Long(at_least(-1)), Some("-1");
        /// The largest text that a client may store with a committed offset, in characters.
        offset_metadata_max_bytes: i32 = "offset.metadata.max.bytes", Kind::Int(at_least(0)), Some("4096");
        /// How long a committed offset may take to reach all replicas, in milliseconds.
        offsets_commit_timeout_ms: u64 = "offsets.commit.timeout.ms", Kind::Int(at_least(1)), Some("5000");
        /// The time between two checks for expired offsets, in milliseconds.
        offsets_retention_check_interval_ms: i64 =
            "offsets.retention.check.interval.ms", Kind::Long(at_least(1)), Some("600000");
        /// How long the offsets of a group without members are kept, in minutes.
        offsets_retention_minutes: i32 = "offsets.retention.minutes", Kind::Int(at_least(1)), Some("10080");
        /// Partitions of the topic of committed offsets, when it is created.
        offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions", Kind::Int(at_least(1)), Some("50");
        /// The topic of committed offsets is created with this many replicas. The default is the number of voters, but
        /// at most 3.
        offsets_topic_replication_factor: i16 =
            "offsets.topic.replication.factor", Kind::Int(between(1, i16::MAX as i64)), Some("3");
        /// The size at which a segment of the topic of committed offsets is rolled, in bytes.
        offsets_topic_segment_bytes: i32 = "offsets.topic.segment.bytes", Kind::Int(at_least(1 << 20)), Some("104857600");
        /// Checks the records inside compressed and very large batches. Turning it off saves processor time, but a
        /// faulty producer can then store a batch that stops consumers. Kafka always checks them.
        record_validation_enable: bool = "record.validation.enable", Kind::Bool, Some("true");
        /// Whether checks of uploads download the records. With `false`, they only look whether the objects exist,
        /// which saves traffic but finds no damage. Kafka has no such setting.
        remote_log_check_records: bool = "remote.log.check.records", Kind::Bool, Some("true");
        /// The shortest time that an object stays in the store after its last use, in milliseconds. A longer
        /// `delete.topic.undo.ms` overrides it. Kafka has no such setting.
        remote_log_delete_delay_ms: i64 = "remote.log.delete.delay.ms", Kind::Long(at_least(0)), Some("86400000");
        /// Bytes per second that this broker uploads to the store.
        remote_log_manager_copy_max_bytes_per_second: u64 =
            "remote.log.manager.copy.max.bytes.per.second", Kind::Long(at_least(1)), Some(NO_LIMIT);
        /// Bytes per second that this broker downloads from the store for consumers.
        remote_log_manager_fetch_max_bytes_per_second: u64 =
            "remote.log.manager.fetch.max.bytes.per.second", Kind::Long(at_least(1)), Some(NO_LIMIT);
        /// The time between two checks of tiered partitions for segments to upload or delete, in milliseconds. A value
        /// below 10 counts as 10. Kafka's default is 30000.
        remote_log_manager_task_interval_ms: u64 =
            "remote.log.manager.task.interval.ms", Kind::Long(at_least(1)), Some("5000");
        /// Bytes per second that this broker's scrubber reads from the store. Looking whether an upload exists counts
        /// as 512 KiB. With 0, it reads nothing. Kafka has no such setting.
        remote_log_scrub_bytes_per_second: u64 =
            "remote.log.scrub.bytes.per.second", Kind::Long(at_least(0)), Some("1048576");
        /// You need not set this, because `remote-storage` enables tiered storage. If the two contradict each other,
        /// the broker does not start.
        remote_log_storage_system_enable: Option<bool> = "remote.log.storage.system.enable", Kind::Bool, None;
        /// Chronik accepts this setting for Kafka's tool, but does not use it. A replica that changes its directory is
        /// copied from its leader.
        replica_alter_log_dirs_io_max_bytes_per_second: u64 =
            "replica.alter.log.dirs.io.max.bytes.per.second", Kind::Long(at_least(1)), Some(NO_LIMIT);
        /// The maximum number of bytes per second that a shard reads from disk for one replication stream, for replicas
        /// outside the ISR.
        replica_catch_up_bytes_per_second_max: u64 =
            "replica.catch.up.bytes.per.second.max", Kind::Long(at_least(1 << 16)), Some(NO_LIMIT);
        /// Records that a follower may lag before it leaves the in-sync replicas. The value -1 means any number. Kafka
        /// removed this setting, because a burst of records makes healthy followers leave.
        replica_lag_max_messages: i64 = "replica.lag.max.messages", Kind::LongOrMinusOne(at_least(1)), Some("-1");
        /// A follower leaves the in-sync replicas if, for several seconds, it flushes this many milliseconds later than
        /// the others and takes twice as long. Writes may then stop if another broker fails. The value -1 turns this off.
        /// Kafka has no such setting.
        replica_lag_slow_ms: i64 = "replica.lag.slow.ms", Kind::LongOrMinusOne(at_least(1)), Some("-1");
        /// The time after which a follower that has not caught up leaves the in-sync replicas, in milliseconds. Kafka's
        /// default is 30000.
        replica_lag_time_max_ms: u64 = "replica.lag.time.max.ms", Kind::Long(at_least(1)), Some("10000");
        /// The default for the topic config `replica.placement`, which spreads replicas over sites.
        replica_placement: String = "replica.placement", Kind::Text(topic::check_placement), Some("");
        /// Kafka's `LeaderSelector` means `follower.read.policy=none`. Its `RackAwareReplicaSelector` is Chronik's
        /// default.
        replica_selector_class: Option<String> = "replica.selector.class", Kind::OneOf(&[RACK_SELECTOR, LEADER_SELECTOR]), None;
        /// The socket buffers of a replication stream, at the follower and at the leader, in bytes. With -1, the kernel
        /// adapts them.
        replica_socket_receive_buffer_bytes: i32 = "replica.socket.receive.buffer.bytes", Kind::Int(at_least(-1)), Some("-1");
        /// The receive buffer of a client's socket, in bytes, up to `net.core.rmem_max`. With -1, the kernel adapts it.
        socket_receive_buffer_bytes: i32 = "socket.receive.buffer.bytes", Kind::Int(at_least(-1)), Some("-1");
        /// The send buffer of a client's socket, in bytes, up to `net.core.wmem_max`. With -1, the kernel adapts it.
        socket_send_buffer_bytes: i32 = "socket.send.buffer.bytes", Kind::Int(at_least(-1)), Some("-1");
        /// The largest request, in bytes. A connection that sends more is closed.
        socket_request_max_bytes: usize = "socket.request.max.bytes", Kind::Int(at_least(1)), Some("104857600");
        /// The longest `transaction.timeout.ms` that a producer may ask for, in milliseconds.
        transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms", Kind::Int(at_least(1)), Some("900000");
        /// `min.insync.replicas` of the topic of transactions, when it is created. The default is that of other topics.
        transaction_state_log_min_isr: Option<i32> = "transaction.state.log.min.isr", Kind::Int(at_least(1)), None;
        /// Partitions of the topic of transactions, when it is created.
        transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions", Kind::Int(at_least(1)), Some("50");
        /// Replicas of the topic of transactions, when it is created. The default is
        /// `offsets.topic.replication.factor`.
        transaction_state_log_replication_factor: Option<i16> =
            "transaction.state.log.replication.factor", Kind::Int(between(1, i16::MAX as i64)), None;
        /// The size at which a segment of the topic of transactions is rolled, in bytes.
        transaction_state_log_segment_bytes: i32 =
            "transaction.state.log.segment.bytes", Kind::Int(at_least(1 << 20)), Some("104857600");
        /// How long a transactional id without a transaction is kept, in milliseconds.
        transactional_id_expiration_ms: i64 = "transactional.id.expiration.ms", Kind::Int(at_least(1)), Some("604800000");
        /// Lets a replica that is not in sync lead if no other replica can. A topic can override it.
        unclean_leader_election_enable: bool = "unclean.leader.election.enable", Kind::Bool, Some("false");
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
