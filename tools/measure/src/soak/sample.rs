//! Measures what a running broker uses.
//!
//! Why anonymous memory: the kernel drops and reloads the program's code as the page cache fills the cgroup.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::Result;
use harness::broker::Broker;
use harness::poll;

use super::verdict::Sample;
use super::{PATIENCE, REST_MIN};

pub(super) fn take(broker: &Broker, data_dir: &Path) -> Result<Sample> {
    let page = || Ok(broker.admin_get("/metrics").filter(|page| page.starts_with("HTTP/1.1 200")));
    let page = poll(PATIENCE, REST_MIN, "the broker shows its metrics", page)?;
    let files = files_below(data_dir);
    Ok([
        broker.anonymous_mib()?,
        broker.descriptors()?.len() as f64,
        broker.threads()?,
        files.len() as f64,
        files.iter().map(|file| file.blocks() * 512).sum::<u64>() as f64 / f64::from(1 << 20),
        snapshot_bytes(data_dir)? as f64 / 1024.0,
        page.lines().filter(|line| line.starts_with("chronik_")).count() as f64,
    ])
}

/// 0 before the first snapshot. The metadata log is left out: its file is allocated ahead, which would hide growth.
fn snapshot_bytes(data_dir: &Path) -> Result<u64> {
    let files = fs::read_dir(data_dir.join("metadata"))?.flatten();
    let snapshots = files.filter(|file| file.file_name().to_string_lossy().starts_with("snapshot-"));
    Ok(snapshots.filter_map(|file| Some(file.metadata().ok()?.len())).max().unwrap_or(0))
}

/// Includes folders. Leaves out what the broker deletes meanwhile.
fn files_below(folder: &Path) -> Vec<Metadata> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.flat_map(|entry| files_below(&entry.path()).into_iter().chain(entry.metadata())).collect()
}
