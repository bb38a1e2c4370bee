//! Consumer groups: members that join and leave, coordinators that die, and Kafka's own tools.
//!
//! `CHRONIK_GROUP_ROUNDS` sets the number of rounds of each test (default: a few), and `CHRONIK_GROUP_MINUTES` the
//! minimum time during which members join and leave. `cargo xtask groups` sets both. `CHRONIK_CAMPAIGN_SEED` reproduces
//! the members' choices.

use std::time::{Duration, Instant};

mod consumer;
mod first_release;
mod internal;
mod share_lag;
mod stored;

use harness::requests;
use rand::RngExt;
use rand::rngs::SmallRng;

use crate::support::broker::{Broker, Options};
use crate::support::clients::run_tool;
use crate::support::cluster::Cluster;
use crate::support::load::{LIMIT, Record, create_topic, offsets, produce};
use crate::support::members::{Group, Member};
use crate::support::pump::Pump;
use crate::support::{eventually, fresh_name, number_from_environment, random_from_environment, shared};

const PARTITIONS: usize = 5;
const MEMBERS_MAX: usize = 6;
/// The pause between two records of a partition. It limits the volume, so that a ten-minute test can still read all its
/// records back.
const PAUSE: Duration = Duration::from_millis(2);
/// The first member of a group does not wait for others.
const QUICK: &str = "group.initial.rebalance.delay.ms=0";

#[test]
fn every_record_is_processed_while_members_come_and_go() {
    let mut broker = Broker::start_with(Options::with(&[QUICK]));
    let bootstrap = broker.bootstrap();
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    let topic = fresh_name("shared-out");
    create_topic(&bootstrap, &topic, PARTITIONS as i32, &[]);
    let pump = Pump::start(&bootstrap, &topic, PARTITIONS, random.random());
    pump.set_pause(PAUSE);
    let mut groups = ["range,roundrobin", "cooperative-sticky"].map(|strategy| {
        let group = Group::new(&bootstrap, &topic, PARTITIONS, strategy);
        let first = group.join();
        (group, vec![first])
    });
    let minutes = number_from_environment("CHRONIK_GROUP_MINUTES").unwrap_or(0);
    let (rounds, end) = (rounds(6), Instant::now() + Duration::from_secs(u64::from(minutes) * 60));
    let mut done = 0;
    while done < rounds || Instant::now() < end {
        for (group, members) in &mut groups {
            come_or_go(group, members, &mut random);
        }
        for (group, _) in &mut groups {
            group.advance_each(100);
            group.check_committed();
        }
        done += 1;
    }
    let ends = pump.finish();
    for (group, members) in &mut groups {
        group.await_all(&ends);
        members.clear();
        group.check_committed();
        let (name, commits) = (group.name(), group.check_history());
        println!("{name}: members came or went {done} times, {commits} offsets were committed for {ends:?} records");
    }
    produce(&bootstrap, &topic, 1, &[], &[Record::of("one"), Record::of("more")]);
    groups.iter().for_each(|(group, _)| await_lag(&broker, group.name(), &topic, 2.0));
    broker.stop(LIMIT);
}

fn rounds(default: u32) -> u32 {
    number_from_environment("CHRONIK_GROUP_ROUNDS").unwrap_or(default)
}

/// Waits until the metrics show this lag for partition 1, no lag for the other partitions, and a group without members
/// whose last rebalance is over.
fn await_lag(broker: &Broker, group: &str, topic: &str, expected: f64) {
    let of_group = format!("group=\"{group}\"");
    let of_partition = |name, partition| format!("{name}{{{of_group},topic=\"{topic}\",partition=\"{partition}\"}}");
    let metrics = eventually(LIMIT, "the metrics show the lag", || {
        let metrics = broker.scrape();
        let lag = metrics.get(&format!("chronik_group_lag{{{of_group},topic=\"{topic}\"}}"));
        let members = metrics.get(&format!("chronik_group_members{{{of_group}}}"));
        let rebalances = |result| metrics.get(&format!("chronik_group_rebalances_total{{result=\"{result}\"}}"));
        let is_over = rebalances("started")? == &(rebalances("completed")? + rebalances("failed")?);
        (lag == Some(&expected) && members == Some(&0.0) && is_over).then_some(metrics)
    });
    assert_eq!(metrics[&of_partition("chronik_group_partition_lag", 1)], expected);
    assert_eq!(metrics[&of_partition("chronik_group_partition_lag", 0)], 0.0);
    let end = offsets(&broker.bootstrap(), topic, 0).1 as f64;
    assert_eq!(metrics[&of_partition("chronik_group_committed_offset", 0)], end);
    assert!(metrics["chronik_groups{state=\"Empty\"}"] >= 1.0);
    assert!(metrics["chronik_group_rebalances_total{result=\"completed\"}"] >= 2.0);
}

fn come_or_go(group: &Group, members: &mut Vec<Member>, random: &mut SmallRng) {
    if members.len() == 1 || (members.len() < MEMBERS_MAX && random.random()) {
        members.push(group.join());
    } else {
        members.swap_remove(random.random_range(0..members.len()));
    }
}

