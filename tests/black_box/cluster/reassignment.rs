//! Replicas move between brokers as docs/operate/brokers.md says.
//!
//! Not here: moves under load with brokers that are killed (`tls::moves`).

use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};

use crate::support::broker::Options;
use crate::support::clients::run_tool;
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::{at_offset, config, create_topic, read_all};
use crate::support::members::Group;
use crate::support::pump::Pump;
use crate::support::wire::{BROKER, DELETE, SET, TOPIC, batch};
use crate::support::{eventually, temporary_folder};

const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const THROTTLED: &str = "follower.replication.throttled.replicas";
const RECORD_BYTES: usize = 20_000;

/// Creates a topic of one partition on these brokers, with this many large records.
fn fill(cluster: &Cluster, topic: &str, replicas: &[i32], records: usize) {
    cluster[replicas[0]].connect().create_topic_on(topic, replicas, &[("retention.ms", "-1")]);
    (0..records).for_each(|_| cluster.produce(replicas[0], topic, 0, -1, &[7; RECORD_BYTES]));
}

fn await_deleted(cluster: &Cluster, node: i32, topic: &str) {
    eventually(LIMIT, "the replica is deleted", || (!cluster[node].partition_dir(topic, 0).exists()).then_some(()));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafkas_tool_generates_throttles_lists_cancels_and_verifies() {
    let cluster = Cluster::start();
    fill(&cluster, "t", &[1, 2], 50);
    let (at, folder) = (cluster[2].bootstrap(), temporary_folder("reassign-"));
    let tool = |arguments: &str| run_tool("reassign.ReassignPartitionsCommand", &at, arguments);
    let (topics, plan) = (folder.path().join("topics.json"), folder.path().join("plan.json"));
    std::fs::write(&topics, r#"{"version": 1, "topics": [{"topic": "t"}]}"#).expect("a file");
    let generated = tool(&format!("--generate --topics-to-move-json-file {} --broker-list 2,3", topics.display()));
    std::fs::write(&plan, generated.trim().lines().last().expect("the proposal")).expect("a file");
    let plan = format!("--reassignment-json-file {}", plan.display());

    assert!(tool(&format!("--execute {plan} --throttle 1000")).contains("Successfully started"));
    let listed = tool("--list");
    assert!(listed.contains("t-0: replicas: ") && listed.contains("adding: 3. removing: 1."), "{listed}");
    eventually(LIMIT, "the copy begins", || cluster[3].partition_dir("t", 0).exists().then_some(()));
    assert_eq!(cluster[1].scrape()["chronik_under_replicated_partitions"], 0.0);
    assert!(cluster[3].is_stoppable());
    assert!(tool(&format!("--cancel {plan}")).contains("Successfully cancelled"));
    assert_eq!(cluster.replicas(2, "t", 0), [1, 2]);
    await_deleted(&cluster, 3, "t");

    tool(&format!("--execute {plan} --throttle 1000 --replica-alter-log-dirs-throttle 1000"));
    assert!(tool(&format!("--verify {plan}")).contains("t-0 is still in progress"));
    tool(&format!("--execute {plan} --additional --throttle 50000000"));
    cluster.await_reassigned(2);
    let verified = tool(&format!("--verify {plan}"));
    assert!(
        verified.contains("t-0 is completed") && verified.contains("Clearing broker-level throttles"),
        "{verified}"
    );
    let throttles = cluster[2].connect().describe_configs((BROKER, "2"), Some(&[LEADER_RATE]));
    assert_eq!((throttles.error_code, throttles.configs), (0, vec![]), "a throttle that is not set is not described");
    await_deleted(&cluster, 1, "t");
    assert_eq!(read_all(&at, "t", 0).len(), 50);
}

/// Each limit is for a whole broker: two partitions share it, whatever their shards and their other brokers.
#[test]
fn a_throttle_limits_all_copies_of_a_broker_together_and_no_producer() {
    let mut cluster = Cluster::build(&[2, 2, 2], |_| Options::default()).started();
    let rate = 25 * RECORD_BYTES;
    fill(&cluster, "a", &[1], 25);
    fill(&cluster, "b", &[2], 25);
    for (name, a, b) in [(FOLLOWER_RATE, &[3][..], &[3][..]), (LEADER_RATE, &[3, 1], &[3, 2])] {
        let throttle = |verb| cluster[3].connect().alter_config((BROKER, "3"), verb, name, &rate.to_string()).0;
        assert_eq!(throttle(SET), 0);
        let begun = Instant::now();
        cluster.reassign(3, "a", 0, a);
        cluster.reassign(3, "b", 0, b);
        // One replica is enough while the second is being added, although min.insync.replicas is 2.
        if name == LEADER_RATE {
            assert_eq!(cluster[3].connect().produce("a", 0, -1, batch(&[b"value"])).error_code, 0);
        }
        cluster.await_reassigned(3);
        assert!(begun.elapsed() > Duration::from_millis(1_500), "{name}: 2 s of bytes took {:?}", begun.elapsed());
        assert_eq!(throttle(DELETE), 0);
    }

    // A broker that restarts does not wait for the replicas that it is still copying.
    assert_eq!(cluster[3].connect().alter_config((BROKER, ""), SET, FOLLOWER_RATE, "1").0, 0);
    cluster.reassign(3, "b", 0, &[3, 2, 1]);
    cluster.kill(&[1]);
    cluster.launch(&[1]);
    assert_eq!(cluster[3].connect().alter_config((BROKER, ""), DELETE, FOLLOWER_RATE, "").0, 0);
    cluster.await_reassigned(3);
    assert_eq!(read_all(&cluster.bootstrap(), "b", 0).len(), 25);
}

#[test]
fn a_forgotten_rate_slows_a_returning_broker_only_in_topics_that_name_it() {
    let mut cluster = Cluster::start();
    for rate in [LEADER_RATE, FOLLOWER_RATE] {
        assert_eq!(cluster[1].connect().alter_config((BROKER, ""), SET, rate, "1").0, 0);
    }
    cluster[1].connect().create_topic_on("named", &NODES, &[(THROTTLED, "0:3")]);
    cluster[1].connect().create_topic_on("free", &NODES, &[]);
    assert!(cluster[3].stop(LIMIT).success());
    (0..10).for_each(|_| ["named", "free"].iter().for_each(|it| cluster.produce(1, it, 0, -1, &[7; RECORD_BYTES])));
    cluster.launch_only(&[3]);
    let behind = || {
        let topics = cluster.metadata(1).topics.into_iter().filter(|it| it.partitions[0].isr_nodes.len() < 3);
        Vec::from_iter(topics.filter_map(|it| Some(it.name?.to_string())))
    };
    eventually(LIMIT, "only the named replica is behind", || (behind() == ["named"]).then_some(()));
    assert_eq!(cluster[1].connect().alter_config((TOPIC, "named"), DELETE, THROTTLED, "").0, 0);
    cluster.await_ready(&[3]);
}

#[test]
fn a_stable_group_keeps_its_members_and_offsets_while_its_coordinator_moves() {
    let cluster = Cluster::with(&["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"]);
    let bootstrap = cluster.bootstrap();
    create_topic(&bootstrap, "t", 2, &[]);
    let pump = Pump::start(&bootstrap, "t", 2, 1);
    let mut group = Group::new(&bootstrap, "t", 2, "range");
    let _members = [group.join(), group.join()];
    group.await_owners(2);
    group.advance_each(600);
    let series = "chronik_group_rebalances_total{result=\"started\"}";
    let rebalances = || NODES.iter().map(|node| cluster[*node].scrape()[series]).sum::<f64>();
    let before = rebalances();
    for node in NODES {
        cluster.reassign(1, "__consumer_offsets", 0, &[node]);
        cluster.await_reassigned(1);
        group.advance_each(600);
        group.check_committed();
    }
    assert_eq!(rebalances(), before);
    group.await_all(&pump.finish());
}

#[test]
fn a_coordinator_without_a_replica_shows_a_groups_lag() {
    let cluster = Cluster::with(&["offsets.topic.num.partitions=1"]);
    fill(&cluster, "t", &[1, 2], 5);
    let consumer: BaseConsumer = config(&cluster.bootstrap()).set("group.id", "g").create().expect("valid settings");
    eventually(LIMIT, "an offset is committed", || consumer.commit(&at_offset("t", 0, 2), CommitMode::Sync).ok());
    cluster.reassign(1, "__consumer_offsets", 0, &[3]);
    let await_lag = |lag: f64| {
        let shown = || cluster[3].scrape().get("chronik_group_lag{group=\"g\",topic=\"t\"}").copied();
        eventually(LIMIT, "the lag is shown", || (shown() == Some(lag)).then_some(()));
    };
    await_lag(3.0);
    cluster.produce(1, "t", 0, -1, b"value");
    await_lag(4.0);
}
