//! Tells a client the current leader of a partition when the client asked the wrong broker or used an outdated leader
//! epoch (KIP-951). This saves the client a metadata refresh.
//!
//! *Which core*: the connection's. *Invariants*: with NOT_LEADER_OR_FOLLOWER this broker never names itself: the client
//! would retry here at once.

use std::collections::BTreeMap;

use kafka_protocol::messages::{BrokerId as KafkaBrokerId, fetch_response, produce_response};
use kafka_protocol::protocol::StrBytes;
use metadata::image::{Image, Partition};
use model::{BrokerId, LeaderEpoch};

use crate::broker::Broker;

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

    /// The addresses of the leaders that were named, for a Produce response.
    pub(crate) fn of_produce(self) -> Vec<produce_response::NodeEndpoint> {
        let endpoint = |(BrokerId(id), (host, port)): (BrokerId, (StrBytes, i32))| {
            produce_response::NodeEndpoint::default().with_node_id(id.into()).with_host(host).with_port(port)
        };
        self.endpoints.into_iter().map(endpoint).collect()
    }

    /// The addresses of the leaders that were named, for a Fetch response.
    pub(crate) fn of_fetch(self) -> Vec<fetch_response::NodeEndpoint> {
        let endpoint = |(BrokerId(id), (host, port)): (BrokerId, (StrBytes, i32))| {
            fetch_response::NodeEndpoint::default().with_node_id(id.into()).with_host(host).with_port(port)
        };
        self.endpoints.into_iter().map(endpoint).collect()
    }
}
