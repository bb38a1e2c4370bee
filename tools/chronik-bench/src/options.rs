//! The command line: every flag and its default.
//!
//! Invariants: options that pass [`Options::check`] can be run. Each setting is applied or refused, never ignored.
//! Not here: the syntax of single values (`values`), which flags can be combined (`check`), how the command line, a
//!   workload and librdkafka's properties become one set of options (`parse`), the examples of `--help` (`help`).
//! Why a later flag overrides an earlier one: a sweep runs the same command line with the swept flag added at the end.

mod check;
mod choices;
mod command_config;
mod help;
mod parse;
pub(crate) mod properties;
mod study;
mod target;
pub(crate) mod values;
mod warnings;
pub(crate) mod workload;

use std::time::Duration;

pub(crate) use choices::{ClientKind, Compression, Mode, Partitioner};
use clap::{ArgAction, Parser};
use command_config::CommandConfig;
use help::{ABOUT, EXAMPLES, LONG_ABOUT};
use serde::Serialize;
pub(crate) use study::SweepAndOutputFlags;
use target::TargetConfig;
pub(crate) use target::{TARGETS_MAX, Target};
pub(crate) use values::{Acks, Pair, Rate, SizeRange, Sweep};

use crate::payload::PayloadFile;

pub(crate) const TOPIC_DEFAULT: &str = "chronik-bench";
/// Number of partitions of a new topic if `--partitions` is not given.
pub(crate) const PARTITIONS_DEFAULT: i32 = 4;
/// Number of outstanding records in a closed loop if `--concurrency` is not given.
pub(crate) const CONCURRENCY_DEFAULT: u64 = 128;
/// Default of `--warm-up`, except in consume mode, which has no warm-up.
const WARM_UP_DEFAULT: Duration = Duration::from_secs(2);
/// The default of `--warm-up` with `--workload`. It is longer because a workload usually has many new partitions, whose
/// first writes are slow.
const WORKLOAD_WARM_UP_DEFAULT: Duration = Duration::from_secs(5);
/// Java's default of `batch.size`.
pub(crate) const JAVA_BATCH_BYTES: u64 = 16 << 10;
/// Java's default of `max.in.flight.requests.per.connection`.
pub(crate) const JAVA_IN_FLIGHT: u32 = 5;
/// Java's default of `auto.commit.interval.ms`.
const COMMIT_INTERVAL_DEFAULT: Duration = Duration::from_secs(5);

