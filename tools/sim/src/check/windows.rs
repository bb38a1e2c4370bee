//! `windows`: both ends of the replication streams agree on the windows, which fit the followers' pools.

use std::sync::Arc;

use anyhow::{Result, ensure};
use metrics::Metrics;

pub(crate) fn check_settled(brokers: &[Arc<Metrics>], pool_bytes: usize) -> Result<()> {
    let shards = || brokers.iter().flat_map(|broker| &broker.shards);
    let largest = shards().map(|shard| shard.granted_windows.get()).max().unwrap_or(0);
    ensure!(largest <= pool_bytes as i64, "a shard has granted {largest} bytes from a pool of {pool_bytes}");
    let granted: i64 = shards().map(|shard| shard.granted_windows.get()).sum();
    let used: i64 = shards().map(|shard| shard.send_windows.get()).sum();
    ensure!(used == granted, "leaders use windows of {used} bytes, and followers count {granted}");
    Ok(())
}
