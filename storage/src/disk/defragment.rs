//! Keeps the defragmenters of XFS and ext4, `xfs_fsr` and `e4defrag`, away from the broker's files.
//!
//! *Which core*: the blocking pool.
//! *Invariants*: errors here never prevent startup. Without permission, or on other file systems, this does nothing.
//! *Why*: a defragmenter moves a file's blocks in a transaction that it does not flush. A flush of another file does
//! not make the new location durable either. Records that are then written there and acknowledged are lost in a power
//! cut.

use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// linux/fs.h: `FS_IOC_FSGETXATTR` and `FS_IOC_FSSETXATTR` with `struct fsxattr`, whose first word holds the flags.
const GET_ATTRIBUTES: libc::c_ulong = 0x801c_581f;
const SET_ATTRIBUTES: libc::c_ulong = 0x401c_5820;
const NO_DEFRAGMENTATION: u32 = 0x2000;

/// Sets the no-defragmentation flag on a directory and everything in it. Files created there later inherit the flag.
pub(super) fn forbid(directory: &Path) {
    if fs::File::open(directory).is_ok_and(|directory| is_on(&directory, libc::XFS_SUPER_MAGIC))
        && let Err(error) = mark(directory)
    {
        tracing::debug!("{}: xfs_fsr is not kept away: {error}", directory.display());
    }
}

/// ext4 has no such flag, but `e4defrag` skips a file that has a record lock. A shared lock hinders no reader.
pub(super) fn forbid_while_open(file: &fs::File) {
    let whole = libc::flock { l_type: libc::F_RDLCK as libc::c_short, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    if is_on(file, libc::EXT4_SUPER_MAGIC) {
        // SAFETY: the call only reads the struct.
        unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const whole) };
    }
}

fn is_on(file: &fs::File, file_system: rustix::fs::FsWord) -> bool {
    rustix::fs::fstatfs(file).is_ok_and(|found| found.f_type == file_system)
}

/// Sets the flag recursively. A directory is flagged after its contents, so a flagged directory can be skipped.
fn mark(path: &Path) -> io::Result<()> {
    let file = fs::File::options().read(true).custom_flags(libc::O_NOFOLLOW).open(path)?;
    let mut attributes = [0_u32; 7];
    // SAFETY: both calls take the 28 bytes of a struct fsxattr, which live until they return.
    if unsafe { libc::ioctl(file.as_raw_fd(), GET_ATTRIBUTES, &raw mut attributes) } != 0 {
        return Err(io::Error::last_os_error());
    }
    if attributes[0] & NO_DEFRAGMENTATION != 0 {
        return Ok(());
    }
    if file.metadata()?.is_dir() {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            // An entry that cannot be marked, such as another user's file, must not keep the others from being marked.
            if (kind.is_dir() || kind.is_file())
                && let Err(error) = mark(&entry.path())
            {
                tracing::debug!("{}: xfs_fsr is not kept away: {error}", entry.path().display());
            }
        }
    }
    attributes[0] |= NO_DEFRAGMENTATION;
    // SAFETY: as above.
    match unsafe { libc::ioctl(file.as_raw_fd(), SET_ATTRIBUTES, &raw const attributes) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, OpenMode, ring_block_on};

    #[test]
    fn a_file_that_is_written_on_ext4_has_the_lock_that_e4defrag_looks_for() {
        let other = tempfile::NamedTempFile::new().unwrap();
        let _open = ring_block_on(Disk::Ring.open(other.path(), OpenMode::Write)).unwrap();
        let mut lock =
            libc::flock { l_type: libc::F_WRLCK as libc::c_short, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
        // SAFETY: the call writes within the struct.
        assert_eq!(unsafe { libc::fcntl(other.as_raw_fd(), libc::F_GETLK, &raw mut lock) }, 0);
        assert_eq!(i32::from(lock.l_type) != libc::F_UNLCK, is_on(other.as_file(), libc::EXT4_SUPER_MAGIC));
    }
}
