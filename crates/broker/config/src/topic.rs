//! Topic configs: every config of Kafka 4.4, its allowed values, whether it has an effect, and the values that a log
//! uses.
//!
//! *Which core*: any. *Invariants*: stored configs have passed [`validate`].
//! *Not here*: where overrides are kept (the metadata image); the answer to DescribeConfigs (`describe`).
//! *Why store configs without effect*: tools copy a topic's configs from cluster to cluster, and read them back.

pub mod describe;
pub mod loss;
mod tiering;

use std::collections::BTreeMap;

use extensions::import;
use metadata::controller::{COPY_DISABLE, DELETE_ON_DISABLE};
use metadata::image::{DELETE_INHERITED, PLACEMENT, Placement, TIERED, deletes_inherited, is_tiered};
use model::log::CompactionConfig;
use records::batch::Compression;
use records::compression::Codec;

pub use self::tiering::Tiering;
use super::broker::BrokerConfig;
use super::suggest;
use super::value::{ANY, ConfigType, Kind, Value, at_least, between};

#[derive(Clone, Copy, Debug)]
pub struct TopicSetting {
    pub name: &'static str,
    /// The allowed values, as in Kafka.
    pub kind: Kind,
    /// Kafka's default; `None`: not set.
    pub default: Option<&'static str>,
    /// The broker settings that give the default, in order of precedence.
    pub synonyms: &'static [&'static str],
    pub status: Status,
    pub doc: &'static str,
}

/// The effect of a topic config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It has an effect.
    Acts,
    /// It is stored and described, but has no effect.
    Stored,
    /// It has an effect, but is described only to requests that name it, so that no tool copies it to another topic.
    Internal,
}

const LEVEL_OF_TYPE: &str =
    "How hard the broker compresses where compression.type calls for this codec and the producer used another.";
const MAX: Option<&str> = Some("9223372036854775807");
const RECORD_LIMIT: &str = "max.decompressed.message.bytes";
const NOTE: Kind = Kind::Text(|_| Ok(()));
pub(super) const COMPRESSIONS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
pub(super) const TIMESTAMP_TYPES: &[&str] = &["CreateTime", "LogAppendTime"];

const fn row(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    synonyms: &'static [&'static str],
    status: Status,
    doc: &'static str,
) -> TopicSetting {
    TopicSetting { name, kind, default, synonyms, status, doc }
}

