//! Share groups beside a warm Apache Kafka.
//!
//! Owns: the options, the brokers, and what is measured in a turn.
//! Not here: the consumers (`workers`).
//!
//! Each side has one broker, and one partition with a backlog of records of 100 bytes, in batches of 16 KiB. Each turn
//! has a new group, with the default locks. Only `failover` has three brokers, and no Kafka beside them.

mod workers;

use std::path::Path;

use anyhow::Result;
use clap::{Args, ValueEnum};
use harness::cluster::Cluster;
use project::build::SERVER;
use project::workspace::empty_folder;
use serde::Serialize;
use serde_json::{Value, json};

use crate::clusters::{self, Started};
use crate::paired::{CHRONIK, KAFKA, PORTS, Paired};
use crate::place::Place;
use crate::runner::{self, Rounds, Turn};
use crate::topics::{LIMIT, Topics};
use crate::{chronik_bench, failover};
use workers::{Group, Workers};

/// The port of a broker that was killed stays open for a moment.
const FAILOVER_PORT: u16 = PORTS[CHRONIK] + 100;
const TOPIC: &str = "jobs";
const BACKLOG: u32 = 20_000_000;
/// The default duration of a lock.
const HOLD_SECONDS: u32 = 30;

/// Polls as with the client's defaults.
const QUICK: Group = Group { consumers: 4, work_ms: 0, poll_records: 500, acquire_mode: "batch_optimized" };
/// With the client's defaults, Kafka would give all locks of the partition to four of these consumers.
const SLOW: Group = Group { consumers: 16, work_ms: 5, poll_records: 100, acquire_mode: "record_limit" };
/// It has so few records in hand that its pause begins with the failure.
const PROBE: Group = Group { consumers: 1, work_ms: 1, poll_records: 10, acquire_mode: "record_limit" };

/// Arguments of `cargo xtask queues`.
#[derive(Args)]
pub(crate) struct Options {
    /// Measure only these figures.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "rate,work,held,failover")]
    only: Vec<Figure>,
    #[command(flatten)]
    paired: Paired,
    /// How long Apache Kafka gets the load of `rate` before the first round.
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    warm_up: u64,
    #[command(flatten)]
    place: Place,
}

#[derive(Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Figure {
    /// The rate and the broker's CPU time with 4 consumers that only acknowledge.
    Rate,
    /// The rate of 16 consumers that need 5 ms for each record.
    Work,
    /// Their rate while a further consumer holds one record for 30 s. It has one round.
    Held,
    /// The time without a delivery after the leader is killed.
    Failover,
}

/// Measures the figures, and stores each as soon as it is known.
pub(crate) fn run(options: &Options) -> Result<()> {
    let store = options.paired.begin("queues")?;
    let folder = options.place.prepare("queues")?;
    let mut rig = Rig { options, folder: &folder.path, workers: Workers::start()?, sides: Vec::new() };
    for &figure in &options.only {
        let result = match figure {
            Figure::Rate => rig.compare("no work: chronik over kafka", QUICK)?,
            Figure::Work => {
                let ideal = SLOW.consumers * 1_000 / SLOW.work_ms;
                rig.compare(&format!("work for at most {ideal} records/s: chronik over kafka"), SLOW)?
            }
            Figure::Held => rig.held()?,
            Figure::Failover => rig.failover()?,
        };
        store(figure, result)?;
    }
    Ok(())
}

struct Rig<'a> {
    options: &'a Options,
    folder: &'a Path,
    workers: Workers,
    /// Empty until a figure needs them.
    sides: Vec<Started>,
}

impl Rig<'_> {
    fn compare(&mut self, title: &str, group: Group) -> Result<Value> {
        self.start_sides()?;
        let paired = &self.options.paired;
        paired.compare([title], |side| Ok([self.turn(side, group, paired.seconds)?]))
    }

    fn held(&mut self) -> Result<Value> {
        self.start_sides()?;
        let titles = ["before: chronik over kafka", "with one record held: chronik over kafka"];
        let [usual, held] = Rounds::measured(1).compare(titles, |_, side| {
            let cluster = &self.sides[side].cluster;
            self.workers.with(&cluster.bootstrap(), SLOW, |workers| {
                let usual = workers.measure(cluster, self.options.paired.seconds)?;
                workers.ask("hold")?;
                Ok([usual, workers.measure(cluster, HOLD_SECONDS)?])
            })
        })?;
        Ok(json!({ "usual": usual, "held": held }))
    }

    fn failover(&mut self) -> Result<Value> {
        self.sides.clear();
        let mut side = filled(self.chronik(FAILOVER_PORT, 3)?, BACKLOG / 100)?;
        let cluster = &mut side.cluster;
        let rounds = Rounds::measured(self.options.paired.rounds).alone(|_| {
            self.workers.with(&cluster.bootstrap(), PROBE, |workers| {
                let (victim, was_controller) = failover::leader(&cluster.brokers, TOPIC)?;
                cluster.brokers[victim].kill_if_running();
                let beyond_fetched = workers.ask("count")?.records + 10 * PROBE.poll_records;
                let gap_ms = workers.count_until(LIMIT, |tally| tally.records > beyond_fetched)?.longest_pause_ms;
                let also = if was_controller { ", which was also the controller" } else { "" };
                println!("{gap_ms:.0} ms without a delivery after the loss of the leader{also}");
                cluster.brokers[victim].start()?;
                cluster.await_ready()?;
                Ok(json!({ "gap_ms": gap_ms, "was_controller": was_controller }))
            })
        })?;
        Ok(json!({ "rounds": rounds }))
    }

    fn turn(&mut self, side: usize, group: Group, seconds: u32) -> Result<Turn> {
        let cluster = &self.sides[side].cluster;
        self.workers.with(&cluster.bootstrap(), group, |workers| workers.measure(cluster, seconds))
    }

    /// Warms Kafka, and the JVM of the consumers with it.
    fn start_sides(&mut self) -> Result<()> {
        if self.sides.is_empty() {
            let kafka = clusters::kafka(&empty_folder(self.folder.join("kafka"))?, PORTS[KAFKA], 1, &[])?;
            self.sides = vec![filled(kafka, BACKLOG)?, filled(self.chronik(PORTS[CHRONIK], 1)?, BACKLOG)?];
            // Long turns, because Kafka is idle for seconds while a group forms.
            runner::warm_kafka(self.options.warm_up, 1, |_| None, || Ok([("no work", self.turn(KAFKA, QUICK, 15)?)]))?;
            self.turn(CHRONIK, QUICK, 1)?;
        }
        Ok(())
    }

    fn chronik(&self, port: u16, nodes: u16) -> Result<Cluster> {
        let defaults: [&str; 0] = [];
        clusters::chronik(&SERVER.path(), &empty_folder(self.folder.join(port.to_string()))?, port, nodes, &defaults)
    }
}

/// Creates the topic, with a replica on each broker.
fn filled(cluster: Cluster, records: u32) -> Result<Started> {
    let side = Started::new(cluster)?;
    let mut topics = Topics::at(&side.cluster.brokers[0])?;
    topics.create(TOPIC, 1, side.addresses.len().try_into()?)?;
    topics.await_replicas(TOPIC, 1)?;
    let load = "--client raw --message-size 100 --batch-records 148 --in-flight 64 --warm-up 0s";
    chronik_bench::run(&side.cluster.bootstrap(), &format!("{load} --topic {TOPIC} --records {records}"))?;
    // Kafka's records would otherwise go to the disk during a turn.
    rustix::fs::sync();
    Ok(side)
}
