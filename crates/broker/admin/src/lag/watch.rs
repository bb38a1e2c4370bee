//! Follows groups from round to round: when their records have arrived, which partitions are stalled, and the trend. Pure.
//!
//! *Invariants*: a partition is stalled only if its leader has found a waiting record. A new coordinator begins from
//! the times that are stored with the group. What is remembered belongs to a topic's id, never to its name.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use extensions::lag::{Ends, Facts, Lag, Next, Note, Total};
use groups::GroupState;
use model::PartitionId;
use model::share::Progress;

use super::arrivals::Arrivals;
use super::stall::{ConsumerActivity, StallClock, StallTimeout};
use crate::history::INTERVAL;

/// A group that works commits sooner than this, and so causes no searches.
const SEARCH_AFTER_MS: i64 = 70_000;
/// The same in a log with transactions, where most clients commit the offset of the last marker.
const SEARCH_MARKERS_AFTER_MS: i64 = 2_000;
/// For one round. Partitions with a member get this many, and so do the others.
const SEARCHES_MAX: usize = 32;
/// Five minutes.
const SAMPLES_MAX: usize = 150;
const SAMPLE_MS: i64 = INTERVAL.as_millis() as i64;
/// A trend compares the first and the last third of the samples. Each third should span a commit.
const TREND_SAMPLES_MIN: usize = 15;
const TREND_SAMPLES_MAX: usize = 90;

pub(crate) type Groups = BTreeMap<Arc<str>, Group>;
/// A partition, and the offset from which to search.
pub(crate) type Search = (PartitionId, i64);
/// Records and seconds; `None` if they were unknown.
pub(crate) type Sample = Option<(i64, i64)>;

#[derive(Default)]
pub(crate) struct Watch {
    pub(crate) groups: Groups,
    arrivals: BTreeMap<PartitionId, Arrivals>,
    now_ms: i64,
    sampled_ms: i64,
}

#[derive(Default)]
pub(crate) struct Group {
    pub(crate) state: GroupState,
    pub(crate) is_share: bool,
    pub(crate) members: usize,
    pub(super) empty_since_ms: Option<i64>,
    pub(super) stall_timeout: StallTimeout,
    /// The partitions that are assigned, have a commit, or are stalled, in the order of [`Row::name`].
    pub(crate) rows: Vec<Row>,
    /// Those that a member has left before their first commit. They count for no lag, but may yet prove stalled.
    pub(super) left: Vec<Row>,
    /// The budget has no room for its rows.
    pub(super) is_skipped: bool,
    /// The newest first.
    pub(crate) history: VecDeque<Sample>,
}

pub(crate) struct Row {
    pub(crate) id: PartitionId,
    pub(crate) topic: Arc<str>,
    pub(crate) member: Option<Arc<str>>,
    /// In a share group, several members hold a partition.
    pub(crate) members: usize,
    pub(crate) commit_ms: Option<i64>,
    /// When the committed offset last changed.
    pub(super) offset_changed_ms: Option<i64>,
    progress: Option<Arc<Progress>>,
    pub(crate) facts: Facts,
    activity: ConsumerActivity,
    standstill: Standstill,
}

/// What has been seen since [`Row::finished`] last changed.
#[derive(Clone, Copy, Default)]
struct Standstill {
    since_ms: i64,
    first_end: Option<i64>,
    /// The time for which a consumer has been present without progress. `None` until a consumer has something to do.
    stall_clock: Option<StallClock>,
    /// Whether `stall_clock` is only an estimate, which must be corrected once the arrival of the waiting record is
    /// known.
    is_clock_estimated: bool,
    /// Outlasts a move, so that rows take turns.
    searched_ms: i64,
}

