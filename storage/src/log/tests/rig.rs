//! Test fixture: drives a log on a simulated disk as a shard would, and tracks the batches that the log must hold.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use model::log::LogLimits;
use model::{LeaderEpoch, PartitionId, TopicId};
use records::batch::{self, BatchHeader};
use uuid::Uuid;

use crate::data_dir::home::Home;
use crate::disk::{Disk, SimDisk, SimDiskOptions, sim_block_on};
use crate::epoch_journal::EpochChange;
use crate::flush_cycle::{self, Barrier, CycleOutcome, Written};
use crate::journal::{self, ENTRY_BYTES_MAX, EntryPlan, Journal, Lease};
use crate::log::reuse::Reuse;
use crate::log::{
    AppendError, FlushPlan, JournalledEnd, KnownPoints, Log, LogBudgets, LogConfig, Now, OpenError, ReadCache,
    ReadError, RecoveryReport,
};
use crate::producers::ProducerVerdict;

/// A batch of `bytes` bytes in all, whose header is valid for `count` records. The records themselves cannot be
/// decoded.
pub(crate) fn batch(count: i32, bytes: usize, max_timestamp: i64, fill: u8) -> Vec<u8> {
    producer_batch(count, bytes, max_timestamp, fill, (-1, -1, -1))
}

/// As [`batch()`], from a producer (id, epoch, base sequence).
pub(crate) fn producer_batch(
    count: i32,
    bytes: usize,
    max_timestamp: i64,
    fill: u8,
    producer: (i64, i16, i32),
) -> Vec<u8> {
    assert!(bytes >= batch::HEADER_BYTES);
    let mut out = vec![fill; bytes];
    out[0..8].copy_from_slice(&77_i64.to_be_bytes());
    out[8..12].copy_from_slice(&((bytes - batch::LENGTH_PREFIX_BYTES) as i32).to_be_bytes());
    out[12..16].copy_from_slice(&(-1_i32).to_be_bytes());
    out[16] = 2;
    out[21..23].copy_from_slice(&0_i16.to_be_bytes());
    out[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    out[27..35].copy_from_slice(&max_timestamp.to_be_bytes());
    out[35..43].copy_from_slice(&max_timestamp.to_be_bytes());
    out[43..51].copy_from_slice(&producer.0.to_be_bytes());
    out[51..53].copy_from_slice(&producer.1.to_be_bytes());
    out[53..57].copy_from_slice(&producer.2.to_be_bytes());
    out[57..61].copy_from_slice(&count.to_be_bytes());
    let crc = crc32c::crc32c(&out[batch::CRC_START..]);
    out[17..21].copy_from_slice(&crc.to_be_bytes());
    out
}

/// A batch as it must be in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) base_offset: i64,
    pub(crate) end_offset: i64,
    pub(crate) bytes: Arc<[u8]>,
}

pub(crate) const ROOMY: LogLimits =
    LogLimits { open_files: 100, index_bytes: 1 << 30, abort_bytes: 1 << 30, tier_bytes: 0, tail_bytes: 0 };
pub(crate) const REUSE_MS: i64 = 60_000;
const PARTITION: PartitionId = PartitionId { topic_id: TopicId(Uuid::nil()), partition: 0 };

/// What a flush cycle writes for the log: to its own file, to the journal, or nothing.
#[derive(Default)]
pub(crate) struct FlushCycle {
    plan: Option<FlushPlan>,
    entry: Option<(EntryPlan, Journalled)>,
}

/// What the log must be given once its journal entry is durable.
pub(crate) type Journalled = (JournalledEnd, Lease);

pub(crate) type CycleDone = (CycleOutcome, Option<Journalled>);

impl FlushCycle {
    /// Does the log have anything to write?
    pub(crate) fn is_any(&self) -> bool {
        self.plan.is_some() || self.entry.is_some()
    }
    pub(crate) fn is_journalled(&self) -> bool {
        self.entry.is_some()
    }
    /// Writes without a flush.
    pub(crate) async fn write(self, barrier: Barrier) -> (Written, Option<Journalled>) {
        let (entry, journalled) = self.entry.unzip();
        (flush_cycle::write(&barrier, Vec::from_iter(self.plan), entry).await, journalled)
    }
    pub(crate) async fn execute(self, barrier: Barrier) -> CycleDone {
        let (written, journalled) = self.write(barrier.clone()).await;
        (written.flush(&barrier).await, journalled)
    }
}