/// What a group is doing when its coordinator is killed.
#[derive(Clone, Copy, Debug)]
enum Moment {
    /// Some members have joined, and wait for the others.
    Join,
    /// All have joined, and wait for their assignments.
    Sync,
    /// A member waits for the response to a commit.
    Commit,
}

#[test]
fn a_group_continues_after_its_coordinator_dies() {
    let mut cluster = Cluster::with(&[QUICK]);
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    let topic = fresh_name("coordinated");
    create_topic(&cluster.bootstrap(), &topic, PARTITIONS as i32, &[]);
    let pump = Pump::start(&cluster.bootstrap(), &topic, PARTITIONS, random.random());
    pump.set_pause(PAUSE);
    let mut group = Group::new(&cluster.bootstrap(), &topic, PARTITIONS, "cooperative-sticky");
    let mut members = vec![group.join(), group.join()];
    group.advance_each(1);
    let moments = [Moment::Join, Moment::Sync, Moment::Commit];
    for (round, moment) in (1..=rounds(3)).zip(moments.into_iter().cycle()) {
        let coordinator = await_moment(moment, &cluster, &group, || come_or_go(&group, &mut members, &mut random));
        cluster[coordinator].kill();
        let killed = Instant::now();
        pump.advance_each(100);
        group.advance_each(100);
        println!("{round}: every partition went on {:.1?} after a death at {moment:?}", killed.elapsed());
        group.check_committed();
        cluster.launch(&[coordinator]);
        // If only the coordinator had the newest records, no other broker could take over when it is killed.
        cluster.await_in_sync(&[1, 2, 3]);
    }
    group.await_all(&pump.finish());
    drop(members);
    group.check_committed();
    group.check_history();
}

/// Waits until the group reaches `moment`, making members join or leave if necessary. Returns the group's coordinator.
fn await_moment(moment: Moment, cluster: &Cluster, group: &Group, mut come_or_go: impl FnMut()) -> i32 {
    let wanted = match moment {
        Moment::Join => "PreparingRebalance",
        Moment::Sync => "CompletingRebalance",
        Moment::Commit => {
            let coordinator = coordinator(cluster, group.name());
            group.await_commit();
            return coordinator;
        }
    };
    let request = requests::describe_group(group.name());
    // The new coordinator does not know that a member left just before the last kill, and waits for it until its
    // session ends.
    eventually(LIMIT * 4, "the group rebalances", || {
        // Another broker may have become the coordinator since the last attempt.
        let coordinator = coordinator(cluster, group.name());
        let mut wire = cluster[coordinator].connect();
        let mut state = || Some(wire.try_ask(&request, 5)?.groups[0].group_state.to_string());
        if state()? == "Stable" {
            come_or_go();
        }
        let given_up = Instant::now() + Duration::from_secs(1);
        // This loop does not sleep, because some states last only a few ms.
        while Instant::now() < given_up {
            if state()? == wanted {
                return Some(coordinator);
            }
        }
        None
    })
}

fn coordinator(cluster: &Cluster, group: &str) -> i32 {
    let request = requests::find_group_coordinators(&[group]);
    eventually(LIMIT, "the group has a coordinator", || {
        let found = cluster[1].connect().try_ask(&request, 4)?;
        let node = found.coordinators[0].node_id.0;
        (node > 0).then_some(node)
    })
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafkas_tools_consume_describe_reset_and_delete_a_group() {
    let (bootstrap, topic, group) = (shared::bootstrap(), fresh_name("grouped"), fresh_name("tools"));
    create_topic(&bootstrap, &topic, 2, &[]);
    let records: Vec<Record> = (0..100).map(|n| Record::of(format!("{n}"))).collect();
    (0..2).for_each(|partition| _ = produce(&bootstrap, &topic, partition, &[], &records));
    let consume = |count: u32| {
        let arguments =
            format!("--topic {topic} --group {group} --from-beginning --max-messages {count} --timeout-ms 30000");
        run_tool("consumer.ConsoleConsumer", &bootstrap, &arguments).lines().count()
    };
    let groups = |arguments: &str| {
        run_tool("consumer.group.ConsumerGroupCommand", &bootstrap, &format!("--group {group} {arguments}"))
    };
    assert_eq!(consume(200), 200);
    let described = groups("--describe");
    let rows: Vec<Vec<&str>> = described.lines().map(|line| line.split_whitespace().collect()).collect();
    let found: Vec<&[&str]> = rows.iter().filter(|row| row.first() == Some(&&*group)).map(|row| &row[2..6]).collect();
    assert_eq!(found, [["0", "100", "100", "0"], ["1", "100", "100", "0"]], "{described}");
    groups(&format!("--topic {topic} --reset-offsets --shift-by -10 --execute"));
    assert_eq!(consume(20), 20);
    let deleted = groups("--delete");
    assert!(deleted.contains("successful"), "{deleted}");
    assert_eq!(consume(200), 200, "it begins anew");
}
