//! Replay after a crash: copies data from the previous run's journals to the segments that lack it, then makes spares
//! of their files, unless they have records of a partition that is gone.
//!
//! *Which core*: the executor that starts the process, before any log is opened.
//! *Invariants*: replayed data is durable before a journal is given up. An interrupted replay begins again.
//! Regardless of an entry's contents, replay writes only to a log's last segment, and only if that segment exists.
//! *Not here*: which of the replayed bytes are valid batches (log recovery, which comes after).
//!
//! A starting broker frees the journals' reserve before the replay. If the disk is still too full, the start fails
//! and asks for space, but no record is lost.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use model::PartitionId;

use super::entry::{self, SegmentWrite};
use super::{ENTRIES_IN_FLIGHT_MAX, ENTRY_BYTES_MAX, RESERVE_NAME, dir_of, spare};
use crate::disk::{BLOCK_BYTES, DirEntry, Disk, DiskError, DiskErrorReason, IoBuffer, OpenMode};
use crate::log::parse_segment_name;
use crate::log::reuse::{self, Durable};

/// The journal directory is renamed to this after the replay, so that all files disappear atomically. A journal
/// with only one of its two files left would look damaged.
const REPLAYED_NAME: &str = "journal-replayed";

/// Maximum number of journals that are replayed concurrently. Each is held in memory.
const JOURNALS_AT_ONCE: usize = 4;
/// Maximum number of segments that are written concurrently for each journal.
const SEGMENTS_AT_ONCE: usize = 64;
/// Adjacent pieces are written together, about this much at a time.
const RUN_BYTES: u64 = 128 << 10;
/// With less free space, blocks that are right already are not written again. Otherwise they are: after a failed flush,
/// a cache may serve what the medium lacks.
const TIGHT_BYTES: u64 = 1 << 30;

/// A position in a segment, and the bytes that belong there.
type Piece<'a> = (u64, &'a [u8]);

/// Why the broker cannot start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(
        "{0}. The journal has acknowledged records for blocks that a copy or snapshot shares. No record is lost: free \
        some space, for example by removing that copy, and start the broker again"
    )]
    NoSpace(DiskError),
    /// Entries that were durable are missing.
    #[error(
        "{path} is damaged before byte {position}: records that were acknowledged may be gone. Without the directory that it is in \
        the broker starts, and partitions that lack such records stay offline",
        path = path.display()
    )]
    Damaged {
        path: PathBuf,
        /// The damage lies before this position.
        position: usize,
    },
}

/// Replays all journals under `data_dir` into the partitions' directories, `homes`, and cuts their reused files.
/// `checkpointed` gives the offset below which a log is known to be durable. Returns how many bytes it wrote.
pub async fn replay(
    disk: &Disk,
    data_dir: &Path,
    homes: &BTreeMap<PartitionId, PathBuf>,
    checkpointed: impl Fn(&PartitionId) -> i64,
) -> Result<u64, ReplayError> {
    let dir = dir_of(data_dir);
    let replayed = data_dir.join(REPLAYED_NAME);
    for leftover in [&replayed, &data_dir.join(RESERVE_NAME)] {
        if disk.exists(leftover).await? {
            disk.remove_dir_all(leftover).await?;
            disk.sync_dir(data_dir).await?;
        }
    }
    let entries = match disk.list(&dir).await {
        Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => Vec::new(),
        listed => listed?,
    };
    let durable = |id| Durable { end_offset: checkpointed(id), replayed: None };
    let logs = RefCell::new(homes.iter().map(|(id, home)| (&**home, durable(id))).collect());
    let names = entries.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name);
    let names: Vec<String> = names.filter(|name| shard_of(name).is_some()).collect();
    let shards: BTreeSet<&str> = names.iter().filter_map(|name| shard_of(name)).collect();
    let has_deleted_records = Cell::new(false);
    let replays = shards.into_iter().map(|shard| {
        let of_shard = names.iter().filter(|name| shard_of(name) == Some(shard));
        replay_shard(disk, of_shard.map(|name| dir.join(name)).collect(), homes, &logs, &has_deleted_records)
    });
    let written: Vec<u64> = stream::iter(replays).buffer_unordered(JOURNALS_AT_ONCE).try_collect().await?;
    reuse::cut_all(disk, &data_dir.join("partitions"), &logs.into_inner()).await?;
    if !names.is_empty() {
        disk.rename(&dir, &replayed).await?;
        disk.sync_dir(data_dir).await?;
        let kept = match has_deleted_records.get() {
            true => Ok(()),
            false => spare::move_replayed_to_spares(disk, &replayed, &dir).await,
        };
        match kept {
            Err(error) if !error.is_shortage() => return Err(error.into()),
            // The moves of the spare files out of `replayed` must be durable before a journal writes to those files.
            // Otherwise a crash could move them back, and the next start would delete them with this directory.
            Ok(()) | Err(_) => disk.sync_dir(&replayed).await?,
        }
        disk.remove_dir_all(&replayed).await?;
    }
    Ok(written.into_iter().sum())
}