/// One run's settings, as typed and checked.
#[derive(Clone, Debug, Parser, Serialize)]
#[command(name = "chronik-bench", version = program::version::text(), about = ABOUT, long_about = LONG_ABOUT, after_long_help = EXAMPLES)]
#[command(args_override_self = true, max_term_width = 120)]
pub(crate) struct Options {
    /// Brokers [default: bootstrap.servers of --command-config, or localhost:9092]
    #[arg(
        short,
        long = "bootstrap-server",
        value_name = "HOST:PORT,..",
        default_value = "",
        hide_default_value = true
    )]
    pub bootstrap_servers: String,
    /// The same as --bootstrap-server
    #[arg(long = "bootstrap-servers", value_name = "HOST:PORT,..", overrides_with = "bootstrap_servers")]
    #[serde(skip)]
    pub servers_alias: Option<String>,
    /// Instead of -b: a named broker or cluster (repeatable); the targets are measured in turns
    #[arg(long = "target", value_name = "NAME=HOST:PORT,..", action = ArgAction::Append)]
    #[arg(conflicts_with_all = ["bootstrap_servers", "servers_alias"])]
    #[serde(skip)]
    pub targets: Vec<Target>,
    /// The --command-config of one target, which replaces the common one (repeatable)
    #[arg(long = "target-config", value_name = "NAME=FILE", action = ArgAction::Append, requires = "targets")]
    #[serde(skip)]
    pub target_configs: Vec<TargetConfig>,
    /// TLS and SASL: a properties file as for Kafka's tools or for librdkafka; of its other settings, only bootstrap.servers counts
    #[arg(long, value_name = "FILE")]
    #[serde(rename = "security", skip_serializing_if = "Option::is_none")]
    pub command_config: Option<CommandConfig>,
    /// Brokers and login of a profile of `chronik`. No profile applies unless it is named here
    #[arg(long, value_name = "NAME", value_parser = kafka_client::profiles::read, conflicts_with = "command_config")]
    #[serde(skip)]
    pub profile: Option<kafka_client::Settings>,

    /// A built-in workload, or a TOML file whose keys are flags. Flags override it
    #[arg(long, value_name = "NAME|FILE", long_help = workload::help_text(), help_heading = "What to run")]
    pub workload: Option<String>,
    /// Print a built-in workload, as a start for a file of your own
    #[arg(long, value_name = "NAME", value_parser = workload::built_in_toml, exclusive = true, help_heading = "What to run")]
    #[serde(skip)]
    pub print_workload: Option<&'static str>,
    /// The names of the workload's settings that were dropped, because flags on the command line contradict them or
    /// make them ineffective.
    #[arg(skip)]
    #[serde(rename = "left_out", skip_serializing_if = "Vec::is_empty")]
    pub dropped_workload_settings: Vec<String>,
    /// What to do
    #[arg(long, value_enum, default_value = "produce", help_heading = "What to run")]
    pub mode: Mode,
    /// Client to use; results of `raw` are marked as such, because real clients do not reach them
    #[arg(long, value_enum, default_value = "librdkafka", help_heading = "What to run")]
    pub client: ClientKind,
    /// Measured time (30s, 500ms, 2m)
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s", help_heading = "What to run")]
    #[arg(default_value_if("max_p99", clap::builder::ArgPredicate::IsPresent, "10s"))]
    #[serde(rename = "duration_s", serialize_with = "values::seconds")]
    pub duration: Duration,
    /// Stop after this many measured records instead of after a time. Producers then give up if no broker answers for
    /// twice --timeout and 10 s more
    #[arg(long, value_name = "COUNT", help_heading = "What to run")]
    pub records: Option<u64>,
    /// Unmeasured time at the start [default: 2s; a workload: 5s; consume: 0s]
    #[arg(long, value_name = "TIME", value_parser = values::duration, help_heading = "What to run")]
    #[serde(rename = "warm_up_s", serialize_with = "values::optional_seconds")]
    pub warm_up: Option<Duration>,
    /// Closed loop: records or commits outstanding; each answer triggers the next. For rebalance: members of the group
    /// [default: 128]
    #[arg(long, value_name = "RECORDS", conflicts_with = "rate", help_heading = "What to run")]
    pub concurrency: Option<u64>,
    /// Open loop: send so many records per second (or bytes of values: 10MB/s) on a fixed schedule, however fast the broker answers
    #[arg(long, value_name = "RECORDS/S", help_heading = "What to run")]
    pub rate: Option<Rate>,
    /// Client threads, each with its own producer (or consumer, or raw connections)
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=256), help_heading = "What to run")]
    pub threads: u32,
    /// Producers, each with its own connections; they share the threads and the load [default: one for each thread]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=10_000), help_heading = "What to run")]
    pub producers: Option<u32>,
    /// After the run, read everything back and check that every acknowledged record is at its offset, once and in order
    #[arg(long, help_heading = "What to run")]
    pub audit: bool,

    /// Topic; created if missing. A workload without this flag uses a temporary topic, and deletes it
    #[arg(long, default_value = TOPIC_DEFAULT, help_heading = "Topic")]
    pub topic: String,
    /// Whether each run adds a random suffix to the topic's name, and deletes that topic.
    #[arg(skip)]
    pub temporary_topic: bool,
    /// Number of topics, named TOPIC-0, TOPIC-1 and so on; the producers divide them as far as that is even
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000), help_heading = "Topic")]
    pub topics: u32,
    /// Partitions of each topic; an existing topic must have exactly this many [default: 4 when created]
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..=100_000), help_heading = "Topic")]
    pub partitions: Option<i32>,
    /// Replicas of each partition, which an existing topic must have; -1 leaves it to the broker
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true, default_value_t = -1, help_heading = "Topic")]
    pub replication_factor: i16,
    /// A config of the topic, e.g. min.insync.replicas=2; an existing topic must have it (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = values::topic_config, action = ArgAction::Append, help_heading = "Topic")]
    pub topic_config: Vec<Pair>,
    /// Delete the topic after the run; asks first if the topic exists already
    #[arg(long, help_heading = "Topic")]
    pub delete_topic: bool,
    /// Do not ask before --delete-topic deletes a topic that exists already
    #[arg(long, requires = "delete_topic", help_heading = "Topic")]
    #[serde(skip)]
    pub yes: bool,

    /// Bytes of each value: 256, 4KiB, or a range 100-1000 (uniform)
    #[arg(long, value_name = "BYTES", default_value = "256", help_heading = "Records and batches")]
    pub message_size: SizeRange,
    /// Values that LZ4 and zstd shrink about so many times; 1 is random bytes [default: text like that of logs]
    #[arg(long, value_name = "RATIO", value_parser = values::number_within(1.0..=50.0), help_heading = "Records and batches")]
    pub compressibility: Option<f64>,
    /// Your own values: a text file with one on each line, or a folder with one in each file. With --audit or --mode
    /// end-to-end, 28 binary bytes that identify the record go before each
    #[arg(long, value_name = "PATH", conflicts_with_all = ["message_size", "compressibility"], help_heading = "Records and batches")]
    pub payload_file: Option<PayloadFile>,
    /// Give each record one of so many keys, which chooses its partition as in Java [default: no keys]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..=1 << 40), help_heading = "Records and batches")]
    pub keys: Option<u64>,
    /// The exponent of Zipf's law: 0 is even, and with 1 the first key is n times as frequent as the n-th
    #[arg(long, value_name = "EXPONENT", default_value_t = 0.0, value_parser = values::number_within(0.0..=5.0), help_heading = "Records and batches")]
    pub key_skew: f64,
    /// The partition of a record without a key
    #[arg(long, value_enum, default_value = "round-robin", help_heading = "Records and batches")]
    pub partitioner: Partitioner,
    /// Acknowledgements to wait for: all (= -1, all in-sync replicas), 1 (the leader) or 0 (none)
    #[arg(long, default_value = "all", allow_negative_numbers = true, help_heading = "Records and batches")]
    pub acks: Acks,
    /// How long a producer waits for a batch to fill; Kafka's clients wait 5 ms by default
    #[arg(long, value_name = "MS", default_value_t = 0.0, value_parser = values::milliseconds, help_heading = "Records and batches")]
    pub linger_ms: f64,
    /// Largest batch, before compression [default: librdkafka: 1000000; java-like: 16KiB]
    #[arg(long, value_name = "BYTES", value_parser = units::parse_size, help_heading = "Records and batches")]
    pub batch_bytes: Option<u64>,
    /// Compression by the producers
    #[arg(long, value_enum, default_value = "none", help_heading = "Records and batches")]
    pub compression: Compression,
    /// Idempotent producer: retries write no duplicate and keep the order
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", action = ArgAction::Set, help_heading = "Records and batches")]
    pub idempotence: bool,
    /// Requests in flight per connection [default: raw: limited only by --concurrency; librdkafka: its own; java-like: 5]
    #[arg(long, value_name = "REQUESTS", value_parser = clap::value_parser!(u32).range(1..=1_000_000), help_heading = "Records and batches")]
    pub in_flight: Option<u32>,
    /// How long a record may wait for its acknowledgement before it counts as failed
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s", help_heading = "Records and batches")]
    #[serde(rename = "timeout_s", serialize_with = "values::seconds")]
    pub timeout: Duration,
    /// Any other setting of librdkafka's producers or consumers (repeatable)
    #[arg(long, value_name = "NAME=VALUE", action = ArgAction::Append, help_heading = "Records and batches")]
    pub property: Vec<Pair>,
    /// Seed of the values and keys
    #[arg(long, default_value_t = 1, help_heading = "Records and batches")]
    pub seed: u64,

    /// End-to-end: consumer groups, each of which reads every record and commits [default: consumers without a group].
    /// Commit: groups that commit in turn, with one member each [default: as many as commits are outstanding]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..=1_000_000), help_heading = "Consumers")]
    pub groups: Option<u64>,
    /// Members of each group, and readers of a backlog; each has a thread
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000), help_heading = "Consumers")]
    pub consumers: u32,
    /// How often a member commits, without waiting for the answer; 0 is after every poll [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = values::duration, help_heading = "Consumers")]
    #[serde(rename = "commit_interval_s", serialize_with = "values::optional_seconds")]
    pub commit_interval: Option<Duration>,
    /// Fetch with sessions, which librdkafka cannot [default: true for java-like]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Consumers")]
    pub fetch_sessions: Option<bool>,
    /// First write so many bytes of values. Further consumers read them in the measured time, while the load goes on
    #[arg(long, value_name = "BYTES", value_parser = units::parse_size, help_heading = "Consumers")]
    #[serde(rename = "backlog_bytes")]
    pub backlog: Option<u64>,

    /// Connections to each broker, per thread
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000), help_heading = "Raw client")]
    pub connections: u32,
    /// Records in each batch; 1 = single records
    #[arg(long, value_name = "RECORDS", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000_000), help_heading = "Raw client")]
    pub batch_records: u32,
    /// Partitions in each request, one batch for each
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100_000), help_heading = "Raw client")]
    pub partitions_per_request: u32,
    /// After each produce request, send an empty one (ApiVersions) on the same connection, and report the difference
    #[arg(long, help_heading = "Raw client")]
    pub probe: bool,

    #[command(flatten)]
    #[serde(skip)]
    pub study: SweepAndOutputFlags,
    /// Print no progress line
    #[arg(long, help_heading = "Output")]
    #[serde(skip)]
    pub quiet: bool,
}

