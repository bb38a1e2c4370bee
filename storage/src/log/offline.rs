//! A failed write takes a log offline.
//!
//! *Which core*: the log's.
//! *Invariants*: an offline log stays offline until the process restarts; a shortage of space, descriptors or memory
//! does not take it offline.
//! *Not here*: a failed flush, which fails the whole directory (the shard).

use super::Log;
use crate::disk::DiskError;

impl Log {
    /// Handles the error of a write, or of a step before it, such as opening the file: a shortage only stops appends,
    /// any other error takes the log offline.
    pub(super) fn on_write_error(&mut self, error: &DiskError) {
        if error.is_shortage() {
            self.shortage = Some(error.clone());
        } else {
            self.offline.get_or_insert_with(|| error.clone());
        }
    }
}
