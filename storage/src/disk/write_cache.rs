//! Whether a block device has a volatile write cache. Drives with power-loss protection and most cloud volumes have
//! none, and their completed writes are durable.
//!
//! *Invariants*: a device counts as having a cache unless the kernel says that it has none. The kernel sends no flush
//! to such a device anyway, so leaving the call out only saves the trip through a kernel thread.
//! *Why* the kernel is asked again and again: an operator may turn a drive's cache on while the broker runs. *Why* not
//! for each flush: all shards would take the same lock of the kernel.
//!
//! The broker notices within 10 ms if a cache is turned on.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

const CHECK_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct WriteCache {
    /// The open attribute `queue/write_cache`, if the device had no cache when it was opened.
    attribute: Option<File>,
    attribute_opened_at: Instant,
    /// The device counts as having no write cache until this many nanoseconds after `attribute_opened_at`. All shards
    /// use this value, so only one of them needs to read the attribute again.
    known_absent_until_ns: AtomicU64,
}

impl WriteCache {
    pub(super) fn of(device: (u32, u32)) -> WriteCache {
        WriteCache::at(&in_sysfs(device))
    }

    fn at(device: &Path) -> WriteCache {
        let attribute = File::open(queue(device).join("write_cache")).ok().filter(writes_through);
        WriteCache { attribute, attribute_opened_at: Instant::now(), known_absent_until_ns: AtomicU64::new(0) }
    }

    pub(super) fn is_volatile(&self) -> bool {
        let Some(attribute) = &self.attribute else { return true };
        let now = self.attribute_opened_at.elapsed();
        if now < Duration::from_nanos(self.known_absent_until_ns.load(Relaxed)) {
            return false;
        }
        let is_absent = writes_through(attribute);
        if is_absent {
            self.known_absent_until_ns.store((now + CHECK_INTERVAL).as_nanos() as u64, Relaxed);
        }
        !is_absent
    }
}

pub(super) fn in_sysfs((major, minor): (u32, u32)) -> PathBuf {
    PathBuf::from(format!("/sys/dev/block/{major}:{minor}"))
}

/// Does the device have a volatile cache that a write can bypass (force unit access)?
pub(super) fn has_fua(device: &Path) -> bool {
    WriteCache::at(device).is_volatile() && std::fs::read(queue(device).join("fua")).is_ok_and(|text| text == b"1\n")
}

pub(super) fn written_bytes(device: (u32, u32)) -> Option<u64> {
    // The seventh number counts sectors of 512 bytes, whatever the device's own size.
    let numbers = std::fs::read_to_string(in_sysfs(device).join("stat")).ok()?;
    Some(512 * numbers.split_whitespace().nth(6)?.parse::<u64>().ok()?)
}

pub(super) fn is_rotational(device: &Path) -> bool {
    std::fs::read(queue(device).join("rotational")).is_ok_and(|text| text == b"1\n")
}

/// Whether the drives of a device that is, or lies on, a software RAID (md) have a volatile cache, and whether all of
/// those have FUA. md itself always claims both. This is only for reports: md may need flushes for its own state.
pub(super) fn behind_raid(device: &Path) -> Option<(bool, bool)> {
    let (mut left, mut volatile, mut is_raid) = (vec![device.to_owned()], Vec::new(), false);
    while let Some(device) = left.pop() {
        is_raid |= disk(&device).join("md").exists();
        let count = left.len();
        left.extend(
            std::fs::read_dir(disk(&device).join("slaves")).into_iter().flatten().flatten().map(|it| it.path()),
        );
        if left.len() == count && WriteCache::at(&device).is_volatile() {
            volatile.push(device);
        }
    }
    is_raid.then(|| (!volatile.is_empty(), !volatile.is_empty() && volatile.iter().all(|drive| has_fua(drive))))
}

/// A partition has the attributes of its disk.
fn disk(device: &Path) -> PathBuf {
    device.join(if device.join("partition").exists() { ".." } else { "." })
}

fn queue(device: &Path) -> PathBuf {
    disk(device).join("queue")
}

fn writes_through(attribute: &File) -> bool {
    let mut text = [0; 16];
    attribute.read_at(&mut text, 0).is_ok_and(|bytes| &text[..bytes] == b"write through\n")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_cache_is_volatile_unless_the_kernel_says_otherwise_now() {
        let folder = tempfile::tempdir().unwrap();
        let (disk, partition) = (folder.path(), folder.path().join("sda1"));
        assert!(WriteCache::at(disk).is_volatile(), "nothing is known");
        fs::create_dir(disk.join("queue")).unwrap();
        fs::create_dir(&partition).unwrap();
        fs::write(partition.join("partition"), "1\n").unwrap();
        fs::write(disk.join("queue/write_cache"), "write through\n").unwrap();
        let caches = [WriteCache::at(disk), WriteCache::at(&partition)];
        assert!(!caches.iter().any(WriteCache::is_volatile));
        fs::write(disk.join("queue/write_cache"), "write back\n").unwrap();
        std::thread::sleep(CHECK_INTERVAL);
        assert!(caches.iter().all(WriteCache::is_volatile));
        for (text, expected) in [("0\n", false), ("1\n", true)] {
            fs::write(disk.join("queue/fua"), text).unwrap();
            assert_eq!(has_fua(&partition), expected);
        }
    }

    #[test]
    fn a_volume_on_a_software_raid_is_reported_with_the_caches_of_its_drives() {
        let volume = tempfile::tempdir().unwrap();
        let set = |device: &str, cache, fua| {
            let queue = volume.path().join(device).join("queue");
            fs::create_dir_all(&queue).unwrap();
            fs::write(queue.join("write_cache"), cache).and_then(|()| fs::write(queue.join("fua"), fua)).unwrap();
            behind_raid(volume.path())
        };
        assert_eq!(set("slaves/md0", "write back\n", "1\n"), None);
        fs::create_dir(volume.path().join("slaves/md0/md")).unwrap();
        assert_eq!(set("slaves/md0/slaves/a", "write through\n", "0\n"), Some((false, false)));
        assert_eq!(set("slaves/md0/slaves/b", "write back\n", "1\n"), Some((true, true)));
        assert_eq!(set("slaves/md0/slaves/c", "write back\n", "0\n"), Some((true, false)));
    }
}
