//! The command line: every flag, its default, and which flags can be combined.
//!
//! Owns: parsing, and checks across flags.
//! Invariants: options that pass [`Options::check`] can be run; a flag that would have no effect is refused, never
//!   ignored.
//! Not here: the syntax of single values (`values`), the examples of `--help` (`help`).
//! Why a later flag overrides an earlier one: a sweep runs the same command line with the swept flag added at the end.

mod command_config;
mod help;
mod study;
mod target;
pub(crate) mod values;

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::{ArgAction, Parser, ValueEnum};
use command_config::CommandConfig;
pub(crate) use help::SUMMARY;
use help::{ABOUT, EXAMPLES, LONG_ABOUT};
use serde::Serialize;
pub(crate) use study::Study;
pub(crate) use target::{TARGETS_MAX, Target};
pub(crate) use values::{Acks, Pair, SizeRange, Sweep};

const SERVER_DEFAULT: &str = "localhost:9092";
/// Number of partitions of a new topic if `--partitions` is not given.
pub(crate) const PARTITIONS_DEFAULT: i32 = 4;
/// Number of outstanding records in a closed loop if `--concurrency` is not given.
pub(crate) const CONCURRENCY_DEFAULT: u64 = 128;
/// Default of `--warm-up`, except in consume mode, which has no warm-up.
const WARM_UP_DEFAULT: Duration = Duration::from_secs(2);
/// Largest record batch that the raw client builds.
const RAW_BATCH_BYTES_MAX: u64 = 64 << 20;

/// What a run does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Mode {
    /// Send records and await their acknowledgements.
    Produce,
    /// Read the topic from its start to its current end.
    Consume,
    /// Send records and read them at once; latency until received.
    EndToEnd,
    /// Commit offsets of consumer groups; each commit has one offset for each partition.
    Commit,
    /// Rebalance a consumer group; latency from the last member's join until every member has its assignment.
    Rebalance,
}

/// The client that talks to the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ClientKind {
    /// The library behind most languages' clients; uses as much CPU as real clients do.
    Librdkafka,
    /// Batches encoded once and sent over bare sockets; uses almost no CPU.
    Raw,
}

