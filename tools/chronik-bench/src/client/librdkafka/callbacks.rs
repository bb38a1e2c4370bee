//! The callbacks that producers and consumers have in common: log messages, tokens and statistics.

use std::sync::atomic::{AtomicU32, Ordering};

use rdkafka::ClientContext;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};

use super::statistics::Statistics;
use crate::client::CLIENT_ID;
use crate::clock::unix_ms;

/// Maximum number of librdkafka's log messages that are printed.
const LOG_MESSAGES_MAX: u32 = 20;
/// The lifetime that this program reports to librdkafka for every OAuth token, whatever the token's real expiry is.
/// librdkafka therefore asks for a fresh token within this time. The broker checks the real expiry.
const OAUTH_TOKEN_LIFETIME_MS: i64 = 10_000;
static LOG_MESSAGE_COUNT: AtomicU32 = AtomicU32::new(0);

pub(super) struct Callbacks<State> {
    pub statistics: Statistics,
    /// The state that is specific to the client's role: for a producer's delivery callback, or for a consumer's
    /// rebalance callback.
    pub role_state: State,
}

impl<State> Callbacks<State> {
    pub(super) fn new(role_state: State) -> Self {
        Self { statistics: Statistics::default(), role_state }
    }
}

impl<State: Send + Sync> ClientContext for Callbacks<State> {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(&self, config: Option<&str>) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        let token = kafka_client::Token::from_librdkafka(config.ok_or("give a token with --command-config")?).read()?;
        let token = token.expose().to_owned();
        Ok(OAuthToken { token, principal_name: CLIENT_ID.to_owned(), lifetime_ms: unix_ms() + OAUTH_TOKEN_LIFETIME_MS })
    }

    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        if (level as i32) <= RDKafkaLogLevel::Error as i32 {
            print_log_message(&format!("{facility}: {message}"));
        }
    }

    fn stats_raw(&self, json: &[u8]) {
        if let Err(error) = self.statistics.add_report(json) {
            print_log_message(&format!("cannot read the statistics: {error}"));
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        if error.rdkafka_error_code() != Some(RDKafkaErrorCode::PartitionEOF) {
            print_log_message(&format!("{error}: {reason}"));
        }
    }
}

fn print_log_message(what: &str) {
    let earlier_messages = LOG_MESSAGE_COUNT.fetch_add(1, Ordering::Relaxed);
    if earlier_messages < LOG_MESSAGES_MAX {
        eprintln!("librdkafka: {what}");
    } else if earlier_messages == LOG_MESSAGES_MAX {
        eprintln!("librdkafka: (more of this is not shown)");
    }
}
