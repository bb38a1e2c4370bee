//! Kafka's own tools show and change a cluster of three brokers.

use crate::support::clients::run_tool;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;

/// The value after a name in a line of `name: value` fields.
fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split('\t').find_map(|field| field.trim().strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// The broker ids in a list, sorted.
fn brokers(list: &str) -> Vec<i32> {
    let mut ids: Vec<i32> = list.split(',').filter_map(|id| id.parse().ok()).collect();
    ids.sort_unstable();
    ids
}

/// The in-sync replicas shrink and grow again, as an operator sees it through any broker. Then elections give
/// leadership back to the preferred leaders.
#[test]
#[ignore = "needs cargo xtask tools"]
fn kafkas_tools_show_the_isr_and_elect_preferred_leaders() {
    let mut cluster = Cluster::with(&["auto.leader.rebalance.enable=false"]);
    let bootstrap = |cluster: &Cluster, node: i32| cluster[node].bootstrap();
    let topics = |at: &str, arguments: &str| run_tool("TopicCommand", at, arguments);
    let at_1 = bootstrap(&cluster, 1);
    topics(&at_1, "--create --topic t --replica-assignment 3:1:2,1:2:3,3:2:1");
    let rows = |at: &str| -> Vec<(i32, Vec<i32>)> {
        let described = topics(at, "--describe --topic t");
        let row = |line: &str| {
            assert_eq!((field(line, "Elr"), field(line, "LastKnownElr")), (Some(""), Some("")), "{line}");
            Some((field(line, "Leader")?.parse().ok()?, brokers(field(line, "Isr")?)))
        };
        described.lines().filter(|line| line.contains("Partition: ")).filter_map(row).collect()
    };
    let all = vec![1, 2, 3];
    assert_eq!(rows(&at_1), [(3, all.clone()), (1, all.clone()), (3, all.clone())]);
    cluster.kill(&[3]);
    let at_2 = bootstrap(&cluster, 2);
    eventually(LIMIT, "broker 3 leads nothing", || {
        (rows(&at_2) == [(1, vec![1, 2]), (1, vec![1, 2]), (2, vec![1, 2])]).then_some(())
    });
    let out_of_sync = topics(&at_1, "--describe --under-replicated-partitions");
    assert_eq!(out_of_sync.lines().filter(|line| line.contains("Partition: ")).count(), 3, "{out_of_sync}");
    assert_eq!(topics(&at_1, "--describe --unavailable-partitions").trim(), "");
    cluster.launch(&[3]);
    let at_3 = bootstrap(&cluster, 3);
    eventually(LIMIT, "broker 3 is in sync again", || {
        (rows(&at_3) == [(1, all.clone()), (1, all.clone()), (2, all.clone())]).then_some(())
    });
    let elect = |arguments: &str| run_tool("LeaderElectionCommand", &at_2, &format!("--election-type {arguments}"));
    let elected = elect("preferred --topic t --partition 0");
    assert!(elected.contains("Successfully completed leader election (PREFERRED) for partitions t-0"), "{elected}");
    let elected = elect("preferred --all-topic-partitions");
    assert!(elected.contains("(PREFERRED) for partitions t-2"), "{elected}");
    assert_eq!(rows(&at_2), [(3, all.clone()), (1, all.clone()), (3, all)]);
    let refused = elect("unclean --topic t --partition 1");
    assert!(refused.contains("Valid replica already elected"), "{refused}");
}

#[test]
fn preferred_replicas_lead_again_once_they_are_back_in_the_isr() {
    let mut cluster = Cluster::with(&["leader.imbalance.check.interval.seconds=1"]);
    assert_eq!(cluster.create_topic_of(1, "t", 3), 0);
    let leaders = |cluster: &Cluster, node: i32| -> Option<Vec<(i32, i32)>> {
        let metadata = cluster.metadata(node);
        let topic = metadata.topics.first()?;
        Some(topic.partitions.iter().map(|row| (row.replica_nodes[0].0, row.leader_id.0)).collect())
    };
    let at_home = |cluster: &Cluster, node| {
        leaders(cluster, node).filter(|rows| rows.iter().all(|(preferred, leader)| preferred == leader))
    };
    let begun = eventually(LIMIT, "a topic begins with its preferred leaders", || at_home(&cluster, 1));
    assert_eq!(
        begun.iter().map(|(leader, _)| *leader).collect::<std::collections::BTreeSet<_>>().len(),
        3,
        "{begun:?}"
    );
    let gone = (1..=3).find(|node| *node != cluster.controller(&[1, 2, 3])).expect("two of them");
    let left = 1 + gone % 3;
    cluster.kill(&[gone]);
    eventually(LIMIT, "others lead", || {
        leaders(&cluster, left).filter(|rows| rows.iter().all(|(_, leader)| *leader != gone && *leader > 0)).map(drop)
    });
    // The metadata lists the offline replica.
    let offline = |cluster: &Cluster| cluster.metadata(left).topics[0].partitions[0].offline_replicas.clone();
    assert_eq!(offline(&cluster), [gone]);
    cluster.launch(&[gone]);
    eventually(LIMIT, "they lead again where they are preferred", || at_home(&cluster, left));
    assert!(offline(&cluster).is_empty());
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_metadata_quorum_describes_the_group_from_any_broker() {
    let mut cluster = Cluster::start();
    let controller = cluster.controller(&[1, 2, 3]);
    for node in 1..=3 {
        let at = cluster[node].bootstrap();
        let quorum = |what: &str| run_tool("MetadataQuorumCommand", &at, &format!("describe {what}"));
        let status = quorum("--status");
        let value = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
            line.unwrap_or_else(|| panic!("{name}: {status}")).trim().to_owned()
        };
        assert_eq!(value("LeaderId"), controller.to_string());
        let number = |name: &str| value(name).parse::<i64>().unwrap_or_else(|_| panic!("{name}: {status}"));
        assert!(number("LeaderEpoch") > 0 && number("HighWatermark") > 0, "{status}");
        assert!((0..1000).contains(&number("MaxFollowerLagTimeMs")), "{status}");
        assert!((1..=3).all(|voter| value("CurrentVoters").contains(&format!("\"id\": {voter},"))), "{status}");
        let replication = quorum("--replication");
        let count = |role: &str| replication.lines().filter(|line| line.contains(role)).count();
        assert_eq!((count("Leader"), count("Follower"), count("Observer")), (1, 2, 0), "{replication}");
    }
}