/// Every topic config, ordered by name.
#[rustfmt::skip]
pub const TABLE: &[TopicSetting] = &[
    row(loss::NAME, Kind::OffsetRanges, Some(""), &[],
        Status::Internal, "Offsets that the topic goes on without if they are damaged in every replica."),
    row("cleanup.policy", Kind::ListOf(&["compact", "delete"]), Some("delete"), &["log.cleanup.policy"],
        Status::Acts, "With `delete`, retention deletes old segments. With `compact`, only the newest record of each key is kept. An empty list keeps every record."),
    row("compression.gzip.level", Kind::IntOrMinusOne(between(1, 9)), Some("-1"), &["compression.gzip.level"],
        Status::Acts, LEVEL_OF_TYPE),
    row("compression.lz4.level", Kind::Int(between(1, 17)), Some("9"), &["compression.lz4.level"],
        Status::Stored, "How hard lz4 compresses. The broker always uses the fastest level."),
    row("compression.type", Kind::OneOf(COMPRESSIONS), Some("producer"), &["compression.type"],
        Status::Acts, "The codec of stored batches. The value `producer` keeps the producer's codec. Batches with another codec are compressed again."),
    row("compression.zstd.level", Kind::Int(between(-131_072, 22)), Some("3"), &["compression.zstd.level"],
        Status::Acts, LEVEL_OF_TYPE),
    row("delete.retention.ms", Kind::Long(at_least(0)), Some("86400000"), &["log.cleaner.delete.retention.ms"],
        Status::Acts, "How long tombstones are kept after the first compaction that reads them, in milliseconds."),
    row("errors.deadletterqueue.group.enable", Kind::Bool, Some("false"), &[],
        Status::Stored, "Whether share groups may use the topic for dead letters. Chronik has no dead-letter topics."),
    row("file.delete.delay.ms", Kind::Long(at_least(0)), Some("60000"), &["log.segment.delete.delay.ms"],
        Status::Stored, "How long a deleted file stays, in milliseconds."),
    row("flush.messages", Kind::Long(at_least(1)), MAX, &["log.flush.interval.messages"],
        Status::Stored, "Records between two flushes. Chronik flushes every acknowledged record in any case."),
    row("flush.ms", Kind::Long(at_least(0)), MAX, &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
        Status::Stored, "The time between two flushes, in milliseconds. Chronik flushes every acknowledged record in any case."),
    row("follower.replication.throttled.replicas", Kind::ThrottledReplicas, Some(""), &[],
        Status::Acts, "Followers that the throttles also slow when they have fallen out of sync."),
    row(import::CAUGHT_UP, NOTE, None, &[],
        Status::Internal, "A note of `chronik take-over`: when the copy last caught up with its source."),
    row(import::PROMOTED, NOTE, None, &[],
        Status::Internal, "A note of `chronik take-over` on the promotion of the topic."),
    row(import::SOURCE, Kind::Text(check_source), None, &[],
        Status::Internal, "The topic of another cluster whose records this topic imports. It is set only at creation. Deleting it promotes the topic."),
    row(import::STOPPED, NOTE, None, &[],
        Status::Internal, "A note of `chronik take-over`: why the copy of the topic has stopped."),
    row("index.interval.bytes", Kind::Int(at_least(0)), Some("4096"), &["log.index.interval.bytes"],
        Status::Acts, "Bytes of a log between two entries of its index."),
    row("internal.segment.bytes", Kind::Int(at_least(1)), None, &[],
        Status::Internal, "As segment.bytes, but without its least value: for tests."),
    row("leader.replication.throttled.replicas", Kind::ThrottledReplicas, Some(""), &[],
        Status::Acts, "Leaders whose followers the throttles also slow when they have fallen out of sync."),
    row("local.retention.bytes", Kind::Long(at_least(-2)), Some("-2"), &["log.local.retention.bytes"],
        Status::Acts, "Bytes of a tiered partition beyond which uploaded segments leave the brokers' disks. The value -2 means `retention.bytes`."),
    row("local.retention.ms", Kind::Long(at_least(-2)), Some("-2"), &["log.local.retention.ms"],
        Status::Acts, "The age at which uploaded segments of a tiered topic leave the brokers' disks, in milliseconds. The value -2 means `retention.ms`."),
    row("max.compaction.lag.ms", Kind::Long(at_least(1)), MAX, &["log.cleaner.max.compaction.lag.ms"],
        Status::Acts, "The longest time until a record is compacted, in milliseconds."),
    row(RECORD_LIMIT, Kind::Int(between(1, 2_147_483_639)), Some("2147483639"), &[RECORD_LIMIT],
        Status::Stored, "The largest record after decompression, in bytes. Chronik limits a whole batch to 256 MiB instead, and refuses a lower value."),
    row("max.message.bytes", Kind::Int(at_least(0)), Some("1048588"), &["message.max.bytes"],
        Status::Acts, "The largest record batch, in bytes, as it comes from the producer and as it is stored."),
    row("message.timestamp.after.max.ms", Kind::Long(at_least(0)), Some("3600000"),
        &["log.message.timestamp.after.max.ms"],
        Status::Acts, "How far a record's timestamp may lie after the broker's clock, in milliseconds."),
    row("message.timestamp.before.max.ms", Kind::Long(at_least(0)), MAX, &["log.message.timestamp.before.max.ms"],
        Status::Acts, "How far a record's timestamp may lie before the broker's clock, in milliseconds."),
    row("message.timestamp.type", Kind::OneOf(TIMESTAMP_TYPES), Some("CreateTime"),
        &["log.message.timestamp.type"],
        Status::Acts, "With `CreateTime`, a record keeps the producer's timestamp. With `LogAppendTime`, it gets the time of the append."),
    row("min.cleanable.dirty.ratio", Kind::Double(between(0.0, 1.0)), Some("0.5"), &["log.cleaner.min.cleanable.ratio"],
        Status::Acts, "The share of a log that must be new before it is compacted."),
    row("min.compaction.lag.ms", Kind::Long(at_least(0)), Some("0"), &["log.cleaner.min.compaction.lag.ms"],
        Status::Acts, "The shortest time until a record is compacted, in milliseconds."),
    row("min.insync.replicas", Kind::Int(at_least(1)), Some("1"), &["min.insync.replicas"],
        Status::Acts, "In-sync replicas that a write with acks=-1 needs. A topic with fewer replicas needs them all."),
    row("preallocate", Kind::Bool, Some("false"), &["log.preallocate"],
        Status::Stored, "Whether files are allocated ahead. Chronik always allocates ahead, in steps that follow the topic's rate."),
    row("remote.copy.lag.bytes", Kind::Long(at_least(-1)), Some("-1"), &["log.remote.copy.lag.bytes"],
        Status::Stored, "How many newer bytes a segment waits for before its upload. Chronik uploads a closed segment without a delay."),
    row("remote.copy.lag.ms", Kind::Long(at_least(-1)), Some("0"), &["log.remote.copy.lag.ms"],
        Status::Stored, "How long a segment waits before its upload, in milliseconds. Chronik uploads a closed segment without a delay."),
    row(COPY_DISABLE, Kind::Bool, Some("false"), &[],
        Status::Acts, "Stops the uploads of a tiered topic. Its records in the store stay readable. Local retention must then equal total retention."),
    row(DELETE_INHERITED, Kind::Bool, Some("false"), &[],
        Status::Acts, "Lets a restored topic, or a recovered or copied cluster, remove the objects of the clusters that wrote the topic before it. Set it only if those are gone. A copy does not inherit it. Kafka has no such config."),
    row(DELETE_ON_DISABLE, Kind::Bool, Some("false"), &[],
        Status::Acts, "Allows `remote.storage.enable` to be switched off, which deletes the records that are only in the store."),
    row(TIERED, Kind::Bool, Some("false"), &[],
        Status::Acts, "Uploads closed segments to the store. Every broker needs the same `remote-storage`, and the topic cannot be compacted."),
    row(PLACEMENT, Kind::Text(check_placement), Some(""), &[PLACEMENT],
        Status::Acts, "How many replicas each site has, the leaders' site first, as in east:3,west:2:async. If it is empty, replicas go to any brokers. Kafka has no such config."),
    row("retention.bytes", Kind::Long(ANY), Some("-1"), &["log.retention.bytes"],
        Status::Acts, "Bytes of a partition beyond which its oldest segments are deleted. A negative value means no limit."),
    row("retention.ms", Kind::Long(at_least(-1)), Some("604800000"),
        &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
        Status::Acts, "The age at which segments are deleted, in milliseconds. The value -1 means never."),
    row("segment.bytes", Kind::Int(at_least(1 << 20)), Some("1073741824"), &["log.segment.bytes"],
        Status::Acts, "The size at which the active segment is rolled, in bytes."),
    row("segment.index.bytes", Kind::Int(at_least(4)), Some("10485760"), &["log.index.size.max.bytes"],
        Status::Stored, "The largest index of a segment, in bytes."),
    row("segment.jitter.ms", Kind::Long(at_least(0)), Some("0"), &["log.roll.jitter.ms", "log.roll.jitter.hours"],
        Status::Acts, "Each segment is rolled up to this long before `segment.ms`, in milliseconds, so that partitions do not roll together."),
    row("segment.ms", Kind::Long(at_least(1)), Some("604800000"), &["log.roll.ms", "log.roll.hours"],
        Status::Acts, "The age at which the active segment is rolled, in milliseconds."),
    row("unclean.leader.election.enable", Kind::Bool, Some("false"), &["unclean.leader.election.enable"],
        Status::Acts, "Whether a replica that is not in sync may lead if no other can. Records that only other replicas had are then lost."),
];