impl Watch {
    /// Returns the searches that this round should make.
    pub(super) fn on_round(
        &mut self,
        mut groups: Groups,
        ends: &BTreeMap<PartitionId, Ends>,
        now_ms: i64,
    ) -> BTreeSet<Search> {
        let mut earlier = std::mem::take(&mut self.arrivals);
        for (id, group) in &mut groups {
            let mut before = self.groups.remove(id).unwrap_or_default();
            before.rows.append(&mut before.left);
            before.rows.sort_by(|one, other| one.name().cmp(&other.name()));
            let commits = group.is_share || group.commit_age_seconds().is_some();
            group.update_consumer_activity(now_ms);
            for row in &mut group.rows {
                let arrivals =
                    self.arrivals.entry(row.id).or_insert_with(|| earlier.remove(&row.id).unwrap_or_default());
                row.facts.ends = ends.get(&row.id).copied().inspect(|ends| arrivals.note(ends.end, now_ms));
                let place = before.rows.binary_search_by_key(&row.name(), Row::name).ok();
                let row_before = place.map(|index| &before.rows[index]).filter(|it| it.id == row.id);
                match row_before {
                    Some(before) => row.carry_over_from(before),
                    None => row.estimate_earlier_stall(),
                }
                row.measure_progress();
                row.date(arrivals);
                if !commits {
                    row.reset_stall_if_fetched(row_before);
                }
                row.advance_stall_clock(row_before);
            }
            group.history = before.history;
        }
        self.groups = groups;
        self.now_ms = now_ms;
        [true, false].into_iter().flat_map(|has_member| self.choose_searches(has_member)).collect()
    }

    fn choose_searches(&mut self, has_member: bool) -> Vec<Search> {
        let rows = self.groups.values_mut().flat_map(|it| &mut it.rows).filter(|it| it.member.is_some() == has_member);
        let mut wanted = Vec::from_iter(rows.filter_map(|row| Some((row.wanted_search()?, row))));
        wanted.sort_by_key(|(_, row)| row.standstill.searched_ms);
        let chosen = wanted.into_iter().take(SEARCHES_MAX).map(|(offset, row)| {
            row.standstill.searched_ms = row.activity.now_ms;
            (row.id, offset)
        });
        chosen.collect()
    }

    /// Ends the round.
    pub(super) fn on_searched(&mut self, found: &BTreeMap<Search, Next>) {
        let samples = (self.now_ms / SAMPLE_MS - self.sampled_ms / SAMPLE_MS).clamp(1, SAMPLES_MAX as i64);
        self.sampled_ms = self.now_ms;
        for group in self.groups.values_mut() {
            for row in &mut group.rows {
                if let Some(next) = row.facts.search_offset().and_then(|offset| found.get(&(row.id, offset))) {
                    row.facts.on_searched(*next);
                    row.date(&self.arrivals[&row.id]);
                    row.correct_estimated_stall();
                }
            }
            let is_left = |row: &mut Row| {
                row.member.is_none() && row.facts.committed.is_none() && row.stalled_seconds().is_none()
            };
            group.left = group.rows.extract_if(.., is_left).collect();
            group.sample(samples);
        }
    }
}

impl Group {
    pub(crate) fn total(&self) -> Total {
        total(&self.rows)
    }

    pub(crate) fn by_topic(&self) -> impl Iterator<Item = &[Row]> {
        self.rows.chunk_by(|one, next| one.id.topic_id == next.id.topic_id)
    }

    pub(crate) fn commit_age_seconds(&self) -> Option<u64> {
        self.rows.iter().filter_map(Row::commit_age_seconds).min()
    }

    fn update_consumer_activity(&mut self, now_ms: i64) {
        let Group { stall_timeout, empty_since_ms, .. } = *self;
        for rows in self.rows.chunk_by_mut(|one, next| one.id.topic_id == next.id.topic_id) {
            let commit_ms = rows.iter().filter_map(|row| row.commit_ms).max();
            for row in rows {
                row.activity = ConsumerActivity {
                    now_ms,
                    stall_timeout,
                    has_assigned_member: row.member.is_some(),
                    last_topic_commit_ms: commit_ms,
                    group_empty_since_ms: empty_since_ms,
                };
            }
        }
    }

