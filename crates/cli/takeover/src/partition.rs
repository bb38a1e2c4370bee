//! Copies one partition, a step at a time.
//!
//! The caller asks for the [`Step`], sends its request, and passes the response to the method that the step names.
//! After a failure it calls [`PartitionCopy::doubt_source`] or [`PartitionCopy::doubt_copy`].
//!
//! *Invariants*: the copy's log end is the only progress, so any number of copiers may run or be killed. Nothing is
//! imported until the source is known to have the copy's last batch. The copy never has a hole: if the source has
//! deleted records that the copy lacks, the copy is emptied before it skips them.
//! Only two answers prove that the source lacks an offset: a later log start, and a later batch. An empty one never does.

use std::ops::Range;

use model::injected::CopierFaults;
use records::batch::{BatchError, BatchHeader, ImportedError, check_imported};

use crate::batches::{imported_id, is_foreign_control, is_same_append, is_thinned, whole, write_as};
use crate::topic::CaughtUp;

/// The most offsets that one import skips. A broker writes a batch for each 2^31 of them.
const SKIP_MAX: i64 = 1 << 35;
/// After empty answers for so long, the operator is told.
const SILENCE_MS_MAX: i64 = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// List the copy's first offset and high watermark: [`PartitionCopy::on_located`].
    Locate,
    /// List the source's first offset and high watermark: [`PartitionCopy::on_bounds`].
    Bound,
    /// Delete the copy's records before this offset: [`PartitionCopy::on_trimmed`].
    Trim(i64),
    /// Fetch from the copy at this offset: [`PartitionCopy::on_recalled`].
    Recall(i64),
    /// Fetch from the source at this offset, with read_uncommitted: [`PartitionCopy::on_fetched`].
    Fetch(i64),
}

/// The source's answer to a [`Step::Fetch`].
#[derive(Clone, Debug)]
pub struct Fetched<'a> {
    /// From the log start to the high watermark.
    pub offsets: Range<i64>,
    pub batches: &'a [u8],
    /// Neither a quota nor other partitions' records have taken room in the response.
    pub had_room: bool,
    /// The leader has named a follower to read from, instead of sending records (KIP-392).
    pub is_redirected: bool,
    /// When the request was sent, and when the response came.
    pub during_ms: Range<i64>,
}

/// What to send to the copy's leader. Its success goes to [`PartitionCopy::on_imported`].
#[derive(Debug, PartialEq, Eq)]
pub struct Import {
    pub offsets: Range<i64>,
    pub batches: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stop {
    #[error("the copy has other records than Kafka at offset {0}: Kafka has lost records that were copied already")]
    Diverged(i64),
    #[error(
        "Kafka has compacted offset {0} while the copy was behind for longer than delete.retention.ms, so the copy \
         may lack deletions of keys or ends of transactions; raise that config in Kafka"
    )]
    Stale(i64),
    #[error(
        "offset {0} has the message format of Kafka 0.10 or earlier. Wait until Kafka has deleted all such records, \
         which compaction may never do, or move the topic with MirrorMaker"
    )]
    OldFormat(i64),
    #[error("Kafka's batch at offset {0} is damaged ({1}); the copy can go on with a leader that has it intact")]
    Damaged(i64, BatchError),
    #[error("Chronik cannot store Kafka's batch at offset {0} ({1}); the copy can go on when Kafka has deleted it")]
    Unfit(i64, ImportedError),
    #[error(
        "Kafka sends nothing from offset {0} on, although its log ends later. If the topic is tiered, check Kafka's \
         store, or raise --timeout. If compaction has removed the last records, write one more to this partition in \
         Kafka, such as a tombstone for an unused key"
    )]
    Silent(i64),
}

impl Stop {
    /// Whether the copy is wrong. Otherwise it is only incomplete.
    pub fn is_final(&self) -> bool {
        matches!(self, Stop::Diverged(_) | Stop::Stale(_))
    }

    /// What would stop a copy within these batches of the source.
    pub fn within(batches: &[u8]) -> Option<Stop> {
        to_copy(batches).find_map(Result::err)
    }

    fn at((offset, error): (i64, BatchError)) -> Stop {
        match error {
            BatchError::Magic(0 | 1) => Stop::OldFormat(offset),
            error => Stop::Damaged(offset, error),
        }
    }
}

