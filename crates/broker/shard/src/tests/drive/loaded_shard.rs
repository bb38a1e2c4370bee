//! A shard whose logs are only counts of bytes, with the real planner in front of a model of a drive.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use config::JournalBounds;
use futures_util::future::{join, join_all};
use model::{Monotonic, PartitionId, ShardId};
use runtime::local::Notify;
use storage::disk::BLOCK_BYTES;
use storage::drive::{DriveHandle, OPERATION_BYTES, PIECE_BYTES, Work};
use storage::log::Unwritten;

use super::machine::ModelDrive;
use crate::log_dir::{Dirty, FlushCycles, Lane, Planner, Route};
use crate::tests::rig::id;

/// The log whose waits are measured.
pub(super) const QUIET: i32 = 0;

pub(super) struct LoadedShard {
    drive: Rc<ModelDrive>,
    scheduler: DriveHandle,
    cycles: FlushCycles,
    planner: RefCell<Planner>,
    logs: RefCell<Vec<Log>>,
    flood_waits: Notify,
    journal_file_bytes: usize,
    journalled_bytes: Cell<usize>,
    /// What all shards have been offered, and have not stored yet.
    backlog_bytes: Rc<Cell<usize>>,
}

#[derive(Default)]
struct Log {
    batches: Batches,
    is_dirty: bool,
    /// The bytes that only the journal has, and the number of the journal's file with the oldest of them.
    owed: Option<(usize, usize)>,
}

impl Log {
    fn owed_bytes(&self) -> usize {
        self.owed.map_or(0, |(bytes, _)| bytes)
    }
}

/// When each batch has arrived, and its size.
type Batches = VecDeque<(Monotonic, usize)>;

fn bytes_of(batches: &Batches) -> usize {
    batches.iter().map(|(_, bytes)| bytes).sum()
}

/// What a cycle or a group makes durable.
#[derive(Default)]
struct Writes {
    entry_bytes: usize,
    file_bytes: Vec<usize>,
    batches: Vec<(PartitionId, Batches)>,
}

impl Writes {
    fn add_file(&mut self, id: PartitionId, log: &mut Log, batches: Batches) -> usize {
        // The last block of the previous write is written again.
        let bytes = bytes_of(&batches) + log.owed.take().map_or(0, |(bytes, _)| bytes) + BLOCK_BYTES;
        self.file_bytes.push(bytes);
        self.batches.push((id, batches));
        bytes
    }

    fn bytes(&self) -> usize {
        self.entry_bytes + self.file_bytes.iter().sum::<usize>()
    }
}

impl LoadedShard {
    pub(super) fn start(
        drive: &Rc<ModelDrive>,
        shards: usize,
        logs: usize,
        backlog_bytes: &Rc<Cell<usize>>,
    ) -> Rc<Self> {
        let clock = drive.rt.clone();
        let scheduler = DriveHandle::new(drive.shared.clone(), ShardId(0), move || clock.now());
        let mut planner = Planner::new(JournalBounds::default(), None);
        let commit_time = drive.model.get().latency + drive.model.get().busy_time(BLOCK_BYTES);
        planner.commits.writes.on_ended(drive.rt.now(), commit_time);
        planner.commits.flushes.on_ended(drive.rt.now(), commit_time);
        let shard = Rc::new(LoadedShard {
            drive: drive.clone(),
            cycles: FlushCycles::new(drive.rt.clone(), scheduler.clone()),
            scheduler,
            planner: RefCell::new(planner),
            logs: RefCell::new((0..logs).map(|_| Log::default()).collect()),
            flood_waits: Notify::default(),
            journal_file_bytes: JournalBounds::file_bytes_for(shards) as usize,
            journalled_bytes: Cell::new(0),
            backlog_bytes: backlog_bytes.clone(),
        });
        drive.rt.spawn(shard.clone().run_cycles());
        drive.rt.spawn(shard.clone().run_flood());
        shard
    }

    pub(super) fn append(&self, number: i32, bytes: usize) {
        let log = &mut self.logs.borrow_mut()[number as usize];
        log.batches.push_back((self.drive.rt.now(), bytes));
        self.backlog_bytes.update(|sum| sum + bytes);
        self.mark_dirty(id(number), log);
    }

    fn mark_dirty(&self, id: PartitionId, log: &mut Log) {
        if !log.batches.is_empty() && !std::mem::replace(&mut log.is_dirty, true) {
            self.cycles.add_dirty(id);
        }
    }

