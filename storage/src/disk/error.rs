//! What can go wrong with a disk operation.
//!
//! *Which core*: any.
//! *Invariants*: an error names the operation and the path; a temporary resource shortage is distinguished from damage.
//! *Not here*: what to do about it (`docs/reference/guarantees.md#when-something-fails`).

use std::path::{Path, PathBuf};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{operation} {path}: {reason}", path = path.display())]
pub struct DiskError {
    /// The operation, as a verb: "write", "flush", "open".
    pub operation: &'static str,
    pub path: PathBuf,
    pub reason: DiskErrorReason,
}

/// Why an operation failed, as far as callers distinguish it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskErrorReason {
    /// ENOSPC, EDQUOT: nothing is broken, but there is no space left.
    #[error("no space left")]
    NoSpace,
    /// EMFILE, ENFILE, ENOMEM, EAGAIN: nothing is broken, but the system has no descriptor or memory left. Has the
    /// system's message.
    #[error("{0}")]
    Exhausted(String),
    /// ENOENT.
    #[error("not found")]
    NotFound,
    /// Anything else, with the system's message.
    #[error("{0}")]
    Io(String),
}

impl DiskError {
    pub(crate) fn new(operation: &'static str, path: &Path, reason: DiskErrorReason) -> DiskError {
        DiskError { operation, path: path.to_owned(), reason }
    }
    /// Like [`DiskError::new`], with the reason taken from the system's error.
    pub(super) fn from_io(operation: &'static str, path: &Path, error: &std::io::Error) -> DiskError {
        DiskError::new(operation, path, DiskErrorReason::from_errno(error.raw_os_error(), error))
    }
    /// See [`DiskErrorReason::is_shortage`].
    pub fn is_shortage(&self) -> bool {
        self.reason.is_shortage()
    }
    /// Whether the operation changed nothing and can be retried. True for a temporary shortage and for a failed read.
    pub(crate) fn can_be_retried(&self) -> bool {
        let only_looks = matches!(self.operation, "read" | "size");
        self.is_shortage() || only_looks && matches!(self.reason, DiskErrorReason::Io(_))
    }
}

impl DiskErrorReason {
    /// Whether this is a temporary shortage of space, descriptors or memory, so that the operation should be retried. A
    /// failed *flush* is never harmless, whatever its reason.
    pub fn is_shortage(&self) -> bool {
        match self {
            DiskErrorReason::NoSpace | DiskErrorReason::Exhausted(_) => true,
            DiskErrorReason::NotFound | DiskErrorReason::Io(_) => false,
        }
    }
    /// The reason for an error number; `text` is the system's message.
    pub(super) fn from_errno(errno: Option<i32>, text: &dyn std::fmt::Display) -> DiskErrorReason {
        match errno {
            Some(libc::ENOSPC | libc::EDQUOT) => DiskErrorReason::NoSpace,
            Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM | libc::EAGAIN) => {
                DiskErrorReason::Exhausted(text.to_string())
            }
            Some(libc::ENOENT) => DiskErrorReason::NotFound,
            Some(_) | None => DiskErrorReason::Io(text.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_resources_count_as_a_shortage() {
        let reason = |errno| DiskErrorReason::from_errno(Some(errno), &"the system's words");
        for errno in [libc::ENOSPC, libc::EDQUOT, libc::EMFILE, libc::ENFILE, libc::ENOMEM, libc::EAGAIN] {
            assert!(reason(errno).is_shortage(), "{errno}");
        }
        for errno in [libc::EIO, libc::ENOENT, libc::EROFS, libc::EBADF] {
            assert!(!reason(errno).is_shortage(), "{errno}");
        }
        assert_eq!(reason(libc::EMFILE).to_string(), "the system's words");
    }
}
