//! Binds the path of a data directory to the directory that was there when the process opened it.
//!
//! *Which core*: the blocking pool; the state belongs to the process.
//! *Invariants*: every system call that names a file takes its path from [`reach`]. So a mount, an unmount or a rename
//! never splits a directory's files between two places, and never exposes another directory to our writes. A pin lasts
//! until the process ends, because an operation may outlive everything that asked for it.
//! *Not here*: what the broker does when a path leads elsewhere.
//! *Why* `/proc/self/fd`, and not `openat` and its relatives: the kernel starts from the descriptor in both, and the
//! standard library takes only paths.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

static PINNED: RwLock<BTreeMap<PathBuf, fs::File>> = RwLock::new(BTreeMap::new());

pub(super) fn pin(path: &Path) -> io::Result<()> {
    let directory = fs::File::open(path)?;
    // Otherwise every file would seem to be missing.
    if !fs::exists(through(&directory))? {
        return Err(io::Error::other("/proc is not mounted"));
    }
    PINNED.write().unwrap_or_else(PoisonError::into_inner).entry(path.to_owned()).or_insert(directory);
    Ok(())
}

/// The path by which a system call reaches `path`: through the innermost pinned directory above it, if there is one.
pub(super) fn reach(path: &Path) -> PathBuf {
    let pinned = PINNED.read().unwrap_or_else(PoisonError::into_inner);
    let below = pinned.iter().rev().find_map(|(top, directory)| Some((directory, path.strip_prefix(top).ok()?)));
    below.map_or_else(|| path.to_owned(), |(directory, rest)| through(directory).join(rest))
}

/// Whether other processes find anything else at `path` than this one does.
pub(super) fn is_displaced(path: &Path) -> io::Result<bool> {
    let inode = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino()));
    match inode(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(true),
        found => Ok(found? != inode(&reach(path))?),
    }
}

/// The final dot lets calls that follow no link at the end of a path reach the directory itself.
fn through(directory: &fs::File) -> PathBuf {
    format!("/proc/self/fd/{}/.", directory.as_raw_fd()).into()
}