    fn sample(&mut self, count: i64) {
        if self.rows.is_empty() {
            self.history = VecDeque::new();
            return;
        }
        let sample = sample(&self.rows);
        self.history.reserve_exact(SAMPLES_MAX - self.history.len());
        for _ in 0..if self.history.is_empty() { 1 } else { count } {
            self.history.truncate(SAMPLES_MAX - 1);
            self.history.push_front(sample);
        }
    }

    /// In records a minute. It is 0 while the lag only swings between commits.
    pub(crate) fn trend(&self) -> Option<i64> {
        let known = Vec::from_iter(self.history.iter().take(TREND_SAMPLES_MAX).map_while(|it| Some((*it)?.0)));
        let third = Some(known.len()).filter(|count| *count >= TREND_SAMPLES_MIN)? / 3;
        let (new, old) = (&known[..third], &known[known.len() - third..]);
        let is_apart = new.iter().min() > old.iter().max() || new.iter().max() < old.iter().min();
        let mean = |lags: &[i64]| lags.iter().map(|it| *it as f64).sum::<f64>() / third as f64;
        let minutes = (known.len() - third) as f64 * INTERVAL.as_secs_f64() / 60.0;
        Some(if is_apart { ((mean(new) - mean(old)) / minutes).round() as i64 } else { 0 })
    }
}

pub(crate) fn total(rows: &[Row]) -> Total {
    rows.iter().map(Row::lag).collect()
}

pub(super) fn sample(rows: &[Row]) -> Sample {
    let total = total(rows);
    Some((total.records.exact()?, total.seconds.value))
}

impl Row {
    pub(super) fn new(id: PartitionId, topic: Arc<str>) -> Row {
        Row {
            id,
            topic,
            member: None,
            members: 0,
            commit_ms: None,
            offset_changed_ms: None,
            progress: None,
            facts: Facts::default(),
            activity: ConsumerActivity::default(),
            standstill: Standstill::default(),
        }
    }

    pub(super) fn set_progress(&mut self, progress: Arc<Progress>) {
        (self.facts.committed, self.progress) = (Some(progress.start_offset), Some(progress));
    }

    /// How many offsets the group is done with. A share group gets on although one record holds back its start offset.
    fn finished(&self) -> Option<i64> {
        self.progress.as_ref().map(|it| it.end_offset - it.lag(0..it.end_offset)).or(self.facts.committed)
    }

    fn measure_progress(&mut self) {
        let Some(progress) = &self.progress else { return };
        self.facts.unfinished = self.facts.ends.map(|ends| progress.lag(ends.start..ends.end));
        self.commit_ms = Some(self.standstill.since_ms);
    }

    /// Each member of a share group may work on a record for as long as it renews the lock.
    fn has_waiting_records(&self, ends: Ends) -> bool {
        let exceeds_members = |it: &Progress| it.lag(ends.start..ends.stable_end()) > self.members as i64;
        self.facts.first_unread() < Some(ends.stable_end()) && self.progress.as_deref().is_none_or(exceeds_members)
    }

    pub(super) fn name(&self) -> (&str, i32) {
        (&self.topic, self.id.partition)
    }

    pub(crate) fn lag(&self) -> Lag {
        let lag = self.facts.lag(self.activity.now_ms);
        Lag { note: self.stalled_seconds().map(|_| Note::Stalled).or(lag.note), ..lag }
    }

    pub(crate) fn stalled_seconds(&self) -> Option<u64> {
        let since_ms = self.standstill.stall_clock?.stalled_since_ms(self.activity)?;
        self.facts.has_record().then(|| self.seconds_since(since_ms))
    }

    /// Whether this is the first round in which the partition is assigned without a commit.
    pub(super) fn is_just_assigned(&self) -> bool {
        self.facts.committed.is_none() && self.standstill.since_ms == self.activity.now_ms
    }

    pub(super) fn awaits_first_commit(&self) -> bool {
        self.facts.committed.is_none() && self.standstill.stall_clock.is_some()
    }

    pub(crate) fn commit_age_seconds(&self) -> Option<u64> {
        self.commit_ms.map(|ms| self.seconds_since(ms))
    }

