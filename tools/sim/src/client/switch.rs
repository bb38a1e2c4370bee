//! A client that changes placements and the active site while the faults last.

use metadata::image::{ACTIVE_SITE, PLACEMENT};

use super::Client;
use super::reconfigure::{self, ALL_BROKERS, TOPIC_RESOURCE};
use crate::mix::PLACEMENTS;
use crate::status::Phase;

pub(super) async fn run(client: Client) {
    let topics: Vec<&str> = client.mix.topics().map(|topic| topic.name).collect();
    while client.status.phase() == Phase::Faults {
        client.pause(5_000).await;
        let (topic, placement) =
            (topics[client.random(topics.len() as u64) as usize], PLACEMENTS[client.random(5) as usize]);
        let (owner, name, value) = match client.random(4) {
            0 => ((TOPIC_RESOURCE, topic), PLACEMENT, placement),
            1 => (ALL_BROKERS, PLACEMENT, placement),
            _ => (ALL_BROKERS, ACTIVE_SITE, ["east", "west", ""][client.random(3) as usize]),
        };
        if let Err(error) = reconfigure::set(&client, owner, name, value).await {
            client.back_off(&error).await;
        }
    }
}
