//! Saves small changes to a large file cheaply. A file with an entry for each partition may have a *supplement*: a
//! second file of the same format, with only the entries that have changed since the first was written.
//!
//! *Not here*: which changes a supplement can express, and the order of the writes (`checkpoints`, `places`).
//! *Why* not appends: both files are replaced atomically, so a wrong checksum always means damage, never a torn write.

use std::path::Path;

use crate::disk::{Disk, DiskError};

/// A file with fewer entries costs little more than its flushes.
const ENTRIES_MIN: usize = 512;

/// Whether to write a supplement with `changed` entries instead of a file with `all`. The supplements since the last whole
/// file had `written` entries together. Once they have cost as much as that file, it takes their entries over.
pub(crate) fn is_cheaper(changed: usize, written: usize, all: usize) -> bool {
    all >= ENTRIES_MIN && changed <= all / 4 && written + changed < all
}

/// Removes a supplement durably.
pub(crate) async fn remove(disk: &Disk, path: &Path) -> Result<(), DiskError> {
    disk.remove_if_there(path).await?;
    disk.sync_dir(path.parent().expect("a file is in a directory")).await
}
