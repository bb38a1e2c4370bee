//! A client that moves replicas while the faults last, and then waits until all moves are complete.

use anyhow::{Context, Result, ensure};
use kafka_client::requests;
use kafka_protocol::messages::BrokerId;

use super::Client;
use super::reconfigure::{self, ALL_BROKERS};
use super::rpc::TIMEOUT_MS;
use crate::mix::Feature;
use crate::status::Phase;

const THROTTLES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
/// Bytes per second. The last is the limit once the faults have stopped.
const RATES: [&str; 3] = ["2000", "50000", "1000000000"];

pub(super) async fn run(client: Client) {
    let mut partitions: Vec<(&str, i32, usize)> = Vec::new();
    // The only replica that is left might be a damaged one.
    let replicas_min = client.mix.min_insync_replicas.max(1 + usize::from(client.mix.has(Feature::BitRot)));
    for topic in client.mix.topics() {
        partitions.extend((0..topic.partitions).map(|index| (topic.name, index, replicas_min)));
    }
    partitions.extend(client.mix.internal_topics().map(|topic| (topic, 0, 2)));
    while client.status.phase() == Phase::Faults {
        let (topic, index, replicas_min) = partitions[client.random(partitions.len() as u64) as usize];
        // Requests in quick succession replace each other, and bring back replicas that have only just gone.
        for _ in 0..=client.random(3) {
            let target = (client.random(4) > 0).then(|| draw_target(&client, replicas_min));
            if let Err(error) = reassign(&client, topic, index, target).await {
                client.back_off(&error).await;
            }
            client.pause(300).await;
        }
        if client.random(4) == 0 {
            let (name, rate) = (THROTTLES[client.random(2) as usize], RATES[client.random(3) as usize]);
            if let Err(error) = reconfigure::set(&client, ALL_BROKERS, name, rate).await {
                client.back_off(&error).await;
            }
        }
        client.pause(1_500).await;
    }
    while let Err(error) = finish(&client).await {
        client.back_off(&error).await;
        client.pause(1_000).await;
    }
}

fn draw_target(client: &Client, replicas_min: usize) -> Vec<BrokerId> {
    let mut brokers: Vec<BrokerId> = (1..=client.mix.brokers as i32).map(BrokerId).collect();
    let count = replicas_min + client.random((brokers.len().min(4) - replicas_min + 1) as u64) as usize;
    (0..count).map(|_| brokers.swap_remove(client.random(brokers.len() as u64) as usize)).collect()
}

async fn reassign(client: &Client, topic: &str, index: i32, target: Option<Vec<BrokerId>>) -> Result<()> {
    let what = format!("{topic}-{index} to {target:?}");
    let brokers = target.map(|target| Vec::from_iter(target.iter().map(|broker| broker.0)));
    let request = requests::reassign(topic, index, brokers.as_deref()).with_timeout_ms(TIMEOUT_MS);
    let answer = client.connect_to_any().await?.ask(&request, 1).await?;
    let partition = answer.responses.first().and_then(|topic| topic.partitions.first());
    let code = partition.with_context(|| format!("{what}: error {}", answer.error_code))?.error_code;
    ensure!(code == 0, "{what}: error {code}");
    client.log(format_args!("moves {what}"));
    Ok(())
}

/// Lifts the throttles. Fails while a move is in progress.
async fn finish(client: &Client) -> Result<()> {
    for name in THROTTLES {
        reconfigure::set(client, ALL_BROKERS, name, RATES[2]).await?;
    }
    let request = requests::list_reassignments();
    let moving = client.connect_to_any().await?.ask(&request, 0).await?.topics;
    ensure!(moving.is_empty(), "{} topics still move", moving.len());
    Ok(())
}
