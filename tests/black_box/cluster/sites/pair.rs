//! A pair of sites: east has the voters, and west's brokers have joined them.

use std::path::PathBuf;
use std::time::Duration;

use harness::requests;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::delay::Link;
use crate::support::manual::Manual;
use crate::support::network::Network;
use crate::support::wire::{BROKER, SET, Wire};
use crate::support::{eventually, replicas};

pub(super) const EAST: [i32; 3] = [1, 2, 3];
pub(super) const WEST: [i32; 3] = [4, 5, 6];
pub(super) const ROUND_TRIP: Duration = Duration::from_millis(100);

pub(super) struct Pair {
    pub cluster: Cluster,
    pub link: Link,
    pub network: Network,
}

impl Pair {
    pub(super) fn start() -> Pair {
        let network = Network::new(6);
        let link = network.set_apart(&EAST);
        link.set_round_trip(ROUND_TRIP);
        let cluster = Cluster::with_learners(3, 6, |node| {
            let rack = format!("broker.rack={}/r{node}", if EAST.contains(&node) { "east" } else { "west" });
            network.place(node, Options::with(&[rack.as_str(), "offsets.topic.num.partitions=3"]))
        });
        let cluster = cluster.started();
        cluster.await_members(&EAST, &WEST);
        Pair { cluster, link, network }
    }

    pub(super) fn page(&self) -> Manual {
        Manual::open(&self.cluster.bootstrap())
    }

    pub(super) fn place_by_default(&self, placement: &str) {
        let (code, why) = self.cluster[1].connect().alter_config((BROKER, ""), SET, "replica.placement", placement);
        assert_eq!(code, 0, "{why}");
    }

    pub(super) fn cut(&self) {
        for (east, west) in EAST.into_iter().flat_map(|east| WEST.map(|west| (east, west))) {
            self.network.cut(east, west);
            self.network.cut(west, east);
        }
    }

    /// The sum of a metric over the brokers of a site.
    pub(super) fn sum(&self, site: [i32; 3], metric: &str) -> f64 {
        site.iter().map(|node| self.cluster[*node].scrape()[metric]).sum()
    }

    /// Waits until each partition has five replicas, of which those in `site` lead it and are its ISR.
    pub(super) fn await_home(&self, topic: &str, site: [i32; 3]) {
        let is_home = |it: &MetadataResponsePartition| {
            let is_isr = it.replica_nodes.iter().all(|node| it.isr_nodes.contains(node) == site.contains(&node.0));
            is_isr && site.contains(&it.leader_id.0) && it.replica_nodes.len() == 5
        };
        eventually(LIMIT, &format!("{topic} is at home on {site:?}"), || {
            let mut topics = self.cluster.metadata(site[0]).topics.into_iter();
            let found = topics.find(|it| it.name.as_ref().is_some_and(|name| name.as_str() == topic))?;
            found.partitions.iter().all(is_home).then_some(())
        });
    }

    /// Connects to the coordinator that the broker `via` names, once it has loaded the group.
    pub(super) fn coordinator(&self, via: i32, group: &str) -> Wire {
        let find = requests::find_group_coordinators(&[group]);
        let found = eventually(LIMIT, "the group has a coordinator", || {
            self.cluster[via].connect().try_ask(&find, 4)?.coordinators.pop().filter(|it| it.error_code == 0)
        });
        Wire::to_coordinator(&self.cluster[found.node_id.0].bootstrap(), group)
    }

    pub(super) fn await_commit(&self, via: i32, request: &OffsetCommitRequest) {
        let is_committed = || self.coordinator(via, &request.group_id).commit(request) == 0;
        eventually(LIMIT, "the offset is committed", || is_committed().then_some(()));
    }

    /// Waits until a failover would lose nothing.
    pub(super) fn await_replicated(&self) {
        for site in [EAST, WEST] {
            eventually(LIMIT, "the other site has all records", || (self.sum(site, super::LOSS) == 0.0).then_some(()));
        }
    }

    /// Stops all brokers, and asserts that all replicas are byte-identical up to these end offsets.
    pub(super) fn finish_alike(&mut self, ends: &[(&str, Vec<i64>)]) {
        let mut logs = Vec::new();
        for (topic, ends) in ends {
            for (partition, end) in (0..).zip(ends) {
                let nodes = self.cluster.replicas(1, topic, partition);
                let folders: Vec<PathBuf> =
                    nodes.iter().map(|node| self.cluster[*node].partition_dir(topic, partition)).collect();
                logs.push((folders, 0..*end));
            }
        }
        EAST.iter().chain(&WEST).for_each(|node| self.cluster[*node].await_no_lag());
        let nodes = self.cluster.running();
        nodes.iter().for_each(|node| self.cluster[*node].signal(libc::SIGTERM));
        nodes.iter().for_each(|node| assert!(self.cluster[*node].wait(2 * LIMIT).success()));
        logs.into_iter().for_each(|(folders, records)| replicas::assert_same(&folders, records));
    }
}
