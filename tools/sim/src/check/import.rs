//! How far a take-over has come, and the checkers that compare a copy with its source.
//!
//! `same-offsets`: each offset holds the source's record or a gap. The copy never starts after the source, has its
//! start and end at the promotion, and stops only for a cause. No import skips a record that the source still has.
//! `one-writer`: every other record lies above the source's end, and no import is considered after such a record.
//! `aborted-reads`, `deleted-keys`: the copy agrees with all markers and tombstones that the source has ever had.
//! *Not here*: missing records. Those of the source count as acknowledged once they are copied, so the checkers of
//! ordinary records guard them.
//!
//! A copy that has rightly stopped is never promoted. Its transactions may stay open, so its compaction and its
//! uploads need not end. If such a transaction hides the whole log from consumers, only the high watermark and the
//! disks are checked.

use std::cell::{Cell, RefCell};
use std::ops::Range;

use anyhow::{Result, bail, ensure};
use records::batch;
use takeover::partition::{Import, Stop};

use super::history::History;
use super::{Breach, Checker};
use crate::mix::ImportMix;
use crate::record::Record;
use crate::replicas::ReplicaLog;
use crate::source::{Batch, Kind, Source};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Copying,
    /// The source's producers have stopped.
    Finishing,
    /// The request for the promotion may have been sent.
    Promoting,
    Promoted,
    /// The copy is wrong, and is never promoted. Its transactions may stay open.
    Stopped,
}

pub(crate) struct TakeOver {
    pub mix: ImportMix,
    pub stage: Cell<Stage>,
    /// Each partition's source, and the offset below which its records count as acknowledged.
    partitions: Vec<(RefCell<Source>, Cell<i64>)>,
}

impl TakeOver {
    pub(crate) fn new(mix: ImportMix, partitions: i32) -> TakeOver {
        let partitions = (0..partitions).map(|_| (Source::at(mix.first_offset).into(), Cell::new(0))).collect();
        TakeOver { mix, stage: Cell::new(Stage::Copying), partitions }
    }

    pub(crate) fn source(&self, partition: i32) -> &RefCell<Source> {
        &self.partitions[partition.unsigned_abs() as usize].0
    }

    pub(crate) fn is_over(&self) -> bool {
        matches!(self.stage.get(), Stage::Promoted | Stage::Stopped)
    }

    pub(crate) fn may_be_promoted(&self) -> bool {
        matches!(self.stage.get(), Stage::Promoting | Stage::Promoted)
    }

    /// Whether the copy may rightly have a batch that the source has lost at this offset, or lack its replacement.
    fn is_in_doubt(&self, source: &Source, offset: i64) -> bool {
        !source.lost.is_empty() && (!self.may_be_promoted() || offset < source.offsets.start)
    }

    /// The copy's high watermark has reached `end`.
    pub(crate) fn on_copied(&self, partition: i32, end: i64, history: &mut History) -> Result<()> {
        let (source, told_end) = &self.partitions[partition.unsigned_abs() as usize];
        let source = &*source.borrow();
        let lost = source.lost.first().filter(|_| !self.may_be_promoted());
        let end = lost.map_or(end, |lost| end.min(lost.header.base_offset));
        let is_stable = |it: &&Batch| match it.kind {
            Kind::Open => false,
            Kind::Ended(_, marker) => marker < end,
            Kind::Plain | Kind::Marker => it.header.end_offset() <= end,
        };
        let has_kept_deleted_records =
            (1..source.offsets.start).contains(&told_end.get()) && history.deleted.asked_end() < source.offsets.start;
        if has_kept_deleted_records && may_have_deleted_open_batch(source, told_end.get()..end) {
            return Ok(());
        }
        let start = told_end.get().max(source.offsets.start);
        for batch in source.batches.iter().filter(|it| it.header.end_offset() > start).take_while(is_stable) {
            let is_new = |offset: &i64| batch.is_committed() && *offset >= start && batch.kept.contains(offset);
            for (offset, record) in batch.records.iter().filter(|(offset, _)| is_new(offset)) {
                history.on_acknowledged(*offset, std::slice::from_ref(record))?;
            }
            told_end.set(batch.header.end_offset());
        }
        Ok(())
    }

    /// A copier is about to send this import.
    pub(crate) fn check_skipped(&self, partition: i32, import: &Import) -> Result<()> {
        let source = &*self.source(partition).borrow();
        let sent = Vec::from_iter(batch::batches(&import.batches).flatten().map(|(header, _)| header.base_offset));
        let others =
            source.batches.iter().filter(|it| it.kind != Kind::Marker && !sent.contains(&it.header.base_offset));
        let mut skipped = others.flat_map(|it| it.kept.range(import.offsets.clone()));
        match skipped.find(|offset| **offset >= source.offsets.start && !self.is_in_doubt(source, **offset)) {
            Some(offset) => bail!("the import of {:?} skips the source's record at offset {offset}", import.offsets),
            None => Ok(()),
        }
    }

