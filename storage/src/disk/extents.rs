//! Asks the file system whether writes to a file would go to blocks that only this file has, and has written before.
//!
//! *Which core*: the blocking pool.

use std::fs::File;
use std::os::fd::AsRawFd;

/// linux/fiemap.h.
const FS_IOC_FIEMAP: libc::c_ulong = 0xc020_660b;
const EXTENT_LAST: u32 = 1;
const EXTENTS_PER_CALL: usize = 32;

#[repr(C)]
#[derive(Default)]
struct Map {
    start: u64,
    length: u64,
    flags: u32,
    mapped: u32,
    capacity: u32,
    reserved: u32,
    extents: [Extent; EXTENTS_PER_CALL],
}

#[repr(C)]
#[derive(Default)]
struct Extent {
    logical: u64,
    physical: u64,
    length: u64,
    reserved: [u64; 2],
    /// Unwritten, shared, delayed, compressed and so on.
    flags: u32,
    padding: [u32; 3],
}

/// Whether the first `bytes` have no hole, and no extent with a flag. False if the file system does not say.
pub(super) fn are_plain(file: &File, bytes: u64) -> bool {
    let mut start = 0;
    while start < bytes {
        let mut map = Map { start, length: bytes - start, capacity: EXTENTS_PER_CALL as u32, ..Map::default() };
        // SAFETY: the call writes within the struct, at most `capacity` extents.
        if unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP, &raw mut map) } != 0 || map.mapped == 0 {
            return false;
        }
        for extent in map.extents.iter().take(map.mapped as usize) {
            if extent.logical > start || extent.flags & !EXTENT_LAST != 0 {
                return false;
            }
            start = extent.logical + extent.length;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::disk::{Disk, IoBuffer, OpenMode, ring_block_on};

    #[test]
    #[ignore = "needs ext4 or XFS"]
    fn a_file_can_be_overwritten_unless_it_has_a_hole_unwritten_blocks_a_reader_or_another_name() {
        // Beside the test's program, because the usual temporary folder may be in memory.
        let folder = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        let (path, backup) = (folder.path().join("file"), folder.path().join("backup"));
        ring_block_on(async {
            let file = Disk::Ring.open(&path, OpenMode::CreateNew).await.unwrap();
            let write = async |mib: u64| file.write_at(IoBuffer::zeroed(1 << 20).into(), mib << 20).await.unwrap();
            write(0).await;
            write(2).await;
            assert!(file.can_overwrite(1 << 20).await);
            assert!(!file.can_overwrite(3 << 20).await);
            file.allocate(0..3 << 20).await.unwrap();
            assert!(!file.can_overwrite(3 << 20).await);
            write(1).await;
            assert!(file.can_overwrite(3 << 20).await);
            let reader = fs::File::open(&path).unwrap();
            assert!(!file.can_overwrite(3 << 20).await);
            drop(reader);
            fs::hard_link(&path, &backup).unwrap();
            assert!(!file.can_overwrite(3 << 20).await);
        });
    }
}
