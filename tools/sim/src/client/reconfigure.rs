//! Clients that change the configs of topics while those are in use.

use anyhow::{Context, Result, ensure};
use kafka_client::requests;

use super::Client;
use crate::status::Phase;

pub(crate) const TOPIC_RESOURCE: i8 = 2;
pub(crate) const GROUP_RESOURCE: i8 = 32;
/// The resource of the defaults for all brokers.
pub(crate) const ALL_BROKERS: (i8, &str) = (4, "");

/// Gives random configs of the client's topic one of the values that the mix allows, until the faults stop.
pub(super) async fn run(client: Client) {
    let configs: Vec<_> = client.topic.mix.configs.iter().filter(|(_, values)| values.len() > 1).collect();
    while client.status.phase() == Phase::Faults {
        let (name, values) = configs[client.random(configs.len() as u64) as usize];
        let value = &values[client.random(values.len() as u64) as usize];
        if let Err(error) = set(&client, (TOPIC_RESOURCE, client.topic.mix.name), name, value).await {
            client.back_off(&error).await;
        }
        client.pause(1_500).await;
    }
}

/// Gives the topic of a coordinator segments of a few dozen records, as soon as it exists.
pub(super) async fn shrink(client: Client, topic: &str) {
    while let Err(error) = set(&client, (TOPIC_RESOURCE, topic), "internal.segment.bytes", "2000").await {
        client.back_off(&error).await;
    }
}

pub(super) async fn set(client: &Client, owner: (i8, &str), name: &str, value: &str) -> Result<()> {
    set_all(client, owner, &[(name, value)]).await
}

pub(super) async fn set_all(client: &Client, owner: (i8, &str), configs: &[(&str, &str)]) -> Result<()> {
    let answer = client.connect_to_any().await?.ask(&requests::set_configs(owner, configs), 1).await?;
    let answer = answer.responses.first().context("no resource")?;
    ensure!(answer.error_code == 0, "{configs:?}: error {} {:?}", answer.error_code, answer.error_message);
    client.log(format_args!("sets {configs:?}"));
    Ok(())
}
