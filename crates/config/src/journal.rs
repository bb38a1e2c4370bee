//! The bounds of a shard's journal. No setting changes them.

/// When a shard's flush cycles use its journal, and how large the journal is. The simulator uses smaller values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalBounds {
    /// A flush cycle uses the journal if at least this many logs have new batches. With fewer logs, writing to their
    /// own files is just as fast. The threshold is low because the journal saves writes: a fast disk has many small
    /// flush cycles, and a slow disk can do only a few writes per second.
    pub logs_min: usize,
    /// Size of each of the journal's two files. Whenever one is full, every log must write the data that it has in that
    /// file to its own segments. The contents are also held in memory, and the next start after a crash reads them.
    pub file_bytes: u64,
}

impl JournalBounds {
    /// Maximum size of a journal file. The gain from a larger file would not justify the extra memory.
    pub const FILE_BYTES_MAX: usize = 32 << 20;
}

impl Default for JournalBounds {
    fn default() -> JournalBounds {
        JournalBounds { logs_min: 8, file_bytes: JournalBounds::FILE_BYTES_MAX as u64 }
    }
}
