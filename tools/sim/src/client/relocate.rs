//! A client that moves replicas between the data directories of their brokers.

use anyhow::Result;
use kafka_client::requests;

use super::Client;
use crate::status::Phase;
use crate::world::DATA_DIRS;

/// Asks any broker to move any partition of the client's topic to either directory, until the faults stop.
pub(super) async fn run(client: Client) {
    while client.status.phase() == Phase::Faults {
        if let Err(error) = ask(&client).await {
            client.back_off(&error).await;
        }
        client.pause(2_000).await;
    }
}

async fn ask(client: &Client) -> Result<()> {
    let partition = client.random(client.topic.mix.partitions.unsigned_abs().into()) as i32;
    let path = DATA_DIRS[client.random(2) as usize];
    let request = requests::move_to_log_dir(path, client.topic.mix.name, &[partition]);
    let answer = client.connect_to_any().await?.ask(&request, 2).await?;
    for result in answer.results.iter().flat_map(|topic| &topic.partitions) {
        client.log(format_args!("moves partition {partition} to {path}: error {}", result.error_code));
    }
    Ok(())
}
