//! Adds up the statistics that librdkafka reports as JSON at a fixed interval. They are the only source for its counts
//! of batches and bytes.
//!
//! Invariants: the totals are complete only after the report that [`FinalReportWait`] waits for has arrived.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use serde::Deserialize;

use crate::client::Plan;
use crate::interrupt;
use crate::traffic::Traffic;

/// Returns the interval between librdkafka's statistics reports. A short interval shortens the wait for the last report
/// at the end of a run. But each report costs processor time for every partition of every client, so the interval grows
/// with the number of clients and partitions.
pub(super) fn report_interval(plan: &Plan) -> Duration {
    let options = &plan.options;
    let clients = u64::from(options.producers()) + options.groups.unwrap_or(1) * u64::from(options.consumers);
    let by_cost = Duration::from_micros(250 * clients * (100 + u64::from(plan.topics.partitions())));
    let by_length = if options.records.is_some() { Duration::from_millis(250) } else { options.duration / 10 };
    by_length.min(Duration::from_secs(1)).max(by_cost).min(Duration::from_secs(10))
}

#[derive(Deserialize)]
struct Report {
    /// When the report was made, in microseconds of CLOCK_MONOTONIC.
    ts: i64,
    brokers: BTreeMap<String, BrokerStats>,
    topics: BTreeMap<String, TopicStats>,
}

#[derive(Default, Deserialize)]
struct BrokerStats {
    txbytes: u64,
    rxbytes: u64,
    req: RequestCounts,
    throttle: SamplesSinceLastReport,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct RequestCounts {
    offset_commit: u64,
    fetch: u64,
}

#[derive(Deserialize)]
struct TopicStats {
    batchcnt: SamplesSinceLastReport,
}

#[derive(Default, Deserialize)]
struct SamplesSinceLastReport {
    cnt: u64,
    sum: u64,
}

#[derive(Default)]
pub(super) struct Statistics(Mutex<Totals>);

#[derive(Default)]
struct Totals {
    traffic: Traffic,
    last_report_at_us: i64,
    last_report_by_broker: BTreeMap<String, BrokerStats>,
}

impl Statistics {
    pub(super) fn add_report(&self, json: &[u8]) -> serde_json::Result<()> {
        let report: Report = serde_json::from_slice(json)?;
        let mut totals = self.lock();
        // librdkafka forgets a broker that leaves the cluster, and counts from 0 when it returns.
        let growth = |now: u64, before: u64| now.checked_sub(before).unwrap_or(now);
        for (name, broker) in &report.brokers {
            let before = totals.last_report_by_broker.remove(name).unwrap_or_default();
            totals.traffic.sent_bytes += growth(broker.txbytes, before.txbytes);
            totals.traffic.received_bytes += growth(broker.rxbytes, before.rxbytes);
            totals.traffic.fetches += growth(broker.req.fetch, before.req.fetch);
            totals.traffic.commits += growth(broker.req.offset_commit, before.req.offset_commit);
            totals.traffic.throttled_ms += broker.throttle.sum;
        }
        for topic in report.topics.values() {
            totals.traffic.batches += topic.batchcnt.cnt;
            totals.traffic.records += topic.batchcnt.sum;
        }
        totals.last_report_by_broker = report.brokers;
        totals.last_report_at_us = report.ts;
        Ok(())
    }

    pub(super) fn producer_traffic(&self) -> Traffic {
        Traffic { received_bytes: 0, ..self.lock().traffic }
    }

    pub(super) fn consumer_traffic(&self) -> Traffic {
        Traffic { batches: 0, records: 0, sent_bytes: 0, ..self.lock().traffic }
    }

    fn lock(&self) -> MutexGuard<'_, Totals> {
        self.0.lock().expect("no thread panics while it counts")
    }
}

/// The wait, at the end of a run, for librdkafka's next statistics report. Only a report that was made after the wait
/// began covers the whole run.
pub(super) struct FinalReportWait {
    began_at_us: i64,
    deadline: Instant,
}

impl FinalReportWait {
    pub(super) fn from_now(plan: &Plan) -> Self {
        let now = clock_gettime(ClockId::Monotonic);
        let deadline = Instant::now() + report_interval(plan) + Duration::from_secs(5);
        Self { began_at_us: now.tv_sec * 1_000_000 + now.tv_nsec / 1000, deadline }
    }

    pub(super) fn must_keep_waiting(&self, statistics: &Statistics) -> bool {
        statistics.lock().last_report_at_us < self.began_at_us
            && Instant::now() < self.deadline
            && !interrupt::is_requested()
    }
}
