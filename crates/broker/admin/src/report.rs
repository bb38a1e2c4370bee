//! The report that each broker contributes to the status page: the facts that only it knows. The broker that serves the
//! page asks all others for their reports.
//!
//! *Which core*: the admin thread. *Invariants*: a report's size depends on the rows that the page shows, not on the
//! number of topics or groups. Fields may come and go between builds, so each has a default.

pub(super) mod broker;
mod copies;
pub(super) mod group;
mod groups;
pub(super) mod links;
mod queues;
pub(super) mod rates;
mod tiers;
pub(super) mod transactions;
pub(crate) mod troubles;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use extensions::load::{Busiest, Selection, Times};
use extensions::trouble::Trouble;
use metrics::{Lists, Metrics, State};
use model::BrokerId;
use serde::{Deserialize, Serialize};

use super::excerpt::{Excerpt, label};
use super::history::{History, Sample};
use super::lag::{self, watch::Watch};
use super::load::window::LoadWindow;
use super::{now, timeline};
pub(super) use groups::{GROUPS_MAX, Group};
pub(super) use troubles::FULL_SHARE;

/// The rows that the page shows.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Question {
    pub(super) topics: Vec<String>,
    pub(super) partitions: Vec<(String, i32)>,
    /// How many of the worst groups to list.
    pub(super) groups: Option<usize>,
    /// Only groups whose ids contain this, in lower case.
    pub(super) filter: String,
    /// Only groups with offsets in this topic, and only their lag there.
    pub(super) groups_of: Option<String>,
    pub(super) group: Option<group::Asked>,
    pub(super) broker: Option<broker::Asked>,
    pub(super) transactions: bool,
    pub(super) busiest: Option<Selection>,
    /// Asks for a part of the timeline instead of all the rest.
    pub(super) track: Option<timeline::Asked>,
    /// A coordinator asks only this, and gets an otherwise empty report.
    pub(super) logs: Option<lag::leaders::Asked>,
}

