//! Deletes offsets that have expired (KIP-211), and groups that have neither members nor offsets left. Finds `strays`.
//!
//! A pass scans all groups, in steps of bounded work. Each step writes at most one batch of tombstones. The next step
//! waits for the outcome of that write, so it always sees state that matches the log.

use std::ops::Bound;
use std::sync::Arc;

use super::{Entry, Groups, Stage};
use crate::classic::UnusedSince;
use crate::context::Purpose;
use crate::offsets::{CommittedOffset, Tombstones};
use crate::record::Key;
use crate::topics::is_parked;
use crate::{Effects, KnownTopic, Now, limits};

/// When the next step is due, and the state of the current pass.
#[derive(Debug, Default)]
pub(super) struct Cleanup {
    next_expiry_at: u64,
    /// Whether another pass must look for strays.
    is_pass_wanted: bool,
    pass: Option<Pass>,
    resume_at: u64,
    is_writing: bool,
}

#[derive(Debug)]
struct Pass {
    /// The last group that this pass has handled.
    after: Option<Arc<str>>,
    /// Whether the pass also deletes expired offsets.
    expires: bool,
    seeks_strays: bool,
    leaves_strays: bool,
    has_written: bool,
}

impl Cleanup {
    pub(super) fn new(now: Now, interval_ms: i64) -> Cleanup {
        Cleanup { next_expiry_at: now.monotonic_ms.saturating_add_signed(interval_ms.max(1)), ..Cleanup::default() }
    }

    pub(super) fn deadline(&self) -> u64 {
        let has_work = self.pass.is_some() || self.is_pass_wanted;
        match (self.is_writing, has_work) {
            (true, _) => u64::MAX,
            (false, true) => self.resume_at,
            (false, false) => self.next_expiry_at,
        }
    }

    pub(super) fn look_for_strays(&mut self) {
        self.is_pass_wanted = true;
    }

    pub(super) fn may_have_strays(&self) -> bool {
        self.is_pass_wanted || self.pass.as_ref().is_some_and(|pass| pass.seeks_strays)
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
    /// Must be called when a topic was hidden, undeleted, renamed or removed. `before` is what it was until then.
    pub fn on_topic_changed(&mut self, now: Now, before: &KnownTopic, effects: &mut Effects) {
        if self.stage == Stage::Loaded && self.topics.find(before.id).is_none() {
            self.shares.wake_groups_of(now, before.id.into());
        }
        let has_offsets = [&before.name, &before.parking()].iter().any(|name| self.topic_names.get(name).is_some());
        if has_offsets && self.stage == Stage::Loaded {
            self.cleanup.look_for_strays();
            self.clean_up(now, effects);
        }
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
            let is_complete = self.clean_group(now, &mut pass, entry, &mut batch).is_some();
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
            (self.cleanup.is_writing, pass.has_written) = (true, true);
            self.writes.start(records, Purpose::Cleanup, effects);
        }
        if !is_done || self.cleanup.is_writing {
            self.cleanup.pass = Some(pass);
        } else {
            self.end_pass(now, &pass);
        }
    }

    /// A stray may need another step, and an open transaction may hold one up or bring one.
    fn end_pass(&mut self, now: Now, pass: &Pass) {
        let mut pending = self.pending.iter().take_while(|_| pass.seeks_strays);
        if pass.leaves_strays || pending.any(|((_, topic, _), offset)| self.is_stray(topic, offset)) {
            self.cleanup.look_for_strays();
            if !pass.has_written {
                self.cleanup.resume_at = now.monotonic_ms.saturating_add_signed(limits::RETRY_MS);
            }
        }
        self.topic_names.trim();
    }

    fn begin_pass(&mut self, now: Now) -> Pass {
        let expires = self.cleanup.next_expiry_at <= now.monotonic_ms;
        if expires {
            let interval_ms = self.settings.offsets_retention_check_interval_ms.max(1);
            self.cleanup.next_expiry_at = now.monotonic_ms.saturating_add_signed(interval_ms);
        }
        let seeks_strays = std::mem::take(&mut self.cleanup.is_pass_wanted);
        Pass { after: None, expires, seeks_strays, leaves_strays: false, has_written: false }
    }

    /// Adds the group's tombstones to `batch`. Returns `None` if they do not all fit.
    fn clean_group(&self, now: Now, pass: &mut Pass, entry: &Entry, batch: &mut Tombstones) -> Option<()> {
        let group_id = entry.group.id();
        let is_expired = self.expiry(now, pass, entry);
        let strays = || entry.offsets.iter().filter(|(topic, _, committed)| self.is_stray(topic, committed));
        // A stray that has yet to be parked may replace one that is.
        let is_parking = pass.seeks_strays && strays().any(|(topic, ..)| !is_parked(topic));
        let mut is_used = !entry.group.is_unused() || self.pending.has_group(group_id);
        for (topic, partition, committed) in entry.offsets.iter() {
            if pass.seeks_strays && self.is_stray(topic, committed) {
                is_used = true;
                pass.leaves_strays |=
                    is_parking && is_parked(topic) || !self.move_stray(entry, (topic, partition, committed), batch)?;
            } else if is_expired(topic, committed) && !self.pending.has(group_id, topic, partition) {
                // With an open transaction, the tombstone would delete that one's offset too.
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
        let unused_since = entry.group.unused_since().filter(|_| pass.expires && !now.has_jumped);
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
            // No subscription includes a parked offset, which goes when its topic is purged.
            is_old(committed)
                && !is_parked(topic)
                && subscriptions.as_ref().is_some_and(|subscriptions| !subscriptions.include(topic))
        }
    }
}
