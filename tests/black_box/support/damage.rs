//! Damages the segments of a partition, as a bad disk does.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use records::batch::batches;

/// An open segment, which stays the same file when the broker replaces it.
pub(crate) struct Segment {
    file: File,
    /// The offsets and the bytes of each batch.
    pub(crate) batches: Vec<(Range<i64>, Range<u64>)>,
}

impl Segment {
    /// `None`: compaction has removed it.
    pub(crate) fn open(path: &Path) -> Option<Segment> {
        let mut file = File::options().read(true).write(true).open(path).ok()?;
        let mut bytes = Vec::new();
        std::io::Read::read_to_end(&mut file, &mut bytes).expect("it is open");
        let batches = batches(&bytes).map_while(Result::ok).scan(0, |end, (header, batch)| {
            let start = std::mem::replace(end, *end + batch.len() as u64);
            Some((header.base_offset..header.end_offset(), start..*end))
        });
        Some(Segment { batches: batches.collect(), file })
    }

    pub(crate) fn flip_bit_at(&self, position: u64) {
        let mut byte = [0];
        self.file.read_exact_at(&mut byte, position).expect("it was written");
        self.file.write_all_at(&[byte[0] ^ 4], position).expect("ours");
        self.file.sync_all().expect("ours");
    }

    /// Damages the records of the batch with this index. Returns its offsets.
    pub(crate) fn damage_batch(&self, index: usize) -> Range<i64> {
        let (offsets, bytes) = &self.batches[index];
        self.flip_bit_at(bytes.end - 1);
        offsets.clone()
    }

    pub(crate) fn is_replaced(&self) -> bool {
        self.file.metadata().expect("it is open").nlink() == 0
    }
}
