//! Keeps `xfs_fsr`, the defragmenter of XFS, away from a data directory.
//!
//! *Which core*: the blocking pool.
//! *Invariants*: errors here never prevent startup. Without permission, or on other file systems, this does nothing.
//! *Why*: the defragmenter moves a file's blocks in a transaction that it does not flush. A flush of another file does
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
const XFS_MAGIC: libc::__fsword_t = 0x5846_5342;

/// Sets the no-defragmentation flag on a directory and everything in it. Files created there later inherit the flag.
pub(super) fn forbid(directory: &Path) {
    if is_xfs(directory).unwrap_or(false)
        && let Err(error) = mark(directory)
    {
        tracing::debug!("{}: xfs_fsr is not kept away: {error}", directory.display());
    }
}

fn is_xfs(directory: &Path) -> io::Result<bool> {
    let directory = fs::File::open(directory)?;
    // SAFETY: an all-zero statfs is a valid one, and the call writes within it.
    let (returned, found) = unsafe {
        let mut found: libc::statfs = std::mem::zeroed();
        (libc::fstatfs(directory.as_raw_fd(), &raw mut found), found)
    };
    Ok(returned == 0 && found.f_type == XFS_MAGIC)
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