impl Options {
    /// Returns `--rate` in records per second, or `None` if the run has no fixed rate (a closed loop).
    pub(crate) fn rate(&self) -> Option<f64> {
        self.rate.map(|rate| match rate {
            Rate::Records(records) => records,
            Rate::Bytes(bytes) => bytes as f64 / self.mean_value_bytes(),
        })
    }

    pub(crate) fn mean_value_bytes(&self) -> f64 {
        match &self.payload_file {
            Some(file) => file.mean_value_bytes(self.carries_identity()),
            None => f64::from(self.message_size.min + self.message_size.max) / 2.0,
        }
    }

    pub(crate) fn topic_names(&self) -> Vec<String> {
        match self.topics {
            1 => vec![self.topic.clone()],
            topics => (0..topics).map(|number| format!("{}-{number}", self.topic)).collect(),
        }
    }

    pub(crate) fn produces(&self) -> bool {
        matches!(self.mode, Mode::Produce | Mode::EndToEnd)
    }

    /// Whether the measured load has consumers. The consumer of an audit does not count.
    pub(crate) fn consumes(&self) -> bool {
        matches!(self.mode, Mode::Consume | Mode::EndToEnd) || self.backlog.is_some()
    }

    pub(crate) fn has_consuming_groups(&self) -> bool {
        self.mode == Mode::EndToEnd && self.groups.is_some()
    }