    fn journal_file(&self) -> usize {
        self.journalled_bytes.get() / self.journal_file_bytes
    }

    fn unwritten(&self, id: PartitionId) -> Unwritten {
        let Some((bytes, file)) = self.logs.borrow()[id.partition as usize].owed else { return Unwritten::default() };
        let is_awaited = file < self.journal_file();
        Unwritten { bytes, newest_entry: Some(0), is_awaited, is_pressing: false, can_write: true }
    }

    async fn run_cycles(self: Rc<Self>) {
        loop {
            self.cycles.until_next_may_begin().await;
            let writes = self.plan_cycle();
            self.begin_write_backs(writes.batches.iter().map(|(id, _)| *id));
            if writes.batches.is_empty() {
                self.cycles.until_woken().await;
                continue;
            }
            self.cycles.begin();
            if !writes.file_bytes.is_empty() {
                self.cycles.drain();
            }
            let shard = self.clone();
            self.drive.rt.spawn(async move {
                let (begun, bytes) = (shard.drive.rt.now(), writes.bytes());
                let write_time = shard.make_durable(writes).await;
                let now = shard.drive.rt.now();
                shard.scheduler.on_cycle_written(now, write_time, bytes);
                shard.scheduler.on_durable(now, now.since(begun), bytes);
                shard.cycles.end(0);
            });
        }
    }

    fn plan_cycle(&self) -> Writes {
        let (now, logs, planner) = (self.drive.rt.now(), &mut *self.logs.borrow_mut(), &mut *self.planner.borrow_mut());
        let describe = |id: PartitionId| {
            let batches = &logs[id.partition as usize].batches;
            Dirty {
                id,
                bytes: bytes_of(batches),
                journal_only_bytes: logs[id.partition as usize].owed_bytes(),
                can_use_journal: true,
                last_batch_bytes: batches.back().map_or(0, |(_, bytes)| *bytes),
                overwrites: false,
                has_directory: true,
                is_committed: false,
            }
        };
        let dirty = Vec::from_iter(self.cycles.take_dirty().into_iter().map(describe));
        let oldest_file = logs.iter().filter_map(|log| log.owed).map(|(_, file)| file).min();
        let files_behind = oldest_file.map_or(0, |file| self.journal_file() - file);
        let routes = planner.cycle(now, &dirty, self.scheduler.room(now), files_behind < 2);
        let mut writes = Writes::default();
        for (Dirty { id, bytes, .. }, route) in dirty.into_iter().zip(routes) {
            let log = &mut logs[id.partition as usize];
            log.is_dirty = !matches!(route, Route::Journal | Route::File);
            match route {
                Route::Journal => {
                    log.owed.get_or_insert((0, self.journal_file())).0 += bytes;
                    planner.write_backs.on_owed(id);
                    writes.entry_bytes += bytes;
                    writes.batches.push((id, std::mem::take(&mut log.batches)));
                }
                Route::File => {
                    let batches = std::mem::take(&mut log.batches);
                    writes.add_file(id, log, batches);
                }
                Route::NextCycle => self.cycles.add_dirty(id),
                Route::Turn(_) => self.flood_waits.notify(),
                Route::Deferred => unreachable!("all logs have directories"),
            }
        }
        writes.entry_bytes = writes.entry_bytes.next_multiple_of(BLOCK_BYTES);
        self.journalled_bytes.update(|sum| sum + writes.entry_bytes);
        let is_nearly_full = 4 * (self.journalled_bytes.get() % self.journal_file_bytes) > 3 * self.journal_file_bytes;
        planner.write_backs.on_entry(writes.entry_bytes, is_nearly_full && files_behind > 0);
        writes
    }

    fn begin_write_backs(self: &Rc<Self>, grown: impl Iterator<Item = PartitionId>) {
        let (now, write_backs) = (self.drive.rt.now(), &mut self.planner.borrow_mut().write_backs);
        let ids = write_backs.group(self.scheduler.room(now), grown, true, |id| self.unwritten(id));
        if ids.is_empty() {
            return;
        }
        write_backs.in_flight_since = Some(now);
        let mut writes = Writes::default();
        for id in ids {
            writes.add_file(id, &mut self.logs.borrow_mut()[id.partition as usize], Batches::new());
        }
        let claim = self.scheduler.claim(Work::WriteBack, writes.bytes() + OPERATION_BYTES * writes.file_bytes.len());
        let shard = self.clone();
        self.drive.rt.spawn(async move {
            let sizes = Vec::from_iter(writes.batches.iter().map(|(id, _)| *id).zip(writes.file_bytes.clone()));
            claim.run(shard.make_durable(writes)).await;
            sizes.into_iter().for_each(|(id, bytes)| shard.planner.borrow_mut().on_written_back(id, bytes));
            shard.planner.borrow_mut().write_backs.on_written();
            shard.cycles.wake();
        });
    }