/// Compression of record batches; librdkafka only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Compression {
    /// No compression.
    None,
    /// gzip.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Compression {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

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
    /// TLS and SASL: a properties file as for Kafka's tools or for librdkafka; of its other settings, only bootstrap.servers counts
    #[arg(long, value_name = "FILE")]
    #[serde(rename = "security", skip_serializing_if = "Option::is_none")]
    pub command_config: Option<CommandConfig>,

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
    /// Stop after this many measured records instead of after a time
    #[arg(long, value_name = "COUNT", help_heading = "What to run")]
    pub records: Option<u64>,
    /// Unmeasured time at the start [default: 2s; consume: 0s]
    #[arg(long, value_name = "TIME", value_parser = values::duration, help_heading = "What to run")]
    #[serde(rename = "warm_up_s", serialize_with = "values::optional_seconds")]
    pub warm_up: Option<Duration>,
    /// Closed loop: records or commits outstanding; each answer triggers the next. For rebalance: members of the group
    /// [default: 128]
    #[arg(long, value_name = "RECORDS", conflicts_with = "rate", help_heading = "What to run")]
    pub concurrency: Option<u64>,
    /// Groups that commit offsets in turn, with one member each [default: as many as commits are outstanding]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..=1_000_000), help_heading = "What to run")]
    pub groups: Option<u64>,
    /// Open loop: send this many records per second on a fixed schedule, however fast the broker answers
    #[arg(long, value_name = "RECORDS/S", value_parser = values::rate, help_heading = "What to run")]
    pub rate: Option<f64>,
    /// Client threads, each with its own producer (or consumer, or raw connections)
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=256), help_heading = "What to run")]
    pub threads: u32,
    /// After the run, read everything back and check that every acknowledged record is at its offset, once and in order
    #[arg(long, help_heading = "What to run")]
    pub audit: bool,

    /// Topic; created if missing
    #[arg(long, default_value = "chronik-bench", help_heading = "Topic")]
    pub topic: String,
    /// Number of partitions; an existing topic must have exactly this many [default: 4 when created]
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..=100_000), help_heading = "Topic")]
    pub partitions: Option<i32>,
    /// Replicas of each partition; -1 leaves it to the broker
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true, default_value_t = -1, help_heading = "Topic")]
    pub replication_factor: i16,
    /// Topic configuration used on creation, e.g. min.insync.replicas=2 (repeatable)
    #[arg(long, value_name = "NAME=VALUE", action = ArgAction::Append, help_heading = "Topic")]
    pub topic_config: Vec<Pair>,
    /// Delete the topic after the run
    #[arg(long, help_heading = "Topic")]
    pub delete_topic: bool,

    /// Bytes of each value: 256, 4KiB, or a range 100-1000 (uniform)
    #[arg(long, value_name = "BYTES", default_value = "256", help_heading = "Records and batches")]
    pub message_size: SizeRange,
    /// Acknowledgements to wait for: all (= -1, all in-sync replicas), 1 (the leader) or 0 (none)
    #[arg(long, default_value = "all", allow_negative_numbers = true, help_heading = "Records and batches")]
    pub acks: Acks,
    /// How long librdkafka waits for a batch to fill
    #[arg(long, value_name = "MS", default_value_t = 0.0, help_heading = "Records and batches")]
    pub linger_ms: f64,
    /// Largest batch that librdkafka builds [default: its own, 1000000]
    #[arg(long, value_name = "BYTES", value_parser = values::bytes, help_heading = "Records and batches")]
    pub batch_bytes: Option<u64>,
    /// Compression by librdkafka
    #[arg(long, value_enum, default_value = "none", help_heading = "Records and batches")]
    pub compression: Compression,
    /// Idempotent producer: retries write no duplicate and keep the order
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", action = ArgAction::Set, help_heading = "Records and batches")]
    pub idempotence: bool,
    /// Requests in flight per connection [default: raw: limited only by --concurrency; librdkafka: its own]
    #[arg(long, value_name = "REQUESTS", value_parser = clap::value_parser!(u32).range(1..=1_000_000), help_heading = "Records and batches")]
    pub in_flight: Option<u32>,
    /// How long a record may wait for its acknowledgement before it counts as failed
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s", help_heading = "Records and batches")]
    #[serde(rename = "timeout_s", serialize_with = "values::seconds")]
    pub timeout: Duration,
    /// Any other librdkafka setting (repeatable)
    #[arg(long, value_name = "NAME=VALUE", action = ArgAction::Append, help_heading = "Records and batches")]
    pub property: Vec<Pair>,
    /// Seed of the values' contents
    #[arg(long, default_value_t = 1, help_heading = "Records and batches")]
    pub seed: u64,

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
    pub study: Study,
    /// Print no progress line
    #[arg(long, help_heading = "Output")]
    #[serde(skip)]
    pub quiet: bool,
}

impl Options {
    /// Parses a whole command line, with the program's name. A later flag overrides an earlier one.
    pub(crate) fn from_arguments(arguments: &[String]) -> Result<Self> {
        Ok(Self::try_parse_from(arguments)?.with_servers())
    }

    /// The records per second of an open loop.
    pub(crate) fn rate(&self) -> Option<f64> {
        self.rate
    }

    pub(crate) fn topic_names(&self) -> Vec<String> {
        vec![self.topic.clone()]
    }

    /// Checks that the options are valid and compatible with each other. If not, the error explains why.
    pub(crate) fn check(&self) -> Result<()> {
        target::check(&self.targets)?;
        ensure!(self.concurrency != Some(0), "--concurrency must be at least 1");
        ensure!(self.records != Some(0), "--records must be at least 1");
        ensure!(self.linger_ms >= 0.0 && self.linger_ms <= 900_000.0, "--linger-ms must be between 0 and 900000");
        ensure!(!self.topic.is_empty() && self.topic.len() <= 249, "--topic must have 1 to 249 characters");
        ensure!(self.timeout.as_secs_f64() * 1e3 > self.linger_ms, "--timeout must be longer than --linger-ms");
        if self.carries_identity() {
            let least = crate::payload::IDENTITY_BYTES as u32;
            ensure!(
                self.message_size.min >= least,
                "--audit and --mode end-to-end mark every record: --message-size must be at least {least}"
            );
        }
        if self.audit {
            ensure!(self.mode != Mode::Consume, "--audit needs a run that produces");
            ensure!(self.acks != Acks::None, "--audit needs acknowledgements: --acks all or 1");
        }
        ensure!(!self.idempotence || self.acks == Acks::All, "--idempotence needs --acks all");
        match self.mode {
            Mode::Consume => self.check_consume()?,
            Mode::EndToEnd => {
                ensure!(self.client == ClientKind::Librdkafka, "--mode end-to-end needs --client librdkafka");
                ensure!(self.acks != Acks::None, "--mode end-to-end needs acknowledgements: --acks all or 1");
            }
            Mode::Commit | Mode::Rebalance => self.check_groups()?,
            Mode::Produce => {}
        }
        ensure!(self.groups.is_none() || self.mode == Mode::Commit, "--groups is for --mode commit");
        match self.client {
            ClientKind::Raw => self.check_raw(),
            ClientKind::Librdkafka => self.check_librdkafka(),
        }
    }

