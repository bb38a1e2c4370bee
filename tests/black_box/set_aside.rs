//! Records that a broker must give up without a reason to destroy them, and the commands of docs/operate/recovery.md.

use std::fs;
use std::ops::Range;

use kafka_protocol::records::RecordBatchDecoder;
use serde_json::{Value, json};

use crate::support::broker::{Broker, Options};
use crate::support::clients::copy_folder;
use crate::support::cluster::{Cluster, LIMIT, NODES};
use crate::support::load::delete_topic;
use crate::support::manual::Manual;
use crate::support::wire::{FETCH_VERSION, SET, TOPIC, batch, fetch_request};
use crate::support::{eventually, temporary_folder};

const RESTORED: &str = "orders-rescued";

/// Each record's value is a number.
fn produce(broker: &Broker, topic: &str, numbers: Range<u8>) {
    let mut wire = broker.connect();
    for number in numbers {
        eventually(LIMIT, "it is taken", || {
            (wire.produce(topic, 0, -1, batch(&[&[number]])).error_code == 0).then_some(())
        });
    }
}

/// Waits until the records from the first of these offsets on are those whose numbers are their offsets.
fn await_records(broker: &Broker, topic: &str, offsets: Range<u8>) {
    let request = fetch_request(topic, [0], offsets.start.into(), 1 << 20);
    let expected = Vec::from_iter(offsets.map(|offset| (i64::from(offset), offset)));
    eventually(LIMIT, "the records are read", || {
        let response = broker.connect().try_ask(&request, FETCH_VERSION)?;
        let batches = RecordBatchDecoder::decode_all(&mut response.responses[0].partitions[0].records.clone()?);
        let records = batches.expect("batches").into_iter().flat_map(|batch| batch.records);
        (Vec::from_iter(records.map(|it| (it.offset, it.value.expect("a number")[0]))) == expected).then_some(())
    });
}

fn listed(page: &Manual) -> Vec<Value> {
    page.json("partition set-aside")["directories"].as_array().expect("a list").clone()
}

fn name_of(directory: &Value) -> &str {
    directory["name"].as_str().expect("a name")
}

fn await_health(page: &Manual, mentions_it: bool) {
    let health = || page.shell("chronik health -b $BROKERS").stdout;
    eventually(LIMIT, "health follows", || (health().contains("set-aside") == mentions_it).then_some(()));
}

#[test]
fn what_an_unclean_election_overrules_comes_back_with_its_offsets_and_a_deleted_topic_does_not() {
    let mut cluster = Cluster::with(&["delete.topic.undo.ms=0"]);
    cluster[3].connect().create_topic_on("orders", &[1, 2], &[("min.insync.replicas", "1")]);
    cluster[3].connect().create_topic_on("deleted", &[1], &[]);
    produce(&cluster[1], "deleted", 0..1);
    produce(&cluster[1], "orders", 0..5);
    assert!(cluster[2].stop(LIMIT).success());
    produce(&cluster[1], "orders", 5..10);
    cluster.kill(&[1]);
    cluster[2].launch_only();
    eventually(LIMIT, "an unclean election is allowed", || {
        let (code, _) =
            cluster[3].connect().alter_config((TOPIC, "orders"), SET, "unclean.leader.election.enable", "true");
        (code == 0).then_some(())
    });
    cluster[2].await_ready();
    produce(&cluster[2], "orders", 100..102);
    delete_topic(&cluster[3].bootstrap(), "deleted");
    cluster[1].launch();
    cluster.await_in_sync(&NODES);
    assert!(!cluster[1].partition_dir("deleted", 0).exists() && !cluster[1].log().contains("-absent"));

    let page = Manual::open(&cluster.bootstrap());
    let [aside] = &listed(&page)[..] else { panic!("{}", page.run("What is set aside")) };
    let seen = json!([aside["broker"], aside["cause"], aside["offsets"], aside["spare"]]);
    assert_eq!(seen, json!([1, "overruled", [5, 9], false]));
    await_health(&page, true);

    let page = page.with("NAME", name_of(aside));
    let refused = page.shell("chronik partition set-aside --restore $NAME --topic orders -b $BROKERS");
    assert!(!refused.status.success() && refused.stderr.contains("already exists"), "{}", refused.stderr);
    assert!(page.run("What is set aside").contains(name_of(aside)));
    page.run("Bringing it back");
    await_records(&cluster[1], RESTORED, 5..10);
    await_health(&page, false);

    produce(&cluster[1], RESTORED, 10..12);
    cluster.reassign(3, RESTORED, 0, &[3]);
    cluster.await_reassigned(3);
    await_records(&cluster[3], RESTORED, 5..12);
    assert_eq!(page.run("What is set aside"), "nothing is set aside\n", "a finished move is a reason");
}

