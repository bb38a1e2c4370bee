//! A cluster of broker processes on this machine.
//!
//! Invariants: brokers are named by their node ids, from 1; every wait is for a condition and has a time limit.
//! Not here: requests about anything but topics and leaders.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut, Range};
use std::path::PathBuf;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::broker::{Broker, Options, free_port};
use super::network::Network;
use super::wire::Wire;
use super::{eventually, replicas};

/// How long a cluster may take to reach the state that a test waits for.
pub(crate) const LIMIT: Duration = Duration::from_secs(30);

pub(crate) struct Cluster {
    brokers: BTreeMap<i32, Broker>,
    raft_ports: BTreeMap<i32, u16>,
}

impl Cluster {
    /// Starts a cluster of three brokers, and waits until they are ready.
    pub(crate) fn start() -> Self {
        Self::with(&[])
    }

    /// Starts a cluster of three brokers with these settings, and waits until they are ready.
    pub(crate) fn with(settings: &[&str]) -> Self {
        let settings = settings.iter().map(|setting| (*setting).to_owned()).collect();
        let mut cluster = Self::new(3, &Options { settings, ..Options::default() });
        cluster.launch(&[1, 2, 3]);
        cluster.await_ready(&[1, 2, 3]);
        cluster
    }

    /// Brokers 1 to `count`, not started yet. Their settings make them bootstrap one cluster.
    pub(crate) fn new(count: usize, options: &Options) -> Self {
        Self::of_shards(&vec![1; count], options)
    }

    /// As [`Self::new`], with a number of shards for each broker.
    pub(crate) fn of_shards(shards: &[u32], options: &Options) -> Self {
        Self::build(shards, |_| options.clone())
    }

    /// Three brokers, each on its own machine of `network`.
    pub(crate) fn on(network: &Network, options: &Options) -> Self {
        Self::build(&[1; 3], |node| Options { machine: Some(network.machine(node).clone()), ..options.clone() })
    }

    /// Creates one broker per folder. Each broker keeps its data in its folder.
    pub(crate) fn in_folders(folders: &[PathBuf], options: &Options) -> Self {
        let folder = |node: i32| folders[usize::try_from(node).expect("not negative") - 1].join("data");
        Self::build(&vec![1; folders.len()], |node| Options { data_dir: Some(folder(node)), ..options.clone() })
    }

    /// Creates a broker for each number of shards, with the options for its node id.
    pub(crate) fn build(shards: &[u32], options: impl Fn(i32) -> Options) -> Self {
        let ports: BTreeMap<i32, u16> = (1..).zip(shards).map(|(node, _)| (node, free_port())).collect();
        let broker = |(node, shards): (i32, &u32)| {
            let others = ports.iter().filter(|(other, _)| **other != node);
            let host =
                |node, beside: &str| options(node).machine.map_or(beside.to_owned(), |it| it.address.to_string());
            let peer = |(other, port): (&i32, &u16)| format!("{other}@{}:{port}", host(*other, "localhost"));
            let peers: Vec<String> = others.map(peer).collect();
            let raft_addr = format!("{}:{}", host(node, "127.0.0.1"), ports[&node]);
            let command = ["--node-id", &node.to_string(), "raft-cluster", "--raft-addr", &raft_addr]
                .into_iter()
                .chain(["--peers", &peers.join(","), "--bootstrap", "--shards", &shards.to_string()])
                .map(str::to_owned)
                .collect();
            (node, Broker::new(Options { command, ..options(node) }))
        };
        Self { brokers: (1..).zip(shards).map(broker).collect(), raft_ports: ports }
    }

