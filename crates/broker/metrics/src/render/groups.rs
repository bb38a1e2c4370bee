//! Renders the metrics of consumer groups: their number, members and lags.
//!
//! *Which core*: the admin thread. *Invariants*: a lag is shown only if the ends of all partitions that it covers are
//! known. The number of groups on a page is bounded; those with the smallest lag are left out.

use std::collections::BTreeMap;
use std::hash::BuildHasher;

use model::group::{GroupState, GroupStatus};

use super::Page;
use super::partitions::{escaped, topic_label};
use crate::groups::OF_GROUPS;
use crate::limits;
use crate::lists::{Lists, Readable};

const STATES: [GroupState; 6] = [
    GroupState::Empty,
    GroupState::PreparingRebalance,
    GroupState::CompletingRebalance,
    GroupState::Assigning,
    GroupState::Reconciling,
    GroupState::Stable,
];

/// If `singly` is set, the offset and lag of each partition are rendered too.
pub(super) fn render(page: &mut Page, lists: &Lists, singly: bool) {
    let [of_state, members, topic_lag, committed, partition_lag] = &OF_GROUPS;
    let groups: Vec<&GroupStatus> = lists.groups().collect();
    for state in STATES {
        let count = groups.iter().filter(|group| group.state == state).count();
        page.sample(of_state, &format!("state=\"{}\"", state.name()), count);
    }
    let readable = lists.readable();
    let mut offsets_left = if singly { limits::GROUP_OFFSETS_SHOWN_MAX } else { 0 };
    let shown: Vec<_> =
        most_behind(groups, &readable).into_iter().map(|group| (group, label(&group.group_id))).collect();
    // The lags of topics come first, in case the page has no room for everything.
    for (group, label) in &shown {
        page.sample(members, label, group.members);
        for (topic, lag) in lag_by_topic(group, &readable) {
            page.sample(topic_lag, &format!("{label},{}", topic_label(topic)), lag);
        }
    }
    for (group, label) in &shown {
        for (topic, partition, offset) in group.offsets.iter().take(offsets_left) {
            let labels = format!("{label},{},partition=\"{partition}\"", topic_label(topic));
            page.sample(committed, &labels, offset);
            if let Some(lag) = readable.lag(topic, *partition, *offset) {
                page.sample(partition_lag, &labels, lag);
            }
        }
        offsets_left = offsets_left.saturating_sub(group.offsets.len());
    }
}

/// The label of a group. A long id is cut, and ends with its hash, so that no two groups have the same series.
fn label(group_id: &str) -> String {
    if group_id.len() <= limits::GROUP_ID_SHOWN_BYTES_MAX {
        return format!("group=\"{}\"", escaped(group_id));
    }
    let beginning = &group_id[..group_id.floor_char_boundary(limits::GROUP_ID_SHOWN_BYTES_MAX)];
    let hash = foldhash::quality::FixedState::default().hash_one(group_id);
    format!("group=\"{}...{hash:016x}\"", escaped(beginning))
}

/// The groups to show. If there are too many for a page, only those with the largest lag.
fn most_behind<'a>(mut groups: Vec<&'a GroupStatus>, readable: &Readable<'_>) -> Vec<&'a GroupStatus> {
    if groups.len() > limits::GROUPS_SHOWN_MAX {
        groups.sort_by_cached_key(|group| (std::cmp::Reverse(readable.total_lag(group).0), group.group_id.clone()));
        groups.truncate(limits::GROUPS_SHOWN_MAX);
    }
    groups.sort_unstable_by(|one, other| one.group_id.cmp(&other.group_id));
    groups
}

/// The group's lag for each topic. A topic is omitted if the group has committed an offset for a partition whose end
/// is not known.
fn lag_by_topic<'a>(group: &'a GroupStatus, readable: &Readable<'_>) -> impl Iterator<Item = (&'a str, i64)> + use<'a> {
    let mut lags: BTreeMap<&str, Option<i64>> = BTreeMap::new();
    for (topic, partition, offset) in &group.offsets {
        let sum = lags.entry(topic).or_insert(Some(0));
        *sum = sum.zip(readable.lag(topic, *partition, *offset)).map(|(sum, lag)| sum + lag);
    }
    lags.into_iter().filter_map(|(topic, lag)| Some((topic, lag?)))
}
