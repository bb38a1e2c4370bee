//! A client that drains brokers, cancels drains and switches the balancer's mode while the faults last.

use super::Client;
use super::reconfigure::{self, ALL_BROKERS};
use crate::status::Phase;

const MODES: [&str; 4] = ["on", "on", "advise", "off"];

/// Ends in the mode `on`, with the drains that it has not cancelled.
pub(super) async fn run(client: Client) {
    while client.status.phase() == Phase::Faults {
        client.pause(4_000).await;
        let broker = (1 + client.random(client.mix.brokers as u64)).to_string();
        let (owner, name, value) = match client.random(5) {
            0 => (ALL_BROKERS, "balance.mode", MODES[client.random(4) as usize]),
            1 | 2 => ((ALL_BROKERS.0, broker.as_str()), "broker.draining", "true"),
            _ => ((ALL_BROKERS.0, broker.as_str()), "broker.draining", "false"),
        };
        if let Err(error) = reconfigure::set(&client, owner, name, value).await {
            client.back_off(&error).await;
        }
    }
    while let Err(error) = reconfigure::set(&client, ALL_BROKERS, "balance.mode", "on").await {
        client.back_off(&error).await;
    }
}