    fn check_consume(&self) -> Result<()> {
        ensure!(self.client == ClientKind::Librdkafka, "--mode consume needs --client librdkafka");
        ensure!(
            self.concurrency.is_none() && self.rate.is_none(),
            "--mode consume has neither --concurrency nor --rate"
        );
        Ok(())
    }

    fn check_groups(&self) -> Result<()> {
        ensure!(self.client == ClientKind::Raw, "--mode commit and --mode rebalance need --client raw");
        ensure!(self.rate.is_none(), "--mode commit and --mode rebalance have no --rate");
        let is_plain = self.threads == 1 && self.connections == 1 && self.in_flight.is_none() && !self.probe;
        ensure!(
            is_plain && self.records_per_request() == 1 && !self.audit,
            "--mode commit and --mode rebalance send no records, and have a connection for each of --concurrency"
        );
        ensure!(
            self.mode == Mode::Commit || self.concurrency() > 1,
            "--mode rebalance needs two members at least: --concurrency 2"
        );
        Ok(())
    }

    fn check_raw(&self) -> Result<()> {
        ensure!(self.compression == Compression::None, "--client raw sends its batches as they are: no --compression");
        ensure!(!self.idempotence, "--client raw has no producer id: no --idempotence");
        ensure!(self.linger_ms == 0.0, "--client raw does not wait for batches to fill: no --linger-ms");
        ensure!(self.batch_bytes.is_none(), "--client raw: say --batch-records instead of --batch-bytes");
        ensure!(self.property.is_empty(), "--property is for --client librdkafka");
        let batch_bytes = u64::from(self.batch_records) * (u64::from(self.message_size.max) + 20);
        ensure!(
            batch_bytes <= RAW_BATCH_BYTES_MAX,
            "a batch of {batch_bytes} bytes is more than {RAW_BATCH_BYTES_MAX}"
        );
        if self.probe {
            let one = self.rate.is_none() && self.concurrency() == 1 && self.connections == 1 && self.threads == 1;
            ensure!(one, "--probe needs --concurrency 1, one connection and one thread");
            ensure!(self.acks != Acks::None, "--probe needs acknowledgements: --acks all or 1");
        }
        Ok(())
    }

    fn check_librdkafka(&self) -> Result<()> {
        let raw_only = [
            (self.connections != 1, "connections"),
            (self.batch_records != 1, "batch-records"),
            (self.partitions_per_request != 1, "partitions-per-request"),
            (self.probe, "probe"),
        ];
        for (given, flag) in raw_only {
            if given {
                bail!("--{flag} is for --client raw");
            }
        }
        Ok(())
    }

    /// Takes the brokers from a flag, or else from `--command-config`, or else the default.
    pub(crate) fn with_servers(mut self) -> Self {
        self.bootstrap_servers = self.servers_alias.take().unwrap_or(self.bootstrap_servers);
        if self.bootstrap_servers.is_empty() && self.targets.is_empty() {
            let in_file = self.login().bootstrap_servers().join(",");
            self.bootstrap_servers = if in_file.is_empty() { SERVER_DEFAULT.to_owned() } else { in_file };
        }
        self
    }

    /// How every connection is secured.
    pub(crate) fn login(&self) -> kafka_client::Settings {
        self.command_config.clone().map(|config| config.0).unwrap_or_default()
    }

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

    pub(crate) fn warm_up(&self) -> Duration {
        let default = if self.mode == Mode::Consume { Duration::ZERO } else { WARM_UP_DEFAULT };
        self.warm_up.unwrap_or(default)
    }
}

#[cfg(test)]
mod tests;
