//! Brokers restart, all at once or one after the other and in any order, and keep their topics, configs and records.

use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::eventually;
use crate::support::load::{self, Record, create_topic};
use crate::support::pump::Pump;
use crate::support::wire::TOPIC;

/// Names and values of a topic's configs, according to one broker.
fn configs(cluster: &Cluster, node: i32, topic: &str) -> Vec<(String, Option<String>)> {
    let configs = cluster[node].connect().describe_configs((TOPIC, topic), None).configs.into_iter();
    configs.map(|config| (config.name.to_string(), config.value.as_ref().map(ToString::to_string))).collect()
}

#[test]
fn brokers_killed_under_load_restart_in_any_order_with_all_their_data() {
    let mut cluster = Cluster::start();
    let bootstrap = cluster.bootstrap();
    create_topic(&bootstrap, "kept", 1, &[("retention.ms", "123456789"), ("min.insync.replicas", "3")]);
    create_topic(&bootstrap, "t", 4, &[("segment.bytes", "1048576")]);
    let records: Vec<Record> = (0..100).map(|number: i32| Record::of(number.to_string())).collect();
    load::produce(&bootstrap, "kept", 0, &[], &records);
    assert_eq!(cluster[cluster.await_leader("kept", 0)].connect().delete_records("kept", &[40]), 0);
    let pump = Pump::start(&bootstrap, "t", 4, 1);
    pump.advance_each(200);
    cluster.await_in_sync(&NODES);
    let ids = |cluster: &Cluster, node: i32| {
        // The topic for committed offsets is created only when a client first asks for a group's coordinator.
        let topics = cluster.metadata(node).topics.into_iter().filter(|topic| !topic.is_internal);
        topics.map(|topic| (topic.name.map(|name| name.to_string()), topic.topic_id)).collect::<Vec<_>>()
    };
    let (topics, settings) = (ids(&cluster, 1), ["kept", "t"].map(|topic| configs(&cluster, 1, topic)));
    assert!(settings[0].contains(&("retention.ms".to_owned(), Some("123456789".to_owned()))));
    for order in [[3, 1, 2], [2, 3, 1], [1, 3, 2]] {
        cluster.kill(&NODES);
        for (place, node) in order.iter().enumerate() {
            cluster.launch_only(&[*node]);
            if place == 1 {
                // Two of three brokers are a majority, and become ready without the third.
                cluster.await_ready(&order[..2]);
            }
        }
        cluster.await_ready(&order);
        pump.advance_each(100);
        cluster.await_in_sync(&NODES);
        for node in NODES {
            assert_eq!(ids(&cluster, node), topics);
            assert_eq!(["kept", "t"].map(|topic| configs(&cluster, node, topic)), settings);
        }
        eventually(LIMIT, "its offsets are as they were", || {
            (load::try_offsets(&bootstrap, "kept", 0) == Ok((40, 100))).then_some(())
        });
        let values: Vec<_> =
            load::read(&bootstrap, "kept", 0, 40, 100).into_iter().map(|record| record.value).collect();
        assert!(values.iter().eq(records[40..].iter().map(|record| &record.value)));
    }
    cluster.finish_alike(&[("t", pump.finish())]);
}

/// A rolling upgrade: the operator waits only for `/stoppable` and `/ready`, and no client notices the restarts.
#[test]
fn brokers_restart_one_after_the_other_while_clients_go_on() {
    let mut cluster = Cluster::start();
    let bootstrap = cluster.bootstrap();
    // The leader changes the codec and the timestamps of batches, and the followers must store the result.
    create_topic(&bootstrap, "t", 12, &[("compression.type", "lz4"), ("message.timestamp.type", "LogAppendTime")]);
    let pump = Pump::start(&bootstrap, "t", 12, 1);
    pump.advance_each(100);
    let logged_before = NODES.map(|node| cluster[node].log().len());
    for node in NODES {
        eventually(LIMIT, "it may be stopped", || cluster[node].is_stoppable().then_some(()));
        assert!(cluster[node].stop(LIMIT).success());
        let other = node % 3 + 1;
        assert!(!cluster[other].is_stoppable(), "one of three is missing, and two must be in sync");
        pump.advance_each(100);
        cluster.launch(&[node]);
        let topics = cluster.metadata(node).topics;
        for found in topics.iter().flat_map(|topic| &topic.partitions) {
            assert!(found.isr_nodes.contains(&node.into()), "{node} says that it is ready: {found:?}");
        }
    }
    pump.advance_each(100);
    for (node, before) in NODES.into_iter().zip(logged_before) {
        let log = cluster[node].log();
        let alarms =
            Vec::from_iter(log[before..].lines().filter(|line| line.contains(" WARN ") || line.contains(" ERROR ")));
        // Two warnings describe the machine and appear at every start: a file system that can lose records, and a
        // missing io_uring.
        let is_about_machine = |line: &str| line.contains(", mounted at ") || line.contains("without io_uring");
        let alarms = Vec::from_iter(alarms.into_iter().filter(|line| !is_about_machine(line)));
        assert!(alarms.is_empty(), "a planned restart is no cause for alarm: {alarms:#?}");
    }
    cluster.finish_alike(&[("t", pump.finish())]);
}
