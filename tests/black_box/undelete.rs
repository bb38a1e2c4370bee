//! Undoing the deletion of a topic, by the commands of docs/operate/topics.md.

use harness::requests::{self, metadata};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use serde_json::json;

use crate::support::broker::{Broker, Options};
use crate::support::cluster::{Cluster, NODES};
use crate::support::commits::commit;
use crate::support::eventually;
use crate::support::image::Image;
use crate::support::load::{self, LIMIT, Record};
use crate::support::manual::Manual;
use crate::support::wire::{BROKER, SET, TOPIC, Wire, batch, long_poll};

const UNDO: &str = "Undoing the deletion of a topic";
const ONE_PARTITION: [&str; 2] = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"];

fn page(brokers: &str) -> Manual {
    Manual::open(brokers)
}

fn values(bootstrap: &str, topic: &str) -> Vec<Vec<u8>> {
    load::read_all(bootstrap, topic, 0).into_iter().filter_map(|record| record.value).collect()
}

fn await_none_deleted(page: &Manual) {
    eventually(LIMIT, "the topic is purged", || {
        (page.json("topic list --deleted")["topics"] == json!([])).then_some(())
    });
}

#[test]
fn a_topic_returns_with_its_offsets_and_configs_after_restarts_and_a_lost_disk() {
    let mut cluster = Cluster::start();
    let (brokers, page) = (cluster.bootstrap(), page(&cluster.bootstrap()));
    cluster[1].connect().create_topic_on("orders", &NODES, &[("retention.ms", "-1")]);
    load::produce(&brokers, "orders", 0, &[], &["a", "b", "c"].map(Record::of));
    assert_eq!(cluster[1].connect().delete_records("orders", &[1]), 0);
    load::delete_topic(&brokers, "orders");
    cluster.await_alike(&NODES, 0);

    cluster.kill(&NODES);
    cluster.launch(&NODES);
    cluster.wipe(1);
    cluster.launch(&[1]);
    assert!(page.run(UNDO).contains("topic orders is back"));
    cluster.await_alike(&NODES, 1);
    cluster.await_in_sync(&NODES);
    cluster.elect_preferred(1, "orders");
    assert_eq!(load::offsets(&brokers, "orders", 0), (1, 3));
    assert_eq!(values(&brokers, "orders"), [b"b", b"c"]);
    assert_eq!(cluster[1].connect().config((TOPIC, "orders"), "retention.ms"), "-1");
}

#[test]
fn clients_cannot_reach_a_deleted_topic_and_its_successor_inherits_nothing() {
    let broker = Broker::start_with(Options::with(&ONE_PARTITION));
    let (brokers, page) = (broker.bootstrap(), page(&broker.bootstrap()));
    let mut wire = Wire::to_coordinator(&brokers, "g");
    let id = wire.create_topic("t", 1, 1).topic_id;
    assert_eq!(wire.produce("t", 0, -1, batch(&[b"old"])).error_code, 0);
    assert_eq!(wire.commit(&commit("g", "t", 0..1, 1, "")), 0);
    load::delete_topic(&brokers, "t");

    let mut by_id = long_poll("", [0], 0);
    by_id.topics[0].topic_id = id;
    let unknown = ResponseError::UnknownTopicId.code();
    assert_eq!(wire.ask::<FetchRequest>(&by_id, 13).responses[0].partitions[0].error_code, unknown);
    let mut by_id = metadata("", false);
    by_id.topics.iter_mut().flatten().for_each(|topic| (topic.name, topic.topic_id) = (None, id));
    assert_eq!(wire.ask(&by_id, 12).topics[0].error_code, unknown);
    let stored = wire.ask(&requests::describe_log_dirs(), 4).results.remove(0).topics;
    assert!(stored.iter().all(|topic| topic.name.as_str() != "t"), "{stored:?}");
    eventually(LIMIT, "its metrics go", || broker.scrape().keys().all(|it| !it.contains("topic=\"t\"")).then_some(()));
    eventually(LIMIT, "its offsets go", || (wire.committed("g", "t") == Ok(-1)).then_some(()));

    for value in [b"2nd", b"3rd"] {
        assert_eq!(wire.create_topic("t", 1, 1).error_code, 0);
        assert_eq!(wire.produce("t", 0, -1, batch(&[value])).base_offset, 0);
        if value == b"2nd" {
            load::delete_topic(&brokers, "t");
        }
    }
    assert_eq!(wire.commit(&commit("g", "t", 0..1, 7, "")), 0);
    let run = |words: &str| page.shell(&format!("chronik {words} -b $BROKERS"));
    assert!(run("topic undelete t").stderr.contains("2 deleted topics had the name t"));
    let deleted = page.json("topic list --deleted");
    let [first, second] = [0, 1].map(|index| deleted["topics"][index]["id"].as_str().expect("text").to_owned());
    assert!(run(&format!("topic undelete {first}")).stderr.contains("--as"));
    assert!(run(&format!("topic undelete {first} --as old")).status.success());
    assert!(run(&format!("topic purge {second} --yes")).status.success());
    assert!(run("topic purge t --yes").stderr.contains("no deleted topic t"));
    assert_eq!([values(&brokers, "old"), values(&brokers, "t")], [[b"old"], [b"3rd"]]);
    assert_eq!(wire.committed("g", "t"), Ok(7), "a purge leaves the offsets of the new topic alone");
    assert_eq!(wire.committed("g", "old"), Ok(1), "the offsets follow their topic");
    assert_eq!(wire.ask(&by_id, 12).topics[0].error_code, unknown, "an id never changes its name");
    assert!(!broker.partition_dir("t+2", 0).exists() && broker.partition_dir("t+3", 0).exists());

    load::delete_topic(&brokers, "old");
    assert_eq!(wire.alter_config((BROKER, ""), SET, "delete.topic.undo.ms", "1").0, 0);
    await_none_deleted(&page);
}