/// A log, its disk, and the batches that were appended to it.
pub(crate) struct Rig {
    pub(crate) sim: SimDisk,
    pub(crate) disk: Disk,
    pub(crate) dir: PathBuf,
    pub(crate) config: LogConfig,
    pub(crate) budgets: Rc<LogBudgets>,
    pub(crate) barrier: Option<Barrier>,
    /// Created when it is first used.
    pub(crate) journal: Option<Journal>,
    /// Set if the log reuses segments.
    pub(crate) reuse: Option<Rc<Reuse>>,
    pub(crate) log: Option<Log>,
    pub(crate) known: KnownPoints,
    pub(crate) report: RecoveryReport,
    /// Everything that was appended and may still be there, in order.
    pub(crate) stored: Vec<Stored>,
    /// Records below this offset were acknowledged.
    pub(crate) acknowledged_end: i64,
    pub(crate) epoch: LeaderEpoch,
    /// Time on the monotonic clock.
    pub(crate) now_ms: i64,
    /// How far the wall clock is ahead of `now_ms`.
    pub(crate) wall_ahead_ms: i64,
    /// The limit on the next writes to the log's own file.
    pub(crate) write_bytes_max: usize,
}

impl Rig {
    pub(crate) fn new(seed: u64, config: LogConfig) -> Rig {
        Rig::on(SimDisk::new(seed, SimDiskOptions::default()), config)
    }
    pub(crate) fn on(sim: SimDisk, config: LogConfig) -> Rig {
        let disk = Disk::Sim(sim.clone());
        let dir = PathBuf::from("/data/topic-0");
        let mut rig = Rig {
            sim,
            disk,
            dir,
            config,
            budgets: Rc::new(LogBudgets::new(ROOMY)),
            barrier: None,
            journal: None,
            reuse: None,
            log: None,
            known: KnownPoints::default(),
            report: RecoveryReport::default(),
            stored: Vec::new(),
            acknowledged_end: 0,
            epoch: LeaderEpoch(0),
            now_ms: 1_000,
            wall_ahead_ms: 0,
            write_bytes_max: usize::MAX,
        };
        sim_block_on(&rig.sim, rig.disk.create_dir_all(&rig.dir)).expect("the disk works");
        rig.open().expect("an empty directory opens");
        rig
    }
    /// Opens the log again, with these budgets.
    pub(crate) fn within(mut self, budgets: impl Into<Rc<LogBudgets>>) -> Rig {
        self.budgets = budgets.into();
        self.try_open().expect("it opens");
        self
    }
    /// Moves the empty log to where a broker has its logs, and lets it reuse segments.
    pub(crate) fn reusing(mut self) -> Rig {
        self.dir = PathBuf::from("/data/partitions/topic-0");
        sim_block_on(&self.sim, self.disk.create_dir_all(&self.dir)).expect("the disk works");
        self.try_open().expect("it opens");
        self.allow_reuse();
        self
    }
    fn allow_reuse(&mut self) {
        let reuse = Reuse::new(&self.disk, Path::new("/data"), REUSE_MS, 0, self.sim.trace());
        reuse.is_allowed.set(true);
        self.log().reuse_segments(&reuse);
        self.reuse = Some(reuse);
    }

