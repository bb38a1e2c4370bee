//! The bounds of a shard's journal.

use std::time::Duration;

/// When a shard creates its journal, which writes go there, and how large it is. The simulator uses smaller values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalBounds {
    /// The journal is created once this many writes could have used it. So a shard that gets only large writes, or
    /// hardly any, saves its space.
    pub writes_min: usize,
    /// Writing this much twice takes about as long as one more file takes in a flush cycle.
    pub file_cost_bytes: usize,
    /// Writing this much twice takes about as long as the commit of the file system's journal that the files share.
    pub commit_cost_bytes: usize,
    /// Where commits are cheap or the drive is crowded, batches from this size on go to their own files, unless
    /// `log.write.once.min.bytes` is set. Smaller ones would save few bytes, and cost more wake-ups.
    pub write_once_bytes: usize,
    /// Size of each of the journal's two files. Whenever one is full, every log must write the data that it has in that
    /// file to its own segments. The contents are also held in memory, and the next start after a crash reads them.
    pub file_bytes: u64,
    /// The smallest segment whose file is reused, which saves commits as the journal does.
    pub reused_bytes_min: u64,
    /// The entries that the journal has at one moment are overwritten after this time. Then the next period begins.
    pub erasure_period: Duration,
}

impl JournalBounds {
    /// Maximum size of a journal file. The gain from a larger file would not justify the extra memory.
    pub const FILE_BYTES_MAX: usize = 32 << 20;

    /// The size limit of a journal file on a broker with `shards` shards. It falls with their number, because all
    /// journals must be read after a crash, and because each shard then has fewer logs.
    pub fn file_bytes_for(shards: usize) -> u64 {
        ((256 / shards as u64).max(4) << 20).min(JournalBounds::FILE_BYTES_MAX as u64)
    }
}

impl Default for JournalBounds {
    fn default() -> JournalBounds {
        JournalBounds {
            writes_min: 64,
            file_cost_bytes: 32 << 10,
            commit_cost_bytes: 128 << 10,
            write_once_bytes: 12 << 10,
            file_bytes: JournalBounds::FILE_BYTES_MAX as u64,
            reused_bytes_min: 256 << 10,
            erasure_period: Duration::from_hours(1),
        }
    }
}
