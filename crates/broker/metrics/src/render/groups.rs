//! Renders the metrics of consumer groups: their number, members and lags.
//!
//! *Which core*: the admin thread. *Invariants*: a lag is shown only if the ends of all partitions that it covers are
//! known. The number of groups on a page is bounded; those with the smallest lag are left out.

use std::cmp::Reverse;
use std::hash::BuildHasher;

use model::group::GroupState;

use super::Page;
use super::partitions::{escaped, topic_label};
use crate::groups::{GroupFigures, OF_GROUPS};
use crate::limits;

const STATES: [GroupState; 6] = [
    GroupState::Empty,
    GroupState::PreparingRebalance,
    GroupState::CompletingRebalance,
    GroupState::Assigning,
    GroupState::Reconciling,
    GroupState::Stable,
];

/// If `singly` is set, the offset and lag of each partition are rendered too.
pub(super) fn render(page: &mut Page, groups: Vec<GroupFigures>, singly: bool) {
    let [of_state, members, topic_lag, topic_seconds, stalled, commit_age, committed, partition_lag, partition_seconds] =
        &OF_GROUPS;
    for state in STATES {
        let count = groups.iter().filter(|group| group.state == state).count();
        page.sample(of_state, &format!("state=\"{}\"", state.name()), count);
    }
    let shown = Vec::from_iter(most_behind(groups).into_iter().map(|group| (label(&group.id), group)));
    // The lags of topics come first, in case the page has no room for everything.
    for (label, group) in &shown {
        page.sample(members, label, group.members);
        if !group.offsets.is_empty() {
            page.sample(stalled, label, group.stalled);
            page.sample(commit_age, label, group.commit_age_seconds.map_or("+Inf".to_owned(), |it| it.to_string()));
        }
        for (topic, lag) in &group.topics {
            let Some((records, seconds)) = lag else { continue };
            let labels = format!("{label},{}", topic_label(topic));
            page.sample(topic_lag, &labels, records);
            page.sample(topic_seconds, &labels, seconds);
        }
    }
    let offsets = shown.iter().flat_map(|(label, group)| group.offsets.iter().map(move |it| (label, it)));
    for (label, it) in offsets.take(if singly { limits::GROUP_OFFSETS_SHOWN_MAX } else { 0 }) {
        let labels = format!("{label},{},partition=\"{}\"", topic_label(&it.topic), it.partition);
        if let Some(offset) = it.committed {
            page.sample(committed, &labels, offset);
        }
        if let Some((records, seconds)) = it.lag {
            page.sample(partition_lag, &labels, records);
            page.sample(partition_seconds, &labels, seconds);
        }
    }
}

/// The label of a group. A long id is cut, and ends with its hash, so that no two groups have the same series.
pub(super) fn label(group_id: &str) -> String {
    if group_id.len() <= limits::GROUP_ID_SHOWN_BYTES_MAX {
        return format!("group=\"{}\"", escaped(group_id));
    }
    let beginning = &group_id[..group_id.floor_char_boundary(limits::GROUP_ID_SHOWN_BYTES_MAX)];
    let hash = foldhash::quality::FixedState::default().hash_one(group_id);
    format!("group=\"{}...{hash:016x}\"", escaped(beginning))
}

/// The groups to show. If there are too many for a page, those with members come first, and then the largest lag.
fn most_behind(mut groups: Vec<GroupFigures>) -> Vec<GroupFigures> {
    if groups.len() > limits::GROUPS_SHOWN_MAX {
        groups.sort_by_cached_key(|group| {
            let lag = group.offsets.iter().filter_map(|it| Some(it.lag?.0)).fold(0, i64::saturating_add);
            (group.stalled == 0, group.members == 0, Reverse(lag), group.id.clone())
        });
        groups.truncate(limits::GROUPS_SHOWN_MAX);
    }
    groups.sort_unstable_by(|one, other| one.id.cmp(&other.id));
    groups
}
