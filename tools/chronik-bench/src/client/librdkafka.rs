//! librdkafka, the client library behind most languages' clients, through its Rust binding.
//!
//! Owns: its settings, and printing its log messages.
//! Not here: sending (`produce`), receiving (`consume`).

mod consume;
mod produce;

use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result};
pub(crate) use consume::{Reader, Reading};
pub(crate) use produce::Producer;
use rdkafka::ClientConfig;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::KafkaError;

use crate::client::CLIENT_ID;
use crate::clock::unix_ms;
use crate::options::Options;

/// Maximum number of librdkafka's log messages that are printed.
const COMPLAINTS_MAX: u32 = 20;
/// librdkafka asks for a token again before this time is over. The broker knows when it really expires.
const TOKEN_MS: i64 = 10_000;
static COMPLAINTS: AtomicU32 = AtomicU32::new(0);

fn config(options: &Options) -> Result<ClientConfig> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &options.bootstrap_servers);
    config.set("client.id", CLIENT_ID);
    config.set("socket.nagle.disable", "true");
    config.set_log_level(RDKafkaLogLevel::Warning);
    for (name, value) in options.login().for_librdkafka()? {
        config.set(name, value.expose());
    }
    Ok(config)
}

/// Settings of a producer. The user's settings (`--property`) override these.
fn producer_config(options: &Options) -> Result<ClientConfig> {
    let mut config = config(options)?;
    // librdkafka's queue holds all outstanding records. It must have room for an open loop that falls behind.
    let queue_messages = (options.concurrency() * 2).clamp(1_000_000, 10_000_000);
    config.set("acks", options.acks.code().to_string());
    config.set("linger.ms", options.linger_ms.to_string());
    config.set("message.timeout.ms", options.timeout.as_millis().to_string());
    config.set("request.timeout.ms", options.timeout.as_millis().clamp(1, 900_000).to_string());
    config.set("queue.buffering.max.messages", queue_messages.to_string());
    config.set("queue.buffering.max.kbytes", "1048576");
    config.set("enable.idempotence", options.idempotence.to_string());
    config.set("compression.codec", options.compression.name());
    // librdkafka refuses messages that are larger than this setting. Its default is 1,000,000 bytes.
    config.set("message.max.bytes", (u64::from(options.message_size.max) + 1_000).max(1_000_000).to_string());
    if let Some(bytes) = options.batch_bytes {
        config.set("batch.size", bytes.to_string());
    }
    if let Some(requests) = options.in_flight {
        config.set("max.in.flight.requests.per.connection", requests.to_string());
    }
    Ok(with_properties(config, options))
}

/// Settings of a consumer whose partitions are assigned by the caller. It commits no offsets.
fn consumer_config(options: &Options) -> Result<ClientConfig> {
    let mut config = config(options)?;
    config.set("group.id", CLIENT_ID);
    config.set("enable.auto.commit", "false");
    config.set("enable.auto.offset.store", "false");
    config.set("enable.partition.eof", "true");
    config.set("isolation.level", "read_uncommitted");
    config.set("auto.offset.reset", "error");
    config.set("check.crcs", "true");
    config.set("fetch.message.max.bytes", (u64::from(options.message_size.max) * 2).max(1_048_576).to_string());
    Ok(config)
}

/// Adds the user's settings (`--property`), which override the others.
fn with_properties(mut config: ClientConfig, options: &Options) -> ClientConfig {
    for property in &options.property {
        config.set(&property.name, &property.value);
    }
    config
}

/// Answers librdkafka's request for a token.
fn token(config: Option<&str>) -> Result<OAuthToken, Box<dyn std::error::Error>> {
    let token = kafka_client::Token::from_librdkafka(config.ok_or("give a token with --command-config")?).read()?;
    let (token, principal_name) = (token.expose().to_owned(), CLIENT_ID.to_owned());
    Ok(OAuthToken { token, principal_name, lifetime_ms: unix_ms() + TOKEN_MS })
}

/// Returns the name under which this error is counted in the results.
pub(crate) fn error_name(error: &KafkaError) -> String {
    error.rdkafka_error_code().map_or_else(|| error.to_string(), |code| format!("{code:?}"))
}

/// Prints a librdkafka log message, unless `COMPLAINTS_MAX` messages have already been printed.
fn complain(what: &str) {
    let said = COMPLAINTS.fetch_add(1, Ordering::Relaxed);
    if said < COMPLAINTS_MAX {
        eprintln!("librdkafka: {what}");
    } else if said == COMPLAINTS_MAX {
        eprintln!("librdkafka: (more of this is not shown)");
    }
}

/// Refuses settings that librdkafka does not know, before anything is measured.
pub(crate) fn check_properties(options: &Options) -> Result<()> {
    let config = match options.mode {
        crate::options::Mode::Consume => with_properties(consumer_config(options)?, options),
        _ => producer_config(options)?,
    };
    config.create_native_config().context("librdkafka refuses a setting")?;
    Ok(())
}