    pub(crate) fn log(&mut self) -> &mut Log {
        self.log.as_mut().expect("the log is open")
    }
    pub(crate) fn wall_ms(&self) -> i64 {
        self.now_ms + self.wall_ahead_ms
    }
    pub(crate) fn look_over(&mut self, high_watermark: i64) {
        let now = Now { monotonic_ms: self.now_ms, wall_ms: self.wall_ms() };
        self.log().look_over(now, high_watermark);
    }
    pub(crate) fn try_open(&mut self) -> Result<(), OpenError> {
        // As `DataDir::open` does.
        sim_block_on(&self.sim, self.disk.sync_file_system(Path::new("/data")))?;
        let cache = ReadCache::new(1 << 20);
        let home = match sim_block_on(&self.sim, self.disk.exists(&self.dir)) {
            Ok(false) => Home::missing(&self.dir, TopicId(Uuid::nil())),
            Ok(true) | Err(_) => Home::at(&self.dir),
        };
        let opening =
            Log::open(&self.disk, &cache, &self.budgets, home, self.config.clone(), self.known.clone(), self.wall_ms());
        let opened = sim_block_on(&self.sim, opening)?;
        (self.log, self.report) = (Some(opened.log), opened.report);
        if self.reuse.is_some() {
            self.allow_reuse();
        }
        Ok(())
    }
    pub(crate) fn open(&mut self) -> Result<(), OpenError> {
        if self.reuse.is_some() {
            // As `DataDir::open` does, before the marks are removed.
            sim_block_on(&self.sim, self.disk.sync_file_system(Path::new("/data")))?;
        }
        if !self.config.injected.skip_replay.is_on() {
            let homes = [(PARTITION, self.dir.clone())].into();
            let replayed = sim_block_on(
                &self.sim,
                journal::replay(&self.disk, Path::new("/data"), &homes, |_| self.known.durable().end_offset),
            );
            replayed.expect("the journal can be replayed");
        }
        self.try_open()?;
        let barrier = sim_block_on(&self.sim, Barrier::open(&self.disk, Path::new("/data")));
        self.barrier = Some(barrier.expect("the barrier opens"));
        Ok(())
    }
    /// Power loss and restart; then everything acknowledged must be there.
    pub(crate) fn crash(&mut self, seed: u64) {
        (self.log, self.barrier, self.journal) = (None, None, None);
        self.sim.crash(seed);
        self.open().expect("it recovers");
        self.after_restart();
    }
    /// kill -9 and restart.
    pub(crate) fn kill(&mut self, seed: u64) {
        (self.log, self.barrier, self.journal) = (None, None, None);
        self.sim.kill(seed);
        self.open().expect("it recovers");
        self.after_restart();
    }
    fn after_restart(&mut self) {
        let offsets = self.log().offsets();
        assert_eq!(offsets.flushed_end_offset, offsets.log_end_offset);
        assert!(offsets.log_end_offset >= self.acknowledged_end, "acknowledged records are gone");
        self.stored.retain(|stored| stored.end_offset <= offsets.log_end_offset);
        assert_eq!(self.stored.last().map_or(offsets.log_start_offset, |last| last.end_offset), offsets.log_end_offset);
        self.check();
    }

