//! Drives `Workers.java`, which describes its commands.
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

/// The unmeasured beginning of a turn, after each consumer has got records.
const RUN_UP: Duration = Duration::from_millis(500);
const COUNT_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
pub(super) struct Group {
    pub consumers: u32,
    /// For each record.
    pub work_ms: u32,
    pub poll_records: u32,
    pub acquire_mode: &'static str,
    /// These records are released in each delivery, until the group gives them up.
    pub failing_percent: u32,
}

/// What a group has done since it began.
#[derive(Deserialize)]
pub(super) struct Tally {
    clock_s: f64,
    pub records: u32,
    refusals: u32,
    pub longest_pause_ms: f64,
}

pub(super) struct Workers {
    jvm: Jvm,
    backlog: Backlog,
}

impl Workers {
    pub(super) fn start(backlog: Backlog) -> Result<Workers> {
        Ok(Workers { jvm: Jvm::start("Workers")?, backlog })
    }

    /// Runs a new group until `observe` returns.
    pub(super) fn with<T>(
        &mut self,
        bootstrap: &str,
        group: Group,
        observe: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let Group { consumers, work_ms, poll_records, acquire_mode, failing_percent } = group;
        let topic = self.backlog.topic;
        self.ask(&format!(
            "join {bootstrap} {topic} {consumers} {work_ms} {poll_records} {acquire_mode} {failing_percent}"
        ))?;
        std::thread::sleep(RUN_UP);
        let observed = observe(self);
        self.ask("leave")?;
        observed
    }

    /// Ends early if the backlog is about to run out.
    pub(super) fn measure(&mut self, cluster: &Cluster, seconds: u32) -> Result<Turn> {
        let backlog = self.backlog.records;
        let first = self.ask("count")?;
        let is_over = |it: &Tally| it.clock_s - first.clock_s >= seconds.into() || it.records > backlog / 10 * 9;
        let limit = LIMIT + Duration::from_secs(seconds.into());
        let (last, usage) = Usage::during(cluster, || self.count_until(limit, is_over))?;
        ensure!(last.refusals == first.refusals, "{} refused acknowledgements", cluster.bootstrap());
        ensure!(last.records < backlog, "the backlog is too short for this rate");
        let records = f64::from(last.records - first.records);
        let rate = records / (last.clock_s - first.clock_s);
        Ok(Turn::default().with(RATE, rate).with(CPU_EACH, usage.cpu_seconds * 1e6 / records))
    }

    pub(super) fn count_until(&mut self, limit: Duration, is_over: impl Fn(&Tally) -> bool) -> Result<Tally> {
        poll(limit, COUNT_INTERVAL, "the consumers get records", || Ok(Some(self.ask("count")?).filter(&is_over)))
    }

    pub(super) fn ask(&mut self, command: &str) -> Result<Tally> {
        Ok(serde_json::from_str(&self.jvm.ask(command)?)?)
    }
}
