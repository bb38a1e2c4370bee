//! End marks prove where the new batches in a reused file end. Without them, a deleted record's value could imitate the
//! next batch.
//!
//! *Which core*: that of a shard.
//! *Invariants*: a mark is durable before a file gets its id, and stays until no file has the id. A write to the file is
//! acknowledged only when its mark is durable, too. The two may reach the disk in any order: the mark also has the end of
//! the previous write, which counts if the headers of this one do not match.
//! *Why* one table for all logs: a cycle then has only one more write. It is overwritten in place, and a write that is torn
//! between sectors leaves each mark old or new.
//! *Why* only headers are hashed: they contain the batches' checksums, which recovery checks anyway.
//!
//! ```text
//! <data-dir>/ends/<random>    128 marks of 64 bytes, big-endian; a free one is zeros
//!
//!  0  id of the file                     24  end offset of the last write; -1: there is none
//!  8  position of the last write's       32  SipHash-1-3 of its batches' headers, keyed with the id
//!     first batch                        40  zeros
//! 16  end position of its last batch     60  CRC-32C
//! ```

use std::cell::{Cell, RefCell};
use std::hash::Hasher;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::{Buf, BufMut};
use futures_util::lock::Mutex;
use records::batch::{BatchHeader, HEADER_BYTES};
use siphasher::sip::SipHasher13;

use crate::disk::{Blocks, Disk, DiskError, File, IoBuffer, OpenMode};
use crate::log::maintenance::StepError;

pub(super) const DIR_NAME: &str = "ends";
const MARK_BYTES: usize = 64;
const CHECKED_BYTES: usize = MARK_BYTES - 4;
const MARKS: usize = 128;
pub(super) const TABLE_BYTES: usize = MARKS * MARK_BYTES;

/// The contents of a mark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct End {
    pub(super) id: u64,
    /// The batches of the last write, which may be torn. All before them are durable.
    pub(super) last: Range<u64>,
    pub(super) end_offset: i64,
    digest: u64,
}

impl End {
    /// Searches the contents of tables.
    pub(super) fn find(tables: &[u8], id: u64) -> Option<End> {
        let mut all = tables.as_chunks::<MARK_BYTES>().0.iter().map(|mark| mark.split_at(CHECKED_BYTES));
        let (mut fields, _) = all.find(|(fields, crc)| {
            fields.starts_with(&id.to_be_bytes()) && crc32c::crc32c(fields).to_be_bytes() == **crc
        })?;
        let (id, last) = (fields.get_u64(), fields.get_u64()..fields.get_u64());
        (last.start <= last.end).then(|| End { id, last, end_offset: fields.get_i64(), digest: fields.get_u64() })
    }

    fn encode(&self, mark: &mut [u8]) {
        let mut fields = &mut *mark;
        fields.put_u64(self.id);
        fields.put_u64(self.last.start);
        fields.put_u64(self.last.end);
        fields.put_i64(self.end_offset);
        fields.put_u64(self.digest);
        let crc = crc32c::crc32c(&mark[..CHECKED_BYTES]);
        mark[CHECKED_BYTES..].copy_from_slice(&crc.to_be_bytes());
    }

    /// Where the new batches end, in a file that has `found` from the start of the last write on.
    pub(super) fn position(&self, found: &[u8]) -> u64 {
        let last = found.get(..(self.last.end - self.last.start) as usize);
        if last.and_then(|last| digest(self.id, last)) == Some(self.digest) { self.last.end } else { self.last.start }
    }
}

/// Hashes the headers of `batches`; `None` unless they are whole batches.
fn digest(id: u64, mut batches: impl Buf) -> Option<u64> {
    let (mut hasher, mut header) = (SipHasher13::new_with_keys(id, 0), [0; HEADER_BYTES]);
    let mut left = batches.remaining();
    while left > 0 {
        batches.try_copy_to_slice(&mut header).ok()?;
        hasher.write(&header);
        let bytes = BatchHeader::parse(&header).ok()?.batch_bytes;
        left = left.checked_sub(bytes)?;
        batches.advance(bytes.checked_sub(HEADER_BYTES)?);
    }
    Some(hasher.finish())
}