impl Question {
    fn matches_group(&self, id: &str) -> bool {
        match &self.group {
            Some(asked) => label(id) == asked.label,
            None => self.filter.is_empty() || id.to_lowercase().contains(&self.filter),
        }
    }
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
    /// The latencies of the produce requests of the last seconds.
    pub(super) produce_times: Option<Times>,
    pub(super) topics: BTreeMap<String, Topic>,
    /// By `TOPIC-PARTITION`.
    pub(super) replicas: BTreeMap<String, Replica>,
    /// The groups with the largest lag.
    pub(super) groups: Vec<Group>,
    /// The number of groups that match the filter.
    pub(super) group_count: usize,
    pub(super) queues: Excerpt<queues::Queue>,
    /// Repeats [`Question::groups_of`], without which 0.12.0 does not show the groups.
    pub(super) groups_of: Option<String>,
    /// This and the following answer the question's fields of the same names.
    pub(super) group: Option<group::Opened>,
    pub(super) broker: Option<broker::Detail>,
    pub(super) transactions: Option<transactions::Listed>,
    pub(super) busiest: Option<Busiest>,
    pub(super) track: Option<timeline::Track>,
    pub(super) logs: Option<lag::leaders::Told>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Shard {
    /// The share of one processor that it has used lately.
    pub(super) busy: f64,
    /// The fraction of the time in which the shard has waited for a processor.
    pub(super) waiting: Option<f64>,
    pub(super) p99_ms: Option<f64>,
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
    /// Whether `delete-oldest` has deleted records for it within [`DELETION_SHOWN_FOR`].
    pub(super) deletes: bool,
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
    /// Bytes produced and consumed per second.
    pub(super) rates: Option<[f64; 2]>,
    pub(super) is_copy_stalled: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Replica {
    pub(super) size: i64,
    pub(super) log_start: i64,
    pub(super) high_watermark: i64,
    /// Bytes that the leader has yet to upload.
    pub(super) backlog: i64,
}

const DELETION_SHOWN_FOR: Duration = Duration::from_secs(3600);

pub(super) struct Reporter {
    me: BrokerId,
    metrics: Arc<Metrics>,
    started: Instant,
    history: History,
    rates: rates::TrafficRates,
    /// For each directory, the bytes that its limit has deleted, and when they last grew.
    deletions: BTreeMap<String, (u64, Instant)>,
    pub(super) watch: Watch,
    pub(super) load_window: LoadWindow,
    pub(super) links: links::LinkWatch,
}

impl Reporter {
    pub(super) fn new(metrics: Arc<Metrics>, me: BrokerId) -> Reporter {
        let started = now();
        let rates = rates::TrafficRates::new(now());
        let watch = Watch::default();
        Reporter {
            me,
            history: History::new(metrics.shards.len(), started),
            load_window: LoadWindow::new(metrics.clone(), me, started),
            metrics,
            started,
            rates,
            deletions: BTreeMap::new(),
            watch,
            links: links::LinkWatch::default(),
        }
    }

    pub(super) fn sample(&mut self, lists: &Lists) -> Sample {
        self.rates.sample(lists, now());
        for dir in self.metrics.directories.get().into_iter().flatten() {
            if dir.deleted.get() > self.deletions.get(&dir.path).map_or(0, |(bytes, _)| *bytes) {
                self.deletions.insert(dir.path.clone(), (dir.deleted.get(), now()));
            }
        }
        self.history.sample(&self.metrics, now())
    }

    pub(super) fn up_seconds(&self) -> u64 {
        (now() - self.started).as_secs()
    }

    pub(super) fn report(&self, question: &Question, lists: &Lists) -> Report {
        let (groups, group_count) = groups::worst(&self.watch, question);
        let topics = self.topics(question, lists);
        let metrics = &self.metrics;
        let shards = metrics.shards.iter().zip(&self.history.shards).enumerate().map(|(number, (shard, last))| {
            let rates = self.load_window.shard_rates(number, now()).unwrap_or_default();
            Shard {
                busy: last.busy,
                waiting: rates.cpu_wait_fraction,
                p99_ms: rates.produce_p99_ms,
                replicas: shard.partitions_open.get(),
                produced: last.produced,
            }
        });
        let disks = metrics.directories.get().into_iter().flatten().map(|dir| Disk {
            path: dir.path.clone(),
            size: dir.size.get(),
            free: dir.free.get(),
            has_failed: dir.failed.get() > 0,
            refuses: dir.refuses.get() > 0,
            deletes: self.deletions.get(&dir.path).is_some_and(|(_, at)| now() - *at < DELETION_SHOWN_FOR),
        });
        let mut report = Report {
            build: program::version::text().to_owned(),
            state: state(metrics).to_owned(),
            up_seconds: self.up_seconds(),
            connections: metrics.shards.iter().map(|shard| shard.connections_open.get()).sum(),
            troubles: Vec::new(),
            shards: shards.collect(),
            disks: disks.collect(),
            history: self.history.samples.iter().copied().collect(),
            produce_times: self.load_window.produce_latencies(now()),
            busiest: question.busiest.and_then(|selection| self.busiest(selection)),
            topics,
            replicas: replicas(question, lists),
            groups,
            group_count,
            queues: queues::worst(lists, question),
            groups_of: question.groups_of.clone(),
            ..Report::default()
        };
        report.troubles = troubles::find(self.me, &report, &self.load_window, metrics, lists);
        report.troubles.extend(lag::show::group_troubles(self.me.0, &self.watch));
        report.troubles.extend(self.link_troubles());
        report
    }

    pub(super) fn link_troubles(&self) -> Vec<Trouble> {
        self.links.troubles(self.me)
    }

    pub(super) fn busiest(&self, selection: Selection) -> Option<Busiest> {
        let mut busiest = self.load_window.busiest(selection, now())?;
        busiest.troubles.extend(self.link_troubles());
        Some(busiest)
    }

    fn topics(&self, question: &Question, lists: &Lists) -> BTreeMap<String, Topic> {
        let blank = |name: &str| Topic { rates: Some(self.rates.of(name)), ..Topic::default() };
        let mut topics: HashMap<&str, Topic> = question.topics.iter().map(|name| (&**name, blank(name))).collect();
        for partition in lists.partitions().filter(|it| it.leader.leads()) {
            if let Some(topic) = topics.get_mut(&*partition.topic) {
                topic.size += partition.counters.size.get();
                topic.is_copy_stalled |= copies::is_stalled(partition);
            }
        }
        topics.into_iter().map(|(name, topic)| (name.to_owned(), topic)).collect()
    }
}

fn replicas(question: &Question, lists: &Lists) -> BTreeMap<String, Replica> {
    let wanted: std::collections::HashSet<(&str, i32)> = question.partitions.iter().map(|it| (&*it.0, it.1)).collect();
    let found = lists.partitions().filter(|it| wanted.contains(&(&it.topic, it.partition))).map(|it| {
        let (size, log_start, high_watermark) =
            (it.counters.size.get(), it.counters.log_start_offset.get(), it.counters.high_watermark.get());
        (
            format!("{}-{}", it.topic, it.partition),
            Replica { size, log_start, high_watermark, backlog: it.tier.backlog.get() },
        )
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
