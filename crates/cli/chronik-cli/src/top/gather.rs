//! Asks all brokers for their load at once, over connections that stay open.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use extensions::LOAD_TAG;
use extensions::load::{Answer, Busiest, Question, ROWS_MAX, Selection};
use kafka_client::wire::address;
use kafka_client::{Client, check, requests};
use kafka_protocol::messages::DescribeClusterRequest;
use operator::Common;
use serde::Serialize;

use crate::Result;

/// The longest wait for a broker's response. An unresponsive broker delays the screen for this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The busiest clients, topics and shards, summed over the brokers that have answered.
#[derive(Serialize)]
pub(super) struct ClusterLoad {
    /// The brokers whose figures are included.
    pub brokers: Vec<i32>,
    pub missing: Vec<MissingBroker>,
    #[serde(flatten)]
    pub busiest: Busiest,
}

/// A broker that has not reported its load, with the reason.
#[derive(Serialize)]
pub(super) struct MissingBroker {
    broker: i32,
    reason: String,
}

impl MissingBroker {
    pub(super) fn describe(&self) -> String {
        format!("no figures of broker {}: {}", self.broker, self.reason)
    }
}

pub(super) struct BrokerConnections {
    /// A connection to any broker, over which the list of brokers is refreshed.
    any_broker: Client,
    /// The broker that `--broker` selects. `None` selects all brokers.
    selected_broker: Option<i32>,
    /// A client for each selected broker. It is `None` for a broker that lacks the listener which this command uses.
    clients_by_broker: BTreeMap<i32, Option<Client>>,
}

type AddressByBroker = BTreeMap<i32, Option<String>>;

impl BrokerConnections {
    pub(super) fn discover(common: &Common, selected_broker: Option<i32>) -> Result<BrokerConnections> {
        let mut first = common.client();
        let addresses = list_broker_addresses(&mut first)?;
        if let Some(id) = selected_broker.filter(|id| !addresses.contains_key(id)) {
            return Err(format!("there is no broker {id}; see `chronik broker list`").into());
        }
        let any_broker = Client::new(common.addresses(), first.timeout().min(RESPONSE_TIMEOUT), common.settings());
        let mut brokers = BrokerConnections { any_broker, selected_broker, clients_by_broker: BTreeMap::new() };
        brokers.set_broker_addresses(addresses);
        Ok(brokers)
    }

    /// Updates the list of brokers. If that fails, the old list stays, and the next `read_load` reports an error for
    /// each broker that does not answer.
    pub(super) fn refresh_broker_list(&mut self) {
        match list_broker_addresses(&mut self.any_broker) {
            Ok(addresses) => self.set_broker_addresses(addresses),
            Err(_) => self.any_broker.move_on(),
        }
    }

    fn set_broker_addresses(&mut self, addresses: AddressByBroker) {
        self.any_broker.also(addresses.values().flatten().cloned());
        let mut known = std::mem::take(&mut self.clients_by_broker);
        for (id, address) in addresses.into_iter().filter(|(id, _)| self.selected_broker.is_none_or(|only| only == *id))
        {
            let open = known.remove(&id).flatten().filter(|client| Some(client.address()) == address.as_deref());
            self.clients_by_broker.insert(id, open.or_else(|| Some(self.any_broker.to(&address?))));
        }
    }

    /// Asks all selected brokers in parallel, and sums up their load. Fails only if no broker reports its load.
    pub(super) fn read_load(&mut self, selection: Selection) -> Result<ClusterLoad> {
        // Each broker is asked for as many rows as it can give, not just for as many as are shown. A client may rank
        // low on each single broker, and still be among the busiest when the brokers' figures are summed.
        let asked = Selection { rows: ROWS_MAX, ..selection };
        let answers = std::thread::scope(|scope| {
            let each = self
                .clients_by_broker
                .iter_mut()
                .map(|(id, client)| scope.spawn(|| (*id, ask_for_busiest(*id, client.as_mut(), asked))));
            Vec::from_iter(Vec::from_iter(each).into_iter().map(|thread| thread.join().expect("it does not panic")))
        });
        let mut parts = BTreeMap::new();
        let mut missing = Vec::new();
        for (broker, answer) in answers {
            match answer {
                Ok(busiest) => _ = parts.insert(broker, busiest),
                Err(failure) => missing.push(MissingBroker { broker, reason: failure.to_string() }),
            }
        }
        if parts.is_empty() {
            let lines = missing.iter().map(MissingBroker::describe).reduce(|lines, line| lines + "\n" + &line);
            return Err(lines.unwrap_or_else(|| "there is no such broker now".to_owned()).into());
        }
        let brokers = parts.keys().copied().collect();
        Ok(ClusterLoad { brokers, missing, busiest: Busiest::sum(parts.into_values()).select(selection) })
    }
}

/// Returns the address of each broker. Fenced brokers are included, so that a broker that is down is listed as missing.
fn list_broker_addresses(client: &mut Client) -> Result<AddressByBroker> {
    client.open()?;
    let lists_fenced = client.supports_version::<DescribeClusterRequest>(2);
    let cluster = client.call(&DescribeClusterRequest::default().with_include_fenced_brokers(lists_fenced))?;
    check("cannot describe the cluster", cluster.error_code, cluster.error_message.as_ref())?;
    let brokers = cluster.brokers.iter();
    Ok(brokers.map(|it| (it.broker_id.0, (!it.host.is_empty()).then(|| address(&it.host, it.port)))).collect())
}

fn ask_for_busiest(id: i32, client: Option<&mut Client>, selection: Selection) -> Result<Busiest> {
    let client = client.ok_or_else(|| "it lacks the listener that this command uses".to_owned())?;
    let question = Question { busiest: Some(selection), ..Question::default() };
    let Some(json) = call_extension(client, LOAD_TAG, serde_json::to_vec(&question).expect("it is plain data"))? else {
        return Err("it is Apache Kafka, or another broker that does not report its load".to_owned().into());
    };
    let answer: Answer = serde_json::from_slice(&json).map_err(|error| format!("cannot read its answer: {error}"))?;
    if answer.broker != id {
        return Err(format!("broker {} answers at its address, {}", answer.broker, client.address()).into());
    }
    answer.busiest.ok_or_else(|| "it is starting, or has a blocked shard".to_owned().into())
}

/// Calls Chronik's extension `tag` of DescribeCluster. Returns `None` if the broker does not know the extension.
fn call_extension(client: &mut Client, tag: i32, question: Vec<u8>) -> Result<Option<Bytes>> {
    let mut cluster = client.call(&requests::describe_cluster_extension(tag, question))?;
    check("refused", cluster.error_code, cluster.error_message.as_ref())?;
    Ok(cluster.unknown_tagged_fields.remove(&tag))
}