pub(super) fn check_placement(text: &str) -> Result<(), String> {
    Placement::parse(text).map(drop)
}

/// An empty value would look like no source at all.
fn check_source(text: &str) -> Result<(), String> {
    if text.is_empty() { Err("it must name the source".to_owned()) } else { Ok(()) }
}

/// The configs that were set on a topic, by name.
pub(crate) type Overrides = BTreeMap<String, String>;

pub fn setting(name: &str) -> Option<&'static TopicSetting> {
    TABLE.iter().find(|setting| setting.name == name)
}

/// The default of a list-valued config, needed when a client adds or removes elements; `None` for other configs.
pub fn list_default(name: &str) -> Option<&'static str> {
    let mut lists = TABLE.iter().filter(|setting| setting.kind.config_type() == ConfigType::List);
    lists.find(|setting| setting.name == name || setting.synonyms.contains(&name))?.default
}

/// The controller reads stored values again for each entry of a request. Only lists of replicas need to be long.
pub(crate) fn check_length(name: &str, value: &str) -> Result<(), String> {
    const BYTES_MAX: usize = 1024;
    match value.len() > BYTES_MAX && !name.ends_with(".throttled.replicas") {
        true => Err(format!("The value of {name} has {} bytes, but at most {BYTES_MAX} are allowed", value.len())),
        false => Ok(()),
    }
}

