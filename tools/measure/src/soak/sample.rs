//! Samples the resources that a running broker uses: memory, descriptors, threads, files and metric series.
//!
//! Why only anonymous memory counts: the resident size includes the program's code, which the kernel drops and reloads
//!   as the page cache fills the cgroup.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::Result;
use harness::broker::Broker;
use harness::poll;

use super::verdict::Sample;
use super::{CLIENT_TIMEOUT, REST_MIN};

pub(super) fn take(broker: &Broker, data_dir: &Path) -> Result<Sample> {
    let page = || Ok(broker.admin_get("/metrics").filter(|page| page.starts_with("HTTP/1.1 200")));
    let page = poll(CLIENT_TIMEOUT, REST_MIN, "the broker shows its metrics", page)?;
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

/// The size of the largest metadata snapshot, or 0 if there is none yet. The metadata log is left out, because its file
/// is allocated in advance, which would hide growth.
fn snapshot_bytes(data_dir: &Path) -> Result<u64> {
    let files = fs::read_dir(data_dir.join("metadata"))?.flatten();
    let snapshots = files.filter(|file| file.file_name().to_string_lossy().starts_with("snapshot-"));
    Ok(snapshots.filter_map(|file| Some(file.metadata().ok()?.len())).max().unwrap_or(0))
}

/// The metadata of all files and directories below `folder`. Entries that the broker deletes meanwhile are left out.
fn files_below(folder: &Path) -> Vec<Metadata> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.flat_map(|entry| files_below(&entry.path()).into_iter().chain(entry.metadata())).collect()
}
