//! A broker's part of the status page: what only this broker knows. The page of any broker asks all others for theirs.
//!
//! *Which core*: the admin thread. *Invariants*: a report's size depends on the rows that the page shows, not on the
//! number of topics or groups. Fields may come and go between builds, so each has a default.

mod groups;
mod troubles;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use extensions::trouble::Trouble;
use metrics::{Lists, Metrics, State};
use model::BrokerId;
use serde::{Deserialize, Serialize};

use super::history::{self, History, Sample};
use super::now;
pub(super) use groups::{GROUPS_MAX, Group};
pub(super) use troubles::FULL_SHARE;

/// Earlier totals of a topic are forgotten after this time, because no page shows that topic any more.
const TOTALS_KEPT: Duration = Duration::from_secs(30);

/// The rows that the page shows.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Question {
    pub(super) topics: Vec<String>,
    pub(super) partitions: Vec<(String, i32)>,
    /// Only groups whose ids contain this, in lower case.
    pub(super) filter: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    pub(super) build: String,
    pub(super) state: String,
    pub(super) up_seconds: u64,
    pub(super) connections: i64,
    pub(super) troubles: Vec<Trouble>,
    pub(super) shards: Vec<Shard>,
    pub(super) disks: Vec<Disk>,
    /// The newest first.
    pub(super) history: Vec<Sample>,
    pub(super) topics: BTreeMap<String, Topic>,
    /// By `TOPIC-PARTITION`.
    pub(super) replicas: BTreeMap<String, Replica>,
    /// The groups with the largest lag.
    pub(super) groups: Vec<Group>,
    /// The number of groups that match the filter.
    pub(super) group_count: usize,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Shard {
    /// The share of one processor that it has used lately.
    pub(super) busy: f64,
    pub(super) replicas: i64,
    pub(super) produced: f64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Disk {
    pub(super) path: String,
    pub(super) size: i64,
    pub(super) free: i64,
    pub(super) has_failed: bool,
    pub(super) refuses: bool,
}

impl Disk {
    pub(super) fn used_share(&self) -> f64 {
        (self.size - self.free) as f64 / self.size.max(1) as f64
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Topic {
    /// Of the partitions that this broker leads.
    pub(super) size: i64,
    /// Bytes produced and consumed per second; `None` until a page has shown the topic for a moment.
    pub(super) rates: Option<[f64; 2]>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Replica {
    pub(super) size: i64,
    pub(super) log_start: i64,
    pub(super) high_watermark: i64,
}

/// The bytes that a topic had taken and given at some time, and the rates up to then.
struct Totals {
    time: Instant,
    bytes: [u64; 2],
    rates: Option<[f64; 2]>,
}

pub(super) struct Reporter {
    me: BrokerId,
    metrics: Arc<Metrics>,
    started: Instant,
    history: History,
    totals: HashMap<String, Totals>,
    progress: groups::Progress,
}

impl Reporter {
    pub(super) fn new(metrics: Arc<Metrics>, me: BrokerId) -> Reporter {
        let (started, totals, progress) = (now(), HashMap::new(), groups::Progress::default());
        Reporter { me, history: History::new(metrics.shards.len(), started), metrics, started, totals, progress }
    }

    pub(super) fn sample(&mut self) {
        self.history.sample(&self.metrics, now());
    }

    pub(super) fn report(&mut self, question: &Question, lists: &Lists) -> Report {
        let groups = self.progress.look(lists, &question.filter, now());
        let (topics, metrics) = (self.topics(question, lists), &self.metrics);
        let shards = metrics.shards.iter().zip(&self.history.shards).map(|(shard, last)| Shard {
            busy: last.busy,
            replicas: shard.partitions_open.get(),
            produced: last.produced,
        });
        let disks = metrics.directories.get().into_iter().flatten().map(|dir| Disk {
            path: dir.path.clone(),
            size: dir.size.get(),
            free: dir.free.get(),
            has_failed: dir.failed.get() > 0,
            refuses: dir.refuses.get() > 0,
        });
        let mut report = Report {
            build: program::BUILD.to_owned(),
            state: state(metrics).to_owned(),
            up_seconds: (now() - self.started).as_secs(),
            connections: metrics.shards.iter().map(|shard| shard.connections_open.get()).sum(),
            troubles: Vec::new(),
            shards: shards.collect(),
            disks: disks.collect(),
            history: self.history.samples.iter().copied().collect(),
            topics,
            replicas: replicas(question, lists),
            groups: groups.shown,
            group_count: groups.matching,
        };
        report.troubles = troubles::find(self.me, &report, &groups.stuck, metrics, lists);
        report
    }

    fn topics(&mut self, question: &Question, lists: &Lists) -> BTreeMap<String, Topic> {
        let mut sums: HashMap<&str, (i64, [u64; 2])> = question.topics.iter().map(|it| (&**it, (0, [0; 2]))).collect();
        for partition in lists.partitions() {
            let Some((size, [produced, consumed])) = sums.get_mut(&*partition.topic) else { continue };
            *size += if partition.leader.leads() { partition.counters.size.get() } else { 0 };
            *produced += partition.counters.bytes_in.get();
            *consumed += partition.counters.bytes_out.get();
        }
        let time = now();
        self.totals.retain(|_, totals| time - totals.time < TOTALS_KEPT);
        let topic = |(name, (size, bytes)): (&str, (i64, [u64; 2]))| {
            let before = self.totals.entry(name.to_owned()).or_insert(Totals { time, bytes, rates: None });
            let passed = time - before.time;
            if passed >= history::INTERVAL / 2 {
                let rate = |kind: usize| bytes[kind].saturating_sub(before.bytes[kind]) as f64 / passed.as_secs_f64();
                *before = Totals { time, bytes, rates: Some([0, 1].map(rate)) };
            }
            (name.to_owned(), Topic { size, rates: before.rates })
        };
        sums.into_iter().map(topic).collect()
    }
}

fn replicas(question: &Question, lists: &Lists) -> BTreeMap<String, Replica> {
    let wanted: std::collections::HashSet<(&str, i32)> = question.partitions.iter().map(|it| (&*it.0, it.1)).collect();
    let found = lists.partitions().filter(|it| wanted.contains(&(&it.topic, it.partition))).map(|it| {
        let (size, log_start, high_watermark) =
            (it.counters.size.get(), it.counters.log_start_offset.get(), it.counters.high_watermark.get());
        (format!("{}-{}", it.topic, it.partition), Replica { size, log_start, high_watermark })
    });
    found.collect()
}

/// The broker's state, in the words of `/ready`.
pub(super) fn state(metrics: &Metrics) -> &'static str {
    match metrics.process.health.state() {
        State::Ready if metrics.metadata.raft_leader_id.get() < 0 => "no majority of brokers",
        State::Ready => READY,
        State::Starting => "starting",
        State::CatchingUp => CATCHING_UP,
        State::Stopping => "stopping",
    }
}

pub(super) const READY: &str = "ready";
pub(super) const CATCHING_UP: &str = "catching up";
