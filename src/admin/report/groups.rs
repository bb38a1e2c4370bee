//! The consumer groups of a report: those with the largest lag, and whether they still make progress.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use groups::GroupStatus;
use metrics::Lists;
use serde::{Deserialize, Serialize};

/// Maximum number of groups in a report, and on the page.
pub(in crate::admin) const GROUPS_MAX: usize = 25;
/// Longer ids are cut.
const ID_CHARS_MAX: usize = 200;
/// A group counts as stuck if its lag grows while it commits nothing new for this long: three times the clients' default
/// interval between commits.
const STUCK_AFTER: Duration = Duration::from_secs(15);
/// A group's progress is forgotten if no page has shown it for this long.
const PROGRESS_KEPT: Duration = Duration::from_secs(120);

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::admin) struct Group {
    pub(in crate::admin) id: String,
    pub(in crate::admin) state: String,
    pub(in crate::admin) members: usize,
    pub(in crate::admin) lag: i64,
    /// For how long it has been seen to commit nothing new, if it is stuck.
    pub(in crate::admin) stuck_seconds: Option<u64>,
}

/// When each group that pages show has last committed something new.
#[derive(Default)]
pub(super) struct Progress(HashMap<Arc<str>, Mark>);

struct Mark {
    /// The sum of the committed offsets.
    committed: i64,
    since: Instant,
    lag_then: i64,
    shown: Instant,
}

impl Progress {
    /// Returns the groups that match `filter` and lag most, and the number of all that match.
    pub(super) fn most_behind(&mut self, lists: &Lists, filter: &str, now: Instant) -> (Vec<Group>, usize) {
        self.0.retain(|_, mark| now - mark.shown < PROGRESS_KEPT);
        let readable = lists.readable();
        let matching = lists.groups().filter(|it| filter.is_empty() || it.group_id.to_lowercase().contains(filter));
        let mut groups: Vec<_> = matching.map(|group| (group, readable.total_lag(group))).collect();
        groups.sort_unstable_by_key(|(group, lag)| (Reverse(*lag), &group.group_id));
        (groups.iter().take(GROUPS_MAX).map(|(group, lag)| self.describe(group, *lag, now)).collect(), groups.len())
    }

    fn describe(&mut self, group: &GroupStatus, lag: i64, now: Instant) -> Group {
        let committed = group.offsets.iter().fold(0_i64, |sum, (_, _, offset)| sum.wrapping_add(*offset));
        let fresh = || Mark { committed, since: now, lag_then: lag, shown: now };
        let mark = self.0.entry(group.group_id.clone()).or_insert_with(fresh);
        // A group without lag has nothing to commit.
        if mark.committed != committed || lag == 0 {
            *mark = fresh();
        }
        mark.shown = now;
        let idle = now - mark.since;
        let is_cut = group.group_id.chars().nth(ID_CHARS_MAX).is_some();
        Group {
            id: group.group_id.chars().take(ID_CHARS_MAX).chain(is_cut.then_some('…')).collect(),
            state: group.state.name().to_owned(),
            members: group.members,
            lag,
            stuck_seconds: (idle >= STUCK_AFTER && lag > mark.lag_then).then_some(idle.as_secs()),
        }
    }
}

#[cfg(test)]
mod tests {
    use groups::GroupState;

    use super::*;

    #[test]
    fn a_group_is_stuck_only_while_its_lag_grows_and_it_commits_nothing() {
        let (mut progress, start) = (Progress::default(), Instant::now());
        let mut look = |seconds, committed, lag| {
            let offsets = vec![("t".into(), 0, committed)];
            let group = GroupStatus { group_id: "g".into(), state: GroupState::Stable, members: 1, offsets };
            progress.describe(&group, lag, start + Duration::from_secs(seconds)).stuck_seconds
        };
        assert_eq!([look(0, 5, 10), look(10, 5, 20), look(20, 5, 30)], [None, None, Some(20)]);
        assert_eq!([look(22, 6, 29), look(60, 6, 29)], [None, None], "nothing new has arrived");
        assert_eq!([look(70, 35, 0), look(100, 35, 0), look(102, 35, 1)], [None; 3], "it was idle");
    }
}
