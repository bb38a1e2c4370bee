//! Measures the lag of the groups that this broker coordinates, in rounds. `extensions::lag` has the rule.
//!
//! ```text
//! commits and members (gather) -> ends (leaders) -> watch -> a few searches (leaders) -> page, metrics, commands
//! ```
//!
//! *Which core*: the admin thread. *Invariants*: producers and consumers do nothing for it, and a scrape or a page only
//! reads the last round.

mod arrivals;
pub(crate) mod gather;
pub(crate) mod leaders;
pub(crate) mod show;
mod stall;
#[cfg(test)]
mod tests;
pub(crate) mod watch;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use runtime::Rt;

use crate::history::INTERVAL;
use crate::{Shared, lock};

/// A round takes about this much memory for each partition of a group.
const ROW_BYTES: u64 = 512;
/// All rows together get this part of the broker's memory.
const MEMORY_DIVISOR: u64 = 32;
/// With very many rows, rounds become rarer, so that they take a small share of a processor.
const PAUSE_PER_ROW: Duration = Duration::from_micros(100);
const PAUSE_MAX: Duration = Duration::from_secs(20);
/// While a shard is blocked for longer, the broker shows no groups rather than old figures.
const SHARDS_WAIT_MAX: Duration = Duration::from_secs(10);

pub(crate) async fn measure(shared: Arc<Shared>) {
    let rows_max = usize::try_from(Rt::Ring.memory_bytes() / MEMORY_DIVISOR / ROW_BYTES).unwrap_or(usize::MAX);
    loop {
        let rows = round(&shared, rows_max).await.unwrap_or(0);
        tokio::time::sleep(PAUSE_PER_ROW.mul_f64(rows as f64).clamp(INTERVAL, PAUSE_MAX)).await;
    }
}

/// Returns the number of rows.
async fn round(shared: &Shared, rows_max: usize) -> Option<usize> {
    if !shared.has_started() {
        return None;
    }
    let statuses = tokio::time::timeout(SHARDS_WAIT_MAX, shared.link.groups.ask(())).await;
    let (statuses, image) = (statuses.ok().flatten().unwrap_or_default(), shared.image()?);
    let groups = gather::groups(&image, &statuses, &lock(&shared.reporter).watch, rows_max);
    let rows = groups.values().map(|group| group.rows.len()).sum();
    let partitions = BTreeSet::from_iter(groups.values().flat_map(|group| &group.rows).map(|row| row.id));
    let ends = leaders::ends(shared, &image, partitions).await;
    let searches = lock(&shared.reporter).watch.on_round(groups, &ends, Rt::Ring.wall_ms());
    let found = leaders::search(shared, &image, searches).await;
    lock(&shared.reporter).watch.on_searched(&found);
    Some(rows)
}

pub(crate) async fn answer_clients(shared: Arc<Shared>) {
    loop {
        let (question, reply) = shared.link.lags.next().await;
        let answer = show::answer(&lock(&shared.reporter).watch, &question);
        reply(serde_json::to_vec(&answer).expect("plain data can be written").into());
        tokio::task::yield_now().await;
    }
}
