//! Drives `Loads.java`, which describes the lines that the two exchange.

use anyhow::{Result, ensure};

use super::{BUSY_RATE, MeasuredWindow, PARTITIONS, RECORD_BYTES, RECORDS_PER_TRANSACTION, StepTimes, WIDE_TOPIC};
use crate::jvm::Jvm;

pub(super) struct Java(Jvm);

impl Java {
    pub(super) fn start() -> Result<Java> {
        Jvm::start("Loads").map(Java)
    }

    /// Commits transactions until `measure` returns. Returns those of each producer.
    pub(super) fn transact(
        &mut self,
        bootstrap: &str,
        topic: &str,
        producers: usize,
        measure: impl FnOnce() -> Result<MeasuredWindow>,
    ) -> Result<(MeasuredWindow, Vec<Vec<StepTimes>>)> {
        self.run(
            &format!("transact {bootstrap} {topic} {PARTITIONS} {RECORD_BYTES} {producers} {RECORDS_PER_TRANSACTION}"),
            measure,
        )
    }

    /// Produces and consumes until `measure` returns. Returns one list, with a step for each record.
    pub(super) fn tail(
        &mut self,
        bootstrap: &str,
        partitions: i32,
        measure: impl FnOnce() -> Result<MeasuredWindow>,
    ) -> Result<(MeasuredWindow, Vec<Vec<StepTimes>>)> {
        self.run(&format!("tail {bootstrap} {WIDE_TOPIC} {partitions} {RECORD_BYTES} {BUSY_RATE}"), measure)
    }

    fn run(
        &mut self,
        load: &str,
        measure: impl FnOnce() -> Result<MeasuredWindow>,
    ) -> Result<(MeasuredWindow, Vec<Vec<StepTimes>>)> {
        let answer = self.0.ask(load)?;
        ensure!(answer == "running", "the Java clients answered {answer:?} to {load:?}");
        let window = measure()?;
        Ok((window, serde_json::from_str(&self.0.ask("stop")?)?))
    }
}
