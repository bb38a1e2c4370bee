//! Tiered topics under a light load, while brokers are killed and wiped, partitions moved, records trimmed, and the store
//! is frozen and restarted. Three clients then read every record, and the store keeps nothing that it does not need.
//!
//! `cargo xtask tiering` sets `CHRONIK_TIERING_STORE` and `CHRONIK_TIERING_SECONDS`.

mod leftovers;

use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::seq::SliceRandom;
use rand::{RngExt, rngs::SmallRng};

use super::*;
use crate::support::clients::{build_go, kafka_tool, run};
use crate::support::pump::Pump;
use crate::support::reader::Reader;
use crate::support::store::{Store, await_reported};
use crate::support::trimmer::Trimmer;
use crate::support::{number_from_environment, random_from_environment, temporary_folder};
use crate::transactions::steady::{self, Steady};

const KEPT: &str = "kept";
const TRIMMED: &str = "trimmed";
const TOPICS: [&str; 3] = [KEPT, TRIMMED, steady::TOPIC];
const DELETION_DELAY: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    KillAll,
    Wipe,
    Move,
}

/// What happens to the store during a fault of the brokers.
#[derive(Clone, Copy, Debug)]
enum Outage {
    None,
    Frozen,
    Restarted,
}

#[test]
#[ignore = "takes minutes: cargo xtask tiering"]
fn every_record_outlasts_faults_of_the_brokers_and_the_store() {
    let duration = Duration::from_secs(number_from_environment("CHRONIK_TIERING_SECONDS").unwrap_or(60).into());
    let (folder, mut store) = (temporary_folder("go-reader-"), Store::chosen());
    let go_reader = build_go("support/go_reader", folder.path());
    let (mut campaign, begun) = (Campaign::start(&store), Instant::now());
    while begun.elapsed() < duration {
        let mut faults = [Fault::Kill, Fault::Kill, Fault::KillAll, Fault::Wipe, Fault::Move];
        faults.shuffle(&mut campaign.random);
        let outages = [Outage::None, Outage::None, Outage::Frozen, Outage::None, Outage::Restarted];
        for (fault, outage) in faults.into_iter().zip(outages) {
            println!("{:.0?}: {fault:?}, outage of the store: {outage:?}", begun.elapsed());
            match outage {
                Outage::None => campaign.suffer(fault),
                Outage::Frozen => store.frozen_during(|| campaign.suffer(fault)),
                Outage::Restarted => {
                    store.stop();
                    campaign.suffer(fault);
                    store.start();
                }
            }
            campaign.reread();
        }
    }
    campaign.finish(&store, &go_reader);
}

struct Campaign {
    cluster: Cluster,
    random: SmallRng,
    /// Those of [`KEPT`] and [`TRIMMED`].
    pumps: [Pump; 2],
    readers: [Reader; 2],
    trimmer: Trimmer,
    transactions: Steady,
    /// Reads [`KEPT`] from its start, so that faults also hit reads from the store.
    rereader: Reader,
    reread_at: Instant,
}

impl Campaign {
    fn start(store: &Store) -> Campaign {
        let mut random = random_from_environment("CHRONIK_CAMPAIGN_SEED");
        let delay = format!("remote.log.delete.delay.ms={}", DELETION_DELAY.as_millis());
        let options = store.attach(prompt(&[&delay, "balance.mode=off"]));
        let cluster = Cluster::build(&[2, 3, 2], |_| options.clone()).started();
        await_reported(&cluster[1]);
        let bootstrap = &cluster.bootstrap();
        // Rolls are most of the work. In 20 minutes, the first topic has enough uploads for a page.
        for (topic, segment_ms) in TOPICS.iter().zip(["3000", "8000", "8000"]) {
            load::create_topic(bootstrap, topic, PARTITIONS, &[&TIERED[..], &[("segment.ms", segment_ms)]].concat());
        }
        let pumps = [KEPT, TRIMMED].map(|topic| {
            let pump =
                Pump::start_with(bootstrap, topic, &[0; PARTITIONS as usize], random.random(), &[("linger.ms", "500")]);
            pump.set_pause(Duration::from_millis(40));
            pump
        });
        let readers = [KEPT, TRIMMED].map(|topic| reader(&cluster, topic));
        // Half of what was read: most trims end inside an upload.
        let read = readers[1].progress();
        let half = move || read().iter().map(|end| end / 2).collect();
        let trimmer = Trimmer::start_with(bootstrap, TRIMMED, Duration::from_secs(8), half);
        let transactions = Steady::start_in_existing_topic(&cluster, Duration::from_millis(500));
        let (rereader, reread_at) = (reader(&cluster, KEPT), Instant::now());
        Campaign { cluster, random, pumps, readers, trimmer, transactions, rereader, reread_at }
    }

