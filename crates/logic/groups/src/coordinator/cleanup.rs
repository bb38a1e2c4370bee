//! Deletes offsets that have expired (KIP-211) or whose topic was deleted, and groups that have neither members nor
//! offsets left.
//!
//! A pass scans all groups, in steps of bounded work. Each step writes at most one batch of tombstones. The next step
//! waits for the outcome of that write, so it always sees state that matches the log.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::{Entry, Groups, Stage};
use crate::classic::UnusedSince;
use crate::context::Purpose;
use crate::offsets::{CommittedOffset, Tombstones};
use crate::record::Key;
use crate::{Effects, Now, limits};

/// Deleted topics, and the end offset of the log when each was deleted. Offsets committed later belong to a new topic
/// with the same name.
type DeletedTopics = BTreeMap<Arc<str>, i64>;

/// When the next step is due, and the state of the current pass.
#[derive(Debug, Default)]
pub(super) struct Cleanup {
    next_expiry_at: u64,
    /// Topics that were deleted since the current pass began. The next pass handles them.
    deleted_topics: DeletedTopics,
    pass: Option<Pass>,
    resume_at: u64,
    is_writing: bool,
}

#[derive(Debug)]
struct Pass {
    /// The last group that this pass has handled.
    after: Option<Arc<str>>,
    /// Whether the pass also deletes expired offsets, and not only those of deleted topics.
    expires: bool,
    deleted_topics: DeletedTopics,
}

impl Cleanup {
    pub(super) fn new(now: Now, interval_ms: i64) -> Cleanup {
        Cleanup { next_expiry_at: now.monotonic_ms.saturating_add_signed(interval_ms.max(1)), ..Cleanup::default() }
    }

    pub(super) fn deadline(&self) -> u64 {
        let has_work = self.pass.is_some() || !self.deleted_topics.is_empty();
        match (self.is_writing, has_work) {
            (true, _) => u64::MAX,
            (false, true) => self.resume_at,
            (false, false) => self.next_expiry_at,
        }
    }

    /// Schedules the deletion of the topic's offsets whose records lie below `end_offset`.
    pub(super) fn on_topic_deleted(&mut self, topic: &Arc<str>, end_offset: i64) {
        self.deleted_topics.insert(topic.clone(), end_offset);
    }

    /// Whether the offset belongs to a deleted topic, and only waits for its tombstone.
    pub(super) fn is_of_deleted_topic(&self, topic: &str, committed: &CommittedOffset) -> bool {
        let of_pass = self.pass.as_ref().and_then(|pass| pass.deleted_topics.get(topic));
        self.deleted_topics.get(topic).or(of_pass).is_some_and(|end_offset| committed.record_offset < *end_offset)
    }

    /// Handles the outcome of a step's batch. If the batch was refused, the pass begins again after a pause.
    pub(super) fn on_outcome(&mut self, now: Now, was_appended: bool) {
        self.is_writing = false;
        self.resume_at = now.monotonic_ms;
        if !was_appended {
            self.resume_at = now.monotonic_ms.saturating_add_signed(limits::RETRY_MS);
            self.pass.iter_mut().for_each(|pass| pass.after = None);
        }
    }
}

impl Groups {
    /// Must be called when a topic was deleted: deletes the topic's offsets from all groups. Before
    /// [`Groups::on_loaded`] this has no effect; see [`Groups::forget_deleted_topics`].
    pub fn on_topic_deleted(&mut self, now: Now, topic: &str, effects: &mut Effects) {
        let Some(topic) = self.topic_names.get(topic).filter(|_| self.stage == Stage::Loaded) else { return };
        self.cleanup.on_topic_deleted(topic, self.end_offset);
        self.clean_up(now, effects);
    }

    /// Changes [`crate::Settings::offsets_retention_minutes`].
    pub fn retain_offsets_for(&mut self, minutes: i32) {
        self.settings.offsets_retention_minutes = minutes;
    }

