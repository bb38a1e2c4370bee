//! Clients that ask a broker with little memory for more partitions, groups, members and metrics than it holds.

use bytes::Bytes;
use harness::requests::{self, metadata, text};
use kafka_protocol::ResponseError::{GroupMaxSizeReached, PolicyViolation};
use kafka_protocol::messages::{DeleteGroupsRequest, GroupId};

use crate::support::broker::{Broker, Options};
use crate::support::cgroup::Cgroup;
use crate::support::cluster::Cluster;
use crate::support::commits::commit;
use crate::support::eventually;
use crate::support::load::{LIMIT, Record, create_topic, delete_topic, produce};
use crate::support::wire::Wire;

/// The number of replicas that a broker with 256 MiB takes.
const REPLICAS_MAX: i32 = 2_730;

fn start(cgroup: &Cgroup) -> Broker {
    let settings = ["offsets.topic.num.partitions=2", "group.initial.rebalance.delay.ms=0"];
    Broker::start_with(cgroup.confine(Options::with(&settings).shards(2)))
}

/// Starts the broker again with less memory than its data was accepted for.
fn restart_in(broker: &mut Broker, smaller: &Cgroup) {
    broker.kill();
    broker.options = smaller.confine(broker.options.clone());
    broker.launch();
}

/// Waits until the metrics show that the used share of a budget is in this range.
fn await_share(broker: &Broker, budget: &str, share: std::ops::Range<f64>) {
    eventually(LIMIT, "the metrics show the budget", || {
        let metrics = broker.scrape();
        let sum = |family: &str| {
            let prefix = format!("{family}{{budget=\"{budget}\"");
            metrics.iter().filter(|(series, _)| series.starts_with(&prefix)).map(|(_, bytes)| bytes).sum::<f64>()
        };
        share.contains(&(sum("chronik_memory_used_bytes") / sum("chronik_memory_limit_bytes"))).then_some(())
    });
}

/// Asserts that the log names the budget, but not for each refusal.
fn assert_logged(broker: &Broker, budget: &str) {
    let lines = broker.log().matches(&format!("memory budget \"{budget}\"")).count();
    assert!((1..=6).contains(&lines), "{lines} lines");
}

/// The error code and the message.
fn create(wire: &mut Wire, name: &str, partitions: i32) -> (i16, String) {
    let result = wire.create_topic(name, partitions, -1);
    (result.error_code, result.error_message.unwrap_or_default().to_string())
}

fn join(wire: &mut Wire, group: &str, subscription_bytes: usize) -> i16 {
    let subscription = Bytes::from(vec![0; subscription_bytes]);
    let request = requests::join_group(group, "consumer", "range", subscription)
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(600_000);
    wire.ask(&request, 3).error_code
}

#[test]
#[ignore = "needs cgroups"]
fn partitions_beyond_the_budget_are_refused_and_those_that_exist_always_open() {
    let (cgroup, smaller) = (Cgroup::with_mib(256), Cgroup::with_mib(160));
    let mut broker = start(&cgroup);
    let mut wire = broker.connect();
    for number in 0..30 {
        let (code, message) = create(&mut wire, &format!("huge-{number}"), 10_000);
        assert_eq!(code, PolicyViolation.code());
        assert!(message.contains("memory budget \"partitions\" allows 2730 with the 256 MiB"), "{message}");
    }
    assert_eq!([create(&mut wire, "large", REPLICAS_MAX - 1).0, create(&mut wire, "t", 1).0], [0, 0]);
    await_share(&broker, "partitions", 0.99..1.0);
    assert_eq!(wire.ask(&requests::create_partitions("t", 2), 3).results[0].error_code, PolicyViolation.code());
    eventually(LIMIT, "the automatic creation is refused", || {
        (wire.ask(&metadata("automatic", true), 12).topics[0].error_code == PolicyViolation.code()).then_some(())
    });
    assert_logged(&broker, "partitions");
    assert_eq!(Wire::to_coordinator(&broker.bootstrap(), "g").commit(&commit("g", "t", 0..1, 7, "")), 0);

    restart_in(&mut broker, &smaller);
    await_share(&broker, "partitions", 1.5..1.7);
    produce(&broker.bootstrap(), "large", REPLICAS_MAX - 2, &[], &[Record::of("value")]);
    let mut wire = broker.connect();
    assert_eq!(create(&mut wire, "next", 1).0, PolicyViolation.code());
    delete_topic(&broker.bootstrap(), "large");
    assert_eq!(create(&mut wire, "next", 1).0, 0);
}

#[test]
#[ignore = "needs cgroups"]
fn the_broker_with_the_least_memory_limits_the_partitions_of_a_cluster() {
    let cgroup = Cgroup::with_mib(256);
    let options = |node| if node == 3 { cgroup.confine(Options::default()) } else { Options::default() };
    let mut cluster = Cluster::build(&[1; 3], options);
    // One of the large brokers becomes the controller.
    for nodes in [&[1, 2][..], &[3]] {
        cluster.launch(nodes);
    }
    let mut wire = cluster[1].connect();
    eventually(LIMIT, "every broker is known", || (cluster[1].scrape()["chronik_brokers_live"] >= 3.0).then_some(()));
    let (code, message) = create(&mut wire, "large", REPLICAS_MAX + 1);
    assert_eq!(code, PolicyViolation.code(), "{message}");
    assert!(message.contains("256 MiB of the smallest broker"), "{message}");
    assert_eq!(create(&mut wire, "small", 3).0, 0);
}

