//! The groups of a report: those that need attention most.

use std::cmp::Reverse;

use extensions::lag::Amount;
use serde::{Deserialize, Serialize};

use super::Question;
use crate::excerpt::label;
use crate::lag::watch::{self, Row, Watch};

/// Maximum number of groups in a report. The page reaches the others only by a search.
pub(crate) const GROUPS_MAX: usize = 1000;
/// For a question that asks for no number.
const GROUPS_DEFAULT: usize = 25;
/// Maximum number of topics that are named for a group.
const TOPICS_MAX: usize = 3;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Group {
    /// The [`label`] of its id.
    pub(crate) id: String,
    pub(crate) state: String,
    pub(crate) is_share: bool,
    pub(crate) members: usize,
    /// The first few that it reads.
    pub(crate) topics: String,
    lag: i64,
    may_lag_more: bool,
    pub(crate) seconds: Amount,
    /// Of its longest stall.
    stuck_seconds: Option<u64>,
    stalled_partitions: usize,
}

impl Group {
    pub(crate) fn records(&self) -> Amount {
        Amount { value: self.lag, is_exact: !self.may_lag_more }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.stalled_partitions > 0
    }

    /// The order of the page: the worst first, and idle groups last.
    pub(crate) fn rank(&self) -> impl Ord + use<> {
        (!self.is_stalled(), self.members == 0, Reverse(self.lag), self.id.clone())
    }
}

/// The worst groups that match the question, and the number of all that do.
pub(super) fn worst(watch: &Watch, question: &Question) -> (Vec<Group>, usize) {
    let matching = watch.groups.iter().filter(|(id, _)| question.matches_group(id));
    let mut all = Vec::from_iter(matching.filter_map(|(id, group)| match &question.groups_of {
        Some(topic) => Some(describe(id, group, group.by_topic().find(|rows| *rows[0].topic == **topic)?)),
        None => Some(describe(id, group, &group.rows)),
    }));
    let count = all.len();
    all.sort_by_cached_key(Group::rank);
    all.truncate(question.groups.unwrap_or(GROUPS_DEFAULT).min(GROUPS_MAX));
    (all, count)
}

fn describe(id: &str, group: &watch::Group, rows: &[Row]) -> Group {
    let (total, mut names) = (watch::total(rows), group.by_topic().map(|rows| &*rows[0].topic));
    let named = Vec::from_iter(names.by_ref().take(TOPICS_MAX)).join(", ");
    Group {
        id: label(id).into_owned(),
        state: group.state.name().to_owned(),
        is_share: group.is_share,
        members: group.members,
        topics: if names.next().is_some() { named + ", …" } else { named },
        lag: total.records.value,
        may_lag_more: !total.records.is_exact,
        seconds: total.seconds,
        stuck_seconds: rows.iter().filter_map(Row::stalled_seconds).max(),
        stalled_partitions: total.stalled,
    }
}
