//! Lists the partitions that each group reads: those with a commit or a start offset, and those that a member holds. Pure.
//!
//! *Invariants*: a group that does not fit into the budget has no rows, so its lag is unknown.

use std::collections::BTreeMap;

use groups::{GroupState, GroupStatus, GroupType, MemberStatus};
use mesh::message::GroupStatuses;
use metadata::controller::group_configs::stall_timeout_ms;
use metadata::image::{Image, Topic};
use model::PartitionId;

use super::stall::StallTimeout;
use super::watch::{Group, Groups, Row, Watch};

/// How much of a group's assignments is decoded. This thread also serves the metrics and the health routes.
pub(crate) const ASSIGNMENT_BYTES_MAX: usize = 256 << 10;
/// A group's history takes as much memory as this many rows.
const HISTORY_ROWS: usize = 7;

pub(super) fn groups(image: &Image, statuses: &GroupStatuses, watch: &Watch, mut rows_left: usize) -> Groups {
    let mut statuses = Vec::from_iter(statuses.iter().flat_map(|it| it.iter()));
    statuses.sort_by_key(|it| it.members.is_empty());
    let groups = statuses.into_iter().map(|status| {
        let mut group =
            Group { state: status.state, members: status.members.len(), is_skipped: true, ..Group::default() };
        group.is_share = status.group_type == GroupType::Share;
        group.empty_since_ms = status.empty_since_ms;
        group.stall_timeout = StallTimeout(stall_timeout_ms(image.group_configs(&status.group_id)).into());
        if status.offsets.len() + status.progress.len() + HISTORY_ROWS < rows_left {
            let rows = rows(image, status, watch.groups.get(&status.group_id));
            if let Some(left) = rows_left.checked_sub(rows.len() + HISTORY_ROWS) {
                group.rows = rows;
                group.is_skipped = false;
                rows_left = left;
            }
        }
        (status.group_id.clone(), group)
    });
    groups.collect()
}

fn rows(image: &Image, status: &GroupStatus, before: Option<&Group>) -> Vec<Row> {
    let mut rows = BTreeMap::new();
    for offset in &status.offsets {
        if let Some(topic) = image.topic_known_as(offset.topic_id).filter(|it| !it.is_hidden()) {
            let row = row_of(&mut rows, topic, offset.partition);
            // Clients commit -1 for "no offset".
            if offset.offset >= 0 {
                row.facts.committed = Some(offset.offset);
                row.commit_ms = Some(offset.commit_timestamp_ms);
                row.offset_changed_ms = Some(offset.first_commit_timestamp_ms);
            }
        }
    }
    for stored in &status.progress {
        if let Some((topic, progress)) = image.listed_topic(stored.partition.topic_id).zip(stored.progress.clone()) {
            row_of(&mut rows, topic, stored.partition.partition).set_progress(progress);
        }
    }
    // A classic group has no assignments during a rebalance, which may never end.
    if matches!(status.state, GroupState::PreparingRebalance | GroupState::CompletingRebalance) {
        for row in before.iter().flat_map(|group| &group.rows) {
            if let Some(topic) = image.listed_topic(row.id.topic_id) {
                row_of(&mut rows, topic, row.id.partition).member.clone_from(&row.member);
            }
        }
    }
    let mut budget_bytes = ASSIGNMENT_BYTES_MAX;
    for mut member in status.members.iter().cloned() {
        member.assigned.charge(&mut budget_bytes);
        for of_topic in assigned(image, &member).unwrap_or_default().chunk_by(|one, next| one.0 == next.0) {
            let Some(topic) = image.topic_by_name(of_topic[0].0) else { continue };
            for (_, index) in of_topic {
                let row = row_of(&mut rows, topic, *index);
                row.member = Some(member.member_id.clone());
                row.members += 1;
            }
        }
    }
    rows.retain(|_, row| row.member.is_some() || row.facts.committed.is_some());
    // Otherwise a member that fails at the first record would take the partition along each time it leaves.
    for row in
        before.iter().flat_map(|group| group.rows.iter().chain(&group.left)).filter(|row| row.awaits_first_commit())
    {
        if let Some(topic) = image.listed_topic(row.id.topic_id) {
            row_of(&mut rows, topic, row.id.partition);
        }
    }
    rows.into_values().collect()
}

fn row_of<'a, 'b>(rows: &'b mut BTreeMap<(&'a str, i32), Row>, topic: &'a Topic, partition: i32) -> &'b mut Row {
    let new = || Row::new(PartitionId { topic_id: topic.id, partition }, topic.name.clone());
    rows.entry((&topic.name, partition)).or_insert_with(new)
}

/// A member's partitions, sorted. A classic group's leader can assign anything, so only existing ones count.
pub(crate) fn assigned<'a>(image: &'a Image, member: &'a MemberStatus) -> Option<Vec<(&'a str, i32)>> {
    let mut all = Vec::new();
    for (name, indexes) in member.assigned.partitions(|id| image.topic_by_public_id(id).map(|topic| &*topic.name))? {
        let existing = 0..image.topic_by_name(name).map_or(0, |topic| topic.partition_count());
        all.extend(indexes.into_iter().filter(|index| existing.contains(index)).map(|index| (name, index)));
    }
    all.sort_unstable();
    all.dedup();
    Some(all)
}
