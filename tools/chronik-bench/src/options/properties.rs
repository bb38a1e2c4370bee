//! What each `--property` of librdkafka does in a run.
//!
//! Why: librdkafka accepts a consumer's setting for a producer and ignores it. And a property that changed what a flag
//!   says would make the report untrue, so it is read as that flag.

use anyhow::{Result, anyhow, bail, ensure};
use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;

use super::{Options, Pair};

/// Which clients a librdkafka property applies to, or how else a run treats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PropertyRole {
    /// The property is an alias of the flag with this name.
    Flag(&'static str),
    Producers,
    Consumers,
    GroupMembers,
    AllClients,
    /// The property is not allowed, for the reason given.
    Refused(&'static str),
}

pub(crate) fn role(name: &str) -> PropertyRole {
    // librdkafka accepts a topic's settings with this prefix too.
    match name.strip_prefix("topic.").unwrap_or(name) {
        "acks" | "request.required.acks" => PropertyRole::Flag("acks"),
        "linger.ms" | "queue.buffering.max.ms" => PropertyRole::Flag("linger-ms"),
        "batch.size" => PropertyRole::Flag("batch-bytes"),
        "compression.codec" | "compression.type" => PropertyRole::Flag("compression"),
        "enable.idempotence" => PropertyRole::Flag("idempotence"),
        "max.in.flight" | "max.in.flight.requests.per.connection" => PropertyRole::Flag("in-flight"),
        "message.timeout.ms" | "delivery.timeout.ms" => PropertyRole::Flag("timeout"),
        "auto.commit.interval.ms" => PropertyRole::Flag("commit-interval"),
        "bootstrap.servers" | "metadata.broker.list" => PropertyRole::Refused("give --bootstrap-server"),
        "partitioner" | "sticky.partitioning.linger.ms" => PropertyRole::Refused("give --keys or --partitioner"),
        "transactional.id" | "transaction.timeout.ms" => PropertyRole::Refused("the producers use no transactions"),
        "enable.auto.commit" | "auto.commit.enable" | "enable.auto.offset.store" => {
            PropertyRole::Refused("give --groups and --commit-interval")
        }
        "group.instance.id" => PropertyRole::Refused("members with the same id would fence each other"),
        "statistics.interval.ms" | "delivery.report.only.error" | "enable.partition.eof" => {
            PropertyRole::Refused("the measurement depends on its own value")
        }
        "retries" | "message.send.max.retries" | "batch.num.messages" | "compression.level" => PropertyRole::Producers,
        "request.timeout.ms" | "queuing.strategy" | "enable.gapless.guarantee" => PropertyRole::Producers,
        "max.partition.fetch.bytes" | "isolation.level" | "check.crcs" | "auto.offset.reset" => PropertyRole::Consumers,
        "group.id" | "coordinator.query.interval.ms" => PropertyRole::Consumers,
        "session.timeout.ms" | "heartbeat.interval.ms" | "max.poll.interval.ms" => PropertyRole::GroupMembers,
        other => match other.split('.').next() {
            Some("queue") => PropertyRole::Producers,
            Some("fetch" | "queued") => PropertyRole::Consumers,
            Some("group" | "partition") => PropertyRole::GroupMembers,
            _ => PropertyRole::AllClients,
        },
    }
}

/// Whether a property can load a library, run a command, or change how and where a login is sent. A workload file must
/// not set such a property.
pub(super) fn is_security_sensitive(name: &str) -> bool {
    name.split('.').any(|word| ["plugin", "security", "ssl", "sasl", "https"].contains(&word))
}

/// If the librdkafka property is an alias of a flag, returns the flag's name and the whole argument, such as
/// `--linger-ms=5ms` for `linger.ms=5`.
pub(super) fn equivalent_flag(property: &Pair) -> Option<(&'static str, String)> {
    let PropertyRole::Flag(flag) = role(&property.name) else { return None };
    let unit = if property.name.ends_with(".ms") { "ms" } else { "" };
    let value = match (flag, property.value.to_lowercase()) {
        ("idempotence", value) if ["1", "t"].contains(&&*value) => "true".to_owned(),
        ("idempotence", value) if ["0", "f"].contains(&&*value) => "false".to_owned(),
        // librdkafka reads a timeout of 0 as no limit, so 0 becomes the longest timeout that librdkafka accepts.
        ("timeout", value) if value == "0" => i32::MAX.to_string(),
        (_, value) => value,
    };
    Some((flag, format!("--{flag}={value}{unit}")))
}

pub(super) fn check(options: &Options) -> Result<()> {
    for Pair { name, value } in &options.property {
        let (applies, clients) = match role(name) {
            PropertyRole::Refused(reason) => bail!("--property {name} cannot be used: {reason}"),
            PropertyRole::Flag(_) | PropertyRole::AllClients => (true, "clients"),
            PropertyRole::Producers => (options.produces(), "producers"),
            PropertyRole::Consumers => (options.consumes() || options.audit, "consumers"),
            PropertyRole::GroupMembers => (options.has_consuming_groups(), "consumer groups"),
        };
        ensure!(applies, "--property {name} would have no effect: this run has no {clients}");
        ensure!(
            name != "group.id" || !options.has_consuming_groups(),
            "--property group.id cannot be used with --groups, which names its groups after the topic"
        );
        ClientConfig::new().set(name, value).create_native_config().map_err(|error| match error {
            // Only the reason is shown. librdkafka's full error ends with the value, which may be a secret.
            KafkaError::ClientConfig(_, reason, ..) => anyhow!("--property {name} is refused by librdkafka: {reason}"),
            _ => anyhow!("--property {name} is refused by librdkafka"),
        })?;
    }
    Ok(())
}