/// Checks a config that a client sets. The error is a sentence for the client.
pub fn validate(name: &str, value: &str) -> Result<(), String> {
    let Some(setting) = setting(name) else {
        let offered = TABLE.iter().filter(|setting| setting.status != Status::Internal);
        let hint = suggest::hint(name, offered.map(|setting| setting.name));
        return Err(format!("Unknown topic config name: {name}{hint}"));
    };
    check_length(name, value)?;
    setting.kind.parse(name, value)?;
    // An operator who sets this limit relies on it, so it must not be stored without an effect.
    if name == RECORD_LIMIT && value.trim().parse().is_ok_and(|bytes: usize| bytes < 256 << 20) {
        return Err(format!("{name} cannot be lowered: {}", crate::broker::NO_RECORD_LIMIT));
    }
    Ok(())
}

/// Checks that a topic's configs, each of which is valid, agree. The error is a sentence for the client.
pub fn validate_together(overrides: &Overrides) -> Result<(), String> {
    let (min, max) = (number("min.compaction.lag.ms", overrides), number("max.compaction.lag.ms", overrides));
    if min > max {
        return Err(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
        ));
    }
    Ok(())
}

/// A topic's effective configs. Fields have the names of their configs, with `_` for `.`.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    /// Whether the topic takes only imports. Its log start then follows the source's, so it has no retention.
    pub is_importing: bool,
    /// Whether `cleanup.policy` contains `delete`, and the topic is not importing.
    pub is_deleted: bool,
    /// The compaction settings; `None` if the topic is not compacted.
    pub compaction: Option<CompactionConfig>,
    /// Whether the topic keeps the newest record of each key for ever.
    pub is_only_compacted: bool,
    /// The codec of stored batches, with its level; `None`: the producer's.
    pub compression_type: Option<Codec>,
    /// Number of log bytes between two index entries.
    pub index_interval_bytes: usize,
    /// Largest record batch, bytes.
    pub max_message_bytes: usize,
    /// How far a timestamp may be ahead of the broker's clock, in ms.
    pub message_timestamp_after_max_ms: i64,
    /// How far a timestamp may be behind the broker's clock, in ms.
    pub message_timestamp_before_max_ms: i64,
    /// Whether records are stamped with the append time (`message.timestamp.type`).
    pub is_log_append_time: bool,
    /// How long the state of an idle producer is kept, ms. This is a broker setting: Kafka has none for topics.
    pub producer_id_expiration_ms: i64,
    /// Minimum number of in-sync replicas for a write with acks=-1. A topic with fewer replicas needs all of them.
    pub min_insync_replicas: usize,
    /// Size of a partition beyond which its oldest segments are deleted, bytes; `None`: no limit.
    pub retention_bytes: Option<u64>,
    /// Age at which segments are deleted, ms; `None`: never.
    pub retention_ms: Option<i64>,
    /// The size at which the active segment is rolled, in bytes.
    pub segment_bytes: u64,
    /// The age at which the active segment is rolled, in milliseconds.
    pub segment_ms: i64,
    /// The most by which a segment is rolled before that age, in milliseconds.
    pub segment_jitter_ms: i64,
    /// `None` if the topic is not tiered.
    pub tiering: Option<Tiering>,
    /// `remote.log.delete.inherited`. It also applies after tiering was switched off.
    pub deletes_inherited: bool,
}