    fn seconds_since(&self, ms: i64) -> u64 {
        u64::try_from(self.activity.now_ms.saturating_sub(ms) / 1000).unwrap_or(0)
    }

    fn estimate_earlier_stall(&mut self) {
        let stall_clock = self.offset_changed_ms.and_then(|ms| StallClock::estimate_since(ms, self.activity));
        self.standstill = Standstill {
            since_ms: self.activity.now_ms,
            stall_clock,
            is_clock_estimated: true,
            ..Standstill::default()
        };
    }

    fn correct_estimated_stall(&mut self) {
        if self.facts.has_record() && std::mem::take(&mut self.standstill.is_clock_estimated) {
            let waited = self.facts.lag(self.activity.now_ms).seconds.unwrap_or_default();
            let arrival_ms = self.activity.now_ms - waited.value * 1000;
            self.standstill.stall_clock =
                self.standstill.stall_clock.and_then(|it| it.excluding_time_before(arrival_ms));
        }
    }

    fn carry_over_from(&mut self, previous: &Row) {
        self.standstill.since_ms = self.activity.now_ms;
        self.standstill.searched_ms = previous.standstill.searched_ms;
        // Committing the same offset again is no progress.
        if previous.finished() == self.finished() {
            self.standstill = previous.standstill;
        }
        let has_kept_records = previous.facts.ends.zip(self.facts.ends).is_some_and(|(then, now)| then.end <= now.end);
        self.facts.next = previous.facts.next.filter(|_| has_kept_records);
    }

    fn date(&mut self, arrivals: &Arrivals) {
        self.facts.arrival = self.facts.first_unread().and_then(|offset| arrivals.of(offset));
    }

    /// Resets the stall clock if any consumer has fetched from the partition. This is for a group that never commits:
    /// it keeps its offsets elsewhere, or needs none, so fetching is its only visible progress. A fetch request names
    /// no group, so a fetch by any consumer must count.
    fn reset_stall_if_fetched(&mut self, previous: Option<&Row>) {
        let sent_bytes = |row: &Row| row.facts.ends?.sent_bytes;
        if sent_bytes(self).is_none() || sent_bytes(self) != previous.and_then(sent_bytes) {
            self.standstill = Standstill { first_end: None, stall_clock: None, ..self.standstill };
        }
    }

    fn advance_stall_clock(&mut self, previous: Option<&Row>) {
        let may_wait = self.facts.ends.is_none_or(|ends| self.has_waiting_records(ends));
        let Row { facts, standstill, activity, .. } = self;
        let has_committed = facts.committed.is_some()
            && previous.is_some_and(|it| it.activity.last_topic_commit_ms < activity.last_topic_commit_ms);
        let Some(ends) = facts.ends.filter(|_| activity.has_assigned_member || has_committed) else {
            standstill.stall_clock =
                standstill.stall_clock.filter(|_| may_wait).and_then(|it| it.advance_without_consumer(*activity));
            return;
        };
        // Without a commit, the member may have begun at the end, and owes nothing for older records.
        let first_end = *standstill.first_end.get_or_insert(ends.end);
        let is_owed = facts.committed.is_some() || first_end < ends.stable_end();
        let stall_clock = standstill.stall_clock.unwrap_or(StallClock::new(activity.now_ms));
        standstill.stall_clock = (is_owed && may_wait).then(|| stall_clock.advance_with_consumer(*activity));
    }

    fn wanted_search(&self) -> Option<i64> {
        let offset = self.facts.search_offset()?;
        let arrival = self.facts.arrival?;
        let patience_ms = if self.facts.ends?.stable.is_some() { SEARCH_MARKERS_AFTER_MS } else { SEARCH_AFTER_MS };
        let waited_ms = self.activity.now_ms - self.standstill.since_ms.max(arrival.by_ms);
        (!arrival.is_precise() || waited_ms >= patience_ms.min(self.activity.stall_timeout.0 / 2)).then_some(offset)
    }
}