/// The batches of a response, with the bytes of those that the copy gets. A batch that has neither records for
/// consumers nor a marker becomes a gap: its producer will never write to the copy.
fn to_copy(batches: &[u8]) -> impl Iterator<Item = Result<(BatchHeader, Option<&[u8]>), Stop>> {
    whole(batches).map(|batch| {
        let (header, bytes) = batch.map_err(Stop::at)?;
        let is_wanted = header.record_count > 0 && !is_foreign_control(&header, bytes);
        // The broker has further rules only for these batches, and the check costs a second checksum.
        if is_wanted && (header.is_transactional() || header.is_control()) {
            check_imported(bytes, 0..i64::MAX, true).map_err(|error| Stop::Unfit(header.base_offset, error))?;
        }
        Ok((header, is_wanted.then_some(bytes)))
    })
}

/// The copy's last batch with records.
#[derive(Clone, Copy, Debug)]
enum Last {
    Unknown,
    None,
    Batch(BatchHeader),
}

#[derive(Clone, Debug)]
pub struct PartitionCopy {
    here: Range<i64>,
    is_located: bool,
    last: Last,
    /// What `last` will be when the current import has succeeded.
    last_sent: Last,
    /// The source's offsets; `None` while they are in doubt.
    source: Option<Range<i64>>,
    source_leader_epoch: i32,
    /// The source's current leader has `last`.
    is_anchored: bool,
    /// The source has been seen to end before the copy.
    was_shorter: bool,
    /// From the first to the last of the latest fetches, if they were below the high watermark and have brought nothing.
    silence_ms: Option<Range<i64>>,
    is_redirected: bool,
    /// The source's `delete.retention.ms`, if it compacts the topic.
    delete_retention_ms: Option<i64>,
    caught_up: CaughtUp,
    /// A high watermark of the source that the copy has yet to reach, and when it was asked for.
    goal: Option<(i64, i64)>,
    trims: bool,
    faults: CopierFaults,
}

impl PartitionCopy {
    pub fn new(caught_up: CaughtUp, delete_retention_ms: Option<i64>) -> PartitionCopy {
        PartitionCopy {
            here: 0..0,
            is_located: false,
            last: Last::Unknown,
            last_sent: Last::Unknown,
            source: None,
            source_leader_epoch: -1,
            is_anchored: false,
            was_shorter: false,
            silence_ms: None,
            is_redirected: false,
            delete_retention_ms,
            caught_up: caught_up.at_most(delete_retention_ms),
            goal: None,
            trims: true,
            faults: CopierFaults::default(),
        }
    }

    /// For a caller that only looks for a [`Stop`]: there is no [`Step::Trim`], and the caller drops each [`Import`].
    pub fn read_only(self) -> PartitionCopy {
        PartitionCopy { trims: false, ..self }
    }

    pub fn with_faults(self, faults: CopierFaults) -> PartitionCopy {
        PartitionCopy { faults, ..self }
    }

    pub fn step(&self) -> Step {
        let (true, Some(source)) = (self.is_located, &self.source) else {
            return if self.is_located { Step::Bound } else { Step::Locate };
        };
        let start = source.start.min(self.here.end);
        match self.last {
            _ if self.trims && start > self.here.start => Step::Trim(start),
            Last::Unknown if start.max(self.here.start) < self.here.end => Step::Recall(self.here.end - 1),
            _ if source.end < self.here.end => Step::Bound,
            _ => Step::Fetch(self.anchor(source).map_or(self.here.end.max(source.start), |it| it.last_offset())),
        }
    }

    /// How many offsets the copy lacks. `None` until both ends are known.
    pub fn lag(&self) -> Option<i64> {
        let source = self.source.as_ref().filter(|source| self.is_located && source.end >= self.here.end)?;
        Some(source.end - self.here.end.max(source.start))
    }

    /// Whether the copy was the same as the source at the last fetch.
    pub fn is_complete(&self) -> bool {
        self.is_anchored
            && self.source.as_ref().is_some_and(|it| self.step() == Step::Fetch(it.end) && it.end == self.here.end)
    }

    /// Whether the source has been found to have the copy's last batch.
    pub fn is_anchored(&self) -> bool {
        self.is_anchored
    }

    /// The source's end, if it lies before the copy's. The copy then waits, because the source's leader may be outdated.
    pub fn shorter_source(&self) -> Option<i64> {
        self.source.as_ref().map(|source| source.end).filter(|end| self.is_located && *end < self.here.end)
    }