/// Extracts the shard number from a journal file name. Returns `None` for spares, and for files of other tools.
fn shard_of(name: &str) -> Option<&str> {
    let (shard, rest) = name.split_once('-')?;
    let is_number = !shard.is_empty() && shard.bytes().all(|byte| byte.is_ascii_digit());
    (is_number && rest.contains('-')).then_some(shard)
}

async fn replay_shard(
    disk: &Disk,
    paths: Vec<PathBuf>,
    homes: &BTreeMap<PartitionId, PathBuf>,
    logs: &RefCell<BTreeMap<&Path, Durable>>,
    has_deleted_records: &Cell<bool>,
) -> Result<u64, ReplayError> {
    let mut files = Vec::new();
    for path in &paths {
        files.push(Contents::read(disk, path).await?);
    }
    files.sort_by_key(|file| file.first_number);
    refuse_to_lose(&files)?;
    let mut by_segment: BTreeMap<_, Vec<Piece>> = BTreeMap::new();
    for (segment, piece) in files.iter().flat_map(Contents::pieces) {
        by_segment.entry(segment).or_default().push(piece);
    }
    has_deleted_records.update(|has| has || by_segment.keys().any(|(partition, _)| !homes.contains_key(partition)));
    let is_tight = disk.space(&paths[0]).await?.free_bytes < TIGHT_BYTES;
    let replay_all = |at_once| {
        let replayed = by_segment.iter().filter_map(|((partition, segment), pieces)| {
            // A partition without a directory was deleted.
            let home = homes.get(partition)?;
            Some(async move {
                let Some(name) = name_if_last(disk.list(home).await?, *segment) else { return Ok(0) };
                if reuse::split_name(&name).is_some()
                    && let Some(log) = logs.borrow_mut().get_mut(&**home)
                {
                    let end = pieces.iter().map(|(position, bytes)| position + bytes.len() as u64).max();
                    log.replayed = end.map(|end| (home.join(&name), end));
                }
                write_pieces(disk, &home.join(name), pieces, is_tight).await
            })
        });
        // All run to their ends, so that no write is in flight when the next attempt begins.
        stream::iter(replayed).buffer_unordered(at_once).fold(Ok(0), async |sum, bytes| Ok(sum? + bytes?))
    };
    let mut written: Result<u64, DiskError> = replay_all(SEGMENTS_AT_ONCE).await;
    if written.as_ref().is_err_and(DiskError::is_shortage) {
        // Each write takes a descriptor, and on XFS far more space than it keeps.
        written = replay_all(1).await;
    }
    written.map_err(|it| if it.reason == DiskErrorReason::NoSpace { ReplayError::NoSpace(it) } else { it.into() })
}

/// One file of a journal.
pub struct Contents {
    path: PathBuf,
    bytes: Vec<u8>,
    /// The next three fields describe the run of consecutive entries at the start of the file: its first and last
    /// sequence number (0 if the run is empty), and the position where it ends.
    first_number: u64,
    last_number: u64,
    end: usize,
    writes: Vec<SegmentWrite>,
    /// Sequence number and position of each valid entry after the consecutive run. Such entries may be new, or left
    /// over from an earlier use of the file.
    beyond: Vec<(u64, usize)>,
}

impl Contents {
    async fn read(disk: &Disk, path: &Path) -> Result<Contents, DiskError> {
        let file = disk.open(path, OpenMode::TakeOver).await?;
        let size = file.size().await?;
        let mut bytes = Vec::with_capacity(size as usize);
        while (bytes.len() as u64) < size {
            let piece = file.read_at(bytes.len() as u64, ENTRY_BYTES_MAX).await?;
            bytes.extend_from_slice(&piece);
        }
        file.close().await?;
        Ok(Contents::of(path, bytes))
    }
    /// `bytes` are those of the file at `path`, whose name has the journal's secret.
    pub fn of(path: &Path, bytes: Vec<u8>) -> Contents {
        let secret = path.to_string_lossy().rsplit('-').next().and_then(|text| u64::from_str_radix(text, 16).ok());
        let first_number = 0;
        let last_number = 0;
        let end = 0;
        let mut contents =
            Contents { path: path.to_owned(), bytes, first_number, last_number, end, writes: vec![], beyond: vec![] };
        contents.decode(secret.unwrap_or_default());
        contents
    }
    /// Of a shard's two files, the one with the lower number is replayed first.
    pub fn first_number(&self) -> u64 {
        self.first_number
    }
    /// Each piece with its partition and the base offset of its segment, in the order of writing.
    pub fn pieces(&self) -> impl Iterator<Item = ((PartitionId, i64), Piece<'_>)> {
        self.writes.iter().map(|it| ((it.partition, it.segment), (it.position, &self.bytes[it.bytes.clone()])))
    }
    fn decode(&mut self, secret: u64) {
        while let Some(head) = entry::read_head(&self.bytes, self.end, secret)
            && (self.end == 0 || head.number == self.last_number + 1)
            && let Some(writes) = entry::parse_segment_writes(&self.bytes, self.end, head.end)
        {
            self.first_number = if self.end == 0 { head.number } else { self.first_number };
            self.last_number = head.number;
            self.end = head.next;
            self.writes.extend(writes);
        }
        for at in (self.end..self.bytes.len()).step_by(BLOCK_BYTES) {
            self.beyond.extend(entry::read_head(&self.bytes, at, secret).map(|head| (head.number, at)));
        }
    }
    /// Is there no room for another entry, so that the next one had to go to the other file?
    fn is_full(&self) -> bool {
        self.end + ENTRY_BYTES_MAX > self.bytes.len()
    }
}

