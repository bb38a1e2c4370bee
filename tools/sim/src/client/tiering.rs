//! The clients that only runs with tiered topics have.

use anyhow::{Context, Result};
use kafka_client::requests;
use metadata::controller::{COPY_DISABLE, DELETE_ON_DISABLE};
use metadata::image::TIERED;
use model::PartitionId;

use super::Client;
use super::reconfigure::{self, TOPIC_RESOURCE};
use crate::check::Checker;
use crate::mix::Tiered;
use crate::process::Running;
use crate::status::Phase;

const LOCAL_RETENTION: [&str; 2] = ["local.retention.ms", "local.retention.bytes"];

/// Switches the topic's tiering as its mix says, until the faults stop.
pub(super) async fn switch(client: Client) {
    let topic = &client.topic.mix;
    let [ms, bytes] = LOCAL_RETENTION.map(|name| (name, topic.configs[name][0].as_str()));
    let on = [(TIERED, "true"), ("cleanup.policy", "delete"), (COPY_DISABLE, "false"), ms, bytes];
    let paused = [(COPY_DISABLE, "true"), (ms.0, "-2"), (bytes.0, "-2")];
    let off = [(TIERED, "false"), (DELETE_ON_DISABLE, "true")];
    let mut is_on = false;
    client.pause(client.mix.faults_ms * 3 / 4).await;
    while client.status.phase() == Phase::Faults && (!is_on || topic.tiered == Tiered::ByTurns) {
        let configs: &[_] = match is_on {
            true if client.random(4) == 0 => &paused,
            true => &off,
            false => &on,
        };
        match reconfigure::set_all(&client, (TOPIC_RESOURCE, topic.name), configs).await {
            Ok(()) => {
                is_on = !is_on;
                client.pause(if is_on { 6_000 } else { 2_000 }).await;
            }
            Err(error) => client.back_off(&error).await,
        }
    }
}

/// For `availability`, when only the store fails: a fetch is answered in time, whatever offsets it asks for. Otherwise
/// its remote partitions would hold up its local ones.
pub(super) async fn probe(client: Client) {
    while client.status.phase() == Phase::Faults {
        let partition = client.random(client.topic.mix.partitions.unsigned_abs().into()) as i32;
        if let Err(error) = probe_leader(&client, partition).await {
            client.log(format_args!("{partition}: {error:#}"));
        }
        client.pause(1_000).await;
    }
}

async fn probe_leader(client: &Client, partition: i32) -> Result<()> {
    let mut wire = client.connect(partition).await?;
    let wanted = (0..client.topic.mix.partitions).map(|partition| {
        let offset = client.random(client.topic.history(partition).borrow().told_end().unsigned_abs() + 1) as i64;
        (partition, offset)
    });
    let request =
        requests::fetch_partitions(client.topic.mix.name, wanted, 1_000).with_min_bytes(1).with_max_wait_ms(100);
    let answer = wire.ask(&request, 11).await.context("only the store fails, but a fetch that may wait 100 ms has");
    client.check(Checker::Availability, partition, answer.map(drop));
    Ok(())
}

impl Client {
    /// Whether a fetch at this offset may return nothing, because a download has not ended.
    pub(super) fn is_remote(&self, partition: i32, offset: i64) -> bool {
        let local_start = || {
            let image = Running::newest_image(&self.running)?;
            let topic_id = image.topic_by_name(self.topic.mix.name)?.id;
            Some(image.tier(PartitionId { topic_id, partition })?.local_start_offset)
        };
        // The operator may have deleted the topic since the fetch.
        self.topic.mix.tiered != Tiered::Never
            && local_start().map_or(self.status.phase() == Phase::Slips, |start| offset < start)
    }
}
