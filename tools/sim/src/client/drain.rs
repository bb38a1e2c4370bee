//! Clients that drain and remove brokers, cancel drains and switch the balancer's mode while the faults last.

use std::time::Duration;

use anyhow::{Result, ensure};
use kafka_client::requests;
use kafka_protocol::messages::MetadataRequest;

use super::reconfigure::{self, ALL_BROKERS};
use super::{Client, rpc};
use crate::status::Phase;

const MODES: [&str; 4] = ["on", "on", "advise", "off"];

/// Ends in the mode `on`, with the drains that it has not cancelled.
pub(super) async fn run(client: Client) {
    await_placed(&client).await;
    let mut may_be_switched_off = false;
    while client.status.phase() == Phase::Faults {
        client.pause(4_000).await;
        let broker = (1 + client.random(client.mix.brokers as u64)).to_string();
        let (owner, name, value) = match client.random(5) {
            0 => (ALL_BROKERS, "balance.mode", MODES[client.random(4) as usize]),
            1 | 2 => ((ALL_BROKERS.0, broker.as_str()), "broker.draining", "true"),
            _ => ((ALL_BROKERS.0, broker.as_str()), "broker.draining", "false"),
        };
        if let Err(error) = reconfigure::set(&client, owner, name, value).await {
            may_be_switched_off |= owner == ALL_BROKERS && value != "on";
            client.back_off(&error).await;
        }
    }
    set_mode_on(&client).await;
    // A request that was given up may still wait for the controller, or in the backlog of a broker that is starting.
    while may_be_switched_off && !are_all_serving(&client).await.unwrap_or(false) {
        client.pause(1_000).await;
    }
    client.rt.sleep(Duration::from_secs(2)).await;
    set_mode_on(&client).await;
}

async fn are_all_serving(client: &Client) -> Result<bool> {
    let answer = client.connect_to_any().await?.ask(&MetadataRequest::default(), 12).await?;
    Ok(answer.brokers.len() == client.mix.brokers)
}

async fn set_mode_on(client: &Client) {
    while let Err(error) = reconfigure::set(client, ALL_BROKERS, "balance.mode", "on").await {
        client.back_off(&error).await;
    }
}

/// Tries to remove brokers, which succeeds for those without replicas. The first three stay: the others join through them.
pub(super) async fn remove(client: Client) {
    await_placed(&client).await;
    while client.status.phase() == Phase::Faults {
        let broker = 4 + client.random(client.mix.brokers as u64 - 3) as i32;
        match unregister(&client, broker).await {
            Ok(()) => client.log(format_args!("removes broker {broker}")),
            Err(error) => client.back_off(&error).await,
        }
        client.pause(3_000).await;
    }
}

/// Waits until the topics exist. Until then, nothing stops a drain that leaves too few brokers for them.
async fn await_placed(client: &Client) {
    for topic in client.mix.topics() {
        let exists = async || rpc::metadata(&mut client.connect_to_any().await?, topic.name).await;
        while client.status.phase() == Phase::Faults && !matches!(exists().await, Ok(Some(_))) {
            client.pause(1_000).await;
        }
    }
}

async fn unregister(client: &Client, broker: i32) -> Result<()> {
    let request = requests::unregister_broker(broker);
    let answer = client.connect_to_any().await?.ask(&request, 0).await?;
    ensure!(answer.error_code == 0, "broker {broker} stays: {:?}", answer.error_message);
    Ok(())
}
