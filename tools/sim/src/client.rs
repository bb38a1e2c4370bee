//! A client: its options, what it reports to the checkers, and how it finds the leader of a partition.
//!
//! *Not here*: what producers and consumers do (`produce`, `consume`).

mod leaders;

use std::cell::RefCell;
use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use chronik::rt::Rt;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{CreateTopicsRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use net::stream::Net;

use crate::check::History;
use crate::produce::{Sizes, random_ms};
use crate::trace::Trace;
use crate::wire::Wire;
use crate::world::{Boot, Process};
use crate::{consume, produce};

pub(crate) use leaders::Leaders;

/// The topic that all clients use.
pub(crate) const TOPIC: &str = "records";
const CREATE_TOPICS_VERSION: i16 = 4;
const METADATA_VERSION: i16 = 8;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const TOPIC_ALREADY_EXISTS: i16 = 36;

/// Options that all clients of a run share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Crew {
    /// How many producers there are. The last one is not idempotent and asks for acks=1.
    pub producers: usize,
    /// Number of consumers. Each one reads all partitions.
    pub consumers: usize,
    pub partitions: i32,
    pub replication_factor: i16,
    pub min_insync_replicas: usize,
    /// The longest pause of a producer between two rounds, in ms.
    pub pause_ms_max: u64,
    /// Whether records acknowledged with acks=1 must survive. This is guaranteed only in runs with a single broker.
    pub keeps_acks_of_one: bool,
    pub batches: Batches,
    /// Whether consumers also send DeleteRecords requests.
    pub deletes: bool,
}

impl Crew {
    pub(crate) fn count(&self) -> usize {
        self.producers + self.consumers
    }
}

/// How many batches a producer makes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Batches {
    Exactly(u64),
    /// The producer keeps sending until the faults stop, and then sends this many more batches.
    UntilCalmAnd(u64),
}

/// How a client finds the leader of a partition.
pub(crate) enum Route {
    /// There is only one broker.
    Only(SocketAddr),
    Leaders(RefCell<Leaders>),
}

pub(crate) struct Client {
    pub rt: Rt,
    /// The client's index: producers come first.
    pub number: usize,
    pub history: History,
    pub sizes: Sizes,
    pub crew: Crew,
    pub net: Net,
    pub route: Route,
    pub trace: Trace,
}

/// Starts the clients' process: one client on each executor, the producers first.
pub(crate) fn boot(
    crew: Crew,
    history: History,
    sizes: Sizes,
    trace: Trace,
    route: impl Fn() -> Route + 'static,
) -> Boot {
    Rc::new(move |process: Process| {
        for (number, rt) in process.executors.into_iter().enumerate() {
            let (net, history, trace) = (process.net.clone(), history.clone(), trace.clone());
            let client = Client { rt: rt.clone(), number, history, sizes, crew, net, route: route(), trace };
            if number < crew.producers {
                rt.spawn(produce::run(client, number + 1 < crew.producers));
            } else {
                rt.spawn(consume::run(client));
            }
        }
    })
}

impl Client {
    /// Connects to the leader of a partition. With several brokers, this creates the topic if it is missing, and then
    /// fails: the caller must try again.
    pub(crate) async fn connect(&self, partition: i32) -> Result<Wire> {
        let address = match &self.route {
            Route::Only(address) => *address,
            Route::Leaders(leaders) => self.find_leader(leaders, partition).await?,
        };
        Wire::connect(&self.rt, &self.net, address).await
    }

    /// A request to the partition's leader failed: the next connection looks for the leader again.
    pub(crate) fn on_lost(&self, partition: i32) {
        if let Route::Leaders(leaders) = &self.route {
            leaders.borrow_mut().on_lost(partition);
        }
    }

    /// The newest leader epoch that this client knows; -1: none.
    pub(crate) fn leader_epoch(&self, partition: i32) -> i32 {
        match &self.route {
            Route::Only(_) => -1,
            Route::Leaders(leaders) => leaders.borrow().leader_epoch(partition).unwrap_or(-1),
        }
    }

    async fn find_leader(&self, leaders: &RefCell<Leaders>, partition: i32) -> Result<SocketAddr> {
        if let Some(address) = leaders.borrow().address(partition) {
            return Ok(address);
        }
        let bootstrap = leaders.borrow().bootstrap(self.rt.random_u64());
        let mut wire = Wire::connect(&self.rt, &self.net, bootstrap).await?;
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name()));
        let request = MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
        let answer = wire.ask(&request, METADATA_VERSION).await?;
        match answer.topics.first().map_or(-1, |topic| topic.error_code) {
            0 => leaders.borrow_mut().on_metadata(&answer),
            UNKNOWN_TOPIC_OR_PARTITION => {
                self.create_topic(&mut wire).await?;
                bail!("{TOPIC} is created")
            }
            code => bail!("Metadata: error {code}"),
        }
        let address = leaders.borrow().address(partition);
        address.with_context(|| format!("{partition} has no leader"))
    }

    /// Creates the topic if it does not exist.
    pub(crate) async fn create_topic(&self, wire: &mut Wire) -> Result<()> {
        let Crew { partitions, replication_factor, min_insync_replicas, .. } = self.crew;
        let min_insync_replicas = min_insync_replicas.to_string();
        let configs = [("min.insync.replicas", min_insync_replicas.as_str())];
        let configs = if replication_factor > 1 { &configs[..] } else { &[] };
        create_topic(wire, partitions, replication_factor, configs).await
    }

    /// Whether there is only one broker. If so, [`Client::connect`] does not create the topic, and producers must do
    /// it.
    pub(crate) fn is_alone_with_a_broker(&self) -> bool {
        matches!(self.route, Route::Only(_))
    }

    pub(crate) fn log(&self, what: fmt::Arguments<'_>) {
        self.trace.log(self.rt.now().0, &self.name(), what);
    }

    pub(crate) fn name(&self) -> String {
        format!("client {}", self.number)
    }

    /// Sleeps for a random time shorter than `ms_max`.
    pub(crate) async fn pause(&self, ms_max: u64) {
        self.rt.sleep(random_ms(self.rt.random_u64(), ms_max)).await;
    }
}

/// Creates the topic if it does not exist.
pub(crate) async fn create_topic(
    wire: &mut Wire,
    partitions: i32,
    replication_factor: i16,
    configs: &[(&str, &str)],
) -> Result<()> {
    let config = |(name, value): &(&str, &str)| {
        let name = StrBytes::from_string((*name).to_owned());
        CreatableTopicConfig::default().with_name(name).with_value(Some(StrBytes::from_string((*value).to_owned())))
    };
    let topic = CreatableTopic::default()
        .with_name(topic_name())
        .with_num_partitions(partitions)
        .with_replication_factor(replication_factor)
        .with_configs(configs.iter().map(config).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(2_000);
    let answer = wire.ask(&request, CREATE_TOPICS_VERSION).await?;
    let code = answer.topics.first().map_or(-1, |topic| topic.error_code);
    ensure!([0, TOPIC_ALREADY_EXISTS].contains(&code), "CreateTopics: error {code}");
    Ok(())
}

pub(crate) fn topic_name() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}
