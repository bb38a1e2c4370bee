//! Controls the Java share consumers of `Workers.java`. That file describes the commands that this module sends.
//!
//! Invariants: a rate counts only if the broker refused no acknowledgement meanwhile, and the backlog lasted.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::Cluster;
use harness::poll;
use serde::Deserialize;

use super::Backlog;
use crate::clusters::Usage;
use crate::jvm::Jvm;
use crate::topics::LIMIT;
use crate::turns::{CPU_EACH, RATE, Turn};

/// How long a new group runs before the measurement begins, counted from when each consumer has got records.
const SETTLE_TIME: Duration = Duration::from_millis(500);
const COUNT_INTERVAL: Duration = Duration::from_millis(100);

/// The size of a share group, and the behaviour of its consumers.
#[derive(Clone, Copy)]
pub(super) struct GroupSettings {
    pub consumers: u32,
    /// The time that a consumer spends on each record.
    pub work_ms: u32,
    pub poll_records: u32,
    pub acquire_mode: &'static str,
    /// The percentage of records that the consumers release on every delivery, until the delivery limit is reached.
    pub failing_percent: u32,
}

/// The totals of a share group since its start, as `Workers.java` reports them.
#[derive(Deserialize)]
pub(super) struct GroupTotals {
    clock_s: f64,
    pub records: u32,
    /// How often the broker has refused acknowledgements.
    refusals: u32,
    pub longest_pause_ms: f64,
}

/// The JVM that runs the share consumers, and the backlog that they read.
pub(super) struct Workers {
    jvm: Jvm,
    backlog: Backlog,
}

impl Workers {
    pub(super) fn start(backlog: Backlog) -> Result<Workers> {
        Ok(Workers { jvm: Jvm::start("Workers")?, backlog })
    }

    /// Starts a new share group, calls `observe` while the group consumes, and then closes the group's consumers.
    pub(super) fn with_new_group<T>(
        &mut self,
        bootstrap: &str,
        group: GroupSettings,
        observe: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let GroupSettings { consumers, work_ms, poll_records, acquire_mode, failing_percent } = group;
        let topic = self.backlog.topic;
        self.ask(&format!(
            "join {bootstrap} {topic} {consumers} {work_ms} {poll_records} {acquire_mode} {failing_percent}"
        ))?;
        std::thread::sleep(SETTLE_TIME);
        let observed = observe(self);
        self.ask("leave")?;
        observed
    }

    /// Measures the running group's rate and the brokers' CPU time for `seconds`, or until it has read 90 % of the
    /// backlog.
    pub(super) fn measure(&mut self, cluster: &Cluster, seconds: u32) -> Result<Turn> {
        let backlog = self.backlog.records;
        let first = self.ask("count")?;
        let is_over = |it: &GroupTotals| it.clock_s - first.clock_s >= seconds.into() || it.records > backlog / 10 * 9;
        let limit = LIMIT + Duration::from_secs(seconds.into());
        let (last, usage) = Usage::during(cluster, || self.count_until(limit, is_over))?;
        ensure!(last.refusals == first.refusals, "{} refused acknowledgements", cluster.bootstrap());
        ensure!(last.records < backlog, "the backlog is too short for this rate");
        let records = f64::from(last.records - first.records);
        let rate = records / (last.clock_s - first.clock_s);
        Ok(Turn::default().with(RATE, rate).with(CPU_EACH, usage.cpu_seconds * 1e6 / records))
    }

    pub(super) fn count_until(
        &mut self,
        limit: Duration,
        is_over: impl Fn(&GroupTotals) -> bool,
    ) -> Result<GroupTotals> {
        poll(limit, COUNT_INTERVAL, "the consumers get records", || Ok(Some(self.ask("count")?).filter(&is_over)))
    }

    pub(super) fn ask(&mut self, command: &str) -> Result<GroupTotals> {
        Ok(serde_json::from_str(&self.jvm.ask(command)?)?)
    }
}