#[test]
#[ignore = "needs cgroups"]
fn groups_beyond_the_budget_are_refused_and_existing_ones_go_on() {
    let (cgroup, smaller) = (Cgroup::with_mib(256), Cgroup::with_mib(160));
    let mut broker = start(&cgroup);
    create_topic(&broker.bootstrap(), "t", 20, &[]);
    // These two groups belong to the two partitions of `__consumer_offsets`.
    let [_, mut wire] = ["g0", "g1"].map(|group| Wire::to_coordinator(&broker.bootstrap(), group));
    let mut codes = Vec::new();
    for first in (0..8_000).step_by(200) {
        let send = |number| wire.send(&commit(&format!("g{number}"), "t", 0..10, 7, ""), 8);
        for id in (first..first + 200).map(send).collect::<Vec<_>>() {
            let response = wire.receive::<kafka_protocol::messages::OffsetCommitRequest>(8, id);
            codes.push(response.topics[0].partitions[0].error_code);
        }
    }
    assert_eq!((&codes[..6_500], &codes[7_500..]), (&[0; 6_500][..], &[PolicyViolation.code(); 500][..]));
    assert_eq!(join(&mut wire, "new", 100), GroupMaxSizeReached.code());
    await_share(&broker, "groups", 0.74..0.76);
    assert_logged(&broker, "groups");
    assert_eq!(wire.commit(&commit("g0", "t", 0..20, 8, "")), 0, "an existing group may even grow");
    let delete =
        DeleteGroupsRequest::default().with_groups_names((2..10).map(|n| GroupId(text(&format!("g{n}")))).collect());
    assert!(wire.ask(&delete, 2).results.iter().all(|result| result.error_code == 0));
    assert_eq!(wire.commit(&commit("new", "t", 0..1, 8, "")), 0);

    restart_in(&mut broker, &smaller);
    let [_, mut wire] = ["g0", "g1"].map(|group| Wire::to_coordinator(&broker.bootstrap(), group));
    await_share(&broker, "groups", 1.1..1.3);
    assert_eq!([wire.committed("g0", "t"), wire.committed("g6000", "t")], [Ok(8), Ok(7)]);
    assert_eq!(wire.commit(&commit("g1", "t", 0..10, 9, "a short note")), 0);
    assert_eq!(wire.commit(&commit("g1", "t", 10..11, 9, "")), PolicyViolation.code());
    assert_eq!(join(&mut wire, "g1", 100), 0);
}

#[test]
#[ignore = "needs cgroups"]
fn members_beyond_the_budget_are_refused() {
    let cgroup = Cgroup::with_mib(256);
    let broker = start(&cgroup);
    create_topic(&broker.bootstrap(), "t", 1, &[]);
    let [_, mut wire] = ["g0", "g1"].map(|group| Wire::to_coordinator(&broker.bootstrap(), group));
    assert_eq!(wire.commit(&commit("existing", "t", 0..1, 7, "")), 0);
    let codes: Vec<i16> = (0..1_500).map(|number| join(&mut wire, &format!("g{number}"), 200_000)).collect();
    assert_eq!((&codes[..50], &codes[100..]), (&[0; 50][..], &[GroupMaxSizeReached.code(); 1_400][..]));
    await_share(&broker, "group_members", 0.7..0.76);
    assert_logged(&broker, "group_members");
    assert_eq!(join(&mut wire, "existing", 200_000), 0);
}

#[test]
#[ignore = "needs cgroups"]
fn the_metrics_of_groups_with_long_ids_fit_into_memory() {
    let cgroup = Cgroup::with_mib(256);
    let broker = start(&cgroup);
    let topic = "t".repeat(249);
    create_topic(&broker.bootstrap(), &topic, 50, &[]);
    let [_, mut wire] = ["g0", "g1"].map(|group| Wire::to_coordinator(&broker.bootstrap(), group));
    for number in 0..100 {
        assert_eq!(wire.commit(&commit(&format!("{number:g>15000}"), &topic, 0..50, 7, "")), 0);
    }
    let metrics = eventually(LIMIT * 2, "every group has a lag", || {
        let metrics = broker.scrape();
        (metrics.keys().filter(|series| series.starts_with("chronik_group_lag{")).count() == 100).then_some(metrics)
    });
    assert_eq!(metrics["chronik_metrics_page_limit_bytes"], f64::from(4 << 20));
    assert!(metrics["chronik_metrics_omitted_series"] > 0.0);
    let page_bytes = broker.admin_get("/metrics").expect("an answer").len();
    // The series that every broker has are never left out.
    assert!(page_bytes < (4 << 20) + 29_000, "{page_bytes}");
    assert_eq!(broker.log().matches("/metrics leaves out").count(), 1);
}
