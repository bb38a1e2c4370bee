//! Finds the commit markers that were among lost offsets, so that they can be written again. A replica that read the log
//! without them would give those transactions the outcomes of their producers' next ones, or keep them open.
//!
//! *Invariants*: a marker is never written into a transaction that is aborted or open. So one too many does no harm.
//! *Why* only in an open log: the files alone do not tell an open transaction from one whose marker is lost.
//!
//! A lost marker is not reliably written again in these cases. The broker does not guess the outcome, because the
//! lost batch may not have been a marker at all.
//!
//! * A commit marker is lost, and the log is not open.
//! * A commit marker is lost, and its transaction has no intact batch in the same segment or in the 1 GiB before it.
//! * An abort marker is lost, the log is not open, and the segment's `.txnindex` is unusable too.
//! * Several separate ranges with markers are lost.

use std::collections::BTreeSet;
use std::ops::Range;

use model::ProducerId;
use model::transaction::Outcome;

use super::STEP_BYTES;
use crate::index::{AbortEntry, AbortIndex};
use crate::log::Log;
use crate::log::compact::CompactError;
use crate::log::files::{LogFiles, StoredSegment};
use crate::log::walk::{Part, Walk};

/// How far the search goes before and after the damaged segment. It finds a transaction by its last batch.
const SEARCH_BYTES_MAX: u64 = 1 << 30;

/// What an open log knows of the transactions in one segment.
pub(in crate::log) struct Outcomes {
    offsets: Range<i64>,
    aborted: Vec<AbortEntry>,
    /// The producers with open transactions, and the first offsets of those.
    open: Vec<(ProducerId, i64)>,
    /// The segments to search, oldest first.
    segments: Vec<StoredSegment>,
}

impl Log {
    /// `None`: the segment with this index has no transactions, or their outcomes are lost.
    pub(super) fn outcomes(&self, index: usize) -> Option<Outcomes> {
        if self.segments[index].has_lost_aborts() {
            return None;
        }
        let offsets = self.segments[index].base_offset..self.segment_end_offset(index);
        self.producers.transactions_start().filter(|start_offset| *start_offset < offsets.end)?;
        let within_reach = |indexes: &mut dyn Iterator<Item = usize>| {
            let mut passed = 0;
            let near = indexes.take_while(|index| {
                let is_near = passed < SEARCH_BYTES_MAX;
                passed += self.segments[*index].bytes;
                is_near
            });
            near.count()
        };
        let before = within_reach(&mut (0..index).rev());
        let after = within_reach(&mut (index + 1..self.segments.len()));
        Some(Outcomes {
            aborted: self.aborts.entries().overlapping(offsets.clone()).copied().collect(),
            open: self.producers.open_since(),
            segments: self.files(index - before..index + 1 + after, Default::default()).segments,
            offsets,
        })
    }
}

impl Outcomes {
    /// `None`: these are the outcomes of another segment.
    pub(super) fn aborts_of(&self, segment: &StoredSegment) -> Option<AbortIndex> {
        let mut aborts = (segment.offsets.start == self.offsets.start).then(AbortIndex::default)?;
        self.aborted.iter().for_each(|entry| _ = aborts.insert(*entry));
        Some(aborts)
    }

    /// Whether the producer has a transaction that begins below `offset`, and is open or is aborted there or later.
    fn is_uncommitted(&self, id: ProducerId, offset: i64) -> bool {
        let spans =
            |it: &AbortEntry| it.producer_id == id && (it.first_offset + 1..=it.marker_offset).contains(&offset);
        self.aborted.iter().any(spans) || self.open.iter().any(|(open, first)| *open == id && *first < offset)
    }
}

/// The producers whose transactions began before the `lost` offsets, are committed, and have no commit marker after
/// them. Those that have aborted another transaction there come first, in the order of those markers.
pub(super) async fn find_lost(
    files: &LogFiles,
    lost: &Range<i64>,
    pace: &impl AsyncFn(usize) -> bool,
) -> Result<Vec<ProducerId>, CompactError> {
    let Some(known) = files.outcomes.as_ref().filter(|it| it.offsets.contains(&lost.start)) else {
        return Ok(Vec::new());
    };
    let mut unmarked = BTreeSet::new();
    let mut found = Vec::new();
    let mut bytes = 0;
    'search: for segment in known.segments.iter().filter(|it| it.has_transactions && !it.offsets.is_empty()) {
        let mut walk = Walk::begin(segment, &files.epochs, segment.offsets.start).await?;
        while let Some(part) = walk.next().await? {
            let Part::Batch(header) = part else { continue };
            let is_after = header.base_offset >= lost.start;
            if is_after && unmarked.is_empty() {
                break 'search;
            }
            if let Some(marker) = walk.marker(&header).await? {
                let was_unmarked = unmarked.remove(&marker.producer.id);
                found.extend(
                    (was_unmarked && is_after && marker.outcome == Outcome::Abort).then_some(marker.producer.id),
                );
            } else if header.is_transactional() && !header.is_control() && !is_after {
                unmarked.insert(header.producer_id);
            }
            bytes += header.batch_bytes;
            if bytes >= STEP_BYTES && !pace(std::mem::take(&mut bytes)).await {
                return Err(CompactError::Stopped);
            }
        }
    }
    found.extend(unmarked);
    found.retain(|id| !known.is_uncommitted(*id, lost.start));
    let next_abort = |id: &ProducerId| {
        let markers = known.aborted.iter().filter(|it| it.producer_id == *id).map(|it| it.marker_offset);
        markers.filter(|offset| lost.contains(offset)).min().unwrap_or(i64::MAX)
    };
    found.sort_by_key(|id| (next_abort(id), *id));
    Ok(found)
}