    /// `behind_ms`: how long ago the copier last had nothing to fetch.
    pub(crate) fn check_stop(&self, partition: i32, stop: &Stop, behind_ms: i64) -> Result<()> {
        let has_cause = match stop {
            Stop::Diverged(_) => !self.source(partition).borrow().lost.is_empty(),
            Stop::Stale(_) => self.mix.delete_retention_ms.is_some_and(|retention_ms| behind_ms >= retention_ms),
            Stop::OldFormat(_) | Stop::Damaged(..) | Stop::Unfit(..) | Stop::Silent(_) => false,
        };
        ensure!(has_cause, "the copy stops without a cause, {behind_ms} ms behind: {stop}");
        Ok(())
    }

    /// A leader has answered an import with its log end, and has not refused it as too late.
    pub(crate) fn check_considered(&self, partition: i32, log_end: i64) -> Result<()> {
        let end = self.source(partition).borrow().offsets.end;
        ensure!(
            !self.may_be_promoted() || log_end <= end,
            "imports are taken at {log_end}, but the copy ends at {end}"
        );
        Ok(())
    }

    /// Checks a record that is no marker. `is_admitted`: whether read_committed shows it; `None` if that is unknown.
    pub(crate) fn check_record(
        &self,
        (partition, subject): (i32, &str),
        (offset, record): (i64, &Record),
        is_admitted: Option<bool>,
    ) -> Result<(), Breach> {
        let source = &*self.source(partition).borrow();
        let breach = |checker: Checker, but: &str| {
            Err(checker.breach(format_args!("{subject}: offset {offset} holds {record}, but {but}")))
        };
        let is_here = |batch: &Batch| batch.records.iter().any(|it| it.0 == offset && it.1 == *record);
        let is_in_doubt = self.is_in_doubt(source, offset);
        match source.batch_at(offset).filter(|it| is_here(it)) {
            Some(batch) if !is_in_doubt && is_admitted == Some(!batch.is_committed()) => {
                breach(Checker::AbortedReads, &format!("read_committed disagrees with the source's {:?}", batch.kind))
            }
            Some(_) => Ok(()),
            None if is_in_doubt && source.lost.iter().any(is_here) => Ok(()),
            None => {
                let mut ever = source.batches.iter().chain(&source.lost).flat_map(|it| &it.records);
                // Tombstones have no names, so that of a producer may equal one of the source.
                let is_ordinary = self.may_be_promoted() && offset >= source.offsets.end;
                match is_ordinary && record.value.is_none() || !ever.any(|it| it.1 == *record) {
                    true if is_ordinary => Ok(()),
                    true => breach(Checker::OneWriter, "only imports may be there"),
                    false => breach(Checker::SameOffsets, "the source does not"),
                }
            }
        }
    }

    /// Checks a replica that may lead.
    pub(crate) fn check_replica(
        &self,
        (partition, replica): (i32, &str),
        history: &History,
        log: &ReplicaLog,
    ) -> Result<(), Breach> {
        let (source, deleted_end) = (&*self.source(partition).borrow(), history.deleted.possible_end());
        Checker::SameOffsets.of(replica, self.check_ends(source, deleted_end, log))?;
        for (offset, record) in log.records.range(deleted_end..) {
            let is_admitted = self.may_be_promoted().then(|| !log.transactions.is_aborted(*offset));
            self.check_record((partition, replica), (*offset, record), is_admitted)?;
        }
        if self.may_be_promoted() {
            Checker::DeletedKeys.of(replica, check_deletions(source, deleted_end, log))?;
        }
        Ok(())
    }

    fn check_ends(&self, source: &Source, deleted_end: i64, log: &ReplicaLog) -> Result<()> {
        let (start, end, offsets) = (deleted_end.max(log.start_offset), log.end_offset, &source.offsets);
        let is_right = if self.may_be_promoted() { end.max(start) >= offsets.end } else { start <= offsets.start };
        ensure!(is_right, "the copy is {:?} and has {start}..{end}, but the source has {offsets:?}", self.stage.get());
        Ok(())
    }
}

/// Whether the `copied` offsets may include a batch that the source has deleted since, but not its marker. That
/// transaction is still open in the copy, and hides all records that follow.
fn may_have_deleted_open_batch(source: &Source, copied: Range<i64>) -> bool {
    let start = source.offsets.start;
    let is_deleted = |it: &&Batch| it.header.end_offset() > copied.start && it.header.base_offset < start;
    source.batches.iter().filter(is_deleted).any(|it| match it.kind {
        Kind::Open => true,
        Kind::Ended(_, marker) => !(start..copied.end).contains(&marker),
        Kind::Plain | Kind::Marker => false,
    })
}

/// This includes the tombstones that the source has removed before any client saw them.
fn check_deletions(source: &Source, deleted_end: i64, log: &ReplicaLog) -> Result<()> {
    let committed = source.batches.iter().filter(|it| it.is_committed()).flat_map(|it| &it.records);
    for (offset, tombstone) in committed.filter(|(_, record)| record.value.is_none()) {
        let last = log.table.last_of(tombstone).filter(|last| (deleted_end..*offset).contains(last));
        if let Some(last) = last.filter(|last| log.records[last].value.is_some()) {
            bail!("the source had {tombstone} at offset {offset}, but the value at offset {last} is there");
        }
    }
    Ok(())
}
