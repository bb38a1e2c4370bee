//! Counts the flushes that a producer waits for in a row. Each takes the same time, and all else takes almost none.

use std::cell::RefCell;
use std::net::SocketAddr;

use clap::ValueEnum;
use storage::disk::SimDiskOptions;

use super::*;
use crate::check::history::Topic;
use crate::client::Clients;
use crate::mix::{Constraints, Feature, Mix};
use crate::process::{Broker, KAFKA_PORT};
use crate::status::Status;
use crate::world::{Process, World, WorldOptions};

const BROKERS: usize = 3;
const FLUSH_NS: u64 = 20 * MS;
const TRANSACTIONS: usize = 21;

/// Writes to both partitions at once, as real clients do, and commits. Returns how long the commit took.
async fn commit(it: &mut Application, second: &mut Calls) -> Result<u64> {
    let producer = it.producer().await?;
    let number = it.client.topic.ledger.borrow_mut().begin(producer, 0..0);
    let batches = [0, 1].map(|partition| [it.make_batch(producer, number, partition)]);
    let write = async |calls: &mut Calls, partition: i32| {
        if !calls.is_v2 {
            calls.add_partition(producer, partition).await?;
        }
        calls.produce(partition, &batches[partition as usize]).await
    };
    futures_lite::future::try_zip(write(&mut it.calls, 0), write(second, 1)).await?;
    let sent_ns = it.client.rt.now().0;
    it.end(producer, number, Outcome::Commit).await?;
    Ok(it.client.rt.now().0 - sent_ns)
}

/// The flushes in a row of a commit and of a whole transaction: the medians of transactions that follow each other.
fn flushes(is_v2: bool) -> [u64; 2] {
    let (with, without) = (vec![Feature::Cluster, Feature::Transactions], Feature::value_variants().to_vec());
    let mut mix = Mix::draw(1, &Constraints { with, without, ..Constraints::default() });
    mix.payments.configs.clear();
    let disk = SimDiskOptions { flush_ns: FLUSH_NS..=FLUSH_NS, ..SimDiskOptions::default() };
    let mut world = World::new(1, WorldOptions { disk, ..WorldOptions::default() });
    let addresses = (1..=BROKERS).map(|number| {
        let broker = Broker { number, count: BROKERS, ..Broker::default() };
        let machine = world.add_machine(&format!("broker {number}"), broker.boot());
        world.start(machine, 2);
        SocketAddr::new(world.ip(machine), KAFKA_PORT)
    });
    let (addresses, topics, status) = (addresses.collect(), vec![Topic::new(&mix.payments)], Status::default());
    status.enter(Phase::Calm);
    let clients = Clients {
        mix: Rc::new(mix),
        topics,
        addresses,
        started_ns: Vec::new(),
        running: Vec::new(),
        status,
        injected: Default::default(),
    };
    let (trace, times) = (world.trace.clone(), Rc::new(RefCell::new(Vec::new())));
    let measured = times.clone();
    let boot = Rc::new(move |process: Process| {
        let client = Rc::new(clients.client(&process, &trace, &clients.topics[0], "producer".into()));
        let mut second = Calls { link: Link::new(client.clone(), IDS[0]), is_v2 };
        let (mut it, measured) = (Application::new(client.clone(), 0, is_v2), measured.clone());
        process.executors[0].spawn(async move {
            loop {
                let began_ns = client.rt.now().0;
                match commit(&mut it, &mut second).await {
                    Ok(commit_ns) => measured.borrow_mut().push([commit_ns, client.rt.now().0 - began_ns]),
                    Err(error) => {
                        it.needs_epoch = true;
                        client.back_off(&error).await;
                    }
                }
            }
        });
    });
    let producer = world.add_machine("producer", boot);
    world.start(producer, 1);
    world.run_until(60 * SECOND, || times.borrow().len() == TRANSACTIONS);
    let times = times.borrow();
    assert_eq!(times.len(), TRANSACTIONS);
    [0, 1].map(|which| {
        let mut times_ns: Vec<u64> = times.iter().map(|it| it[which]).collect();
        times_ns.sort_unstable();
        times_ns[TRANSACTIONS / 2] / FLUSH_NS
    })
}

#[test]
fn a_commit_waits_for_one_flush_and_a_whole_transaction_for_four() {
    assert_eq!([flushes(false), flushes(true)], [[1, 4]; 2]);
}
