//! Segments of a plain topic, a compacted topic and the committed offsets are damaged while clients use them. Each is
//! repaired, and no client notices. `CHRONIK_DAMAGED_SEGMENTS` is their number.

use std::path::PathBuf;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use super::{SETTINGS, Topic, advance, finish};
use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::damage::Segment;
use crate::support::load::create_topic;
use crate::support::pump::Pump;
use crate::support::reader::Reader;
use crate::support::replicas::segment_files;
use crate::support::{eventually, number_from_environment, random_from_environment};

const PLAIN: &str = "plain";
const COMPACTED: &str = "compact";
const SCRUBBING: [&str; 2] = ["log.scrub.interval.ms=1000", "log.scrub.bytes.per.second=100000000"];

#[derive(Clone, Copy, Debug)]
enum Damage {
    /// A bit of a sealed segment of this topic, while the broker runs.
    Bit(&'static str),
    /// A bit of the committed offsets, while the broker is down.
    BitOfOffsets,
    /// A whole segment of the plain topic, while the broker is down.
    File,
    /// Its oldest segment, likewise.
    OldestFile,
}

const DAMAGES: [Damage; 5] =
    [Damage::Bit(PLAIN), Damage::Bit(COMPACTED), Damage::BitOfOffsets, Damage::File, Damage::OldestFile];

#[test]
fn damaged_segments_are_repaired_and_no_client_notices() {
    let rounds = number_from_environment("CHRONIK_DAMAGED_SEGMENTS").map_or(DAMAGES.len(), |count| count as usize);
    let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
    let mut cluster = Cluster::with(&[&SETTINGS[..], &SCRUBBING].concat());
    let bootstrap = cluster.bootstrap();
    create_topic(&bootstrap, PLAIN, 1, &[("internal.segment.bytes", "131072")]);
    let mut topics = [Topic::start(&bootstrap, COMPACTED, "compact", random.random())];
    let pump = Pump::start(&bootstrap, PLAIN, 1, random.random());
    pump.advance(3000);
    pump.set_pause(Duration::from_millis(10));
    advance(&topics, 200);
    topics[0].await_commits();

    for damage in DAMAGES.into_iter().cycle().take(rounds) {
        let node = random.random_range(1..=3);
        let is_repaired = inflict(damage, &mut cluster[node], &mut random);
        Reader::start(&bootstrap, PLAIN, 1).await_all(&pump.acknowledged_each());
        eventually(LIMIT, &format!("{damage:?} on broker {node} is repaired"), || is_repaired().then_some(()));
        cluster[node].await_ready();
        cluster.await_in_sync(&[node]);
        pump.advance(100);
        advance(&topics, 50);
        topics[0].member.check_committed();
        println!("{damage:?} on broker {node} is repaired");
    }
    let ends = pump.finish();
    finish(&mut cluster, &mut topics);
    cluster.finish_alike(&[(PLAIN, ends)]);
}

/// Returns the condition that the damage is gone.
fn inflict(damage: Damage, broker: &mut Broker, random: &mut SmallRng) -> Box<dyn Fn() -> bool> {
    let segment = match damage {
        Damage::Bit(topic) => eventually(LIMIT, "a segment is sealed", || {
            Segment::open(sealed(broker, topic).choose(random)?).filter(|segment| !segment.batches.is_empty())
        }),
        Damage::BitOfOffsets => {
            assert!(broker.stop(LIMIT).success());
            let folders = (0..3).map(|index| broker.partition_dir("__consumer_offsets", index));
            let files = folders.filter(|folder| folder.exists()).flat_map(|folder| segment_files(&folder));
            let segments = files.filter_map(|file| Segment::open(&file));
            segments.max_by_key(|segment| segment.batches.len()).expect("the group has committed")
        }
        Damage::OldestFile => {
            assert!(broker.stop(LIMIT).success());
            let oldest = sealed(broker, PLAIN).swap_remove(0);
            std::fs::remove_file(&oldest).expect("the broker is down");
            broker.launch_only();
            return Box::new(move || oldest.exists());
        }
        Damage::File => {
            assert!(broker.stop(LIMIT).success());
            let files = sealed(broker, PLAIN);
            let index = random.random_range(1..files.len());
            std::fs::remove_file(&files[index]).expect("the broker is down");
            // The offsets of a missing segment become a part of the one before it.
            let before = Segment::open(&files[index - 1]).expect("nothing deletes it");
            broker.launch_only();
            return Box::new(move || before.is_replaced());
        }
    };
    let (_, bytes) = segment.batches.choose(random).expect("it is not empty");
    segment.flip_bit_at(random.random_range(bytes.clone()));
    if matches!(damage, Damage::BitOfOffsets) {
        broker.launch_only();
    }
    Box::new(move || segment.is_replaced())
}

/// The segments of partition 0 to which the broker writes no more.
fn sealed(broker: &Broker, topic: &str) -> Vec<PathBuf> {
    let mut files = segment_files(&broker.partition_dir(topic, 0));
    files.pop();
    files
}
