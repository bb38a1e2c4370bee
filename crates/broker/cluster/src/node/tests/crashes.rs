//! These tests kill the process or cut the power at arbitrary moments. Every change that was acknowledged to a client
//! must survive the restart.

use std::cell::RefCell;
use std::rc::Rc;

use metadata::request::{AllocateProducerIds, Reply};
use model::BrokerId;
use storage::disk::{SimDisk, SimDiskOptions};

use super::world::{World, create, created, heartbeat, options, registration};
use crate::node::NodeOptions;

/// The results that clients received.
#[derive(Default)]
struct Told {
    topics: Vec<String>,
    producer_ids: Vec<i64>,
}

/// Several clients create topics and allocate producer ids while the process or the machine crashes `lives` times.
/// Returns the acknowledged results that did not survive a restart.
fn run(seed: u64, lives: u64, disk: SimDisk) -> Vec<String> {
    let mut world = World { disk, ..World::new(seed) };
    let told = Rc::new(RefCell::new(Told::default()));
    let mut broken = Vec::new();
    for life in 0..=lives {
        let options = NodeOptions { snapshot_entries: 5 + seed % 20, snapshot_bytes: 30_000, ..options() };
        let node = match world.try_open(options) {
            Ok(node) => node,
            Err(error) => {
                broken.push(error.to_string());
                break;
            }
        };
        let starting = node.clone();
        assert!(world.run(async move { starting.caught_up().await }));
        let image = node.image();
        broken.extend(told.borrow().topics.iter().filter(|name| image.topic_by_name(name).is_none()).cloned());
        if life == lives || !broken.is_empty() {
            break;
        }
        for client in 0..4 {
            let (node, told) = (node.clone(), told.clone());
            world.rt.spawn(async move {
                let Ok(Reply::RegisterBroker(Ok(epoch))) = node.submit(registration(client)).await else { return };
                let Ok(Reply::Heartbeat(Ok(_))) = node.submit(heartbeat(client, epoch)).await else { return };
                for n in 0.. {
                    let name = format!("t-{seed}-{life}-{client}-{n}");
                    match node.submit(create([name.clone()])).await {
                        Ok(reply) => assert_eq!(created(&reply), Ok(())),
                        Err(_) => return,
                    }
                    told.borrow_mut().topics.push(name);
                    let request = AllocateProducerIds { broker: BrokerId(client), epoch }.into();
                    if let Ok(Reply::AllocateProducerIds(Ok(block))) = node.submit(request).await {
                        told.borrow_mut().producer_ids.push(block.first.0);
                    }
                }
            });
        }
        let dice = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(7 * life as u32 + 5);
        for _ in 0..dice % 150 {
            world.step();
        }
        drop(node);
        world.end(!dice.is_multiple_of(3), dice);
    }
    let mut ids = told.borrow().producer_ids.clone();
    ids.sort_unstable();
    broken.extend(ids.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| format!("producer id {}", pair[0])));
    broken
}

#[test]
fn acknowledged_changes_survive_crashes_and_producer_ids_stay_unique() {
    for seed in 0..150 {
        let disk = SimDisk::new(seed, SimDiskOptions::default());
        assert_eq!(run(seed, 4, disk), Vec::<String>::new(), "seed {seed}");
    }
}

/// Checks that the test above can fail.
#[test]
fn the_crash_test_detects_a_disk_that_skips_flushes() {
    let found = (0..60).any(|seed| {
        let options = SimDiskOptions { bug_skip_flush: true, ..SimDiskOptions::default() };
        // A skipped flush shows up either as lost changes, or as a node that rejects its state at startup.
        !run(seed, 4, SimDisk::new(seed, options)).is_empty()
    });
    assert!(found);
}