/// Fails if durable entries are missing. The entries of both files must form one consecutive sequence, and only those
/// that may have been in flight can be newer. If the newer file is full, the other may have holes near its start: it was
/// no longer needed, and the crash interrupted the first writes to it.
fn refuse_to_lose(files: &[Contents]) -> Result<(), ReplayError> {
    let Some(newer) = files.last() else { return Ok(()) };
    let older = files
        .iter()
        .rev()
        .nth(1)
        .filter(|file| !newer.is_full() || file.end >= ENTRIES_IN_FLIGHT_MAX * ENTRY_BYTES_MAX);
    let gap = older.filter(|file| file.first_number > 0 && file.last_number + 1 != newer.first_number);
    let in_flight_end = newer.last_number + ENTRIES_IN_FLIGHT_MAX as u64;
    let lost = files.iter().find_map(|file| {
        let has_lost_its_start = |number| file.first_number == 0 && !newer.is_full() && number <= newer.last_number;
        let found = file.beyond.iter().find(|(number, _)| *number > in_flight_end || has_lost_its_start(*number));
        found.map(|(_, position)| (file, *position))
    });
    match gap.map(|file| (file, file.end)).or(lost) {
        Some((file, position)) => Err(ReplayError::Damaged { path: file.path.clone(), position }),
        None => Ok(()),
    }
}

/// The name of the segment's file, if it is the log's last. Any other needs no replay, because it had all its data before the
/// next was created. Replay could even damage it: its file may have been replaced since, and the positions of the pieces
/// would be wrong.
fn name_if_last(entries: Vec<DirEntry>, segment: i64) -> Option<String> {
    let base_offset = |name: &str| parse_segment_name(reuse::split_name(name).map_or(name, |(name, _)| name), "log");
    let (last, name) = entries.into_iter().filter_map(|entry| Some((base_offset(&entry.name)?, entry.name))).max()?;
    (last == segment).then_some(name)
}

/// Writes the pieces to their positions, in order, preserving the surrounding bytes. Then flushes the file.
async fn write_pieces(disk: &Disk, path: &Path, pieces: &[Piece<'_>], is_tight: bool) -> Result<u64, DiskError> {
    let file = disk.open(path, OpenMode::TakeOver).await?;
    let size = file.size().await?;
    if !size.is_multiple_of(BLOCK_BYTES as u64) {
        // The segment is sealed, so it already has all its data. Writing a whole block would extend the file.
        return Ok(0);
    }
    let mut written = 0;
    let is_one_run = |(position, bytes): &Piece, (next, _): &Piece| {
        position + bytes.len() as u64 == *next && position / RUN_BYTES == next / RUN_BYTES
    };
    for run in pieces.chunk_by(is_one_run) {
        let (start, (last, last_bytes)) = (run[0].0, run[run.len() - 1]);
        let end = last + last_bytes.len() as u64;
        let from = start - start % BLOCK_BYTES as u64;
        let mut buffer = IoBuffer::zeroed((end - from).next_multiple_of(BLOCK_BYTES as u64) as usize);
        let found = file.read_at(from, buffer.len()).await?;
        buffer[..found.len()].copy_from_slice(&found);
        for (position, bytes) in run {
            let at = (position - from) as usize;
            buffer[at..at + bytes.len()].copy_from_slice(bytes);
        }
        // Most of a journal was written back long ago, and a write to a cloned block needs space.
        let blocks = found.chunks(BLOCK_BYTES).zip(buffer.chunks(BLOCK_BYTES));
        let same = blocks.take_while(|(old, new)| is_tight && old == new).count() * BLOCK_BYTES;
        if same < buffer.len() {
            let changed = IoBuffer::padded(&buffer[same..]).into();
            drop((found, buffer));
            file.write_at(changed, from + same as u64).await?;
        }
        written += end - start;
    }
    file.flush().await?;
    file.close().await?;
    Ok(written)
}
