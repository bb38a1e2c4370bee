//! Faults that are injected into a simulated disk.

use super::super::DiskErrorReason;

/// The kinds of operations that have their own faults and latencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultOn {
    Read,
    Write,
    Flush,
    /// Allocating and setting the size.
    Allocate,
    /// Opening, creating, renaming, removing, locking.
    Name,
    SyncDir,
}

/// A rule that makes matching operations fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub on: FaultOn,
    /// Matches paths that contain this text; an empty text matches all paths.
    pub path_contains: String,
    /// Number of matching operations that succeed first.
    pub skip_count: u64,
    /// Number of operations that fail after that; `u64::MAX` for all.
    pub fail_count: u64,
    pub reason: DiskErrorReason,
}

impl Fault {
    /// Fails the next matching operation with an I/O error.
    pub fn next(on: FaultOn, path_contains: &str) -> Fault {
        let reason = DiskErrorReason::Io("Input/output error".to_owned());
        Fault { on, path_contains: path_contains.to_owned(), skip_count: 0, fail_count: 1, reason }
    }
    /// Like [`Fault::next`], but fails all matching operations.
    pub fn every(on: FaultOn, path_contains: &str) -> Fault {
        Fault { fail_count: u64::MAX, ..Fault::next(on, path_contains) }
    }
    /// Lets `count` matching operations succeed first.
    pub fn after(self, count: u64) -> Fault {
        Fault { skip_count: count, ..self }
    }
    /// Fails the operations with this reason instead.
    pub fn with(self, reason: DiskErrorReason) -> Fault {
        Fault { reason, ..self }
    }

    /// Counts the operation if it matches. Returns an error if the operation must fail.
    pub(super) fn strikes(&mut self, on: FaultOn, path: &str) -> Option<DiskErrorReason> {
        if on != self.on || !path.contains(&self.path_contains) {
            return None;
        }
        if self.skip_count > 0 {
            self.skip_count -= 1;
            return None;
        }
        self.fail_count = self.fail_count.checked_sub(1)?;
        Some(self.reason.clone())
    }
}
