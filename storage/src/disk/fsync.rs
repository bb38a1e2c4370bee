//! What fsync(2) leaves out on ext4 without a journal, and how to make a file durable there.
//!
//! *Which core*: the blocking pool; every call here may wait for the device.
//! *Invariants*: after [`FsyncCovers::flush`], fsck finds the file with its size and contents, on every kernel.
//! *Not here*: whether a successful flush can be trusted (trust.rs).
//! *Why*: with a journal, one commit makes everything durable that belongs to a file. Without one, fsync writes block
//! by block, and kernels have left some blocks out. Before Linux 6.5, fsync returns at once if the inode is clean, and
//! does not flush the device. Later kernels flush the device, but not the inode's own block, which holds the size and
//! the first extents ("ext4: fix fsync(2) for nojournal mode"). syncfs(2) leaves nothing out, but it writes the
//! metadata after it has flushed the device, so another flush must follow.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::sync::{LazyLock, Mutex, PoisonError};

use super::{facts, trust};

/// What an fsync makes durable, besides the file's own data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FsyncCovers {
    /// All metadata needed to find the file after a crash. This holds for ext4 with a journal and, as far as we know,
    /// for other file systems.
    Everything,
    /// The file or directory itself, but not a directory's children: a new subdirectory needs its own fsync.
    Itself,
    /// Completed writes to blocks that were durable before. A new size, or new blocks of the file, may be lost.
    Overwrites,
    Nothing,
}

/// First Linux release that flushes the device at every fsync.
const FLUSHES_DEVICE: Version = (6, 5, 0);
/// The first release in each kernel series whose fsync is known to write the inode too. The fix landed around March
/// 2026, a few weeks before these releases. If a distribution hides the patch level, we use syncfs, which is slower but
/// always correct.
const WRITES_INODE: [Version; 4] = [(6, 6, 140), (6, 12, 90), (6, 18, 30), (7, 0, 0)];

type Version = (u32, u32, u32);

impl FsyncCovers {
    /// What fsync covers on the file system of `file`. Looked up once for each device.
    pub(super) fn of(file: &fs::File) -> io::Result<FsyncCovers> {
        static WITHOUT_JOURNAL: LazyLock<FsyncCovers> = LazyLock::new(|| {
            let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
            FsyncCovers::without_journal(version(&release))
        });
        static KNOWN: Mutex<BTreeMap<u64, FsyncCovers>> = Mutex::new(BTreeMap::new());
        let device = file.metadata()?.dev();
        let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(covers) = known.get(&device) {
            return Ok(*covers);
        }
        let covers = match facts::ext4_options((libc::major(device), libc::minor(device))) {
            Ok(options) if !facts::has_journal(&options) => *WITHOUT_JOURNAL,
            Ok(_) => FsyncCovers::Everything,
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
                FsyncCovers::Everything
            }
            // The error may be temporary, such as a shortage of descriptors, so do not cache it.
            Err(error) => return Err(error),
        };
        known.insert(device, covers);
        Ok(covers)
    }

    fn without_journal(kernel: Version) -> FsyncCovers {
        let (major, minor, _) = kernel;
        let newest = WRITES_INODE[WRITES_INODE.len() - 1];
        let is_fixed = |fixed: &Version| (fixed.0, fixed.1) == (major, minor) && kernel >= *fixed;
        if kernel >= newest || WRITES_INODE.iter().any(is_fixed) {
            FsyncCovers::Itself
        } else if kernel >= FLUSHES_DEVICE {
            FsyncCovers::Overwrites
        } else {
            FsyncCovers::Nothing
        }
    }

    /// Makes a file or directory durable, with all that is needed to find it again. Blocks the thread.
    pub(super) fn flush(self, file: &impl AsRawFd) -> io::Result<()> {
        let file = file.as_raw_fd();
        match self {
            FsyncCovers::Everything | FsyncCovers::Itself => fsync(file),
            FsyncCovers::Overwrites => syncfs(file).and_then(|()| fsync(file)),
            // The final fsync only reports whether the file's own data was written.
            FsyncCovers::Nothing => syncfs(file).and_then(|()| syncfs(file)).and_then(|()| fsync(file)),
        }
    }
}

/// Writes all dirty data on the file system of `file`, of every process, and flushes the device. Blocks the thread for
/// as long as that takes. A lack of space is not an error here: it means that some file, usually another process's,
/// could not be written. That file's own fsync reports the error, and all other files were written.
pub(super) fn syncfs(file: RawFd) -> io::Result<()> {
    // SAFETY: plain system call; a descriptor that is not open is an error.
    match completed(|| unsafe { libc::syncfs(file) }) {
        Err(error) if trust::lacks_space(&error) => Ok(()),
        synced => synced,
    }
}

/// Goes through libc, where tests make it slow.
fn fsync(file: RawFd) -> io::Result<()> {
    // SAFETY: as above.
    completed(|| unsafe { libc::fsync(file) })
}

/// Repeats a call that a signal has interrupted, which can happen on a network file system.
fn completed(call: impl Fn() -> libc::c_int) -> io::Result<()> {
    while call() != 0 {
        let error = io::Error::last_os_error();
        if error.kind() != ErrorKind::Interrupted {
            return Err(error);
        }
    }
    Ok(())
}

/// Parses `6.18.44-cloud` as (6, 18, 44). A part that is not a number counts as 0, the oldest.
fn version(release: &str) -> Version {
    let mut numbers =
        release.split(|character: char| !character.is_ascii_digit()).map(|number| number.parse().unwrap_or(0));
    let mut next = || numbers.next().unwrap_or(0);
    (next(), next(), next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_fsync_covers_without_a_journal_depends_on_the_kernel() {
        for (release, covers) in [
            ("6.1.0-28-amd64\n", FsyncCovers::Nothing),
            ("6.4.16", FsyncCovers::Nothing),
            ("6.5.0", FsyncCovers::Overwrites),
            ("6.8.0-45-generic", FsyncCovers::Overwrites),
            ("6.12.48+deb13-amd64", FsyncCovers::Overwrites),
            ("6.12.90", FsyncCovers::Itself),
            ("6.17.99", FsyncCovers::Overwrites),
            ("6.18.44-cloud", FsyncCovers::Itself),
            ("6.19.20", FsyncCovers::Overwrites),
            ("7.0.0", FsyncCovers::Itself),
            ("7.1.0-rc3", FsyncCovers::Itself),
            ("", FsyncCovers::Nothing),
        ] {
            assert_eq!(FsyncCovers::without_journal(version(release)), covers, "{release}");
        }
    }

    #[test]
    fn every_way_to_flush_works_on_files_and_directories() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = fs::File::create(directory.path().join("file")).expect("a file");
        let directory = fs::File::open(directory.path()).expect("it is there");
        for covers in [FsyncCovers::Everything, FsyncCovers::Itself, FsyncCovers::Overwrites, FsyncCovers::Nothing] {
            covers.flush(&file).expect("flushed");
            covers.flush(&directory).expect("flushed");
        }
    }
}
