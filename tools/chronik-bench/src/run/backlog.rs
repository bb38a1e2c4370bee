//! `--backlog`: records that are written before the clock starts, and read beside the load in the measured time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::consume::BacklogReaders;
use super::{elapsed_s, produce};
use crate::client::Plan;
use crate::clock::now_ns;
use crate::figures::{Figures, merged};
use crate::load::Window;
use crate::options::{Mode, Options};
use crate::topic::{self, At};
use crate::traffic::Backlog;

/// The bytes that the producers keep unacknowledged while they write the backlog. It is large so that the writing is
/// fast.
const FILLING_BYTES: f64 = 8e6;
const FILLING_RECORDS_MAX: u64 = 100_000;
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Writes a backlog with `bytes` bytes of record values, and returns the consumers that will read it.
pub(super) fn write(plan: &Arc<Plan>, bytes: u64) -> Result<BacklogReaders> {
    let start_offsets = topic::offsets(&plan.options, &plan.topics, At::End)?;
    let mut options = Options { mode: Mode::Produce, audit: false, backlog: None, rate: None, ..plan.options.clone() };
    let value_bytes = options.mean_value_bytes().max(1.0);
    options.records = Some((bytes as f64 / value_bytes).ceil() as u64);
    options.concurrency = Some(((FILLING_BYTES / value_bytes) as u64).clamp(1, FILLING_RECORDS_MAX));
    options.warm_up = Some(Duration::ZERO);
    eprintln!("chronik-bench: writing a backlog of {}", units::size(bytes));
    let written = produce::run(&Arc::new(Plan::new(&options, plan.topics.clone())))?;
    ensure!(written.is_clean(), "cannot write the backlog: records have failed with {:?}", written.errors);
    BacklogReaders::connect(plan, &start_offsets, options.consumers)
}

/// Reads the backlog from the start of the measured time until it is read or the load ends. Returns the figures of the
/// backlog's readers.
pub(super) fn read(mut readers: BacklogReaders, window: Window, is_load_over: &AtomicBool) -> Result<Figures> {
    while now_ns() < window.from_ns && !is_load_over.load(Ordering::Relaxed) {
        std::thread::sleep(CHECK_INTERVAL);
    }
    let recorders = readers.recorders(window);
    let stopped_ns = readers.read(window, &recorders, None, is_load_over)?;
    let sum = merged(&recorders, window);
    let figures = Figures::new(&sum, elapsed_s(&sum, window, stopped_ns));
    let Figures { messages: records_read, elapsed_s, mb_per_s, .. } = figures;
    let backlog = Backlog { records: readers.records, records_read, elapsed_s, mb_per_s };
    Ok(Figures { backlog: Some(backlog), traffic: Some(readers.close()), ..figures })
}
