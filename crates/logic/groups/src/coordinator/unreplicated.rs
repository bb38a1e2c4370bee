//! The changes of offsets that are appended but not replicated yet, so that reads can leave them out.
//!
//! A read normally waits until the group's records are replicated, and so sees the commits that were sent before it.
//! Once a write has failed to replicate, that may take until a broker returns. Until then reads do not wait, and
//! OffsetFetch returns the replicated offsets, which no failover can take back.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

use super::Groups;
use crate::offsets::{CommittedOffset, Offsets};

#[derive(Debug, Default)]
pub(super) struct Unreplicated {
    /// Oldest first.
    changes: VecDeque<Change>,
    high_watermark: i64,
    /// The log's end offset when a write last failed to replicate.
    stalled_end_offset: i64,
}

/// A record that has set or deleted an offset.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) record_offset: i64,
    pub(super) group_id: Arc<str>,
    pub(super) topic: Arc<str>,
    pub(super) partition: i32,
    pub(super) before: Option<CommittedOffset>,
}

impl Unreplicated {
    pub(super) fn push(&mut self, change: Change) {
        self.changes.push_back(change);
    }

    pub(super) fn on_stalled(&mut self, end_offset: i64) {
        self.stalled_end_offset = end_offset;
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.high_watermark < self.stalled_end_offset
    }
}

impl Groups {
    /// Must be called before each request, with the partition's high watermark.
    pub fn on_high_watermark(&mut self, high_watermark: i64) {
        let changes = &mut self.unreplicated.changes;
        changes.drain(..changes.partition_point(|change| change.record_offset < high_watermark));
        self.unreplicated.high_watermark = high_watermark;
    }

    /// The offsets of a group that a read returns.
    pub(super) fn readable_offsets(&self, group_id: &str) -> Cow<'_, Offsets> {
        let mut offsets = self.entries.get(group_id).map_or_else(Cow::default, |entry| Cow::Borrowed(&entry.offsets));
        if self.unreplicated.is_stalled() {
            for change in self.unreplicated.changes.iter().rev().filter(|change| *change.group_id == *group_id) {
                offsets.to_mut().set(change.topic.clone(), change.partition, change.before.clone());
            }
        }
        offsets
    }
}
