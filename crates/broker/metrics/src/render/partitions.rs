//! Renders partition metrics: totals per topic and for the broker, and individual values for each partition that this
//! broker leads.
//!
//! *Which core*: the admin thread. *Invariants*: a single partition is shown only by its leader. A page shows a bounded
//! number of partitions: always the first ones by name.

use std::collections::BTreeMap;

use runtime::Rt;

use super::{Page, Reading};
use crate::limits;
use crate::partition::{LeaderMetrics, OF_LED, PartitionCounters, PartitionMetrics, TOPIC};
use crate::table::MetricSet;

/// The totals for a topic's partitions on this broker.
#[derive(Default)]
struct Total {
    counters: Vec<i64>,
    under_replicated: i64,
    lag_entries: i64,
    failover_loss: i64,
}

/// A partition that this broker leads.
struct Single<'a> {
    topic: &'a str,
    partition: i32,
    counters: Vec<i64>,
    leader: Vec<Reading>,
}

/// If `singly` is set, per-partition metrics are rendered too.
pub(super) fn render<'a>(
    page: &mut Page,
    partitions: impl Iterator<Item = &'a std::sync::Arc<PartitionMetrics>>,
    singly: bool,
) {
    let mut totals: BTreeMap<&str, Total> = BTreeMap::new();
    let mut led = BTreeMap::new();
    let (mut of_broker, mut loss_age_ms, now) = ([0; 5], 0, Rt::Ring.now());
    for partition in partitions {
        let counters: Vec<i64> = partition.counters.read().into_iter().map(number).collect();
        let total = totals.entry(&partition.topic).or_default();
        total.counters.resize(counters.len(), 0);
        total.counters.iter_mut().zip(&counters).for_each(|(total, value)| *total = total.wrapping_add(*value));
        let replicas = &partition.leader;
        if !replicas.leads() {
            continue;
        }
        let is_under_replicated = replicas.is_under_replicated.get();
        total.under_replicated += is_under_replicated;
        let leader = replicas.read();
        total.lag_entries += lag_entries(&leader).iter().map(|(_, lag)| lag).sum::<i64>();
        total.failover_loss += replicas.failover_loss.get();
        loss_age_ms = loss_age_ms.max(replicas.failover_loss_ms(now));
        let is_late = replicas.late_transaction_offset().is_some().into();
        let more = [1, is_under_replicated, replicas.is_under_min.get(), replicas.failover_loss.get(), is_late];
        of_broker.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
        if singly {
            let (topic, partition) = (&*partition.topic, partition.partition);
            led.insert((topic, partition), Single { topic, partition, counters, leader });
        }
    }
    let [_, led_here, under_replicated, under_min, topic_under_replicated, topic_lag, loss, loss_ms, topic_loss, late] =
        &OF_LED;
    page.sample(loss_ms, "", loss_age_ms);
    for (metric, value) in [led_here, under_replicated, under_min, loss, late].into_iter().zip(of_broker) {
        page.sample(metric, "", value);
    }
    for (row, metric) in PartitionCounters::TABLE.iter().enumerate().filter(|(_, it)| it.name.starts_with(TOPIC)) {
        for (topic, total) in &totals {
            page.sample(metric, &topic_label(topic), total.counters[row]);
        }
    }
    for (topic, total) in &totals {
        page.sample(topic_under_replicated, &topic_label(topic), total.under_replicated);
        page.sample(topic_lag, &topic_label(topic), total.lag_entries);
        if total.failover_loss > 0 {
            page.sample(topic_loss, &topic_label(topic), total.failover_loss);
        }
    }
    led.values().take(limits::PARTITIONS_SHOWN_MAX).for_each(|single| render_single(page, single));
}

fn render_single(page: &mut Page, single: &Single<'_>) {
    let Single { topic, partition, counters, leader } = single;
    let labels = format!("{},partition=\"{partition}\"", topic_label(topic));
    for (metric, value) in PartitionCounters::TABLE.iter().zip(counters).filter(|(it, _)| !it.name.starts_with(TOPIC)) {
        page.sample(metric, &labels, value);
    }
    for (metric, reading) in LeaderMetrics::TABLE.iter().zip(leader) {
        page.reading(metric, &labels, reading);
    }
    for (follower, lag) in lag_entries(leader) {
        page.sample(&OF_LED[0], &format!("partition=\"{}-{partition}\",{follower}", escaped(topic)), lag);
    }
}

/// The lag of each follower, with its label.
fn lag_entries(leader: &[Reading]) -> &[(String, i64)] {
    match &leader[1] {
        Reading::Labelled(lags) => lags,
        other => unreachable!("followers have labels: {other:?}"),
    }
}

fn number(reading: Reading) -> i64 {
    match reading {
        Reading::Number(number) => number,
        other => unreachable!("partitions have plain numbers only: {other:?}"),
    }
}

pub(super) fn topic_label(topic: &str) -> String {
    format!("topic=\"{}\"", escaped(topic))
}

/// Escapes a label's value.
pub(super) fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
