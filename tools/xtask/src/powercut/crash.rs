//! Simulates a power cut at some point in the write log, and builds the resulting disk image.
//!
//! Invariants: everything written before the last flush survives the cut. Of the writes between that flush and the
//!   next, any subset may survive.
//! Why single sectors: for a write that was not flushed, a disk only promises that each logical block is either old or
//!   new. The file system's own blocks are not torn: XFS does not claim to survive that (its recovery trusts a block's
//!   first sector), and this test is not about file systems.

use std::fmt;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result};
use project::command::{command, quietly};
use rand::{RngExt, rngs::SmallRng};

use super::write_log::{Entry, WriteLog};

/// The block size passed to mkfs for every file system.
const FILE_SYSTEM_BLOCK_BYTES: usize = 4096;
/// The test puts this mark into the log of disk writes before and after it restarts the broker. Every other mark is a
/// ledger, which lists the records that have been acknowledged.
const RESTART_MARK: &str = "restart";
/// The number of entries in the log of disk writes that count as the first writes after a restart.
const AFTER_RESTART_ENTRIES: usize = 200;

/// The place of a power cut in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Crash {
    /// Entries before this index are durable.
    durable_end: usize,
    /// Entries from `durable_end` up to this index may be on the disk in part.
    maybe_end: usize,
    count: usize,
}

impl fmt::Display for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let maybe = self.maybe_end - self.durable_end;
        write!(f, "after {} of {} writes, {maybe} more in doubt", self.durable_end, self.count)
    }
}

/// Chooses a random cut from one of these parts of the log: the whole, the load (from the first mark on), a restart, and
/// the first writes after it. This bias is needed because most of the log's writes may come from mounting.
pub(crate) fn choose(log: &WriteLog, random: &mut SmallRng) -> Crash {
    let end = log.entries.len();
    let load = log.entries.iter().position(|entry| entry.mark.is_some()).unwrap_or(0);
    let mut parts = vec![0..=end, load..=end];
    let mut restart = (0..end).filter(|index| log.entries[*index].mark.as_deref() == Some(RESTART_MARK));
    if let Some((begun, ready)) = restart.next().zip(restart.next()) {
        parts.extend([begun..=ready, ready..=end.min(ready + AFTER_RESTART_ENTRIES)]);
    }
    let part = parts.swap_remove(random.random_range(0..parts.len()));
    at(log, random.random_range(part))
}

/// Returns the crash that results from cutting the power before entry `cut` completes.
fn at(log: &WriteLog, cut: usize) -> Crash {
    let flushes = |entry: &Entry| entry.is_flush;
    let durable_end = log.entries[..cut].iter().rposition(flushes).unwrap_or(0);
    // An entry with a flush flag flushes before it writes its own data. That data is therefore not durable yet.
    let rest = &log.entries[(durable_end + 1).min(log.entries.len())..];
    let maybe_end = rest.iter().position(flushes).map_or(log.entries.len(), |length| durable_end + 1 + length);
    Crash { durable_end, maybe_end, count: log.entries.len() }
}

impl Crash {
    /// Returns the last ledger before the power cut, which lists the records that had been acknowledged.
    pub(crate) fn ledger<'a>(&self, log: &'a WriteLog) -> Option<&'a str> {
        log.entries[..self.maybe_end]
            .iter()
            .rev()
            .find_map(|entry| entry.mark.as_deref().filter(|mark| *mark != RESTART_MARK))
    }

    /// Creates the disk image `after` by copying the image `before` and applying the writes that survive the cut.
    pub(crate) fn apply(&self, log: &WriteLog, before: &Path, after: &Path, random: &mut SmallRng) -> Result<()> {
        quietly(command("cp", ["--sparse=always"]).arg(before).arg(after))?;
        let disk = File::options().write(true).open(after).with_context(|| after.display().to_string())?;
        for (index, entry) in log.entries[..self.maybe_end].iter().enumerate() {
            let data = log.data(entry)?;
            if index < self.durable_end || entry.is_fua {
                disk.write_all_at(&data, entry.position)?;
                continue;
            }
            // For each write, none, about half or all of its pieces survive.
            let share = [0.0, 0.5, 1.0][random.random_range(0..3)];
            let piece_bytes = if entry.is_metadata { FILE_SYSTEM_BLOCK_BYTES } else { log.sector_bytes };
            for (number, piece) in (0..).zip(data.chunks(piece_bytes)) {
                if random.random_bool(share) {
                    disk.write_all_at(piece, entry.position + number * piece_bytes as u64)?;
                }
            }
        }
        disk.sync_all().context("writing the disk that is left")
    }
}

#[cfg(test)]
mod tests {
    use super::super::write_log::tests::log_of;
    use super::*;
    use rand::SeedableRng;

    const FLUSH: u64 = 1;
    const MARK: u64 = 8;

    #[test]
    fn flushed_writes_survive_a_crash_and_unflushed_ones_may_be_torn() {
        let log = log_of(&[
            (0, &[1; 512], 0, ""),
            (0, &[], FLUSH, ""),
            (0, &[], MARK, "one"),
            (512, &[2; 2048], 0, ""),
            (0, &[], FLUSH, ""),
            (4096, &[3; 512], 0, ""),
            (0, &[], MARK, "two"),
        ]);
        let crash = at(&log, 4);
        assert_eq!((crash.durable_end, crash.maybe_end), (1, 4));
        assert_eq!(crash.ledger(&log), Some("one"));
        let last = at(&log, 7);
        assert_eq!((last.durable_end, last.maybe_end, last.ledger(&log)), (4, 7, Some("two")));
        let first = at(&log, 0);
        assert_eq!((first.durable_end, first.maybe_end, first.ledger(&log)), (0, 1, None));
        let folder = tempfile::tempdir().expect("a folder");
        let (before, after) = (folder.path().join("before"), folder.path().join("after"));
        std::fs::write(&before, [0; 8192]).expect("written");
        let mut torn = 0;
        for seed in 0..50 {
            crash.apply(&log, &before, &after, &mut SmallRng::seed_from_u64(seed)).expect("applied");
            let disk = std::fs::read(&after).expect("read");
            assert_eq!(disk[..512], [1; 512]);
            assert_eq!(disk[4096..4608], [0; 512]);
            let there = disk[512..2560].chunks(512).filter(|sector| **sector == [2; 512]).count();
            torn += usize::from((1..4).contains(&there));
        }
        assert!(torn > 5, "{torn}");
    }
}
