//! Reads the durable data of a partition and of the metadata log directly from a machine's disk, bypassing the broker.
//!
//! *Invariants*: only data that survives a power cut is read.
//! *Why* partitions are not read with the broker's own recovery: it could overlook or repair the errors that the checks
//! look for.

pub(crate) mod journal;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Result;
use bytes::Bytes;
use cluster::raft_log::record::{HeaderBytes, LogRecord, RecordHeader, change_of};
use cluster::raft_log::{Identity, open};
use metadata::change::Change;
use metadata::image::Image;
use model::PartitionId;
use records::batch::{BatchHeader, validate};
use storage::data_dir::places::{self, Places};
use storage::disk::{BLOCK_BYTES, Disk, SimDisk, SimDiskOptions, sim_block_on};
use storage::epoch_journal::{self, EpochChange, EpochChanges};
use storage::log::reuse;

use crate::check::keys::Table;
use crate::check::transactions::stored::Scan;
use crate::record::Record;
use crate::world::{DATA_DIRS, MachineId, World};
use journal::Journal;

/// The length of a record's header in the raft log.
const RAFT_HEADER_BYTES: usize = 32;
pub(crate) const METADATA_DIR: &str = "/data/metadata";

pub(crate) type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Which data directory holds each replica of a machine's broker.
pub(crate) fn places(disk: &SimDisk) -> Places {
    // The newest file may not be durable yet. It differs from the one before only in replicas that have no records.
    let file = disk.file_bytes(&Path::new(DATA_DIRS[0]).join(places::FILE_NAME));
    file.and_then(|bytes| Places::decode(&bytes)).unwrap_or_default()
}

/// The data directory of a replica.
pub(crate) fn data_dir_of(places: &Places, id: PartitionId) -> &Path {
    places.replicas.get(&id).map_or(Path::new(DATA_DIRS[0]), |directory| &places.paths[directory])
}

/// What a machine's disks have of its partitions outside their directories.
pub(crate) struct Journals {
    places: Places,
    /// By data directory.
    dirs: BTreeMap<&'static Path, (Journal, EpochChanges)>,
}

impl Journals {
    pub(crate) fn durable(disk: &SimDisk) -> Result<Journals> {
        let mut dirs = BTreeMap::new();
        for dir in DATA_DIRS.map(Path::new) {
            let (_, disk) = disk.at(dir);
            let copy = disk_with(&disk.durable_files_trimmed(&dir.join("epochs")));
            let replayed = sim_block_on(&copy, epoch_journal::replay(&Disk::Sim(copy.clone()), dir))?;
            dirs.insert(dir, (Journal::durable(&disk, dir), replayed.changes));
        }
        Ok(Journals { places: places(disk), dirs })
    }
}

/// A new disk with these files, for readers that need a disk.
fn disk_with(files: &Files) -> SimDisk {
    let disk = SimDisk::new(0, SimDiskOptions::default());
    files.iter().for_each(|(path, bytes)| disk.set_file_bytes(path, bytes));
    disk
}

fn is_zeros(block: &[u8]) -> bool {
    *block == [0; BLOCK_BYTES][..block.len()]
}

/// A partition's log, from its first segment up to the first batch that is missing or damaged.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaLog {
    /// The base offset of the first segment, and that of the last one.
    pub start_offset: i64,
    pub active_base_offset: i64,
    pub end_offset: i64,
    /// The batches below this offset are from the store, and `start_offset` is then that of the tier.
    pub local_start_offset: i64,
    pub segment_bases: Vec<i64>,
    pub batches: Vec<Batch>,
    /// Without markers.
    pub records: BTreeMap<i64, Record>,
    /// Without aborted records.
    pub table: Table,
    pub transactions: Scan,
    /// Whether anything but zeros follows the last batch in its file.
    pub has_remains: bool,
    /// Whether this is what a truncation has set aside. Nothing was deleted before its start.
    pub is_tail: bool,
    /// The leader epochs that `leader-epoch-checkpoint` or the epoch journals name.
    pub recorded_epochs: BTreeSet<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    pub end_offset: i64,
    pub leader_epoch: i32,
    pub bytes: Bytes,
}

