//! What this broker's clients, topics and shards have done in the last ten seconds.
//!
//! *Invariants*: all rates cover the same intervals between samples. If the latest sample is too old, the window gives
//! no figures, because they would be mistaken for current ones.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use extensions::load::{Busiest, ClientRates, Selection, Shard, ShardRates, Times, TopicRates};
use extensions::trouble::Trouble;
use mesh::tally::{BrokerTally, ShardTally};
use metrics::{Lists, Metrics};
use model::BrokerId;

use super::{counters, saturation};
use crate::report::rates::{TrafficCounts, TrafficRates};

/// How many of the latest intervals between samples the window covers.
const INTERVALS_KEPT: usize = 5;
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(10);
const THROTTLED_CLIENT_IDS_MAX: usize = 512;

/// The load of this broker's clients, topics and shards in the last few sampling intervals.
pub(crate) struct LoadWindow {
    me: BrokerId,
    metrics: Arc<Metrics>,
    /// The usage in each of the latest sampling intervals, the oldest first.
    intervals: VecDeque<IntervalUsage>,
    /// The shards' counters at the end of the newest interval.
    latest_counters: ShardsSample,
    traffic: TrafficRates,
    /// For each client id: when a quota last paused it, and the total of its pauses in nanoseconds.
    throttling_by_client_id: BTreeMap<String, (Instant, u64)>,
}

/// The usage of clients and topics in the interval between two samples, and the shards' counters at its start.
struct IntervalUsage {
    counters_at_start: ShardsSample,
    clients: BrokerTally,
    topics: Vec<(Arc<str>, TrafficCounts)>,
}

struct ShardsSample {
    read_at: Instant,
    /// The counters of each shard. Only the `produce` stage has histogram buckets.
    shards: Vec<Shard>,
}

impl LoadWindow {
    pub(crate) fn new(metrics: Arc<Metrics>, me: BrokerId, now: Instant) -> LoadWindow {
        let unstarted = Shard { waiting_ns: Some(0), ..Shard::default() };
        let latest_counters = ShardsSample { read_at: now, shards: vec![unstarted; metrics.shards.len()] };
        LoadWindow {
            me,
            metrics,
            intervals: VecDeque::new(),
            latest_counters,
            traffic: TrafficRates::new(now),
            throttling_by_client_id: BTreeMap::new(),
        }
    }

    pub(super) fn add_sample(&mut self, tallies: Vec<ShardTally>, lists: &Lists, now: Instant) {
        let shards = self.metrics.shards.iter().map(|metrics| {
            let mut shard = counters::read_shard(metrics);
            shard.stages.produce = counters::times_with_buckets(&metrics.produce);
            shard
        });
        let counters_at_start =
            std::mem::replace(&mut self.latest_counters, ShardsSample { read_at: now, shards: shards.collect() });
        self.traffic.sample(lists, now);
        let mut clients = BrokerTally::default();
        tallies.into_iter().for_each(|tally| clients.add_all(tally));
        self.add_throttle_times(&clients, now);
        if self.intervals.len() == INTERVALS_KEPT {
            self.intervals.pop_front();
        }
        self.intervals.push_back(IntervalUsage {
            counters_at_start,
            clients,
            topics: self.traffic.active_topics().collect(),
        });
    }

    fn add_throttle_times(&mut self, clients: &BrokerTally, now: Instant) {
        for (client, usage) in clients.rows().iter().filter(|(_, usage)| usage.throttled_seconds > 0.0) {
            let Some(id) = &client.client_id else { continue };
            let earlier_ns = self.throttling_by_client_id.get(id).map_or(0, |(_, ns)| *ns);
            self.throttling_by_client_id
                .insert(id.clone(), (now, earlier_ns.saturating_add((usage.throttled_seconds * 1e9) as u64)));
        }
        if self.throttling_by_client_id.len() > THROTTLED_CLIENT_IDS_MAX {
            let mut ids = Vec::from_iter(std::mem::take(&mut self.throttling_by_client_id));
            ids.sort_by_key(|(_, paused)| Reverse(*paused));
            self.throttling_by_client_id.extend(ids.into_iter().take(THROTTLED_CLIENT_IDS_MAX));
        }
    }

