//! Failovers and switches with a voter in a third site, so that the metadata survives. The brokers are on loopback.

use harness::requests;

use crate::support::broker::Options;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::commits::{OFFSETS, commit};
use crate::support::eventually;
use crate::support::manual::Manual;
use crate::support::wire::{BROKER, SET, Wire};

const FAIL_OVER: &str = "chronik site fail-over --from east --to west --yes -b $BROKERS";

/// Broker 1 is east, 2 and 4 are west, and 3 only votes.
fn start() -> Cluster {
    let options = |node| {
        let rack = format!("broker.rack={}", ["west", "east", "west", "north"][node as usize % 4]);
        Options::with(&[rack.as_str(), "offsets.topic.num.partitions=1", "min.insync.replicas=1"])
    };
    let cluster = Cluster::with_learners(3, 4, options).started();
    let placed = cluster[1].connect().alter_config((BROKER, ""), SET, "replica.placement", "east:1,west:2:async");
    assert_eq!((placed.0, cluster.create_topic_with(1, "t", 1, -1)), (0, 0));
    cluster
}

fn has_stored(cluster: &Cluster, node: i32, topic: &str, text: &[u8]) -> bool {
    let files = std::fs::read_dir(cluster[node].partition_dir(topic, 0)).into_iter().flatten().flatten();
    let bytes: Vec<u8> = files.flat_map(|file| std::fs::read(file.path()).unwrap_or_default()).collect();
    bytes.windows(text.len()).any(|it| it == text)
}

#[test]
fn a_failover_waits_for_all_replicas_and_lost_commits_stay_lost() {
    let mut cluster = start();
    cluster.produce(1, "t", 0, -1, b"replicated");
    let mut east = Wire::to_coordinator(&cluster[1].bootstrap(), "g");
    assert_eq!(east.commit(&commit("g", "t", 0..1, 1, "")), 0);
    cluster[1].await_no_lag();
    cluster.kill(&[4]);
    eventually(LIMIT, "it is fenced", || (cluster.metadata(1).brokers.len() == 3).then_some(()));
    cluster.kill(&[2]);
    cluster.produce(1, "t", 0, -1, b"lost");
    assert_eq!(east.commit(&commit("g", "t", 0..1, 2, "")), 0);
    cluster.kill(&[1]);
    cluster.launch(&[2]);

    let page = Manual::open(&cluster[2].bootstrap());
    eventually(LIMIT, "it names the broker that is down", || {
        let output = page.shell(FAIL_OVER);
        assert!(!output.status.success(), "{}", output.stdout);
        output.stderr.contains("broker(s) 4 in west are down").then_some(())
    });
    let forced = page.shell(&format!("{FAIL_OVER} --force"));
    assert!(
        forced.status.success() && forced.stdout.contains("\nt keeps new records on only one disk"),
        "{}",
        forced.stdout
    );
    cluster.produce(2, "t", 0, -1, b"new");
    cluster.launch(&[1, 4]);
    eventually(LIMIT, "east has dropped its last commit", || {
        let is_about_commits = |line: &str| line.contains(OFFSETS) && line.contains("truncated");
        cluster[1].log().lines().any(is_about_commits).then_some(())
    });
    let coordinator = cluster.await_leader(OFFSETS, 0);
    assert_eq!(Wire::to_coordinator(&cluster[coordinator].bootstrap(), "g").committed("g", "t"), Ok(1));
}