    pub(crate) fn append(&mut self, batch: &[u8]) -> Result<i64, AppendError> {
        let header = BatchHeader::parse(batch).expect("the rig's batches are valid");
        let (epoch, now_ms) = (self.epoch, self.wall_ms());
        if self.log().epochs().latest() != Some(epoch) {
            self.begin_epoch();
        }
        let appended = self.log().append(batch, &header, epoch, now_ms)?;
        let mut bytes = batch.to_vec();
        batch::assign(&mut bytes, appended.base_offset, epoch);
        let end_offset = appended.last_offset + 1;
        self.stored.push(Stored { base_offset: appended.base_offset, end_offset, bytes: bytes.into() });
        Ok(appended.base_offset)
    }
    /// A flush cycle; `None` if there is nothing to flush.
    pub(crate) fn flush(&mut self) -> Option<CycleOutcome> {
        let cycle = self.plan_cycle(false);
        let barrier = self.barrier.clone().expect("the log is open");
        let done = cycle.is_any().then(|| sim_block_on(&self.sim, cycle.execute(barrier)))?;
        Some(self.apply_cycle(done))
    }
    /// Plans a flush cycle: to the journal if `journalled` is true and the log allows it.
    pub(crate) fn plan_cycle(&mut self, journalled: bool) -> FlushCycle {
        let journalled = if journalled { self.plan_entry() } else { None };
        let now_ms = self.now_ms;
        match journalled {
            Some(entry) => FlushCycle { plan: None, entry: Some(entry) },
            None => {
                let bytes_max = self.write_bytes_max;
                FlushCycle { plan: self.log().flush_plan_within(bytes_max, now_ms), entry: None }
            }
        }
    }
    pub(crate) fn plan_write_back(&mut self) -> FlushCycle {
        let now_ms = self.now_ms;
        FlushCycle { plan: self.log().write_back_plan(now_ms), entry: None }
    }
    fn plan_entry(&mut self) -> Option<(EntryPlan, Journalled)> {
        let log = self.log.as_mut().expect("the log is open");
        let (disk, dir, bytes) = (&self.disk, Path::new("/data"), ENTRY_BYTES_MAX as u64 + (256 << 10));
        let make = || {
            sim_block_on(&self.sim, Journal::create(disk, &Default::default(), dir, 0, bytes, 7))
                .expect("there is space")
        };
        let journal = self.journal.get_or_insert_with(make);
        let mut entry = journal.begin()?;
        let share = log.journal(PARTITION, &mut entry, self.now_ms)?;
        let journalled = (share, entry.lease().clone());
        Some((journal.end(entry), journalled))
    }
    pub(crate) fn apply_cycle(&mut self, (mut outcome, journalled): CycleDone) -> CycleOutcome {
        if outcome.flush_error.is_some() {
            return outcome;
        }
        if let Some((share, lease)) = journalled {
            self.acknowledged_end = self.log().apply_journalled(share, outcome.entry.is_ok().then_some(&lease));
        }
        if let Some(Ok(flushed_end)) = outcome.logs.pop().map(|outcome| self.log().apply_flush(outcome)) {
            self.acknowledged_end = flushed_end;
        }
        outcome
    }
    /// Clears the journal, so that nothing in it is replayed.
    pub(crate) fn clear_journal(&mut self) {
        if let Some(journal) = self.journal.as_mut().filter(|_| !self.config.injected.replay_what_was_cut.is_on()) {
            sim_block_on(&self.sim, journal.clear()).expect("the disk works");
        }
    }
    /// Executes steps of maintenance until none is due.
    pub(crate) fn maintain(&mut self) {
        for _ in 0..100 {
            let now_ms = self.now_ms;
            let Some(plan) = self.log().maintenance_plan(now_ms) else { return };
            let done = sim_block_on(&self.sim, plan.execute());
            self.log().apply_maintenance(done).expect("the disk works");
        }
        panic!("maintenance never ends");
    }
    pub(crate) fn flush_all(&mut self) {
        while self.flush().is_some() {}
    }
    pub(crate) fn read(&mut self, from: i64, limit: i64, bytes_max: usize) -> Result<(Vec<u8>, i64), ReadError> {
        let plan = self.log().read_plan(from, limit, bytes_max, true)?;
        let done = sim_block_on(&self.sim, plan.execute())?;
        self.log().apply_read(&done);
        Ok((done.records.pieces().concat(), done.next_offset))
    }
    /// Reads the log from `from` to its end, piece by piece.
    pub(crate) fn read_all(&mut self, from: i64, bytes_max: usize) -> Result<Vec<u8>, ReadError> {
        let (mut all, mut at, end) = (Vec::new(), from, self.log().offsets().log_end_offset);
        while at < end {
            let (records, next) = self.read(at, end, bytes_max)?;
            assert!(next > at, "a read of {at} to {end} brings something");
            all.extend(records);
            at = next;
        }
        Ok(all)
    }
    /// Checks that the log holds exactly what was appended, in memory and on disk.
    pub(crate) fn check(&mut self) {
        let offsets = self.log().offsets();
        let mut expected: Vec<u8> = self.visible().flat_map(|stored| stored.bytes.iter().copied()).collect();
        batch::begin_gap_at(&mut expected, offsets.log_start_offset);
        let read = self.read_all(offsets.log_start_offset, 1 << 20).expect("the log can be read");
        assert!(read == expected, "{} bytes read, {} appended", read.len(), expected.len());
        assert_eq!(self.log().tail.bytes(), self.log().tail.recounted_bytes(), "the tail knows what it takes");
        self.check_producers();
        self.check_transactions();
    }
    pub(crate) fn visible(&mut self) -> impl Iterator<Item = &Stored> {
        let start = self.log().offsets().log_start_offset;
        self.stored.iter().filter(move |stored| stored.end_offset > start)
    }
    /// Stores what a checkpoint of the shard would have.
    pub(crate) fn checkpoint(&mut self) {
        let (recovery_point, offsets) = (self.log().recovery_point(), self.log().offsets());
        self.known.recovery_point = recovery_point;
        self.known.has_transactions = self.log().has_saved_transactions();
        self.known.high_watermark = self.acknowledged_end;
        self.known.log_start_offset = offsets.log_start_offset;
    }
    /// Begins the next leader epoch, durably.
    pub(crate) fn new_epoch(&mut self) {
        self.epoch = LeaderEpoch(self.epoch.0 + 1);
        self.begin_epoch();
    }
    fn begin_epoch(&mut self) {
        let (epoch, start_offset) = (self.epoch, self.log().offsets().log_end_offset);
        self.log().assign_epoch(epoch, start_offset);
        self.note_change(EpochChange::Begin { epoch, start_offset });
    }
    /// Remembers a change that the epoch journal would replay.
    pub(crate) fn note_change(&mut self, change: EpochChange) {
        let (EpochChange::Begin { start_offset: offset, .. } | EpochChange::Truncate { end_offset: offset }) = change;
        self.known.epoch_changes.retain(|earlier| match earlier {
            EpochChange::Begin { start_offset, .. } => *start_offset < offset,
            EpochChange::Truncate { .. } => true,
        });
        self.known.epoch_changes.push(change);
    }
    /// The sequence number that comes next for a producer.
    pub(crate) fn next_sequence(&self, producer: u8) -> i32 {
        let of_producer = |stored: &&Stored| {
            let header = BatchHeader::parse(&stored.bytes).expect("stored batches are valid");
            header.producer_id.0 == i64::from(producer)
        };
        let last = self.stored.iter().rfind(of_producer);
        last.map_or(0, |stored| {
            let header = BatchHeader::parse(&stored.bytes).expect("stored batches are valid");
            header.base_sequence + header.last_offset_delta + 1
        })
    }
    /// Checks that a read returns whole, unchanged batches, starts at the batch containing `from`, and respects the
    /// size limit.
    pub(crate) fn check_read(&mut self, from: i64, bytes_max: usize) {
        let end = self.log().offsets().log_end_offset;
        let (records, next) = self.read(from, end, bytes_max).expect("the log can be read");
        let expected = self.stored.iter().filter(|stored| stored.end_offset > from && stored.base_offset < next);
        let expected: Vec<u8> = expected.flat_map(|stored| stored.bytes.iter().copied()).collect();
        assert!(records == expected, "{from}: {} bytes read, {} expected", records.len(), expected.len());
        assert!(from == end || !records.is_empty(), "a batch is there at {from}, whatever its size");
    }
    /// Checks that a retry of each producer's last batch would be recognized as a duplicate.
    pub(crate) fn check_producers(&mut self) {
        let start = self.log().offsets().log_start_offset;
        for producer in 1..4_i64 {
            let mut headers = self.stored.iter().map(|stored| BatchHeader::parse(&stored.bytes).expect("valid"));
            let Some(last) = headers.rfind(|header| header.producer_id.0 == producer) else { continue };
            if last.base_offset < start {
                continue;
            }
            let verdict = self.log().producers().check(&last);
            let known = matches!(verdict, Ok(ProducerVerdict::Duplicate { base_offset, .. }) if base_offset == last.base_offset);
            assert!(known, "producer {producer} at {}: {verdict:?}", last.base_offset);
        }
    }
    pub(crate) fn disk_names(&self) -> Vec<String> {
        let entries = sim_block_on(&self.sim, self.disk.list(&self.dir)).expect("the directory is there");
        entries.into_iter().map(|entry| entry.name).collect()
    }
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }
}