    /// All brokers' `host:port` for clients.
    pub(crate) fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.brokers.values().map(Broker::bootstrap).collect();
        addresses.join(",")
    }

    /// The port of a broker's peer listener.
    pub(crate) fn raft_port(&self, node: i32) -> u16 {
        self.raft_ports[&node]
    }

    /// Starts these processes in this order, without waiting until they are ready.
    pub(crate) fn launch(&mut self, nodes: &[i32]) {
        nodes.iter().for_each(|node| self[*node].launch_only());
    }

    pub(crate) fn await_ready(&mut self, nodes: &[i32]) {
        nodes.iter().for_each(|node| self[*node].await_ready());
    }

    pub(crate) fn kill(&mut self, nodes: &[i32]) {
        nodes.iter().for_each(|node| self[*node].kill());
    }

    /// Waits until all replicas are in sync, stops all brokers, and asserts that the replicas of the given topics are
    /// byte-identical up to the given end offsets. Returns the number of records compared. The brokers must stop
    /// cleanly: after a kill, some records may exist only in a journal.
    pub(crate) fn finish_alike<'a>(&mut self, ends: &[(&'a str, Vec<i64>)]) -> i64 {
        let whole = |(topic, ends): &(&'a str, Vec<i64>)| (*topic, ends.iter().map(|end| 0..*end).collect());
        self.finish_alike_in(&ends.iter().map(whole).collect::<Vec<_>>())
    }

    /// As [`Self::finish_alike`], for partitions whose first records may have been deleted. `left` holds each
    /// partition's remaining offset range.
    pub(crate) fn finish_alike_in(&mut self, left: &[(&str, Vec<Range<i64>>)]) -> i64 {
        let nodes: Vec<i32> = self.brokers.keys().copied().collect();
        self.await_in_sync(&nodes);
        nodes.iter().for_each(|node| self[*node].signal(libc::SIGTERM));
        nodes.iter().for_each(|node| assert!(self[*node].wait(LIMIT).success(), "{}", self[*node].log_tail()));
        for (topic, left) in left {
            for (partition, records) in (0..).zip(left) {
                let folders: Vec<PathBuf> =
                    self.brokers.values().map(|broker| broker.partition_dir(topic, partition)).collect();
                replicas::assert_same(&folders, records.clone());
            }
        }
        left.iter().flat_map(|(_, left)| left).map(|records| records.end - records.start).sum()
    }

    pub(crate) fn running(&mut self) -> Vec<i32> {
        self.brokers.iter_mut().filter_map(|(node, broker)| broker.is_running().then_some(*node)).collect()
    }

    /// The cluster's metadata, as one broker returns it.
    pub(crate) fn metadata(&self, node: i32) -> MetadataResponse {
        let request = MetadataRequest::default().with_topics(None).with_allow_auto_topic_creation(false);
        // A broker that has had no controller for some seconds closes the connection instead of answering.
        eventually(LIMIT, "the broker says what it knows", || {
            Wire::connect(&self[node].bootstrap()).try_ask(&request, 12)
        })
    }

    /// The names of all topics that one broker knows, sorted.
    pub(crate) fn topics(&self, node: i32) -> Vec<String> {
        let named = self.metadata(node).topics.into_iter().filter_map(|topic| topic.name);
        let mut names: Vec<String> = named.map(|name| name.to_string()).collect();
        names.sort();
        names
    }

    /// Waits until these brokers return identical metadata, the number of topics equals `topics`, every partition has a
    /// leader, and all its replicas are in sync.
    pub(crate) fn await_alike(&self, nodes: &[i32], topics: usize) -> Vec<MetadataResponseTopic> {
        eventually(LIMIT, "all know the same", || {
            let mut known = nodes.iter().map(|node| self.metadata(*node).topics);
            let first = known.next().expect("some brokers");
            let is_whole = |topic: &MetadataResponseTopic| {
                let of_all = |partition: &MetadataResponsePartition| {
                    partition.leader_id.0 >= 0 && partition.isr_nodes.len() == partition.replica_nodes.len()
                };
                topic.partitions.iter().all(of_all)
            };
            let is_good = first.len() == topics && first.iter().all(is_whole) && known.all(|other| other == first);
            is_good.then_some(first)
        })
    }

    /// Restarts the brokers one after the other, as operators do: stops each once `/stoppable` allows it, and continues
    /// when it is ready again.
    pub(crate) fn restart_each(&mut self) {
        for node in self.brokers.keys().copied().collect::<Vec<_>>() {
            eventually(LIMIT, "it may be stopped", || self[node].is_stoppable().then_some(()));
            assert!(self[node].stop(LIMIT).success(), "{}", self[node].log_tail());
            self[node].launch();
        }
    }

    /// Waits until all of these brokers name the same controller and that controller is running. Returns its node id.
    pub(crate) fn controller(&mut self, nodes: &[i32]) -> i32 {
        let running = self.running();
        eventually(LIMIT, "all know the same controller", || {
            let mut named: Vec<i32> = nodes.iter().map(|node| self.metadata(*node).controller_id.0).collect();
            named.dedup();
            named.first().copied().filter(|node| named.len() == 1 && running.contains(node))
        })
    }

    /// The leader of a partition, according to one broker.
    pub(crate) fn leader(&self, node: i32, topic: &str, partition: i32) -> Option<i32> {
        let metadata = self.metadata(node);
        let is_it = |name: &Option<TopicName>| name.as_ref().is_some_and(|name| name.as_str() == topic);
        let found = metadata.topics.iter().find(|found| is_it(&found.name))?;
        let found = found.partitions.iter().find(|found| found.partition_index == partition)?;
        (found.leader_id.0 >= 0).then_some(found.leader_id.0)
    }

    /// Waits until each of these brokers reports every replica of every partition as in sync.
    pub(crate) fn await_in_sync(&self, nodes: &[i32]) {
        for node in nodes {
            eventually(LIMIT, "all replicas are in sync", || {
                let topics = self.metadata(*node).topics;
                let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
                partitions.all(|found| found.isr_nodes.len() == found.replica_nodes.len()).then_some(())
            });
        }
    }

    /// Creates a topic of three partitions through one broker, with its default number of replicas. Returns the error
    /// code.
    pub(crate) fn create_topic(&self, node: i32, name: &str) -> i16 {
        self.create_topic_of(node, name, -1)
    }

    /// As [`Self::create_topic`], with this many replicas.
    pub(crate) fn create_topic_of(&self, node: i32, name: &str, replicas: i16) -> i16 {
        self.create_topic_with(node, name, 3, replicas)
    }

    /// As [`Self::create_topic_of`], with this many partitions.
    pub(crate) fn create_topic_with(&self, node: i32, name: &str, partitions: i32, replicas: i16) -> i16 {
        let topic = CreatableTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.to_owned())))
            .with_num_partitions(partitions)
            .with_replication_factor(replicas);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(25_000);
        Wire::connect(&self[node].bootstrap()).ask(&request, 7).topics[0].error_code
    }
}

impl Index<i32> for Cluster {
    type Output = Broker;

    fn index(&self, node: i32) -> &Broker {
        &self.brokers[&node]
    }
}

impl IndexMut<i32> for Cluster {
    fn index_mut(&mut self, node: i32) -> &mut Broker {
        self.brokers.get_mut(&node).expect("a broker of this cluster")
    }
}