/// A file of marks.
pub(crate) struct EndTable {
    pub(crate) file: File,
    marks: RefCell<[[u8; MARK_BYTES]; MARKS]>,
    /// The number of marks whose logs were closed in mid-use. Their files may still exist.
    abandoned: Cell<usize>,
    /// Two writes of the same blocks could complete in either order.
    writing: Mutex<()>,
}

impl EndTable {
    /// Writes all marks, without a flush.
    pub(crate) async fn write(&self) -> Result<(), DiskError> {
        let _one_at_a_time = self.writing.lock().await;
        let block = IoBuffer::padded(self.marks.borrow().as_flattened());
        self.file.write_at(block.into(), 0).await
    }
}

/// Hands out the marks of a shard in a data directory.
pub(super) struct EndTables {
    disk: Disk,
    dir: PathBuf,
    current: Mutex<Option<Rc<EndTable>>>,
    last_id: Cell<u64>,
}

impl EndTables {
    pub(super) fn new(disk: &Disk, data_dir: &Path, secret: u64) -> EndTables {
        EndTables { disk: disk.clone(), dir: data_dir.join(DIR_NAME), current: None.into(), last_id: secret.into() }
    }

    fn next_id(&self) -> u64 {
        self.last_id.update(|id| id.wrapping_add(1));
        self.last_id.get()
    }

    /// A durable mark for a file without batches. `None`: all are in use.
    pub(super) async fn new_mark(&self) -> Result<Option<EndMark>, StepError> {
        let table = self.table().await?;
        let Some(index) = table.marks.borrow().iter().position(|mark| *mark == [0; MARK_BYTES]) else {
            return Ok(None);
        };
        let mark = EndMark { table, index: Some(index).into(), id: self.next_id(), durable_end: 0.into() };
        mark.set(0..0, -1, 0);
        mark.table.write().await?;
        mark.table.file.flush().await.map_err(StepError::Flush)?;
        Ok(Some(mark))
    }

    /// A table that is half full of abandoned marks stays as it is, until the next start.
    async fn table(&self) -> Result<Rc<EndTable>, StepError> {
        let mut current = self.current.lock().await;
        if let Some(table) = current.as_ref().filter(|table| table.abandoned.get() < MARKS / 2) {
            return Ok(Rc::clone(table));
        }
        self.disk.create_dir_all(&self.dir).await?;
        let file = self.disk.open(&self.dir.join(format!("{:016x}", self.next_id())), OpenMode::CreateNew).await?;
        // Another shard may have created the directory, and not flushed its parent yet.
        for dir in self.dir.ancestors().take(2) {
            self.disk.sync_dir(dir).await.map_err(StepError::Flush)?;
        }
        let table = EndTable { file, marks: [[0; MARK_BYTES]; MARKS].into(), abandoned: 0.into(), writing: ().into() };
        Ok(Rc::clone(current.insert(Rc::new(table))))
    }
}

/// One file's place in a table.
pub(in crate::log) struct EndMark {
    pub(in crate::log) table: Rc<EndTable>,
    /// `None` once it is released.
    index: Cell<Option<usize>>,
    pub(in crate::log) id: u64,
    pub(in crate::log) durable_end: Cell<u64>,
}

impl EndMark {
    /// Describes the file's next write, for the next [`EndTable::write`]: `blocks` at `position`, with batches up to `end`.
    pub(in crate::log) fn on_planned(&self, mut blocks: Blocks, position: u64, end: u64, end_offset: i64) {
        let start = self.durable_end.get();
        blocks.advance((start - position) as usize);
        let digest = digest(self.id, blocks.take((end - start) as usize)).expect("a write has whole batches");
        self.set(start..end, end_offset, digest);
    }

    fn set(&self, last: Range<u64>, end_offset: i64, digest: u64) {
        let index = self.index.get().expect("a released mark has no file");
        End { id: self.id, last, end_offset, digest }.encode(&mut self.table.marks.borrow_mut()[index]);
    }

    /// No file has the id any more, and that is durable.
    pub(super) fn release(&self) {
        self.index.take().inspect(|index| self.table.marks.borrow_mut()[*index].fill(0));
    }
}

impl Drop for EndMark {
    fn drop(&mut self) {
        self.table.abandoned.update(|count| count + usize::from(self.index.get().is_some()));
    }
}