    pub(super) fn throttled_ns_by_client_id(&self) -> BTreeMap<String, u64> {
        self.throttling_by_client_id.iter().map(|(id, (_, ns))| (id.clone(), *ns)).collect()
    }

    fn counters_at_window_start(&self, now: Instant) -> Option<&ShardsSample> {
        self.intervals
            .front()
            .map(|interval| &interval.counters_at_start)
            .filter(|_| now - self.latest_counters.read_at < SAMPLE_AGE_MAX)
    }

    pub(crate) fn busiest(&self, selection: Selection, now: Instant) -> Option<Busiest> {
        let seconds = (self.latest_counters.read_at - self.counters_at_window_start(now)?.read_at).as_secs_f64();
        let mut tally = BrokerTally::default();
        self.intervals.iter().for_each(|interval| tally.add_all(interval.clients.clone()));
        let clients =
            tally.rows().iter().map(|(it, usage)| ClientRates { client: it.clone(), usage: *usage / seconds });
        let all = Busiest {
            period_seconds: seconds,
            clients: clients.collect(),
            other_clients: tally.unlisted_usage() / seconds,
            topics: self.topic_rates(seconds),
            shards: self.all_shard_rates(now),
            troubles: self.saturation_trouble(now).into_iter().collect(),
        };
        Some(all.select(selection))
    }

    fn topic_rates(&self, seconds: f64) -> Vec<TopicRates> {
        let mut topics = BTreeMap::<&str, TopicRates>::new();
        for (name, amounts) in self.intervals.iter().flat_map(|interval| &interval.topics) {
            let rates = topics.entry(name).or_default();
            rates.produced_bytes += amounts.produced_bytes as f64 / seconds;
            rates.produced_records += amounts.produced_records as f64 / seconds;
            rates.consumed_bytes += amounts.consumed_bytes as f64 / seconds;
        }
        topics.into_iter().map(|(name, rates)| TopicRates { topic: name.to_owned(), ..rates }).collect()
    }

    /// Returns a health finding if one shard is saturated while others are idle.
    pub(crate) fn saturation_trouble(&self, now: Instant) -> Option<Trouble> {
        // Report nothing until the window is full: the first intervals cover the broker's start, and too little time.
        saturation::find_saturated_beside_idle(&self.all_shard_rates(now), self.traffic.traffic_by_shard())
            .filter(|_| self.intervals.len() == INTERVALS_KEPT)
    }

    fn all_shard_rates(&self, now: Instant) -> Vec<ShardRates> {
        (0..self.latest_counters.shards.len()).filter_map(|shard| self.shard_rates(shard, now)).collect()
    }

    pub(crate) fn shard_rates(&self, shard: usize, now: Instant) -> Option<ShardRates> {
        let counters_at_start = self.counters_at_window_start(now)?;
        let first = &counters_at_start.shards[shard];
        let last = &self.latest_counters.shards[shard];
        let rate = |first: u64, last: u64| {
            last.saturating_sub(first) as f64 / (self.latest_counters.read_at - counters_at_start.read_at).as_secs_f64()
        };
        let share = |first_ns, last_ns| (rate(first_ns, last_ns) / 1e9).min(1.0);
        Some(ShardRates {
            broker: self.me.0,
            shard,
            working_fraction: share(first.working_ns, last.working_ns),
            cpu_wait_fraction: first.waiting_ns.zip(last.waiting_ns).map(|(first, last)| share(first, last)),
            connections: self.metrics.shards[shard].connections_open.get().unsigned_abs(),
            produced_bytes: rate(first.produced_bytes, last.produced_bytes),
            produced_records: rate(first.produced_records, last.produced_records),
            consumed_bytes: rate(first.fetched_bytes, last.fetched_bytes),
            produce_p99_ms: p99_ms(&last.stages.produce.since(&first.stages.produce)),
        })
    }

    /// The latencies of the produce requests within the window, over all shards.
    pub(crate) fn produce_latencies(&self, now: Instant) -> Option<Times> {
        let mut sum = Times::default();
        for (first, last) in self.counters_at_window_start(now)?.shards.iter().zip(&self.latest_counters.shards) {
            sum.add(&last.stages.produce.since(&first.stages.produce));
        }
        Some(sum)
    }
}

pub(crate) fn p99_ms(times: &Times) -> Option<f64> {
    times.quantile(0.99).map(|time| time.as_micros() as f64 / 1e3)
}
