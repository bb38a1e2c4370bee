//! Transactions and fetch sessions beside a warm Apache Kafka, on three brokers.
//!
//! Owns: the options, the clusters, the warm-up, and what is measured in a turn.
//! Invariants: a turn of transactions counts only if a `read_committed` consumer then finds every committed record.
//! Not here: the clients (`java`, `librdkafka`).
//! Why the clients only note the times of their steps: one piece of code then makes the figures of all loads.
//!
//! Each side has replication factor 3 and `min.insync.replicas` 2, also for the internal topics. Kafka is warmed with
//! transactions for 120 s. A transaction has 10 records of 100 bytes, in 2 of the topic's 6 partitions. The producer
//! flushes them, commits, and begins the next one at once. So the time of a commit is that of EndTxn, and the whole
//! transaction includes the wait for the previous one's markers. Java speaks version 2 of the protocol, and
//! librdkafka speaks version 1.

mod java;
mod librdkafka;

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use harness::process::Process;
use harness::wire::Wire;
use kafka_protocol::messages::ApiVersionsRequest;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::clusters::{self, Started};
use crate::disk;
use crate::paired::{self, CHRONIK, KAFKA, PORTS, Paired};
use crate::runner::{self, Turn};
use crate::statistics::percentile;
use crate::topics::{Offsets, Topics};
use java::Java;

const NODES: u16 = 3;
const SETTINGS: [&str; 4] = [
    "min.insync.replicas=2",
    "offsets.topic.replication.factor=3",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
];
/// The unmeasured beginning of a turn, after its clients have connected.
const RUN_UP: Duration = Duration::from_millis(500);

/// Of the topic of transactions. Record `n` of producer `p` goes to partition `(p + n % 2) % PARTITIONS`.
const PARTITIONS: usize = 6;
const RECORDS: usize = 10;
const RECORD_BYTES: usize = 100;
const MANY_PRODUCERS: usize = 32;

const WIDE_TOPIC: &str = "wide";
/// Records per second in the busy partition.
const BUSY_RATE: u32 = 100;

/// Arguments of `cargo xtask transactions`.
#[derive(Args)]
pub(crate) struct Options {
    /// Measure only these figures.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Figure>,
    #[command(flatten)]
    paired: Paired,
    /// How long Apache Kafka gets transactions before the first round. Before `sessions`, it also gets that load for a
    /// sixth of this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    warm_up: u64,
    /// Number of partitions for `sessions`.
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(i32).range(1..=9_000))]
    partitions: i32,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Figure {
    /// Commits per second of 32 producers.
    Rate,
    /// The time of a commit and of a whole transaction, with one producer.
    Latency,
    /// The brokers' CPU for a consumer of many partitions, of which one is busy.
    Sessions,
}

/// Measures the figures, and stores each as soon as it is known.
pub(crate) fn run(options: &Options) -> Result<()> {
    let store = options.paired.begin("transactions")?;
    let is_wanted = |figure: &Figure| options.only.is_empty() || options.only.contains(figure);
    let mut rig = Rig::start(options)?;
    let warm_up = rig.warm()?;
    // The wide topic slows Kafka down for good, so `sessions` comes last.
    for figure in [Figure::Rate, Figure::Latency, Figure::Sessions].into_iter().filter(is_wanted) {
        let mut result = match figure {
            Figure::Rate => rig.rate()?,
            Figure::Latency => rig.latency()?,
            Figure::Sessions => rig.sessions()?,
        };
        result["warm_up"] = warm_up.clone();
        store(figure, result)?;
    }
    Ok(())
}

#[derive(Clone, Copy)]
enum Client {
    Java,
    Librdkafka,
}

/// The times of a transaction, or of a record on its way to the consumer, in microseconds of the wall clock.
#[derive(Clone, Copy, Deserialize)]
struct Step {
    begun_us: u64,
    /// When all its records were acknowledged.
    flushed_us: u64,
    /// When it was committed, or consumed.
    ended_us: u64,
}