impl ReplicaLog {
    /// Reads the partition `id`, whose directory is called `name`, as it would be without bit rot: the checker
    /// `repaired` looks at that.
    pub(crate) fn durable(
        world: &World,
        machine: MachineId,
        name: &str,
        id: PartitionId,
        journals: &Journals,
    ) -> Result<ReplicaLog> {
        let data_dir = data_dir_of(&journals.places, id);
        ReplicaLog::in_directory(world, machine, (data_dir, Path::new(name)), id, journals)
    }

    /// The logs in all directories of a machine whose names begin with `name`: those that are set aside do, too.
    pub(crate) fn all_durable(world: &World, machine: MachineId, name: &str, id: PartitionId) -> Vec<ReplicaLog> {
        let Ok(journals) = Journals::durable(world.disk(machine)) else { return Vec::new() };
        let mut logs = Vec::new();
        for data_dir in DATA_DIRS.map(Path::new) {
            let partitions = data_dir.join("partitions");
            let files = world.disk_at(machine, data_dir).durable_files_trimmed(&partitions);
            let dirs = files.keys().filter_map(|path| path.parent()?.strip_prefix(&partitions).ok());
            for dir in dirs.filter(|dir| dir.to_string_lossy().starts_with(name)).collect::<BTreeSet<_>>() {
                logs.extend(ReplicaLog::in_directory(world, machine, (data_dir, dir), id, &journals));
            }
        }
        logs
    }

    fn in_directory(
        world: &World,
        machine: MachineId,
        (data_dir, name): (&Path, &Path),
        id: PartitionId,
        journals: &Journals,
    ) -> Result<ReplicaLog> {
        let (dir, (batches, epochs)) = (data_dir.join("partitions").join(name), &journals.dirs[data_dir]);
        let (mut files, pieces) = (files_after_cuts(&world.disk(machine).at(&dir).1, &dir)?, batches.pieces_of(id));
        world.rots.iter().filter(|rot| rot.machine == machine).for_each(|rot| _ = rot.undo(&mut files));
        let recorded_epochs = recorded_epochs(files.get(&dir.join("leader-epoch-checkpoint")), epochs.get(&id));
        let is_tail = ["-divergent", "-overruled"].iter().any(|cause| name.to_string_lossy().ends_with(cause));
        let mut log = ReplicaLog { recorded_epochs, is_tail, ..ReplicaLog::default() };
        let mut segments = segments(files).into_iter().peekable();
        while let Some((base_offset, mut bytes)) = segments.next() {
            // The journal may still have pieces of a segment that compaction has replaced. Such a segment is complete.
            if !is_tail && segments.peek().is_none_or(|(next, _)| end_of(&bytes) != Some(*next)) {
                pieces.iter().filter(|piece| piece.segment == base_offset).for_each(|piece| piece.apply(&mut bytes));
            }
            if log.segment_bases.is_empty() {
                log.begin_at(base_offset);
            }
            log.active_base_offset = base_offset;
            log.segment_bases.push(base_offset);
            log.has_remains = !log.append(bytes.into())?.chunks(BLOCK_BYTES).all(is_zeros);
        }
        Ok(log.with_table())
    }

    pub(crate) fn begin_at(&mut self, offset: i64) {
        (self.start_offset, self.end_offset) = (offset, offset);
    }

    /// Adds the valid batches that continue the log, and returns the bytes after them.
    pub(crate) fn append(&mut self, mut bytes: Bytes) -> Result<Bytes> {
        while let Some(header) = whole_batch(&bytes).filter(|header| header.base_offset == self.end_offset) {
            self.add_batch(bytes.split_to(header.batch_bytes))?;
        }
        Ok(bytes)
    }