    pub(crate) fn producers(&self) -> u32 {
        self.producers.unwrap_or(self.threads)
    }

    pub(crate) fn commit_interval(&self) -> Duration {
        self.commit_interval.unwrap_or(COMMIT_INTERVAL_DEFAULT)
    }

    pub(crate) fn fetch_sessions(&self) -> bool {
        self.fetch_sessions.unwrap_or(self.client == ClientKind::JavaLike)
    }

    /// Returns the TLS and SASL settings that every connection uses.
    pub(crate) fn login(&self) -> kafka_client::Settings {
        self.command_config.clone().map(|config| config.0).unwrap_or_default()
    }

    /// Whether each record's value begins with a header (`Identity`) that identifies the record and has its due time.
    /// The audit and end-to-end latencies need that header.
    pub(crate) fn carries_identity(&self) -> bool {
        self.audit || self.mode == Mode::EndToEnd
    }

    /// Maximum number of outstanding records in a closed loop. For a raw client with `--in-flight` but no
    /// `--concurrency`, this is the number of records needed to fill all connections to one broker.
    pub(crate) fn concurrency(&self) -> u64 {
        match (self.concurrency, self.client, self.in_flight) {
            (Some(records), _, _) => records,
            (None, ClientKind::Raw, Some(requests)) => {
                let windows = u64::from(self.threads) * u64::from(self.connections) * u64::from(requests);
                windows * self.records_per_request()
            }
            (None, _, _) => CONCURRENCY_DEFAULT,
        }
    }

    /// Number of groups that commit offsets.
    pub(crate) fn groups(&self) -> u64 {
        self.groups.unwrap_or_else(|| self.concurrency())
    }

    /// Number of records in one request of the raw client.
    pub(crate) fn records_per_request(&self) -> u64 {
        u64::from(self.batch_records) * u64::from(self.partitions_per_request)
    }

    /// Returns how many records of a run with a fixed rate may still be unanswered when the measured time ends, even
    /// with an infinitely fast broker: those of one request, and those that wait in the producer's batches for
    /// `--linger-ms`.
    pub(crate) fn records_in_transit(&self) -> u64 {
        // The linger time is capped at a quarter of the run. Otherwise, with a long linger, nearly all records would
        // count as in transit, and the run would seem to reach any rate.
        let linger_s = (self.linger_ms / 1e3).min(self.duration.as_secs_f64() / 4.0);
        let lingering = self.rate().unwrap_or(0.0) * linger_s;
        self.records_per_request().saturating_add(lingering as u64)
    }

    pub(crate) fn warm_up(&self) -> Duration {
        self.warm_up.unwrap_or(match self.mode {
            Mode::Consume => Duration::ZERO,
            _ if self.workload.is_some() => WORKLOAD_WARM_UP_DEFAULT,
            _ => WARM_UP_DEFAULT,
        })
    }
}

#[cfg(test)]
pub(crate) mod tests;