fn now_us() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as u64)
}

/// The measured part of a turn.
struct Window {
    from_us: u64,
    to_us: u64,
    cpu_seconds: f64,
}

impl Window {
    /// Must be called while the load runs.
    fn measure(side: &Started, seconds: u32) -> Result<Window> {
        std::thread::sleep(RUN_UP);
        let (from_us, before) = (now_us(), side.cluster.sum(Process::cpu_seconds)?);
        std::thread::sleep(Duration::from_secs(seconds.into()));
        Ok(Window { from_us, to_us: now_us(), cpu_seconds: side.cluster.sum(Process::cpu_seconds)? - before })
    }

    /// The figures of the steps that have ended in this window. Their latencies count from the time `since`.
    fn figures(&self, steps: &[Vec<Step>], since: fn(&Step) -> u64) -> Turn {
        let within = steps.iter().flatten().filter(|step| (self.from_us..self.to_us).contains(&step.ended_us));
        let times_ms: Vec<f64> = within.map(|step| step.ended_us.saturating_sub(since(step)) as f64 / 1e3).collect();
        let count = times_ms.len() as f64;
        Turn {
            msgs_per_s: Some(count * 1e6 / (self.to_us - self.from_us) as f64),
            cpu_us_each: (count > 0.0).then(|| self.cpu_seconds * 1e6 / count),
            p50_ms: percentile(times_ms.clone(), 50),
            p99_ms: percentile(times_ms, 99),
            ..Turn::default()
        }
    }
}

struct Rig<'a> {
    options: &'a Options,
    sides: [Started; 2],
    java: Java,
    /// How many topics of transactions each side has had.
    topics: [u32; 2],
}

impl<'a> Rig<'a> {
    fn start(options: &'a Options) -> Result<Self> {
        let java = Java::start()?;
        let kafka = Started::new(clusters::kafka(&disk::folder("kafka")?, PORTS[KAFKA], NODES, &SETTINGS)?)?;
        let chronik = Started::new(paired::start(CHRONIK, NODES, &SETTINGS)?)?;
        Ok(Self { options, sides: [kafka, chronik], java, topics: [0; 2] })
    }

    /// Warms Kafka, and the JVM of the Java clients with it. Each side creates its `__transaction_state`.
    fn warm(&mut self) -> Result<Value> {
        let seconds = self.options.warm_up;
        let pass = || self.many_producers(KAFKA).map(|[java, librdkafka]| [("Java", java), ("librdkafka", librdkafka)]);
        let rates = runner::warm_kafka(seconds, 1, |turn| turn.msgs_per_s, pass)?;
        self.transact(CHRONIK, Client::Java, MANY_PRODUCERS)?;
        self.sides.iter().try_for_each(require_version_2)?;
        Ok(json!({ "seconds": seconds, "commits_per_s": rates }))
    }

    fn rate(&mut self) -> Result<Value> {
        let titles = ["32 producers, Java: chronik over kafka", "32 producers, librdkafka: chronik over kafka"];
        self.options.paired.compare(titles, |side| self.many_producers(side))
    }

    fn many_producers(&mut self, side: usize) -> Result<[Turn; 2]> {
        let [java, _] = self.transact(side, Client::Java, MANY_PRODUCERS)?;
        let [librdkafka, _] = self.transact(side, Client::Librdkafka, MANY_PRODUCERS)?;
        Ok([java, librdkafka])
    }

    fn latency(&mut self) -> Result<Value> {
        let titles = [
            "a commit, Java: chronik over kafka",
            "a whole transaction, Java: chronik over kafka",
            "a commit, librdkafka: chronik over kafka",
            "a whole transaction, librdkafka: chronik over kafka",
        ];
        self.options.paired.compare(titles, |side| {
            let [java_whole, java_commit] = self.transact(side, Client::Java, 1)?;
            let [whole, commit] = self.transact(side, Client::Librdkafka, 1)?;
            Ok([java_commit, java_whole, commit, whole])
        })
    }

