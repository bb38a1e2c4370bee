//! What each `--property` of librdkafka does in a run.
//!
//! Why: librdkafka accepts a consumer's setting for a producer and ignores it. And a property that changed what a flag
//!   says would make the report untrue, so it is read as that flag.

use anyhow::{Result, anyhow, bail, ensure};
use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;

use super::{Options, Pair};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Another name of this flag.
    Flag(&'static str),
    Producers,
    Consumers,
    GroupMembers,
    AllClients,
    /// Refused, for this reason.
    Refused(&'static str),
}

pub(crate) fn role(name: &str) -> Role {
    // librdkafka accepts a topic's settings with this prefix too.
    match name.strip_prefix("topic.").unwrap_or(name) {
        "acks" | "request.required.acks" => Role::Flag("acks"),
        "linger.ms" | "queue.buffering.max.ms" => Role::Flag("linger-ms"),
        "batch.size" => Role::Flag("batch-bytes"),
        "compression.codec" | "compression.type" => Role::Flag("compression"),
        "enable.idempotence" => Role::Flag("idempotence"),
        "max.in.flight" | "max.in.flight.requests.per.connection" => Role::Flag("in-flight"),
        "message.timeout.ms" | "delivery.timeout.ms" => Role::Flag("timeout"),
        "auto.commit.interval.ms" => Role::Flag("commit-interval"),
        "bootstrap.servers" | "metadata.broker.list" => Role::Refused("give --bootstrap-server"),
        "partitioner" | "sticky.partitioning.linger.ms" => Role::Refused("give --keys or --partitioner"),
        "transactional.id" | "transaction.timeout.ms" => Role::Refused("the producers use no transactions"),
        "enable.auto.commit" | "auto.commit.enable" | "enable.auto.offset.store" => {
            Role::Refused("give --groups and --commit-interval")
        }
        "group.instance.id" => Role::Refused("members with the same id would fence each other"),
        "statistics.interval.ms" | "delivery.report.only.error" | "enable.partition.eof" => {
            Role::Refused("the measurement depends on its own value")
        }
        "retries" | "message.send.max.retries" | "batch.num.messages" | "compression.level" => Role::Producers,
        "request.timeout.ms" | "queuing.strategy" | "enable.gapless.guarantee" => Role::Producers,
        "max.partition.fetch.bytes" | "isolation.level" | "check.crcs" | "auto.offset.reset" => Role::Consumers,
        "group.id" | "coordinator.query.interval.ms" => Role::Consumers,
        "session.timeout.ms" | "heartbeat.interval.ms" | "max.poll.interval.ms" => Role::GroupMembers,
        other => match other.split('.').next() {
            Some("queue") => Role::Producers,
            Some("fetch" | "queued") => Role::Consumers,
            Some("group" | "partition") => Role::GroupMembers,
            _ => Role::AllClients,
        },
    }
}

/// Whether a property can load a library, run a command, or change how and where a login is sent.
pub(super) fn needs_trust(name: &str) -> bool {
    name.split('.').any(|word| ["plugin", "security", "ssl", "sasl", "https"].contains(&word))
}

/// The flag that a property stands for, and the argument that sets it.
pub(super) fn as_flag(property: &Pair) -> Option<(&'static str, String)> {
    let Role::Flag(flag) = role(&property.name) else { return None };
    let unit = if property.name.ends_with(".ms") { "ms" } else { "" };
    let value = match (flag, property.value.to_lowercase()) {
        ("idempotence", value) if ["1", "t"].contains(&&*value) => "true".to_owned(),
        ("idempotence", value) if ["0", "f"].contains(&&*value) => "false".to_owned(),
        // librdkafka reads 0 as no limit. This is its longest one.
        ("timeout", value) if value == "0" => i32::MAX.to_string(),
        (_, value) => value,
    };
    Some((flag, format!("--{flag}={value}{unit}")))
}

pub(super) fn check(options: &Options) -> Result<()> {
    for Pair { name, value } in &options.property {
        let (applies, clients) = match role(name) {
            Role::Refused(reason) => bail!("--property {name} cannot be used: {reason}"),
            Role::Flag(_) | Role::AllClients => (true, "clients"),
            Role::Producers => (options.produces(), "producers"),
            Role::Consumers => (options.consumes() || options.audit, "consumers"),
            Role::GroupMembers => (options.has_consuming_groups(), "consumer groups"),
        };
        ensure!(applies, "--property {name} would have no effect: this run has no {clients}");
        ensure!(
            name != "group.id" || !options.has_consuming_groups(),
            "--property group.id cannot be used with --groups, which names its groups after the topic"
        );
        ClientConfig::new().set(name, value).create_native_config().map_err(|error| match error {
            // The whole error ends with the value, which may be a secret.
            KafkaError::ClientConfig(_, reason, ..) => anyhow!("--property {name} is refused by librdkafka: {reason}"),
            _ => anyhow!("--property {name} is refused by librdkafka"),
        })?;
    }
    Ok(())
}
