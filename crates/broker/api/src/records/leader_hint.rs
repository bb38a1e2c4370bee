//! Tells a client the current leader of a partition when the client asked the wrong broker or used an outdated leader
//! epoch (KIP-951). This saves the client a metadata refresh.
//!
//! *Which core*: the connection's. *Invariants*: with NOT_LEADER_OR_FOLLOWER this broker never names itself: the client
//! would retry here at once.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::{BrokerId as KafkaBrokerId, fetch_response, produce_response};
use kafka_protocol::protocol::StrBytes;
use metadata::image::{Image, Partition};
use model::{BrokerId, LeaderEpoch, PartitionId};

use crate::broker::Broker;
use crate::wire::response::CloseAfter;

/// Minimum time that a connection stays open before the broker closes it to redirect the consumer.
const STAY_MIN: Duration = Duration::from_secs(1);

/// The leaders that a response names, and their addresses.
pub(crate) struct LeaderHints<'a> {
    image: &'a Image,
    me: BrokerId,
    listener: &'a str,
    endpoints: BTreeMap<BrokerId, (StrBytes, i32)>,
}

impl<'a> LeaderHints<'a> {
    /// `listener` is the index of the client's.
    pub(crate) fn new(image: &'a Image, broker: &'a Broker, listener: usize) -> LeaderHints<'a> {
        let (me, listener) = (broker.shard.cx.me, &broker.config.process.listeners[listener].name);
        LeaderHints { image, me, listener, endpoints: BTreeMap::new() }
    }

    /// Returns the leader and its leader epoch, unless the leader is this broker.
    pub(crate) fn elsewhere(&mut self, partition: &Partition) -> Option<(KafkaBrokerId, i32)> {
        if partition.leader == Some(self.me) { None } else { self.anywhere(partition) }
    }

    /// Returns the leader and its leader epoch, even if the leader is this broker.
    pub(crate) fn anywhere(&mut self, partition: &Partition) -> Option<(KafkaBrokerId, i32)> {
        let leader = partition.leader?;
        let endpoint = self.image.brokers().get(&leader)?.endpoint(self.listener)?;
        let host = StrBytes::from_string(endpoint.host.clone());
        self.endpoints.insert(leader, (host, endpoint.port.into()));
        let LeaderEpoch(epoch) = partition.leader_epoch;
        Some((leader.0.into(), epoch))
    }

    /// The ids, hosts and ports of the leaders that were named.
    pub(crate) fn endpoints(self) -> impl Iterator<Item = (KafkaBrokerId, StrBytes, i32)> {
        self.endpoints.into_iter().map(|(BrokerId(id), (host, port))| (id.into(), host, port))
    }

    /// The addresses of the leaders that were named, for a Produce response.
    pub(crate) fn of_produce(self) -> Vec<produce_response::NodeEndpoint> {
        let endpoint = |(id, host, port)| {
            produce_response::NodeEndpoint::default().with_node_id(id).with_host(host).with_port(port)
        };
        self.endpoints().map(endpoint).collect()
    }

    /// The addresses of the leaders that were named, for a Fetch response.
    pub(crate) fn of_fetch(self) -> Vec<fetch_response::NodeEndpoint> {
        let endpoint =
            |(id, host, port)| fetch_response::NodeEndpoint::default().with_node_id(id).with_host(host).with_port(port);
        self.endpoints().map(endpoint).collect()
    }
}

/// Decides whether to close the connection after the response, so that the consumer looks for another leader. This is
/// done when the broker has probably been replaced as leader and so gets no new records. The broker keeps closing
/// connections for a while, because a client that knows no other broker yet reconnects immediately.
pub(crate) fn redirects(broker: &Broker, fetched: impl Iterator<Item = PartitionId>) -> CloseAfter {
    let Some(until) = broker.redirects_until() else { return CloseAfter::No };
    let image = broker.image();
    let mut partitions = fetched.filter_map(|id| image.partition(id));
    let could_be_led_elsewhere =
        partitions.any(|partition| partition.replicas.len() > 1 && !broker.stays_in_site(&image, partition));
    let stayed = broker.rt.now().before(STAY_MIN);
    if could_be_led_elsewhere { CloseAfter::IfOpenedBefore(until.min(stayed)) } else { CloseAfter::No }
}