#[test]
fn a_running_consumer_reads_each_topic_of_a_name_without_a_gap() {
    let broker = Broker::start_with(Options::default());
    let (brokers, mut wire) = (broker.bootstrap(), broker.connect());
    let first = model::kafka_id::to_text(wire.create_topic("t", 1, 1).topic_id);
    let reader = load::reader_with(&brokers, "t", 0, 0, &[("auto.offset.reset", "latest")]);
    let reads = |values: &[&[u8]]| {
        for value in values {
            let record = eventually(LIMIT, "a record is read", || reader.poll(LIMIT)?.ok());
            assert_eq!(rdkafka::Message::payload(&record), Some(*value));
        }
    };
    let (old, new): ([&[u8]; 2], [&[u8]; 3]) = ([b"a", b"b"], [b"x", b"y", b"z"]);
    assert_eq!(wire.produce("t", 0, -1, batch(&old)).error_code, 0);
    reads(&old);

    load::delete_topic(&brokers, "t");
    assert_eq!(wire.create_topic("t", 1, 1).error_code, 0);
    assert_eq!(wire.produce("t", 0, -1, batch(&new)).error_code, 0);
    reads(&new);

    load::delete_topic(&brokers, "t");
    assert!(page(&brokers).shell(&format!("chronik topic undelete {first} -b $BROKERS")).status.success());
    reads(&old);
}

#[test]
fn transactions_end_in_a_deleted_topic_as_they_do_elsewhere() {
    let broker = Broker::start_with(Options::with(&ONE_PARTITION));
    let (brokers, mut wire) = (broker.bootstrap(), broker.connect());
    wire.create_topic("orders", 1, 1);
    let instances = ["aborted", "committed"].map(|name| {
        let instance = wire.start_instance(name, 60_000);
        wire.begin(&instance, "orders", 0, name.as_bytes());
        instance
    });
    load::delete_topic(&brokers, "orders");
    for (instance, commits) in instances.iter().zip([false, true]) {
        assert_eq!(wire.ask(&instance.end(commits), 3).error_code, 0);
        eventually(LIMIT, "it ends", || {
            wire.transaction_of(instance).transaction_state.starts_with("Complete").then_some(())
        });
    }
    page(&brokers).run(UNDO);
    let reader = load::reader_with(&brokers, "orders", 0, 0, &[("isolation.level", "read_committed")]);
    let first = eventually(LIMIT, "a record is read", || reader.poll(LIMIT)?.ok());
    assert_eq!(rdkafka::Message::payload(&first), Some(&b"committed"[..]));
    assert_eq!(load::offsets(&brokers, "orders", 0), (0, 4), "two records and two markers");
}

#[test]
fn a_deleted_topic_holds_up_no_move_and_health_names_its_partitions_without_a_leader() {
    let mut cluster = Cluster::start();
    let (brokers, page) = (cluster.bootstrap(), page(&cluster.bootstrap()));
    cluster[1].connect().create_topic_on("orders", &[1], &[]);
    cluster[1].connect().create_topic_on("scratch", &[3], &[]);
    assert!(cluster[3].stop(LIMIT).success());
    cluster.reassign(1, "orders", 0, &[3]);
    let await_moving = |count: f64| {
        eventually(LIMIT, "the moves are counted", || {
            (cluster[1].metric("chronik_moving_partitions") == Some(count)).then_some(())
        });
    };
    await_moving(1.0);
    ["orders", "scratch"].iter().for_each(|topic| load::delete_topic(&brokers, topic));
    await_moving(0.0);
    let health = || page.shell("chronik health -b $BROKERS").stdout;
    eventually(LIMIT, "health names it", || health().contains("deleted topic scratch has a partition").then_some(()));
}

#[test]
fn a_deleted_topic_outlasts_the_removal_of_its_leader() {
    let mut cluster = Cluster::with_learners(3, 4, |_| Options::default()).started();
    cluster[1].connect().create_topic_on("orders", &[4, 1, 2], &[]);
    cluster.produce(1, "orders", 0, -1, b"kept");
    load::delete_topic(&cluster.bootstrap(), "orders");
    cluster.remove_node(4);
    page(&cluster.bootstrap()).run(UNDO);
    assert_eq!(values(&cluster.bootstrap(), "orders"), [b"kept"]);
}

#[test]
#[ignore = "needs mounts"]
fn a_deleted_topic_is_purged_when_the_disk_needs_its_space() {
    let image = Image::mounted(256 << 20);
    let broker = Broker::start_with(image.hold(Options::default()));
    let (mut wire, page) = (broker.connect(), page(&broker.bootstrap()));
    wire.create_topic("t", 1, 1);
    assert_eq!(wire.produce("t", 0, -1, batch(&[b"value"])).error_code, 0);
    load::delete_topic(&broker.bootstrap(), "t");
    assert_eq!(page.json("topic list --deleted")["topics"][0]["name"], "t");
    let ballast = "fallocate -l $(($(df -B1 --output=avail . | tail -1) - 8000000)) ballast";
    assert!(page.shell(&format!("cd '{}' && {ballast}", image.path().display())).status.success());
    await_none_deleted(&page);
    broker.await_logged("purging 1 deleted topic(s) before their time");

    wire.create_topic("u", 1, 1);
    assert_eq!(wire.produce("u", 0, -1, batch(&[&vec![7; 100_000]])).error_code, 0);
    let said = page.shell("chronik topic delete u --yes -b $BROKERS").stdout;
    assert!(said.contains("deleted topic u for good"), "{said}");
}