    /// Whether a fetch must have a version that the leader cannot redirect.
    pub fn insists_on_leader(&self) -> bool {
        self.is_redirected
    }

    /// For how long the source has sent nothing although it has further offsets.
    pub fn silent_ms(&self) -> Option<i64> {
        self.silence_ms.as_ref().map(|it| it.end - it.start)
    }

    pub fn caught_up(&self) -> CaughtUp {
        self.caught_up
    }

    /// A fetch must name this epoch, so that it fails if there has been another leader since the last one.
    pub fn source_leader_epoch(&self) -> i32 {
        self.source_leader_epoch
    }

    /// Kafka does not flush, so a new leader may lack records that the last one has served.
    pub fn on_source_leader_epoch(&mut self, leader_epoch: i32) {
        if leader_epoch > self.source_leader_epoch {
            self.source_leader_epoch = leader_epoch;
            self.doubt_source();
        }
    }

    pub fn on_delete_retention(&mut self, delete_retention_ms: Option<i64>) {
        (self.delete_retention_ms, self.caught_up) = (delete_retention_ms, self.caught_up.at_most(delete_retention_ms));
    }

    /// After any failure of a request to the source, and after OFFSET_OUT_OF_RANGE.
    pub fn doubt_source(&mut self) {
        (self.source, self.is_anchored, self.silence_ms, self.is_redirected) = (None, false, None, false);
    }

    /// After any failure of a request to the copy. Also now and then: an unclean election can shorten an idle copy.
    pub fn doubt_copy(&mut self) {
        self.is_located = false;
    }

    pub fn on_located(&mut self, here: Range<i64>) {
        if here.end < self.here.end {
            // The copy has lost records, which may be of any age. So it counts as never having caught up.
            self.caught_up.at_ms = 0;
        }
        if here.end != self.here.end {
            (self.last, self.is_anchored, self.silence_ms) = (Last::Unknown, false, None);
        }
        (self.here, self.is_located) = (here, true);
    }

    /// Returns the offsets that the source has deleted before they were copied.
    pub fn on_bounds(&mut self, source: Range<i64>) -> Option<Range<i64>> {
        let missed = Some(self.here.end..source.start).filter(|missed| missed.start > 0 && !missed.is_empty());
        self.was_shorter |= source.end < self.here.end;
        self.source = Some(source);
        missed
    }

    pub fn on_trimmed(&mut self, start_offset: i64) {
        self.here.start = start_offset;
    }

    /// Takes the response to a `Step::Recall`. A response without a whole batch is ignored.
    pub fn on_recalled(&mut self, batches: &[u8]) {
        match whole(batches).next() {
            Some(Ok((header, _))) if header.end_offset() > self.here.end => self.doubt_copy(),
            Some(Ok((header, _))) if header.record_count > 0 => self.last = Last::Batch(header),
            Some(Ok(_)) => self.last = Last::None,
            Some(Err(_)) | None => {}
        }
    }

    pub fn on_fetched(&mut self, fetched: &Fetched<'_>) -> Result<Option<Import>, Stop> {
        let (Some(known), Step::Fetch(offset)) = (self.source.clone(), self.step()) else { return Ok(None) };
        let is_empty = whole(fetched.batches).next().is_none();
        let since_ms = self.silence_ms.as_ref().unwrap_or(&fetched.during_ms).start;
        self.silence_ms = (is_empty && offset < fetched.offsets.end).then_some(since_ms..fetched.during_ms.end);
        self.is_redirected |= fetched.is_redirected;
        // A new leader's high watermark may be lower for a while.
        self.source = Some(fetched.offsets.start..fetched.offsets.end.max(known.end));
        if fetched.had_room && self.silent_ms() >= Some(SILENCE_MS_MAX) {
            return Err(Stop::Silent(offset));
        }
        if !self.is_anchored {
            let anchor = self.anchor(&known);
            if anchor.is_some() && is_empty {
                return Ok(None);
            }
            self.check_anchor(anchor, fetched)?;
        }
        let (start, is_blank) = (fetched.offsets.start, self.here.is_empty());
        if start > self.here.end && !is_blank {
            return Ok(None);
        }
        if is_blank {
            self.catch_up(fetched.during_ms.start);
        }
        self.goal.get_or_insert((fetched.offsets.end, fetched.during_ms.start));
        let import = match is_empty {
            false => self.take_batches(fetched)?,
            // The source's first batch may begin before its log start, so only an empty source is skipped to its start.
            true if start == fetched.offsets.end => self.skip_to(start),
            true => self.skip_to(self.here.end),
        };
        self.check_goal();
        Ok(Some(import).filter(|import| !import.offsets.is_empty()))
    }

