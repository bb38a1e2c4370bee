//! An append-only file whose blocks are filled with zeros ahead of the appends.
//!
//! *Which core*: the executor that opened the file.
//! *Invariants*: rewriting the partial last block preserves its existing bytes, so a torn write cannot damage durable
//! data. Space is used only after it has been zeroed and flushed.
//! *Not here*: what the bytes mean, and finding the end of the data after a crash. Segments and the shard's journal
//! plan their own writes.
//! *Why* zeros first: flushing overwritten blocks does not require a commit of the file system's journal.

use std::ops::Range;

use crate::disk::{BLOCK_BYTES, Blocks, DiskError, File, IoBuffer};

/// Maximum size of a single write of zeros. Other writes may be queued behind such a write.
pub const ZEROS_BYTES: u64 = 256 << 10;
const BLOCK: u64 = BLOCK_BYTES as u64;

pub struct AppendFile {
    file: File,
    end: u64,
    prewritten_end: u64,
    /// The bytes from the last block boundary to `end`.
    last_block: Vec<u8>,
}

impl AppendFile {
    /// Writes `head` to an empty file and pads the file with zeros to a size of at least `bytes`. Everything is durable
    /// on return.
    pub async fn create(file: File, head: &[u8], bytes: u64) -> Result<AppendFile, DiskError> {
        let mut new = AppendFile { file, end: 0, prewritten_end: 0, last_block: Vec::new() };
        new.write(head).await?;
        let head_end = new.end.next_multiple_of(BLOCK);
        new.prewritten_end = bytes.next_multiple_of(BLOCK).max(head_end);
        write_zeros(&new.file, head_end..new.prewritten_end).await?;
        new.file.flush().await?;
        Ok(new)
    }

    /// Resumes appending to a file of size `bytes` whose data ends at position `end`.
    pub async fn resume(file: File, end: u64, bytes: u64) -> Result<AppendFile, DiskError> {
        let last_block = match end % BLOCK {
            0 => Vec::new(),
            used => file.read_at(end - used, BLOCK_BYTES).await?[..used as usize].to_vec(),
        };
        Ok(AppendFile { file, end, prewritten_end: bytes - bytes % BLOCK, last_block })
    }

    /// The position of the next append.
    pub fn end(&self) -> u64 {
        self.end
    }

    pub fn has_room(&self, bytes: u64) -> bool {
        self.end + bytes <= self.prewritten_end
    }

    /// Reserves space to append `bytes` more bytes. If the disk is full, nothing changes and the caller may retry.
    pub async fn reserve(&mut self, bytes: u64) -> Result<(), DiskError> {
        if self.has_room(bytes) {
            return Ok(());
        }
        let to = (self.end + bytes).next_multiple_of(ZEROS_BYTES);
        if self.prewritten_end < self.end {
            // The file was resumed with data in a partial last block, which must be preserved.
            self.erase_to(to).await?;
        } else {
            write_zeros(&self.file, self.prewritten_end..to).await?;
        }
        self.file.flush().await?;
        self.prewritten_end = to;
        Ok(())
    }

    /// Appends into reserved space with one write, and flushes it.
    pub async fn append(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        assert!(self.has_room(bytes.len() as u64), "{} has no room for an append", self.file.path().display());
        self.write(bytes).await?;
        self.file.flush().await
    }

    /// Zeros the file from the append position up to `to`, without flushing. Used to erase the remains of a torn write.
    pub async fn erase_to(&self, to: u64) -> Result<(), DiskError> {
        erase(&self.file, &self.last_block, self.end..to).await
    }

    /// Switches to another handle for the same file, so that errors show the new name after a rename.
    pub fn reopened(&mut self, file: File) {
        self.file = file;
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        let blocks = [&self.last_block, bytes].concat();
        self.file.write_at(IoBuffer::padded(&blocks).into(), self.end - self.end % BLOCK).await?;
        self.end += bytes.len() as u64;
        self.last_block = blocks[blocks.len() - blocks.len() % BLOCK_BYTES..].to_vec();
        Ok(())
    }
}

/// Zeros `range` and the rest of its last block, without flushing. If the range starts in the middle of a block, `kept`
/// must hold the bytes from the start of that block up to `range.start`.
pub(crate) async fn erase(file: &File, kept: &[u8], range: Range<u64>) -> Result<(), DiskError> {
    let used = range.start % BLOCK;
    if used > 0 {
        file.write_at(IoBuffer::padded(&kept[..used as usize]).into(), range.start - used).await?;
    }
    write_zeros(file, range.start.next_multiple_of(BLOCK)..range.end.next_multiple_of(BLOCK)).await
}

/// Zeros whole blocks, one write after the other and without a flush.
pub(crate) async fn write_zeros(file: &File, blocks: Range<u64>) -> Result<(), DiskError> {
    thread_local!(static ZEROS: Blocks = IoBuffer::zeroed(ZEROS_BYTES as usize).into());
    for at in blocks.clone().step_by(ZEROS_BYTES as usize) {
        let zeros = match blocks.end - at {
            ZEROS_BYTES.. => ZEROS.with(Blocks::clone),
            rest => IoBuffer::zeroed(rest as usize).into(),
        };
        file.write_at(zeros, at).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::disk::{Disk, OpenMode, SimDisk, SimDiskOptions, sim_block_on};

    /// Runs `change` on a file with `contents`. Returns the new contents without trailing zeros, and the file's size.
    fn changed(contents: &[u8], change: impl AsyncFnOnce(File) -> Result<(), DiskError>) -> (Vec<u8>, u64) {
        let (sim, path) = (SimDisk::new(1, SimDiskOptions::default()), Path::new("/d/file"));
        let disk = Disk::Sim(sim.clone());
        sim.set_file_bytes(path, contents);
        let read = sim_block_on(&sim, async {
            change(disk.open(path, OpenMode::Write).await?).await?;
            disk.read_small(path).await
        });
        let read = read.expect("the disk works");
        let used = read.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        (read[..used].to_vec(), read.len() as u64)
    }

    #[test]
    fn appends_follow_each_other_across_blocks_and_reservations() {
        let parts = [vec![1; 10], vec![2; 4086], vec![3; 5000], vec![4; 300_000]];
        let found = changed(&[], async |file| {
            let mut file = AppendFile::create(file, &parts[0], BLOCK).await?;
            assert!(file.has_room(4086) && !file.has_room(4087));
            for part in &parts[1..] {
                file.reserve(part.len() as u64).await?;
                file.append(part).await?;
            }
            Ok(())
        });
        assert_eq!(found, (parts.concat(), 2 * ZEROS_BYTES));
    }

    #[test]
    fn erasing_keeps_the_bytes_before_the_end() {
        let found = changed(&[7; 9000], async |file| AppendFile::resume(file, 5000, 9000).await?.erase_to(9000).await);
        assert_eq!(found, (vec![7; 5000], 3 * BLOCK));
    }

    #[test]
    fn a_file_that_ends_within_a_block_keeps_that_block_when_it_grows() {
        let found = changed(&[7; 5000], async |file| AppendFile::resume(file, 5000, 5000).await?.reserve(1).await);
        assert_eq!(found, (vec![7; 5000], ZEROS_BYTES));
    }
}
