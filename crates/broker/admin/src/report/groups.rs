//! The consumer groups of a report: those with the largest lag, and whether they still make progress.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use groups::GroupStatus;
use metrics::Lists;
use serde::{Deserialize, Serialize};

use super::Question;
use crate::excerpt::label;

/// Maximum number of groups in a report, and on the page.
pub(crate) const GROUPS_MAX: usize = 25;
/// Maximum number of stuck groups that a broker names as troubles.
const STUCK_MAX: usize = 3;
/// Maximum number of topics that are named for a group.
const TOPICS_MAX: usize = 3;
/// A group counts as stuck if its lag grows while it commits nothing new for this long. Kafka Connect commits every
/// minute.
const STUCK_AFTER: Duration = Duration::from_secs(150);
/// The same for a group without members.
const ABANDONED_AFTER: Duration = Duration::from_secs(15);

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Group {
    /// The [`label`] of its id.
    pub(crate) id: String,
    pub(crate) state: String,
    pub(crate) members: usize,
    /// The first few in which it has committed offsets.
    pub(crate) topics: String,
    pub(crate) lag: i64,
    /// The ends of some of its partitions are not known, so it may lag more.
    pub(crate) may_lag_more: bool,
    /// For how long it has been seen to commit nothing new, if it is stuck.
    pub(crate) stuck_seconds: Option<u64>,
}

impl Group {
    /// The order of the page: the worst first.
    pub(crate) fn rank(&self) -> impl Ord + use<> {
        (self.stuck_seconds.is_none(), Reverse(self.lag), self.id.clone())
    }
}

/// When each group with a lag has last committed something new, as far as reports have looked.
#[derive(Default)]
pub(super) struct Progress(HashMap<Arc<str>, LastCommit>);

#[derive(Clone, Copy)]
struct LastCommit {
    /// The sum of the committed offsets.
    committed: i64,
    since: Instant,
    lag_then: i64,
}

/// The groups of a report.
pub(super) struct Found {
    /// The worst that match the question.
    pub(super) shown: Vec<Group>,
    pub(super) matching: usize,
    /// Whatever the question, the worst first.
    pub(super) stuck: Vec<Group>,
}

impl Progress {
    pub(super) fn look(&mut self, lists: &Lists, question: &Question, now: Instant) -> Found {
        let (readable, before) = (lists.readable(), std::mem::take(&mut self.0));
        let mut all = Vec::from_iter(lists.groups().map(|group| {
            let lag = readable.total_lag(group);
            (group, lag, self.follow(group, lag, before.get(&group.group_id).copied(), now))
        }));
        sort(&mut all);
        let stuck = all.iter().take_while(|it| it.2.is_some()).take(STUCK_MAX).map(describe).collect();
        if let Some(asked) = &question.group {
            all.retain(|it| label(&it.0.group_id) == asked.label);
        } else if !question.filter.is_empty() {
            all.retain(|it| it.0.group_id.to_lowercase().contains(&question.filter));
        }
        if let Some(topic) = &question.groups_of {
            all.retain_mut(|(group, lag, _)| {
                let offsets = group.offsets.chunk_by(|one, other| one.0 == other.0).find(|it| *it[0].0 == **topic);
                *lag = readable.lag_of(offsets.unwrap_or_default());
                offsets.is_some()
            });
            sort(&mut all);
        }
        Found { shown: all.iter().take(GROUPS_MAX).map(describe).collect(), matching: all.len(), stuck }
    }

    /// Keeps the group's last commit. Returns for how many seconds the group has been stuck, if it is.
    fn follow(
        &mut self,
        group: &GroupStatus,
        (lag, is_whole): (i64, bool),
        last: Option<LastCommit>,
        now: Instant,
    ) -> Option<u64> {
        if lag == 0 || !is_whole {
            return None;
        }
        let committed = group.offsets.iter().fold(0_i64, |sum, (_, _, offset)| sum.wrapping_add(*offset));
        let last =
            last.filter(|it| it.committed == committed).unwrap_or(LastCommit { committed, since: now, lag_then: lag });
        self.0.insert(group.group_id.clone(), last);
        let (idle, patience) = (now - last.since, if group.members == 0 { ABANDONED_AFTER } else { STUCK_AFTER });
        (idle >= patience && lag > last.lag_then).then_some(idle.as_secs())
    }
}

/// A group, its lag and whether that is complete, and for how many seconds the group has been stuck.
type Rated<'a> = (&'a GroupStatus, (i64, bool), Option<u64>);

/// Puts the worst first.
fn sort(groups: &mut [Rated<'_>]) {
    groups.sort_unstable_by_key(|&(group, (lag, _), stuck)| (stuck.is_none(), Reverse(lag), &group.group_id));
}

fn describe(&(group, (lag, is_whole), stuck_seconds): &Rated<'_>) -> Group {
    let id = label(&group.group_id).into_owned();
    let (state, members) = (group.state.name().to_owned(), group.members);
    let mut names = group.offsets.chunk_by(|one, other| one.0 == other.0).map(|of_topic| &*of_topic[0].0);
    let named = Vec::from_iter(names.by_ref().take(TOPICS_MAX)).join(", ");
    let topics = if names.next().is_some() { named + ", …" } else { named };
    Group { id, state, members, topics, lag, may_lag_more: !is_whole, stuck_seconds }
}

#[cfg(test)]
mod tests {
    use groups::GroupState;

    use super::*;

    /// The lag over some of the partitions.
    const UNKNOWN: i64 = 7;

    #[test]
    fn a_group_is_stuck_only_while_its_lag_grows_and_it_commits_nothing() {
        let (mut progress, start) = (Progress::default(), Instant::now());
        let mut look = |seconds, members, committed, lag| {
            let offsets = vec![("t".into(), 0, committed)];
            let group = GroupStatus { group_id: "g".into(), state: GroupState::Stable, members, offsets };
            let last = progress.0.remove("g");
            progress.follow(&group, (lag, lag != UNKNOWN), last, start + Duration::from_secs(seconds))
        };
        assert_eq!([look(0, 1, 5, 10), look(60, 1, 5, 20), look(160, 1, 5, 30)], [None, None, Some(160)]);
        assert_eq!([look(170, 0, 6, 29), look(200, 0, 6, 29)], [None, None], "nothing new has arrived");
        assert_eq!(look(202, 0, 6, 30), Some(32), "a group without members gets less patience");
        assert_eq!([look(210, 0, 36, 0), look(300, 0, 36, 0), look(302, 0, 36, 1)], [None; 3], "it was idle");
        assert_eq!([look(310, 0, 37, UNKNOWN), look(400, 0, 37, 400)], [None; 2], "a leader has returned");
    }
}
