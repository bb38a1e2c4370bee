//! Remembers that a flush has failed, so that no later one counts as successful.
//!
//! *Which core*: any; the state belongs to the process.
//! *Invariants*: no flush succeeds after another one has failed, whatever the files or directories. Only the failure of
//! an isolated device leaves the other devices trusted.
//! *Why* not for each file: the device may have dropped cached data of any file, and its next flush does not report
//! the loss. The caller that gets the error might assume that only its own file is affected. The task that waits for
//! [`super::Disk::flush_failed`] ends the process.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use super::{Device, Space};

/// Error message for a flush that the system reported as successful after an earlier flush had failed.
pub(super) const LOST: &str = "an earlier flush has failed: later ones cannot be trusted";

/// A file system may refuse a write while it reports this much free space, or this part of its size.
const FULL_BYTES: u64 = 64 << 20;
const FULL_PART: u64 = 50;

static FAILURE: OnceLock<String> = OnceLock::new();
/// Whether any flush has failed. Until then, a flush takes no lock.
static HAS_ANY_FAILED: AtomicBool = AtomicBool::new(false);

/// The isolated devices, each with whether a flush of it has failed.
fn isolated() -> MutexGuard<'static, BTreeMap<Device, bool>> {
    static ISOLATED: Mutex<BTreeMap<Device, bool>> = Mutex::new(BTreeMap::new());
    ISOLATED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// From now on, a failed flush of `device` concerns only that device.
pub(super) fn isolate(device: Device) {
    isolated().entry(device).or_default();
}

/// Returns the outcome of a flush of `path`, but turns success into an error if an earlier flush has failed.
///
/// Running out of space (ENOSPC, EDQUOT) is as fatal as any other error, because we cannot tell what was dropped: it
/// could be a directory entry, or an earlier write that is already considered stored. A log hardly ever gets this
/// error, because direct writes allocate their space before they complete.
pub(super) fn trusted(flushed: io::Result<()>, path: &Path, device: Device) -> io::Result<()> {
    let is_lost = || failure().is_some() || isolated().get(&device) == Some(&true);
    match flushed {
        Ok(()) if HAS_ANY_FAILED.load(Ordering::Acquire) && is_lost() => Err(io::Error::other(LOST)),
        Ok(()) => Ok(()),
        Err(failed) => {
            match isolated().get_mut(&device) {
                Some(has_failed) => *has_failed = true,
                None => _ = FAILURE.get_or_init(|| format!("{}: {failed}", path.display())),
            }
            HAS_ANY_FAILED.store(true, Ordering::Release);
            Err(failed)
        }
    }
}

/// Like [`trusted`], but for a new file that nothing relies on yet, so running out of space is not fatal. File systems
/// that allocate late (NFS, btrfs, some quotas) may report a full disk only at the flush. They then drop only this
/// file's data, and the caller discards the whole file.
pub(super) fn trusted_of_new_file(flushed: io::Result<()>, path: &Path, device: Device) -> io::Result<()> {
    match flushed {
        Err(error) if lacks_space(&error) => Err(error),
        flushed => trusted(flushed, path, device),
    }
}

/// Is this an error with which the kernel refuses a synchronous write before any flush? A full file system counts as
/// one: on XFS, overwriting a cloned block needs space, and a full disk must not end the process. If the file system has
/// `space`, ENOSPC comes from the device: the pool of a thin volume is used up, and cached writes may be lost.
pub(super) fn precedes_device(error: &io::Error, space: Option<Space>) -> bool {
    match error.raw_os_error() {
        Some(libc::ENOSPC) => space.is_some_and(|it| it.free_bytes < FULL_BYTES.max(it.total_bytes / FULL_PART)),
        errno => matches!(errno, Some(libc::EDQUOT | libc::EBADF | libc::EFBIG | libc::EPERM | libc::ENOMEM)),
    }
}

pub(super) fn lacks_space(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// The first flush that failed on a device that is not isolated.
pub(super) fn failure() -> Option<&'static str> {
    FAILURE.get().map(String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_device_may_be_that_of_a_flush() {
        for errno in [libc::EIO, libc::ETIMEDOUT, libc::ENODATA, libc::EREMOTEIO, libc::ENOLINK] {
            assert!(!precedes_device(&io::Error::from_raw_os_error(errno), None), "{errno}");
        }
        let no_space = io::Error::from_raw_os_error(libc::ENOSPC);
        let is_refusal = |free_bytes| precedes_device(&no_space, Some(Space { total_bytes: 1 << 40, free_bytes }));
        assert_eq!([0, 1 << 30, 1 << 39].map(is_refusal), [true, true, false]);
    }

    #[test]
    fn a_failed_flush_of_an_isolated_device_concerns_only_that_device() {
        let (path, broken, intact) = (Path::new("/file"), (u32::MAX, 1), (u32::MAX, 2));
        [broken, intact].into_iter().for_each(isolate);
        assert!(trusted(Err(io::Error::from_raw_os_error(libc::EIO)), path, broken).is_err());
        assert_eq!(trusted(Ok(()), path, broken).expect_err("it is not trusted").to_string(), LOST);
        assert!(trusted(Ok(()), path, intact).is_ok() && trusted(Ok(()), path, (0, 0)).is_ok());
        assert_eq!(failure(), None);
    }

    #[test]
    fn a_new_file_without_space_does_not_count_as_a_failed_flush() {
        for errno in [libc::ENOSPC, libc::EDQUOT] {
            let full = trusted_of_new_file(Err(io::Error::from_raw_os_error(errno)), Path::new("/new"), (0, 0));
            assert_eq!(full.expect_err("it is not stored").raw_os_error(), Some(errno));
        }
        assert_eq!(failure(), None);
        trusted_of_new_file(Ok(()), Path::new("/new"), (0, 0)).expect("no flush has failed");
    }
}
