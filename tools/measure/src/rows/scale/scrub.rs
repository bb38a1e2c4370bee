//! The processor time that the scrubber takes.

use std::time::Duration;

use anyhow::{Context, Result};
use harness::process::Process;
use serde_json::{Value, json};

use super::{PORT, load};
use crate::clusters;

/// How long the broker gets for the work that the load has left, and how long it is then measured.
const IDLE: Duration = Duration::from_secs(10);

pub(crate) fn scrub() -> Result<Value> {
    let (large_percent, large_mb_per_s) = measure("--batch-records 100 --rate 200000")?;
    let (small_percent, small_mb_per_s) = measure("--batch-records 1 --rate 20000")?;
    Ok(json!({
        "cpu_percent": large_percent,
        "mb_per_s": large_mb_per_s,
        "small_batches_cpu_percent": small_percent,
        "small_batches_mb_per_s": small_mb_per_s,
    }))
}

/// The percentage of a core that a broker uses which only scrubs, and the rate at which it does.
fn measure(batches: &str) -> Result<(f64, f64)> {
    let broker = clusters::under_test(PORT, 1, &["log.scrub.interval.ms=100"])?;
    load(&broker, &format!("--client raw --partitions 8 --duration 10s {batches}"))?;
    let sample = || -> Result<(f64, f64)> {
        std::thread::sleep(IDLE);
        let bytes = broker.brokers[0].metric("chronik_scrub_bytes_total").context("no metric of the scrubber")?;
        Ok((broker.sum(Process::cpu_seconds)?, bytes))
    };
    let (before, after) = (sample()?, sample()?);
    Ok(((after.0 - before.0) * 100.0 / IDLE.as_secs_f64(), (after.1 - before.1) / 1e6 / IDLE.as_secs_f64()))
}