    /// Runs the next cleanup step if one is due.
    pub(super) fn clean_up(&mut self, now: Now, effects: &mut Effects) {
        if self.cleanup.deadline() > now.monotonic_ms {
            return;
        }
        let mut pass = self.cleanup.pass.take().unwrap_or_else(|| self.begin_pass(now));
        let mut batch = Tombstones::default();
        let mut looked_at = 0;
        let begin = pass.after.as_ref().map_or(Bound::Unbounded, |after| Bound::Excluded(after.clone()));
        let mut groups = self.entries.range((begin, Bound::Unbounded));
        let is_done = loop {
            let Some((group_id, entry)) = groups.next() else { break true };
            let is_complete = self.clean_group(now, &pass, entry, &mut batch).is_some();
            looked_at += 1 + entry.offsets.len();
            if is_complete {
                pass.after = Some(group_id.clone());
            }
            if !is_complete || looked_at >= limits::OFFSETS_PER_CLEANUP {
                break false;
            }
        };
        // Other requests get their turn between two steps.
        self.cleanup.resume_at = now.monotonic_ms + 1;
        let records = batch.into_records();
        if !records.is_empty() {
            self.cleanup.is_writing = true;
            self.writes.start(records, Purpose::Cleanup, effects);
        }
        if !is_done || self.cleanup.is_writing {
            self.cleanup.pass = Some(pass);
        } else {
            self.keep_held_up(now, pass.deleted_topics);
            self.topic_names.trim();
        }
    }

    /// Leaves those deleted topics to a later pass whose offsets open transactions have kept, or may bring back.
    fn keep_held_up(&mut self, now: Now, deleted_topics: DeletedTopics) {
        for ((group_id, topic, partition), pending) in self.pending.iter() {
            let Some(end_offset) = deleted_topics.get(topic) else { continue };
            let committed = self.entries.get(group_id).and_then(|entry| entry.offsets.get(topic.clone(), *partition));
            if committed.into_iter().chain([pending]).any(|it| it.record_offset < *end_offset) {
                self.cleanup.deleted_topics.entry(topic.clone()).or_insert(*end_offset);
                self.cleanup.resume_at = now.monotonic_ms.saturating_add_signed(limits::RETRY_MS);
            }
        }
    }

    fn begin_pass(&mut self, now: Now) -> Pass {
        let expires = self.cleanup.next_expiry_at <= now.monotonic_ms;
        if expires {
            let interval_ms = self.settings.offsets_retention_check_interval_ms.max(1);
            self.cleanup.next_expiry_at = now.monotonic_ms.saturating_add_signed(interval_ms);
        }
        Pass { after: None, expires, deleted_topics: std::mem::take(&mut self.cleanup.deleted_topics) }
    }

    /// Adds the group's tombstones to `batch`. Returns `None` if they do not all fit.
    fn clean_group(&self, now: Now, pass: &Pass, entry: &Entry, batch: &mut Tombstones) -> Option<()> {
        let group_id = entry.group.id();
        let is_expired = self.expiry(now, pass, entry);
        let mut is_used = !entry.group.is_unused() || self.pending.has_group(group_id);
        for (topic, partition, committed) in entry.offsets.iter() {
            let deleted = pass.deleted_topics.get(topic);
            let is_due = deleted.is_some_and(|end| committed.record_offset < *end) || is_expired(topic, committed);
            // A tombstone would also delete the offset of an open transaction.
            if is_due && !self.pending.has(group_id, topic, partition) {
                batch.add(Key::Offset { group_id, topic, partition })?;
            } else {
                is_used = true;
            }
        }
        if pass.expires && !is_used { entry.group.delete(batch) } else { Some(()) }
    }

    /// Returns a function that tells whether an offset of the group has expired.
    fn expiry<'a>(
        &self,
        now: Now,
        pass: &Pass,
        entry: &'a Entry,
    ) -> impl Fn(&Arc<str>, &CommittedOffset) -> bool + use<'a> {
        let retention_ms = i64::from(self.settings.offsets_retention_minutes) * 60_000;
        let unused_since = entry.group.unused_since().filter(|_| pass.expires);
        let is_old = move |committed: &CommittedOffset| match (unused_since, committed.expire_timestamp_ms()) {
            (None, _) => false,
            (Some(_), Some(expire_timestamp_ms)) => now.wall_ms >= expire_timestamp_ms,
            (Some(UnusedSince::Commit), None) => {
                now.wall_ms.saturating_sub(committed.commit_timestamp_ms) >= retention_ms
            }
            (Some(UnusedSince::CommitOr(timestamp_ms)), None) => {
                now.wall_ms.saturating_sub(timestamp_ms.max(committed.commit_timestamp_ms)) >= retention_ms
            }
            (Some(UnusedSince::Timestamp(timestamp_ms)), None) => {
                now.wall_ms.saturating_sub(timestamp_ms) >= retention_ms
            }
        };
        // Subscriptions are parsed only if the group has offsets that are old enough to expire.
        let has_old = entry.offsets.iter().any(|(_, _, committed)| is_old(committed));
        let subscriptions = has_old.then(|| entry.group.subscriptions());
        move |topic, committed| {
            is_old(committed) && subscriptions.as_ref().is_some_and(|subscriptions| !subscriptions.include(topic))
        }
    }
}