    pub(crate) fn add_batch(&mut self, bytes: Bytes) -> Result<()> {
        let header = BatchHeader::parse(&bytes)?;
        let records = Record::all_of(&header, bytes.clone())?;
        self.transactions.add(&header, &records);
        let batch = Batch { end_offset: header.end_offset(), leader_epoch: header.leader_epoch.0, bytes };
        self.add(if header.is_control() { Vec::new() } else { records }, batch);
        Ok(())
    }

    pub(crate) fn with_table(mut self) -> ReplicaLog {
        let unaborted = self.records.iter().filter(|(offset, _)| !self.transactions.is_aborted(**offset));
        unaborted.for_each(|(offset, record)| self.table.add(*offset, record));
        self
    }

    fn add(&mut self, records: Vec<(i64, Record)>, batch: Batch) {
        self.records.extend(records);
        self.end_offset = batch.end_offset;
        self.batches.push(batch);
    }

    /// The batches whose end offset is above `offset`.
    pub(crate) fn batches_after(&self, offset: i64) -> impl Iterator<Item = &Batch> {
        self.batches.iter().filter(move |batch| batch.end_offset > offset)
    }

    /// A log of these records (see [`Record::parse`]), each in a batch of its own.
    #[cfg(test)]
    pub(crate) fn of(records: &[&str]) -> ReplicaLog {
        let mut log = ReplicaLog::default();
        for (offset, text) in (0..).zip(records) {
            let batch = Batch { end_offset: offset + 1, leader_epoch: 0, bytes: Bytes::from((*text).to_owned()) };
            log.add(vec![(offset, Record::parse(text))], batch);
        }
        log.with_table()
    }
}

/// The durable files of a log, with only the proven part of each reused one. Fails if such a file has no durable mark.
fn files_after_cuts(disk: &SimDisk, dir: &Path) -> Result<Files> {
    let cut = |(path, bytes): (PathBuf, Vec<u8>)| {
        let Some((name, id)) = path.file_name().and_then(|name| reuse::split_name(name.to_str()?)) else {
            return Ok((path, bytes));
        };
        let tables = disk.durable_files(&reuse::tables_of(dir));
        Ok((dir.join(name), reuse::proven_part(&bytes, id, tables.values())?.to_vec()))
    };
    disk.durable_files(dir).into_iter().map(cut).collect()
}

fn recorded_epochs(checkpoint: Option<&Vec<u8>>, changes: Option<&Vec<EpochChange>>) -> BTreeSet<i32> {
    let text = checkpoint.map(|bytes| String::from_utf8_lossy(bytes)).unwrap_or_default();
    let written = text.lines().filter_map(|line| line.split_once(' ')?.0.parse().ok());
    let journalled = changes.into_iter().flatten().filter_map(|change| match change {
        EpochChange::Begin { epoch, .. } => Some(epoch.0),
        _ => None,
    });
    written.chain(journalled).collect()
}

/// The files of a partition's segments, by base offset.
fn segments(files: Files) -> BTreeMap<i64, Vec<u8>> {
    let (mut segments, mut replacements) = (BTreeMap::new(), Vec::new());
    for (path, bytes) in files {
        let Some((stem, extension)) = path.file_name().and_then(|name| name.to_str()?.split_once('.')) else {
            continue;
        };
        match extension {
            "log" => {
                // The batches of `prepared.log` count, too. While it becomes a segment, it may exist under both names.
                let first = BatchHeader::parse(&bytes).map(|first| first.base_offset);
                if let Some(base_offset) = first.ok().or_else(|| stem.parse().ok()) {
                    segments.entry(base_offset).or_insert(bytes);
                }
            }
            "replacement" => {
                let offsets = stem.split_once('-').and_then(|(base, end)| Some(base.parse().ok()?..end.parse().ok()?));
                replacements.extend(offsets.map(|offsets| (offsets, bytes)));
            }
            _ => {}
        }
    }
    for (offsets, bytes) in replacements {
        segments.retain(|base_offset, _| !offsets.contains(base_offset));
        segments.insert(offsets.start, bytes);
    }
    segments
}

