//! A cluster of broker processes on this machine.
//!
//! Invariants: brokers are named by their node ids, from 1; every wait is for a condition and has a time limit.
//! Not here: requests about anything but topics and leaders.

mod aged;

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut, Range};
use std::path::PathBuf;
use std::time::Duration;

use harness::requests;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{ElectLeadersRequest, MetadataResponse, TopicName, describe_quorum_response};

use super::broker::{Broker, Options, free_port};
use super::clients::copy_folder;
use super::network::Network;
use super::wire::batch;
use super::{eventually, replicas, temporary_folder};

/// How long a cluster may take to reach the state that a test waits for.
pub(crate) const LIMIT: Duration = Duration::from_secs(30);

/// The brokers of most clusters.
pub(crate) const NODES: [i32; 3] = [1, 2, 3];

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
        Self::new(3, &Options::with(settings)).started()
    }

    /// Starts all brokers, and waits until they are ready.
    pub(crate) fn started(mut self) -> Self {
        self.launch(&self.nodes());
        self
    }

    fn nodes(&self) -> Vec<i32> {
        self.brokers.keys().copied().collect()
    }

    /// Brokers 1 to `count`, not started yet. Their settings make them bootstrap one cluster.
    pub(crate) fn new(count: usize, options: &Options) -> Self {
        Self::build(&vec![1; count], |_| options.clone())
    }

    /// Three brokers, each on its own machine of `network`.
    pub(crate) fn on(network: &Network, options: &Options) -> Self {
        Self::build(&[1; 3], |node| network.place(node, options.clone()))
    }

    /// Creates one broker per folder. Each broker keeps its data in its folder.
    pub(crate) fn in_folders(folders: &[PathBuf], options: &Options) -> Self {
        let folder = |node: i32| folders[usize::try_from(node).expect("not negative") - 1].join("data");
        Self::build(&vec![1; folders.len()], |node| options.clone().data_dir(folder(node)))
    }

    /// Creates a broker for each number of shards, with the options for its node id.
    pub(crate) fn build(shards: &[u32], options: impl Fn(i32) -> Options) -> Self {
        let ports: BTreeMap<i32, u16> = (1..).zip(shards).map(|(node, _)| (node, free_port())).collect();
        let listeners: Vec<_> = ports.iter().map(|(node, port)| (*node, options(*node).host, *port)).collect();
        let broker = |(node, shards): (i32, &u32)| {
            (node, Broker::new(options(node).in_cluster(node, &listeners).shards(*shards).arguments(&["--bootstrap"])))
        };
        Self { brokers: (1..).zip(shards).map(broker).collect(), raft_ports: ports }
    }

    /// Brokers 1 to `count`, not started yet. The first `voters` create the cluster, and the others join it.
    pub(crate) fn with_learners(voters: usize, count: i32, options: impl Fn(i32) -> Options) -> Self {
        let mut cluster = Self::build(&vec![1; voters], &options);
        let listener = |(node, port): (&i32, &u16)| (*node, options(*node).host, *port);
        let members: Vec<_> = cluster.raft_ports.iter().map(listener).collect();
        for node in (1..=count).skip(voters) {
            let port = free_port();
            let listeners = [&members[..], &[listener((&node, &port))]].concat();
            cluster.raft_ports.insert(node, port);
            cluster.brokers.insert(node, Broker::new(options(node).in_cluster(node, &listeners).shards(1)));
        }
        cluster
    }

    /// Adds broker `node`, not started yet, whose `--peers` names only the broker `via`.
    pub(crate) fn add(&mut self, node: i32, via: i32, options: &Options) {
        let (broker, port) = self.outsider(node, via, options);
        self.raft_ports.insert(node, port);
        self.brokers.insert(node, broker);
    }

    /// A broker on a new port, not started yet, whose `--peers` names only the broker `via`; and its peer port.
    pub(crate) fn outsider(&self, node: i32, via: i32, options: &Options) -> (Broker, u16) {
        let port = free_port();
        let listeners = [(node, None, port), (via, None, self.raft_port(via))];
        (Broker::new(options.clone().in_cluster(node, &listeners).shards(1)), port)
    }

    /// Forgets a broker that has left the cluster, and returns it.
    pub(crate) fn remove(&mut self, node: i32) -> Broker {
        self.raft_ports.remove(&node);
        self.brokers.remove(&node).expect("a broker of this cluster")
    }

    /// Kills a broker, and gives it an empty disk.
    pub(crate) fn wipe(&mut self, node: i32) {
        self[node].kill();
        std::fs::remove_dir_all(self[node].data_dir()).expect("it has run");
    }

    /// The metadata group, as the controller describes it through the broker `via`.
    pub(crate) fn quorum(&self, via: i32) -> describe_quorum_response::PartitionData {
        let request = requests::describe_quorum();
        eventually(LIMIT, "the controller answers", || {
            self[via].connect().try_ask(&request, 2)?.topics.pop()?.partitions.pop()
        })
    }

    /// Waits until these brokers vote, and these others are members without a vote.
    pub(crate) fn await_members(&self, voters: &[i32], learners: &[i32]) {
        let nodes = |members: &[describe_quorum_response::ReplicaState]| {
            let mut nodes: Vec<i32> = members.iter().map(|member| member.replica_id.0).collect();
            nodes.sort_unstable();
            nodes
        };
        eventually(LIMIT, &format!("the voters are {voters:?}, the learners {learners:?}"), || {
            let quorum = self.quorum(voters[0]);
            (nodes(&quorum.current_voters) == voters && nodes(&quorum.observers) == learners).then_some(())
        });
    }

    /// All brokers' `host:port` for clients.
    pub(crate) fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.brokers.values().map(|broker| broker.bootstrap()).collect();
        addresses.join(",")
    }

    /// The port of a broker's peer listener.
    pub(crate) fn raft_port(&self, node: i32) -> u16 {
        self.raft_ports[&node]
    }

    /// Starts these brokers in this order, and waits until they are ready.
    pub(crate) fn launch(&mut self, nodes: &[i32]) {
        self.launch_only(nodes);
        self.await_ready(nodes);
    }

    pub(crate) fn launch_only(&mut self, nodes: &[i32]) {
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
        let nodes = self.nodes();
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
        let request = requests::metadata_of_all_topics().with_allow_auto_topic_creation(false);
        // A broker that has had no controller for some seconds closes the connection instead of answering.
        eventually(LIMIT, "the broker says what it knows", || self[node].connect().try_ask(&request, 12))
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
            let are_led = first.iter().flat_map(|topic| &topic.partitions).all(|partition| partition.leader_id.0 >= 0);
            let is_whole = first.len() == topics && are_led && under_replicated(&first).is_none();
            (is_whole && known.all(|other| other == first)).then_some(first)
        })
    }

    /// Restarts the brokers one after the other, as operators do: stops each once `/stoppable` allows it, and continues
    /// when it is ready again.
    pub(crate) fn restart_each(&mut self) {
        for node in self.nodes() {
            eventually(LIMIT, "it may be stopped", || self[node].is_stoppable().then_some(()));
            assert!(self[node].stop(LIMIT).success(), "{}", self[node].log_tail());
            self[node].launch();
        }
    }

    /// Waits until all of these brokers name the same controller and that controller is running. Returns its node id.
    pub(crate) fn controller(&mut self, nodes: &[i32]) -> i32 {
        let running = self.running();
        eventually(LIMIT, "all know the same controller", || {
            // Metadata names another broker in place of a fenced controller.
            let ask = |node: &i32| {
                self[*node].connect().try_ask(&kafka_protocol::messages::DescribeClusterRequest::default(), 0)
            };
            let mut named: Vec<i32> =
                nodes.iter().map(|node| Some(ask(node)?.controller_id.0)).collect::<Option<_>>()?;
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

    /// Waits until broker 1 names a leader of the partition.
    pub(crate) fn await_leader(&self, topic: &str, partition: i32) -> i32 {
        eventually(LIMIT, "the partition has a leader", || self.leader(1, topic, partition))
    }

    /// Makes `node` the leader of each partition whose preferred replica it is, and waits until all brokers name it for
    /// partition 0 of `topic`.
    pub(crate) fn elect_preferred(&self, node: i32, topic: &str) {
        self.elect_preferred_of(node, topic, 0);
    }

    /// As [`Self::elect_preferred`], but waits for any partition.
    pub(crate) fn elect_preferred_of(&self, node: i32, topic: &str, partition: i32) {
        let all = ElectLeadersRequest::default().with_topic_partitions(None).with_timeout_ms(25_000);
        eventually(2 * LIMIT, "the preferred replica leads", || {
            self[node].connect().ask(&all, 2);
            self.brokers.keys().all(|asked| self.leader(*asked, topic, partition) == Some(node)).then_some(())
        });
    }

    /// Makes any broker the leader of every partition: stops the others one after the other, so that each hands its
    /// partitions over, and starts them again.
    pub(crate) fn make_leader(&mut self, node: i32) {
        let others: Vec<i32> = self.nodes().into_iter().filter(|other| *other != node).collect();
        eventually(LIMIT * 4, "the broker leads every partition", || {
            self.await_in_sync(&self.nodes());
            let topics = self.metadata(node).topics;
            if topics.iter().flat_map(|topic| &topic.partitions).all(|partition| partition.leader_id.0 == node) {
                return Some(());
            }
            others.iter().for_each(|other| _ = self[*other].stop(LIMIT));
            self.launch(&others);
            None
        });
    }

    /// Produces a record to the leader that the broker `via` names, and repeats it until it is acknowledged.
    pub(crate) fn produce(&self, via: i32, topic: &str, partition: i32, acks: i16, value: &[u8]) {
        eventually(LIMIT, "a record is acknowledged", || {
            let mut leader = self[self.leader(via, topic, partition)?].connect();
            leader.try_produce(topic, partition, acks, batch(&[value])).filter(|response| response.error_code == 0)
        });
    }

    /// Waits until each of these brokers reports every replica of every partition as in sync.
    pub(crate) fn await_in_sync(&self, nodes: &[i32]) {
        for node in nodes {
            let mut lacking = None;
            let waited = harness::poll(LIMIT, harness::PAUSE, "all replicas are in sync", || {
                lacking = under_replicated(&self.metadata(*node).topics);
                Ok(lacking.is_none().then_some(()))
            });
            if let (Err(error), Some((name, isr))) = (waited, lacking) {
                panic!("{error}. Broker {node} has the ISR {isr:?} for {name}.\n{}", self.last_proposals(&name));
            }
        }
    }

    /// Each broker's last log line about a change that it wanted in a partition's ISR. The line gives the reason.
    fn last_proposals(&self, partition: &str) -> String {
        let marker = format!(" {partition}: isr ");
        let last = |broker: &Broker| broker.log().lines().rfind(|line| line.contains(&marker)).map(str::to_owned);
        Vec::from_iter(self.brokers.values().filter_map(last)).join("\n")
    }

    /// A partition's replicas, according to one broker.
    pub(crate) fn replicas(&self, node: i32, topic: &str, partition: i32) -> Vec<i32> {
        let topics = self.metadata(node).topics;
        let found = topics.iter().find(|found| found.name.as_ref().is_some_and(|name| name.as_str() == topic));
        let found = found.and_then(|found| found.partitions.iter().find(|found| found.partition_index == partition));
        found.iter().flat_map(|found| &found.replica_nodes).map(|node| node.0).collect()
    }

    /// Begins a reassignment through one broker.
    pub(crate) fn reassign(&self, node: i32, topic: &str, partition: i32, target: &[i32]) {
        let request = requests::reassign(topic, partition, Some(target)).with_timeout_ms(requests::TIMEOUT_MS);
        let response = eventually(LIMIT, "the controller answers", || {
            self[node].connect().try_ask(&request, 1).filter(|response| response.error_code == 0)
        });
        assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
    }

    /// Waits until this broker knows of no reassignment in progress.
    pub(crate) fn await_reassigned(&self, node: i32) {
        self.await_reassigned_within(node, 3 * LIMIT);
    }

    pub(crate) fn await_reassigned_within(&self, node: i32, limit: Duration) {
        let all = requests::list_reassignments();
        eventually(limit, "all reassignments are complete", || {
            self[node].connect().try_ask(&all, 0).filter(|response| response.topics.is_empty())
        });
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
        self[node].connect().create_topic(name, partitions, replicas).error_code
    }
}

/// A copy of a broker's data directory.
pub(crate) struct Backup {
    node: i32,
    folder: tempfile::TempDir,
}

impl Backup {
    /// The broker must not write meanwhile.
    pub(crate) fn of(cluster: &Cluster, node: i32) -> Backup {
        let folder = temporary_folder("backup-");
        copy_folder(&cluster[node].data_dir(), &folder.path().join("data"), "always");
        Backup { node, folder }
    }

    pub(crate) fn restore(self, cluster: &Cluster) {
        let data_dir = cluster[self.node].data_dir();
        std::fs::remove_dir_all(&data_dir).expect("the broker is down");
        std::fs::rename(self.folder.path().join("data"), data_dir).expect("the same file system");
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

/// The name and the ISR of a partition with a replica that is out of sync.
fn under_replicated(topics: &[MetadataResponseTopic]) -> Option<(String, Vec<i32>)> {
    topics.iter().find_map(|topic| {
        let found = topic.partitions.iter().find(|found| found.isr_nodes.len() != found.replica_nodes.len())?;
        let name = format!("{}-{}", topic.name.as_ref().map_or("", |name| name.as_str()), found.partition_index);
        Some((name, found.isr_nodes.iter().map(|node| node.0).collect()))
    })
}