#[test]
fn an_election_takes_the_longest_log_and_a_repeated_failover_lowers_offsets() {
    let mut cluster = start();
    let [1, behind, current] = cluster.replicas(1, "t", 0)[..] else { panic!("east leads") };
    let mut east = Wire::to_coordinator(&cluster[1].bootstrap(), "g");
    cluster.produce(1, "t", 0, -1, b"deleted");
    cluster[1].await_no_lag();
    cluster.kill(&[behind]);
    (0..2).for_each(|_| cluster.produce(1, "t", 0, -1, b"replicated"));
    assert_eq!(east.delete_records("t", &[2]), 0);
    cluster.produce(1, "t", 0, -1, b"the last");
    // Both commits are for a record that west lacks.
    let mut with_epoch = commit("g", "t", 0..1, 5, "");
    with_epoch.topics[0].partitions[0].committed_leader_epoch = 0;
    assert_eq!((east.commit(&with_epoch), east.commit(&commit("without", "t", 0..1, 5, ""))), (0, 0));
    let has = |topic, text: &[u8]| has_stored(&cluster, current, topic, text);
    eventually(LIMIT, "west has everything", || (has("t", b"the last") && has(OFFSETS, b"without")).then_some(()));
    cluster.kill(&[1]);
    cluster.launch(&[behind]);
    let live = || Vec::from_iter(cluster.metadata(3).brokers.iter().map(|broker| broker.node_id.0));
    eventually(LIMIT, "only east is fenced", || (live().len() == 3 && !live().contains(&1)).then_some(()));

    // A failover is interrupted after its elections, and producers go on.
    let unclean = requests::elect_unclean_leaders();
    cluster[3].connect().ask(&unclean.with_timeout_ms(25_000), 2);
    assert_eq!(cluster.leader(3, "t", 0), Some(current));
    (0..2).for_each(|_| cluster.produce(3, "t", 0, -1, b"new"));
    let report = Manual::open(&cluster[3].bootstrap()).json("site fail-over --from east --to west --yes");
    let of = |group| serde_json::json!([{"group": group, "topic": "t", "partition": 0, "from": 5, "to": 4}]);
    assert_eq!((&report["lowered"], &report["doubtful"]), (&of("g"), &of("without")));
    let coordinator = cluster.leader(3, OFFSETS, 0).expect("west has taken over");
    assert_eq!(Wire::to_coordinator(&cluster[coordinator].bootstrap(), "g").committed("g", "t"), Ok(4));
}

#[test]
fn a_failover_leaves_share_groups_alone_and_they_get_all_new_records() {
    let mut cluster = start();
    cluster[1].connect().create_topic_on("jobs", &[1, 2], &[("replica.placement", "east:1,west:1:async")]);
    let page = Manual::open(&cluster[3].bootstrap());
    let run = |command: &str| {
        let output = page.shell(command);
        assert!(output.status.success(), "{command}: {}", output.stderr);
        output.stdout
    };
    cluster.produce(1, "jobs", 0, -1, b"replicated");
    run("chronik group seek busy --share -t jobs --to start --yes");
    eventually(LIMIT, "west has the record", || has_stored(&cluster, 2, "jobs", b"replicated").then_some(()));

    // West goes on getting the groups' progress, but not the records.
    cluster.kill(&[2]);
    let live = |it: &Cluster| Vec::from_iter(it.metadata(3).brokers.iter().map(|broker| broker.node_id.0));
    eventually(LIMIT, "it is fenced", || (!live(&cluster).contains(&2)).then_some(()));
    cluster.produce(1, "jobs", 0, -1, b"lost");
    assert_eq!(run("chronik consume jobs -g busy --share -n 2"), "replicated\nlost\n");
    run("chronik group seek moved --share -t jobs --to end --yes");
    eventually(LIMIT, "west has the progress", || has_stored(&cluster, 4, OFFSETS, b"moved").then_some(()));
    cluster.kill(&[1]);
    cluster.launch(&[2]);
    eventually(LIMIT, "only east is fenced", || Some(live(&cluster)).filter(|it| it.len() == 3 && !it.contains(&1)));

    let json = |command: &str| serde_json::from_str::<serde_json::Value>(&run(command)).expect("it is JSON");
    let report = json("chronik site fail-over --from east --to west --yes --json");
    assert_eq!([&report["lowered"], &report["doubtful"]], [&serde_json::json!([]); 2]);
    run("seq 3 | chronik produce jobs");
    for group in ["busy", "moved"] {
        assert_eq!(json(&format!("chronik group describe {group} --json"))["lag"], 2, "its progress is unchanged");
        assert_eq!(run(&format!("chronik consume jobs -g {group} --share -e")), "1\n2\n3\n");
    }
}

#[test]
fn a_switch_names_what_stays_behind() {
    let mut cluster = start();
    cluster[1].connect().create_topic_on("local", &[1], &[("replica.placement", "east:1")]);
    let page = Manual::open(&cluster.bootstrap());
    assert!(page.shell("chronik site switch north -b $BROKERS").stderr.contains("nothing can move there"));
    assert!(page.run("Switch as planned").contains("local is not led in west"));
    cluster.kill(&[1]);
    eventually(LIMIT, "it ends without the partition that has no leader", || {
        let output = page.try_run("Switch as planned", 0);
        (output.status.code() == Some(3) && output.stdout.contains("local-0 has no leader")).then_some(())
    });
}