    /// The second row shows how much of the CPU time is not caused by the consumer's idle partitions.
    fn sessions(&mut self) -> Result<Value> {
        let Options { partitions, warm_up, .. } = *self.options;
        for side in [KAFKA, CHRONIK] {
            create_topic(&self.sides[side], WIDE_TOPIC, partitions)?;
            self.tail(side, partitions)?;
        }
        runner::warm_kafka(warm_up / 6, 0, |_| None, || Ok([("consumer", self.tail(KAFKA, partitions)?)]))?;
        let all = format!("a consumer of {partitions} partitions: chronik over kafka");
        let titles = [all.as_str(), "a consumer of only the busy one: chronik over kafka"];
        self.options.paired.compare(titles, |side| Ok([self.tail(side, partitions)?, self.tail(side, 1)?]))
    }

    /// Runs transactions back to back on a new topic. Returns the figures of whole transactions, and of their commits.
    fn transact(&mut self, side: usize, client: Client, producers: usize) -> Result<[Turn; 2]> {
        self.topics[side] += 1;
        let (topic, side) = (format!("transactions-{}", self.topics[side]), &self.sides[side]);
        create_topic(side, &topic, PARTITIONS.try_into()?)?;
        let (bootstrap, measure) = (side.cluster.bootstrap(), || Window::measure(side, self.options.paired.seconds));
        let (window, steps) = match client {
            Client::Java => self.java.transact(&bootstrap, &topic, producers, measure)?,
            Client::Librdkafka => librdkafka::transact(&bootstrap, &topic, producers, measure)?,
        };
        librdkafka::require_records(&bootstrap, &topic, &steps)?;
        Ok([window.figures(&steps, |step| step.begun_us), window.figures(&steps, |step| step.flushed_us)])
    }

    /// Consumes the first `partitions` of the wide topic, while the very first gets records.
    fn tail(&mut self, side: usize, partitions: i32) -> Result<Turn> {
        let side = &self.sides[side];
        let measure = || Window::measure(side, self.options.paired.seconds);
        let (window, steps) = self.java.tail(&side.cluster.bootstrap(), partitions, measure)?;
        Ok(window.figures(&steps, |step| step.begun_us))
    }
}

/// Returns when all replicas exist, and all leaders serve.
fn create_topic(side: &Started, topic: &str, partitions: i32) -> Result<()> {
    let mut each = Topics::at_each(&side.cluster)?;
    each[0].create(topic, partitions, NODES)?;
    each.iter_mut().try_for_each(|broker| broker.await_replicas(topic, partitions.try_into()?))?;
    Offsets::of(topic, partitions, &side.addresses)?.high_watermark().map(drop)
}

/// Without this feature, the Java producer silently speaks version 1.
fn require_version_2(side: &Started) -> Result<()> {
    let name = harness::requests::text;
    let request =
        ApiVersionsRequest::default().with_client_software_name(name("xtask")).with_client_software_version(name("1"));
    let features = Wire::open(&side.addresses[0], "xtask")?.ask(&request, 3)?.finalized_features;
    let has_it = features.iter().any(|it| it.name.as_str() == "transaction.version" && it.max_version_level >= 2);
    ensure!(has_it, "{} does not announce transaction.version 2", side.addresses[0]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steps_that_end_in_the_window_count() {
        let step = |ended_us| Step { begun_us: ended_us - 5_000, flushed_us: ended_us - 2_000, ended_us };
        let steps = [vec![step(999_999), step(1_000_000)], vec![step(2_999_999), step(3_000_000)]];
        let window = Window { from_us: 1_000_000, to_us: 3_000_000, cpu_seconds: 0.5 };
        let commits = window.figures(&steps, |step| step.flushed_us);
        assert_eq!((commits.msgs_per_s, commits.p50_ms, commits.cpu_us_each), (Some(1.0), Some(2.0), Some(250_000.0)));
        assert_eq!(window.figures(&steps, |step| step.begun_us).p99_ms, Some(5.0));
    }
}
