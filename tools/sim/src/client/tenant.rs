//! A client that sets quotas, and then tries to exceed its own: it ignores its pauses, and reconnects.
//!
//! It is the checker `quotas`. All other clients get generous quotas, so that their requests are metered too.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kafka_client::requests::text;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::Client;
use super::rpc::{self, PRODUCE_VERSION};
use crate::check::Checker;
use crate::wire::Wire;

const CLIENT_ID: &str = "tenant";
/// The tenant's quota admits one such request a second.
const REQUEST_BYTES: usize = 1_000;
const BURST_SECONDS: u64 = 10;
const ROUND: Duration = Duration::from_secs(3);
/// Consumers never reach theirs: their checkers would take a throttled fetch for missing records.
const GENEROUS: [(&str, f64); 4] = [
    ("producer_byte_rate", 1e7),
    ("consumer_byte_rate", 1e10),
    ("request_percentage", 100.0),
    ("controller_mutation_rate", 50.0),
];

pub(super) async fn run(client: Client) {
    while client.status.is_busy() {
        if let Err(error) = round(&client).await {
            client.back_off(&error).await;
        }
        client.pause(1_000).await;
    }
}

async fn round(client: &Client) -> Result<()> {
    let address = client.leaders.borrow().bootstrap(client.rt.random_u64());
    let mut witness = client.connect_to(address).await?;
    if !has_quotas(&mut witness).await? {
        return set_quotas(&mut witness).await;
    }
    // A quota also counts a request that is refused, and this one leaves the topic as it is.
    let request = rpc::produce(client.topic.mix.name, 0, vec![0; REQUEST_BYTES], 1);
    let (begun, for_each_connection, mut served) = (client.rt.now(), 1 + 20 * client.random(2), 0);
    while client.rt.now().since(begun) < ROUND {
        let mut wire = client.connect_to(address).await?;
        ensure!(has_quotas(&mut wire).await?, "this shard does not know the quotas yet");
        wire.client_id = Some(CLIENT_ID);
        for _ in 0..for_each_connection {
            wire.ask(&request, PRODUCE_VERSION).await?;
            served += 1;
        }
        // First requests of connections have a bucket of their own.
        let elapsed = client.rt.now().since(begun);
        if served > 2 * (BURST_SECONDS + elapsed.as_secs() + 2) {
            // A broker that has restarted meanwhile grants a new burst.
            has_quotas(&mut witness).await?;
            let breach = Checker::Quotas.breach(format_args!("{address} has served {served} requests in {elapsed:?}"));
            client.status.note(Err(breach));
            break;
        }
    }
    Ok(())
}

async fn has_quotas(wire: &mut Wire) -> Result<bool> {
    Ok(wire.ask(&DescribeClientQuotasRequest::default(), 1).await?.entries.is_some_and(|all| all.len() == 2))
}

async fn set_quotas(wire: &mut Wire) -> Result<()> {
    let entry = |name: Option<&str>, quotas: &[(&str, f64)]| {
        let entity = EntityData::default().with_entity_type(text("client-id")).with_entity_name(name.map(text));
        let changes = quotas.iter().map(|(key, value)| OpData::default().with_key(text(key)).with_value(*value));
        EntryData::default().with_entity(vec![entity]).with_ops(changes.collect())
    };
    let entries = vec![entry(None, &GENEROUS), entry(Some(CLIENT_ID), &[("producer_byte_rate", REQUEST_BYTES as f64)])];
    let answer = wire.ask(&AlterClientQuotasRequest::default().with_entries(entries), 1).await?;
    let code = answer.entries.first().context("no entry")?.error_code;
    ensure!(code == 0, "AlterClientQuotas: error {code}");
    Ok(())
}