#[test]
fn topics_that_older_metadata_lacks_are_kept_whole_until_they_are_restored_or_discarded() {
    let mut broker = Broker::new(Options::default().shards(2));
    let (first, second) = (broker.data_dir(), broker.second_dir());
    broker.set_log_dirs(&[&first, &second]);
    broker.launch();
    assert!(broker.stop(LIMIT).success());
    let (metadata, older) = (first.join("metadata"), temporary_folder("metadata-"));
    copy_folder(&metadata, &older.path().join("copy"), "always");
    broker.launch();
    for topic in ["a", "b", "c"] {
        assert_eq!(broker.connect().create_topic(topic, 1, 1).error_code, 0);
    }
    // So many small writes that the last ones are only in a journal.
    ["a", "b", "c"].iter().for_each(|topic| produce(&broker, topic, 0..100));
    broker.kill();
    fs::remove_dir_all(&metadata).expect("the broker is down");
    copy_folder(&older.path().join("copy"), &metadata, "always");
    broker.launch();

    let page = Manual::open(&broker.bootstrap());
    let mut all = listed(&page);
    assert_eq!(
        Vec::from_iter(all.iter().map(|it| json!([it["cause"], it["offsets"]]))),
        vec![json!(["absent", [0, 99]]); 3]
    );
    all.sort_by_key(|it| it["path"].as_str().is_some_and(|path| std::path::Path::new(path).starts_with(&first)));
    for (directory, topic) in [(&all[0], "of-second"), (&all[2], "of-first")] {
        let command =
            format!("chronik partition set-aside --restore {} --topic {topic} -b $BROKERS", name_of(directory));
        let restored = page.shell(&command);
        assert!(restored.status.success(), "{}", restored.stderr);
        await_records(&broker, topic, 0..100);
    }
    let page = page.with("NAME", name_of(&all[1]));
    page.run("Discarding it");
    assert!(!page.try_run("Discarding it", 0).status.success());
    broker.kill();
    broker.launch();
    ["of-first", "of-second"].iter().for_each(|topic| await_records(&broker, topic, 0..100));
    assert_eq!(listed(&page), [] as [Value; 0]);
}

#[test]
fn a_partition_whose_partition_metadata_is_damaged_is_served() {
    let mut broker = Broker::start();
    assert_eq!(broker.connect().create_topic("orders", 1, 1).error_code, 0);
    let file = broker.partition_dir("orders", 0).join("partition.metadata");
    // In the version, and in the id.
    for (position, numbers) in [(2, 0..100), (25, 100..110)] {
        produce(&broker, "orders", numbers.clone());
        broker.kill();
        let intact = fs::read(&file).expect("it is there");
        let mut damaged = intact.clone();
        damaged[position] = if damaged[position] == b'A' { b'B' } else { b'A' };
        fs::write(&file, damaged).expect("it is ours");
        broker.launch();
        await_records(&broker, "orders", 0..numbers.end);
        assert_eq!(fs::read(&file).expect("it is there"), intact);
    }
}