/// The end offset of a segment's complete and valid batches.
fn end_of(mut segment: &[u8]) -> Option<i64> {
    let mut end_offset = None;
    while let Some(header) = whole_batch(segment) {
        (end_offset, segment) = (Some(header.end_offset()), &segment[header.batch_bytes..]);
    }
    end_offset
}

/// The header of the first batch, if the batch is complete and valid.
fn whole_batch(bytes: &[u8]) -> Option<BatchHeader> {
    validate(bytes.get(..BatchHeader::parse(bytes).ok()?.batch_bytes)?).ok()
}

/// An entry of the metadata log.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub term: u64,
    /// `None`: the empty entry with which a leader begins.
    pub change: Option<Change>,
}

impl Entry {
    /// `None`: the change does not fit `image`.
    pub(crate) fn applied_to(&self, image: &Image, index: u64) -> Option<Image> {
        match &self.change {
            Some(change) => image.apply(index, change).ok().map(|(after, _)| after),
            None => Some(image.skip(index)),
        }
    }
}

/// A machine's metadata, as far as its broker knows it.
pub(crate) struct Committed {
    /// The metadata as of the newest snapshot.
    pub image: Image,
    /// The entries after the snapshot that the broker knows to be committed, by index.
    pub entries: BTreeMap<u64, Entry>,
    /// The entries that follow `entries`. They may be committed too, or may be replaced later.
    pub tail: BTreeMap<u64, Entry>,
}

impl Committed {
    /// The metadata with which the broker would start. Its voters are those of the next election.
    pub(crate) fn image_at_start(&self) -> Option<Image> {
        self.entries.iter().try_fold(self.image.clone(), |image, (index, entry)| entry.applied_to(&image, *index))
    }
}

/// Whose metadata log a disk has.
pub(crate) fn identity(disk: &SimDisk) -> Option<Identity> {
    identity_in(&disk.durable_files_trimmed(Path::new(METADATA_DIR)))
}

fn identity_in(files: &Files) -> Option<Identity> {
    let log = files.get(&Path::new(METADATA_DIR).join("raft.log"))?;
    let HeaderBytes::Header(header) = RecordHeader::read(log) else { return None };
    let payload = log.get(RAFT_HEADER_BYTES..RAFT_HEADER_BYTES + header.payload_bytes)?;
    Some(LogRecord::read(payload).ok()?.start?.identity())
}

/// Reads a machine's metadata. None: its broker has not created the metadata log yet.
pub(crate) fn committed(disk: &SimDisk) -> Result<Option<Committed>> {
    let files = disk.durable_files_trimmed(Path::new(METADATA_DIR));
    let Some(identity) = identity_in(&files) else { return Ok(None) };
    // Opening the log may write to it, so this opens a copy.
    let copy = disk_with(&files);
    let opening = async { open::open(&Disk::Sim(copy.clone()), Path::new(METADATA_DIR), &identity, None).await };
    let opened = sim_block_on(&copy, opening)?;
    let commit = opened.tail.hard_state().commit;
    let above = opened.tail.entries_above(opened.image.version());
    let entries = above.into_iter().map(|entry| {
        let change = change_of(&entry).map_err(anyhow::Error::msg)?;
        Ok((entry.index, Entry { term: entry.term, change }))
    });
    let (entries, tail) = entries.collect::<Result<Vec<_>>>()?.into_iter().partition(|(index, _)| *index <= commit);
    Ok(Some(Committed { image: opened.image, entries, tail }))
}

/// Whether this is the file by which a broker tells a copy from its original directory.
pub(crate) fn is_origin_marker(path: &Path) -> bool {
    path.to_string_lossy().contains("/original-")
}
