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
use crate::topic::{self, OffsetKind};
use crate::traffic::BacklogFigures;

/// How many bytes of record values the producers may have sent without an acknowledgement while they write the backlog.
/// The limit is high, so that writing the backlog takes little time.
const OUTSTANDING_BYTES: f64 = 8e6;
const OUTSTANDING_RECORDS_MAX: u64 = 100_000;
const START_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Writes a backlog with `bytes` bytes of record values, and returns the consumers that will read it.
pub(super) fn write(plan: &Arc<Plan>, bytes: u64) -> Result<BacklogReaders> {
    let start_offsets = topic::offsets(&plan.options, &plan.topics, OffsetKind::End)?;
    let mut options = Options { mode: Mode::Produce, audit: false, backlog: None, rate: None, ..plan.options.clone() };
    let value_bytes = options.mean_value_bytes().max(1.0);
    options.records = Some((bytes as f64 / value_bytes).ceil() as u64);
    options.concurrency = Some(((OUTSTANDING_BYTES / value_bytes) as u64).clamp(1, OUTSTANDING_RECORDS_MAX));
    options.warm_up = Some(Duration::ZERO);
    eprintln!("chronik-bench: writing a backlog of {}", units::size(bytes));
    let written = produce::run(&Arc::new(Plan::new(&options, plan.topics.clone())))?;
    ensure!(written.is_clean(), "cannot write the backlog: records have failed with {:?}", written.errors);
    BacklogReaders::connect(plan, &start_offsets, options.consumers)
}

/// Waits until the warm-up is over, and then reads the backlog until all of it is read or the producers stop. Returns
/// the figures of the backlog's readers.
pub(super) fn read(mut readers: BacklogReaders, window: Window, is_load_over: &AtomicBool) -> Result<Figures> {
    while now_ns() < window.from_ns && !is_load_over.load(Ordering::Relaxed) {
        std::thread::sleep(START_POLL_INTERVAL);
    }
    let recorders = readers.new_recorders(window);
    let stopped_ns = readers.read(window, &recorders, None, is_load_over)?;
    let sum = merged(&recorders, window);
    let figures = Figures::new(&sum, elapsed_s(&sum, window, stopped_ns));
    let Figures { messages: records_read, elapsed_s, mb_per_s, .. } = figures;
    let backlog = BacklogFigures { records: readers.records_to_read, records_read, elapsed_s, mb_per_s };
    Ok(Figures { backlog: Some(backlog), traffic: Some(readers.close()), ..figures })
}
