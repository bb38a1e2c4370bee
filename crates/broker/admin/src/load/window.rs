//! What this broker's clients, topics and shards have done in the last ten seconds.
//!
//! *Invariants*: all rates cover the same rounds of collection. If the latest round is too old, the window gives no
//! figures, because they would be mistaken for current ones.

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
use crate::report::rates::{Rates, TrafficCounts};

/// How many rounds of collection the window keeps.
const ROUNDS: usize = 5;
const AGE_MAX: Duration = Duration::from_secs(10);
const THROTTLED_IDS_MAX: usize = 512;

/// The load of this broker's clients, topics and shards in the last few rounds of collection.
pub(crate) struct LoadWindow {
    me: BrokerId,
    metrics: Arc<Metrics>,
    /// The latest rounds of collection, the oldest first.
    rounds: VecDeque<Round>,
    /// The shards' counters at the end of the last round.
    latest: ShardCounters,
    topics: Rates,
    /// For each client id: when a quota last paused it, and the total of its pauses in nanoseconds.
    throttled: BTreeMap<String, (Instant, u64)>,
}

/// The usage of clients and topics between two collections, and the shards' counters at the first of them.
struct Round {
    begun: ShardCounters,
    clients: BrokerTally,
    topics: Vec<(Arc<str>, TrafficCounts)>,
}

struct ShardCounters {
    at: Instant,
    /// The counters of each shard. Only the `produce` stage has histogram buckets.
    shards: Vec<Shard>,
}

impl LoadWindow {
    pub(crate) fn new(metrics: Arc<Metrics>, me: BrokerId, now: Instant) -> LoadWindow {
        let unstarted = Shard { waiting_ns: Some(0), ..Shard::default() };
        let latest = ShardCounters { at: now, shards: vec![unstarted; metrics.shards.len()] };
        LoadWindow { me, metrics, rounds: VecDeque::new(), latest, topics: Rates::new(now), throttled: BTreeMap::new() }
    }

    pub(super) fn on_round(&mut self, tallies: Vec<ShardTally>, lists: &Lists, now: Instant) {
        let shards = self.metrics.shards.iter().map(|metrics| {
            let mut shard = counters::of_shard(metrics);
            shard.stages.produce = counters::with_buckets(&metrics.produce);
            shard
        });
        let begun = std::mem::replace(&mut self.latest, ShardCounters { at: now, shards: shards.collect() });
        self.topics.sample(lists, now);
        let mut clients = BrokerTally::default();
        tallies.into_iter().for_each(|tally| clients.add_all(tally));
        self.count_pauses(&clients, now);
        if self.rounds.len() == ROUNDS {
            self.rounds.pop_front();
        }
        self.rounds.push_back(Round { begun, clients, topics: self.topics.active().collect() });
    }

    fn count_pauses(&mut self, clients: &BrokerTally, now: Instant) {
        for (client, usage) in clients.rows().iter().filter(|(_, usage)| usage.throttled_seconds > 0.0) {
            let Some(id) = &client.client_id else { continue };
            let earlier_ns = self.throttled.get(id).map_or(0, |(_, ns)| *ns);
            self.throttled.insert(id.clone(), (now, earlier_ns.saturating_add((usage.throttled_seconds * 1e9) as u64)));
        }
        if self.throttled.len() > THROTTLED_IDS_MAX {
            let mut ids = Vec::from_iter(std::mem::take(&mut self.throttled));
            ids.sort_by_key(|(_, paused)| Reverse(*paused));
            self.throttled.extend(ids.into_iter().take(THROTTLED_IDS_MAX));
        }
    }

    pub(super) fn throttled_ns(&self) -> BTreeMap<String, u64> {
        self.throttled.iter().map(|(id, (_, ns))| (id.clone(), *ns)).collect()
    }

    fn begun(&self, now: Instant) -> Option<&ShardCounters> {
        self.rounds.front().map(|round| &round.begun).filter(|_| now - self.latest.at < AGE_MAX)
    }

    pub(crate) fn busiest(&self, selection: Selection, now: Instant) -> Option<Busiest> {
        let seconds = (self.latest.at - self.begun(now)?.at).as_secs_f64();
        let mut tally = BrokerTally::default();
        self.rounds.iter().for_each(|round| tally.add_all(round.clients.clone()));
        let clients =
            tally.rows().iter().map(|(it, usage)| ClientRates { client: it.clone(), usage: *usage / seconds });
        let all = Busiest {
            period_seconds: seconds,
            clients: clients.collect(),
            other_clients: tally.unlisted_usage() / seconds,
            topics: self.topics(seconds),
            shards: self.shards(now),
            troubles: self.saturation(now).into_iter().collect(),
        };
        Some(all.select(selection))
    }

    fn topics(&self, seconds: f64) -> Vec<TopicRates> {
        let mut topics = BTreeMap::<&str, TopicRates>::new();
        for (name, amounts) in self.rounds.iter().flat_map(|round| &round.topics) {
            let rates = topics.entry(name).or_default();
            rates.produced_bytes += amounts.produced_bytes as f64 / seconds;
            rates.produced_records += amounts.produced_records as f64 / seconds;
            rates.consumed_bytes += amounts.consumed_bytes as f64 / seconds;
        }
        topics.into_iter().map(|(name, rates)| TopicRates { topic: name.to_owned(), ..rates }).collect()
    }

    /// Returns a health finding if one shard is saturated while others are idle.
    pub(crate) fn saturation(&self, now: Instant) -> Option<Trouble> {
        // Report nothing until the window is full: the first rounds cover the broker's start, and too little time.
        saturation::find_saturated_beside_idle(&self.shards(now), self.topics.shards())
            .filter(|_| self.rounds.len() == ROUNDS)
    }

    fn shards(&self, now: Instant) -> Vec<ShardRates> {
        (0..self.latest.shards.len()).filter_map(|shard| self.shard(shard, now)).collect()
    }

    pub(crate) fn shard(&self, shard: usize, now: Instant) -> Option<ShardRates> {
        let begun = self.begun(now)?;
        let first = &begun.shards[shard];
        let last = &self.latest.shards[shard];
        let rate =
            |first: u64, last: u64| last.saturating_sub(first) as f64 / (self.latest.at - begun.at).as_secs_f64();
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
    pub(crate) fn produce_times(&self, now: Instant) -> Option<Times> {
        let mut sum = Times::default();
        for (first, last) in self.begun(now)?.shards.iter().zip(&self.latest.shards) {
            sum.add(&last.stages.produce.since(&first.stages.produce));
        }
        Some(sum)
    }
}

pub(crate) fn p99_ms(times: &Times) -> Option<f64> {
    times.quantile(0.99).map(|time| time.as_micros() as f64 / 1e3)
}
