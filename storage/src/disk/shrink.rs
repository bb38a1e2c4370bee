//! Frees the blocks of a large file in steps.
//!
//! *Which core*: the blocking pool.
//! *Why*: on a file system that discards what it frees, removing 1 GiB at once holds up all flushes for 400 ms.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::time::Instant;

pub(super) const STEP_BYTES: u64 = 2 << 20;
/// How many steps occupy a thread of the pool at a time.
const STEPS_MAX: u64 = 16;
/// asm-generic/fcntl.h.
const F_SETSIG: libc::c_int = 10;

/// Frees a few steps of a file that has this many `names`: a further one may be a backup. Leaves the disk to others for
/// as long as each step takes. Returns the bytes left to free.
pub(super) fn some_steps(file: &File, names: u64) -> io::Result<u64> {
    let metadata = file.metadata()?;
    let mut left = if metadata.nlink() == names { metadata.len() } else { 0 };
    for _ in 0..left.div_ceil(STEP_BYTES).min(STEPS_MAX) {
        let begun = Instant::now();
        left = left.saturating_sub(STEP_BYTES);
        file.set_len(left)?;
        std::thread::sleep(begun.elapsed());
    }
    Ok(left)
}

/// Whether no other reader has the file open, in any process. Only then does the kernel grant a write lease.
pub(super) fn is_only_handle(file: &File) -> bool {
    // An open during the lease raises a signal. Unlike the usual SIGIO, SIGURG is ignored.
    let calls = [(F_SETSIG, libc::SIGURG), (libc::F_SETLEASE, libc::F_WRLCK), (libc::F_SETLEASE, libc::F_UNLCK)];
    // SAFETY: the calls take no memory.
    calls.into_iter().all(|(command, argument)| unsafe { libc::fcntl(file.as_raw_fd(), command, argument) } == 0)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::disk::{Disk, OpenMode, ring_block_on};

    #[test]
    fn a_removed_file_is_shrunk_unless_it_has_a_reader_or_another_name() {
        let folder = tempfile::tempdir().unwrap();
        let (path, backup) = (folder.path().join("file"), folder.path().join("backup"));
        ring_block_on(async {
            let file = Disk::Ring.open(&path, OpenMode::CreateNew).await.unwrap();
            file.set_size(20 * STEP_BYTES).await.unwrap();
            let steps_left = async || {
                file.free_removed().await;
                file.size().await.unwrap() / STEP_BYTES
            };
            fs::rename(&path, &backup).unwrap();
            assert_eq!(steps_left().await, 20);
            let reader = File::open(&backup).unwrap();
            fs::remove_file(&backup).unwrap();
            assert_eq!(steps_left().await, 20);
            let clone = file.clone();
            drop(reader);
            assert_eq!(steps_left().await, 20);
            drop(clone);
            assert_eq!(steps_left().await, 0);
        });
    }
}