    pub fn on_imported(&mut self, end_offset: i64) {
        (self.here.end, self.last) = (end_offset, self.last_sent);
        self.check_goal();
    }

    /// The batch that the next fetch must find in the source.
    fn anchor(&self, source: &Range<i64>) -> Option<BatchHeader> {
        let Last::Batch(last) = self.last else { return None };
        Some(last).filter(|last| !self.is_anchored && last.last_offset() >= source.start)
    }

    fn check_anchor(&mut self, anchor: Option<BatchHeader>, fetched: &Fetched<'_>) -> Result<(), Stop> {
        let first = whole(fetched.batches).next().transpose().map_err(Stop::at)?;
        let is_same = match (anchor, first) {
            (Some(last), Some((header, bytes)))
                if header.base_offset < last.end_offset() && header.record_count > 0 =>
            {
                is_same_append(&last, &self.write(&header, bytes, &mut Vec::new()))
            }
            (Some(_), _) if self.delete_retention_ms.is_none() => false,
            // Compaction or retention has removed what could be compared.
            _ => !self.was_shorter || fetched.offsets.start >= self.here.end,
        };
        if !is_same && !self.faults.trust_source.is_on() {
            return Err(Stop::Diverged(self.here.end - 1));
        }
        (self.is_anchored, self.was_shorter) = (true, false);
        Ok(())
    }

    fn take_batches(&mut self, fetched: &Fetched<'_>) -> Result<Import, Stop> {
        let mut import = self.skip_to(self.here.end);
        import.batches.reserve(fetched.batches.len());
        for batch in to_copy(fetched.batches) {
            let (header, bytes) = match batch {
                Ok(batch) => batch,
                Err(stop) if import.offsets.is_empty() => return Err(stop),
                Err(_) => break,
            };
            let end = import.offsets.end;
            if header.end_offset() <= end {
                continue;
            }
            if header.base_offset > end.max(fetched.offsets.start) || is_thinned(&header) {
                self.check_fresh(fetched)?;
            }
            if header.base_offset - self.here.end > SKIP_MAX {
                return Ok(if import.offsets.is_empty() { self.skip_to(header.base_offset) } else { import });
            }
            if let Some(bytes) = bytes.filter(|_| !(header.is_control() && self.faults.drop_markers.is_on())) {
                if header.base_offset < end {
                    return Err(Stop::Diverged(end - 1));
                }
                self.last_sent = Last::Batch(self.write(&header, bytes, &mut import.batches));
            }
            import.offsets.end = header.end_offset();
        }
        Ok(import)
    }

    fn skip_to(&mut self, offset: i64) -> Import {
        self.last_sent = if let Last::Batch(_) = self.last { self.last } else { Last::None };
        let end = offset.clamp(self.here.end, self.here.end.saturating_add(SKIP_MAX));
        Import { offsets: self.here.end..end, batches: Vec::new() }
    }

    fn write(&self, header: &BatchHeader, bytes: &[u8], out: &mut Vec<u8>) -> BatchHeader {
        let id =
            if self.faults.keep_producer_ids.is_on() { header.producer_id } else { imported_id(header.producer_id) };
        write_as(id, header, bytes, out)
    }

    /// Called when the source has compacted offsets that the copy lacks. Fails if the copy is so far behind that they
    /// may have had a tombstone or marker for a copied record.
    fn check_fresh(&self, fetched: &Fetched<'_>) -> Result<(), Stop> {
        // The copy is stale even if the topic is no longer compacted.
        let is_late = self.caught_up.is_stale(fetched.during_ms.end);
        match is_late && !self.here.is_empty() && !self.faults.ignore_delete_retention.is_on() {
            true => Err(Stop::Stale(self.here.end)),
            false => Ok(()),
        }
    }

    fn check_goal(&mut self) {
        if let Some((_, asked_ms)) = self.goal.take_if(|(end, _)| *end <= self.here.end) {
            self.catch_up(asked_ms);
        }
    }

    fn catch_up(&mut self, at_ms: i64) {
        self.caught_up = CaughtUp::new(at_ms.max(self.caught_up.at_ms), self.delete_retention_ms);
    }
}

#[cfg(test)]
mod tests;