    fn next_group_bytes(&self) -> usize {
        let logs = self.logs.borrow();
        let cost = |log: &Log| (bytes_of(&log.batches) + log.owed_bytes()).max(OPERATION_BYTES);
        self.planner.borrow_mut().turns(Lane::Flood).waiting().map(|id| cost(&logs[id.partition as usize])).sum()
    }

    async fn run_flood(self: Rc<Self>) {
        let mut needed_bytes = 0;
        loop {
            while !self.planner.borrow().has_turns() {
                self.flood_waits.notified().await;
            }
            let claim = self.scheduler.claim(Work::Flood, self.next_group_bytes().max(needed_bytes));
            let admitted_bytes = claim.admitted_bytes().await;
            needed_bytes = self.next_group_bytes();
            let writes = self.plan_group(admitted_bytes);
            let (begun, bytes) = (self.drive.rt.now(), writes.bytes());
            let ids = Vec::from_iter(writes.batches.iter().map(|(id, _)| *id));
            self.planner.borrow_mut().turns(Lane::Flood).in_flight_since = Some(begun);
            claim.run(self.make_durable(writes)).await;
            self.planner.borrow_mut().turns(Lane::Flood).in_flight_since = None;
            for id in ids {
                let log = &mut self.logs.borrow_mut()[id.partition as usize];
                log.is_dirty = false;
                self.mark_dirty(id, log);
            }
            self.scheduler.on_durable(self.drive.rt.now(), self.drive.rt.now().since(begun), bytes);
            if let Some(bytes) = self.scheduler.take_due_probe_bytes() {
                let write = async |range: Range<usize>| {
                    self.drive.transfer(range.len()).await;
                    Ok::<(), Infallible>(())
                };
                let Ok(()) = self.scheduler.probe(bytes, write).await;
            }
        }
    }

    fn plan_group(&self, admitted_bytes: usize) -> Writes {
        let (logs, planner) = (&mut *self.logs.borrow_mut(), &mut *self.planner.borrow_mut());
        let (mut writes, mut left_bytes) = (Writes::default(), admitted_bytes);
        while left_bytes >= OPERATION_BYTES
            && let Some(id) = planner.turns(Lane::Flood).pop()
        {
            let log = &mut logs[id.partition as usize];
            let count =
                (left_bytes.max(admitted_bytes / 2).max(PIECE_BYTES) / log.batches[0].1).clamp(1, log.batches.len());
            let batches = log.batches.drain(..count).collect();
            let bytes = writes.add_file(id, log, batches);
            left_bytes = left_bytes.saturating_sub(bytes.max(OPERATION_BYTES));
            planner.on_turn(Lane::Flood, id, bytes);
        }
        writes
    }

    /// Returns the time of the writes, without their commit.
    async fn make_durable(&self, writes: Writes) -> Duration {
        let (drive, begun) = (&self.drive, self.drive.rt.now());
        let entry = join_all((writes.entry_bytes > 0).then(|| drive.transfer(writes.entry_bytes)));
        join(entry, join_all(writes.file_bytes.iter().map(|bytes| drive.transfer(*bytes)))).await;
        let write_time = drive.rt.now().since(begun);
        if !writes.file_bytes.is_empty() {
            drive.transfer(BLOCK_BYTES / 2).await;
        }
        let measured = &mut *drive.measured.borrow_mut();
        for (id, batches) in writes.batches.iter().filter(|(_, batches)| !batches.is_empty()) {
            self.backlog_bytes.update(|sum| sum - bytes_of(batches));
            measured.cycle_bytes += bytes_of(batches);
            let waits = batches.iter().map(|(at, _)| drive.rt.now().since(*at));
            match id.partition {
                QUIET => measured.waits.extend(waits),
                _ => measured.longest_flood_wait = waits.fold(measured.longest_flood_wait, Duration::max),
            }
        }
        write_time
    }
}