    /// Returns when the brokers have recovered and all producers have gone on, none of which may need the store.
    fn suffer(&mut self, fault: Fault) {
        let (cluster, mut nodes) = (&mut self.cluster, NODES);
        nodes.shuffle(&mut self.random);
        sleep(Duration::from_millis(self.random.random_range(0..4000)));
        match fault {
            Fault::Kill | Fault::KillAll => {
                let victims = if matches!(fault, Fault::Kill) { &nodes[..1] } else { &nodes };
                cluster.kill(victims);
                sleep(Duration::from_millis(self.random.random_range(0..4000)));
                cluster.launch(victims);
            }
            Fault::Wipe => {
                cluster.wipe(nodes[0]);
                cluster.launch(&nodes[..1]);
                cluster.await_members(&NODES, &[]);
            }
            Fault::Move => {
                let partition = self.random.random_range(0..PARTITIONS);
                for replicas in [&nodes[1..], &nodes] {
                    TOPICS.iter().for_each(|topic| cluster.reassign(1, topic, partition, replicas));
                    cluster.await_reassigned(1);
                }
            }
        }
        cluster.await_in_sync(&NODES);
        self.pumps.iter().for_each(|pump| pump.advance_each(1));
        self.transactions.advance();
    }

    /// Checks the last reading of the history and begins the next, at most twice a minute.
    fn reread(&mut self) {
        if self.reread_at.elapsed() > Duration::from_secs(30) {
            self.rereader.await_all(&self.pumps[0].acknowledged_each());
            (self.rereader, self.reread_at) = (reader(&self.cluster, KEPT), Instant::now());
        }
    }

    fn finish(mut self, store: &Store, go_reader: &Path) {
        let (cluster, bootstrap) = (&self.cluster, &self.cluster.bootstrap());
        await_all_tiered(cluster, &mut self.transactions);
        let starts = [vec![0; PARTITIONS as usize], self.trimmer.finish()];
        println!("{} transactions were committed", self.transactions.finish(cluster));
        self.rereader.await_all(&self.pumps[0].acknowledged_each());
        let mut expected = Vec::new();
        for ((pump, reader), starts) in self.pumps.into_iter().zip(self.readers).zip(starts) {
            let ends = pump.finish_from(&starts);
            reader.await_all(&ends);
            expected.push(Vec::from_iter(starts.into_iter().zip(ends).map(|(start, end)| Vec::from_iter(start..end))));
        }
        drop(self.rereader);
        expected.push((0..PARTITIONS).map(|index| committed_offsets(bootstrap, steady::TOPIC, index)).collect());
        leftovers::await_none(store, cluster);
        for (topic, offsets) in TOPICS.iter().zip(expected) {
            read_with_other_clients(bootstrap, topic, &offsets, go_reader);
        }
        TOPICS.iter().for_each(|topic| load::delete_topic(bootstrap, topic));
        leftovers::await_empty(store);
    }
}

fn reader(cluster: &Cluster, topic: &str) -> Reader {
    Reader::start(&cluster.bootstrap(), topic, PARTITIONS as usize)
}

/// Waits until only the store has the records that were written so far.
fn await_all_tiered(cluster: &Cluster, transactions: &mut Steady) {
    let ends = TOPICS.map(|topic| offsets(cluster, topic, LATEST));
    eventually(4 * LIMIT, "the backlog drains", || {
        // An open transaction holds up the uploads.
        transactions.advance();
        let starts = TOPICS.map(|topic| offsets(cluster, topic, EARLIEST_LOCAL));
        starts.iter().flatten().zip(ends.iter().flatten()).all(|(start, end)| start >= end).then_some(())
    });
}

/// Java and franz-go must read exactly these offsets of each partition, whose values librdkafka has checked.
fn read_with_other_clients(bootstrap: &str, topic: &str, expected: &[Vec<i64>], go_reader: &Path) {
    let count = expected.iter().map(Vec::len).sum::<usize>();
    let arguments = format!(
        "--bootstrap-server {bootstrap} --topic {topic} --from-beginning --isolation-level read_committed --max-messages \
         {count} --property print.partition=true --property print.offset=true --property print.value=false"
    );
    let mut franz = Command::new(go_reader);
    franz.args(["committed", bootstrap, topic, &count.to_string()]);
    for (client, mut command) in [("Java", kafka_tool("consumer.ConsoleConsumer", &arguments)), ("franz-go", franz)] {
        let output = run(&mut command, b"", 10 * LIMIT);
        for (partition, expected) in expected.iter().enumerate() {
            let prefix = format!("Partition:{partition}\tOffset:");
            let read = output.stdout.lines().filter_map(|line| line.strip_prefix(&prefix)?.parse::<i64>().ok());
            assert!(read.eq(expected.iter().copied()), "{client} misreads {topic}-{partition}\n{}", output.stderr);
        }
    }
    println!("librdkafka, Java and franz-go have read the {count} records of {topic}");
}