/// Computes a topic's effective configs by applying its overrides to the broker's defaults. An invalid override, for
/// instance from another version, is ignored.
pub fn effective(overrides: &Overrides, broker: &BrokerConfig) -> TopicConfig {
    let given = |name| match given(name, overrides) {
        Some(Value::Int(number)) => Some(number),
        _ => None,
    };
    let or = |name, default: i32| given(name).unwrap_or(default.into());
    let of_broker = |policy| broker.log_cleanup_policy.iter().any(|word| word == policy);
    let has = |policy| has_policy(policy, overrides).unwrap_or_else(|| of_broker(policy));
    let is_deleted = has("delete");
    let compaction = CompactionConfig {
        lag_min_ms: given("min.compaction.lag.ms").unwrap_or(broker.log_cleaner_min_compaction_lag_ms),
        lag_max_ms: given("max.compaction.lag.ms").unwrap_or(broker.log_cleaner_max_compaction_lag_ms),
        delete_retention_ms: given("delete.retention.ms").unwrap_or(broker.log_cleaner_delete_retention_ms),
        dirty_ratio_min: match self::given("min.cleanable.dirty.ratio", overrides) {
            Some(Value::Double(ratio)) => ratio,
            _ => broker.log_cleaner_min_cleanable_ratio,
        },
    };
    // The controller refuses both together, but a tiered topic may be undeleted under another default policy.
    let compaction = (has("compact") && !is_tiered(overrides)).then_some(compaction);
    // The active segment is not compacted, so it must be rolled before records reach the maximum compaction lag.
    let segment_ms_max = compaction.map_or(i64::MAX, |compaction| compaction.lag_max_ms);
    let word = |name, default: &str| match self::given(name, overrides) {
        Some(Value::Text(word)) => word,
        _ => default.to_owned(),
    };
    let level = |name, default: i32| i32::try_from(or(name, default)).ok();
    let compression_type = match word("compression.type", &broker.compression_type).as_str() {
        "uncompressed" => Some(Compression::None.into()),
        "gzip" => Some(Codec {
            compression: Compression::Gzip,
            level: level("compression.gzip.level", broker.compression_gzip_level).filter(|level| *level != -1),
        }),
        "snappy" => Some(Compression::Snappy.into()),
        "lz4" => Some(Compression::Lz4.into()),
        "zstd" => Some(Codec {
            compression: Compression::Zstd,
            level: level("compression.zstd.level", broker.compression_zstd_level),
        }),
        _ => None,
    };
    let retention_bytes =
        u64::try_from(given("retention.bytes").unwrap_or(broker.log_retention_bytes)).ok().filter(|_| is_deleted);
    let retention_ms =
        Some(given("retention.ms").unwrap_or(broker.retention_ms())).filter(|age_ms| *age_ms >= 0 && is_deleted);
    let is_importing = is_importing(overrides);
    TopicConfig {
        is_importing,
        is_deleted: is_deleted && !is_importing,
        compaction,
        is_only_compacted: compaction.is_some() && !is_deleted,
        compression_type,
        index_interval_bytes: given("index.interval.bytes").map_or(broker.log_index_interval_bytes, size),
        max_message_bytes: size(or("max.message.bytes", broker.message_max_bytes)),
        message_timestamp_after_max_ms: given("message.timestamp.after.max.ms")
            .unwrap_or(broker.log_message_timestamp_after_max_ms),
        message_timestamp_before_max_ms: given("message.timestamp.before.max.ms")
            .unwrap_or(broker.log_message_timestamp_before_max_ms),
        is_log_append_time: word("message.timestamp.type", &broker.log_message_timestamp_type) == "LogAppendTime",
        producer_id_expiration_ms: broker.producer_id_expiration_ms,
        min_insync_replicas: size(or("min.insync.replicas", broker.min_insync_replicas)),
        retention_bytes: retention_bytes.filter(|_| !is_importing),
        retention_ms: retention_ms.filter(|_| !is_importing),
        segment_bytes: given("internal.segment.bytes")
            .unwrap_or_else(|| or("segment.bytes", broker.log_segment_bytes))
            .unsigned_abs(),
        segment_ms: given("segment.ms").unwrap_or(broker.roll_ms()).min(segment_ms_max),
        segment_jitter_ms: given("segment.jitter.ms").unwrap_or(broker.roll_jitter_ms()),
        tiering: is_tiered(overrides).then(|| Tiering::of(overrides, broker, retention_ms, retention_bytes)),
        deletes_inherited: deletes_inherited(overrides),
    }
}

impl Default for TopicConfig {
    fn default() -> TopicConfig {
        effective(&Overrides::new(), &BrokerConfig::default())
    }
}

pub fn is_importing(overrides: &Overrides) -> bool {
    overrides.contains_key(import::SOURCE)
}

/// Does the topic's own `cleanup.policy` include this policy? `None` if the topic does not set it.
fn has_policy(policy: &str, overrides: &Overrides) -> Option<bool> {
    match given("cleanup.policy", overrides)? {
        Value::List(words) => Some(words.iter().any(|word| word == policy)),
        _ => None,
    }
}

/// The override of a config, if there is a valid one.
fn given(name: &str, overrides: &Overrides) -> Option<Value> {
    let text = overrides.get(name)?;
    validate(name, text).and_then(|()| setting(name).map_or(Err(String::new()), |s| s.kind.parse(name, text))).ok()
}

/// Returns the value of a numeric config: the topic's override, or else Kafka's default.
fn number(name: &str, overrides: &Overrides) -> i64 {
    let default = || setting(name).and_then(|setting| setting.default?.parse().ok());
    match given(name, overrides) {
        Some(Value::Int(number)) => number,
        _ => default().expect("asked for numbers with a default only"),
    }
}

fn size(number: i64) -> usize {
    usize::try_from(number).expect("the kind has excluded negative sizes")
}

#[cfg(test)]
mod tests;
