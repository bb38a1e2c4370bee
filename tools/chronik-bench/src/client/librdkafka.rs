//! librdkafka, the client library behind most languages' clients, through its Rust binding.
//!
//! Owns: its settings.
//! Not here: sending (`produce`), receiving (`consume`), its callbacks (`callbacks`), its counters (`statistics`).

mod callbacks;
mod consume;
mod events;
mod produce;
mod statistics;

use anyhow::Result;
pub(crate) use consume::LibrdkafkaConsumer;
pub(crate) use produce::Producers;
use rdkafka::ClientConfig;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::KafkaError;

use crate::client::{CLIENT_ID, Plan};
use crate::options::properties::{self, PropertyRole};
use crate::options::{Options, Pair};

/// librdkafka's default of `batch.size` and `message.max.bytes`.
pub(crate) const BATCH_BYTES_DEFAULT: u64 = 1_000_000;

fn common_config(plan: &Plan) -> Result<ClientConfig> {
    let options = &plan.options;
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &options.bootstrap_servers);
    config.set("client.id", CLIENT_ID);
    config.set("socket.nagle.disable", "true");
    config.set("statistics.interval.ms", statistics::report_interval(plan).as_millis().to_string());
    config.set_log_level(RDKafkaLogLevel::Warning);
    for (name, value) in options.login().for_librdkafka()? {
        config.set(name, value.expose());
    }
    Ok(config)
}

/// Settings of a producer. The user's settings (`--property`) override these.
fn producer_config(plan: &Plan) -> Result<ClientConfig> {
    let options = &plan.options;
    let mut config = common_config(plan)?;
    // librdkafka's queue holds all outstanding records. It must have room for an open loop that falls behind.
    let queue_messages = options.concurrency().saturating_mul(2).clamp(1_000_000, 10_000_000);
    // The producers of one thread divide 1 GiB of queue space among them. Each queue is at least large enough for two
    // records of the maximum size (`>> 9` doubles the bytes and converts them to KiB).
    let queue_kib = ((1 << 20) / (options.producers() / options.threads)).max(options.message_size.max >> 9);
    config.set("acks", options.acks.code().to_string());
    config.set("linger.ms", options.linger_ms.to_string());
    config.set("message.timeout.ms", options.timeout.as_millis().to_string());
    config.set("request.timeout.ms", options.timeout.as_millis().clamp(1, 900_000).to_string());
    config.set("queue.buffering.max.messages", queue_messages.to_string());
    config.set("queue.buffering.max.kbytes", queue_kib.to_string());
    config.set("enable.idempotence", options.idempotence.to_string());
    config.set("compression.codec", options.compression.name());
    // librdkafka refuses records above `message.max.bytes`, and builds no batches above it.
    let largest = options.batch_bytes.unwrap_or(0).max(u64::from(options.message_size.max) + 1_000);
    config.set("message.max.bytes", largest.max(BATCH_BYTES_DEFAULT).to_string());
    if let Some(bytes) = options.batch_bytes {
        config.set("batch.size", bytes.to_string());
    }
    if let Some(requests) = options.in_flight {
        config.set("max.in.flight.requests.per.connection", requests.to_string());
    }
    Ok(with_user_properties(config, options, &[PropertyRole::Producers]))
}

/// Returns the settings of a consumer that is a member of `group`, or that has fixed partitions if `group` is `None`.
fn consumer_config(plan: &Plan, group: Option<&str>) -> Result<ClientConfig> {
    let options = &plan.options;
    let mut config = common_config(plan)?;
    config.set("group.id", group.unwrap_or(CLIENT_ID));
    config.set("enable.auto.commit", "false");
    config.set("enable.auto.offset.store", group.is_some().to_string());
    config.set("enable.partition.eof", group.is_none().to_string());
    // The default strategy (range) would give the first partition of every topic to the same member.
    if !options.property.iter().any(|it| it.name == "group.protocol" && it.value == "consumer") {
        config.set("partition.assignment.strategy", "roundrobin");
    }
    // By default, librdkafka stops fetching for a second when the consumer's queue is full. The benchmark would count
    // that pause as latency of the broker.
    config.set("fetch.queue.backoff.ms", "1");
    config.set("isolation.level", "read_uncommitted");
    config.set("auto.offset.reset", "error");
    config.set("check.crcs", "true");
    config.set("fetch.message.max.bytes", (u64::from(options.message_size.max) * 2).max(1_048_576).to_string());
    Ok(with_user_properties(config, options, &[PropertyRole::Consumers, PropertyRole::GroupMembers]))
}

/// Adds those of the user's settings (`--property`) that apply to all clients or to one of `roles`. They override what
/// `config` has.
fn with_user_properties(mut config: ClientConfig, options: &Options, roles: &[PropertyRole]) -> ClientConfig {
    for Pair { name, value } in &options.property {
        let role = properties::role(name);
        if role == PropertyRole::AllClients || roles.contains(&role) {
            // `max.partition.fetch.bytes` is librdkafka's alias for `fetch.message.max.bytes`, which this program sets.
            // The alias is replaced, because librdkafka receives the settings in no fixed order, so the user's value
            // under the alias would not reliably override the program's value.
            config.set(name.replace("max.partition.fetch.bytes", "fetch.message.max.bytes"), value);
        }
    }
    config
}

/// Returns the name under which this error is counted in the results.
fn error_name(error: &KafkaError) -> String {
    error.rdkafka_error_code().map_or_else(|| error.to_string(), |code| format!("{code:?}"))
}
