//! The machine's free memory, and its preparation for Kafka's page cache.
//!
//! Invariants: the preparation takes only free memory, so nothing leaves the page cache.
//! Why memory is prepared: a virtual machine may return free pages to its host within seconds, and the first write to
//!   such a page takes about ten times as long. Only Kafka needs new pages for its records, so it alone would pay for the
//!   pause in which another side had its turn.

use std::fs;

use anyhow::{Context, Result};
use memmap2::{Advice, MmapMut};

use crate::turns::Side;

/// A turn may be faster than the warm-up that its size is estimated from.
const MARGIN: f64 = 1.3;
const FREE_MEMORY_FRACTION_MAX: f64 = 0.8;

/// Touches and frees memory, just before the replicas of `side` write about `bytes`. The kernel first hands out the pages
/// that were freed last.
pub(crate) fn prepare_page_cache(side: Side, bytes: f64) -> Result<()> {
    if side.served_by() != Side::Kafka {
        return Ok(());
    }
    let bytes = (bytes * MARGIN).min(bytes_of("MemFree")? as f64 * FREE_MEMORY_FRACTION_MAX);
    let mut pages = MmapMut::map_anon(bytes as usize).context("mapping memory for Kafka's page cache")?;
    // Huge pages are only quicker.
    let _unsupported = pages.advise(Advice::HugePage);
    pages.iter_mut().step_by(rustix::param::page_size()).for_each(|byte| *byte = 1);
    std::hint::black_box(&pages[..]);
    Ok(())
}

/// Returns a field of /proc/meminfo.
pub(crate) fn bytes_of(field: &str) -> Result<u64> {
    let text = fs::read_to_string("/proc/meminfo")?;
    let kib = text.split_whitespace().skip_while(|word| word.strip_suffix(':') != Some(field)).nth(1);
    Ok(kib.with_context(|| format!("/proc/meminfo has no {field}"))?.parse::<u64>()? << 10)
}
