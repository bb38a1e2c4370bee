//! The last round as metrics, as troubles, and as the answer to `chronik group`. Pure.

use std::cmp::Reverse;

use extensions::lag::{Answer, Question, Watched, WatchedPartition};
use extensions::trouble::{Kind, Trouble};
use metrics::{GroupFigures, OffsetFigures};

use super::watch::{Row, Watch, sample};
use crate::excerpt::label;
use crate::page::units::{count, duration};

/// Maximum number of groups that a broker names as troubles.
const TROUBLES_MAX: usize = 3;
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// The size of a group or a partition in an answer, without its name.
const ENTRY_BYTES: usize = 250;

pub(crate) fn figures(watch: &Watch) -> Vec<GroupFigures> {
    let offset = |row: &Row| OffsetFigures {
        topic: row.topic.clone(),
        partition: row.id.partition,
        committed: row.facts.committed,
        lag: sample(std::slice::from_ref(row)),
    };
    let groups = watch.groups.iter().map(|(id, group)| GroupFigures {
        id: id.clone(),
        state: group.state,
        members: group.members,
        stalled: group.total().stalled,
        commit_age_seconds: group.commit_age_seconds(),
        topics: group.by_topic().map(|rows| (rows[0].topic.clone(), sample(rows))).collect(),
        // A member that only passes by would leave a series for each partition in Prometheus.
        offsets: group.rows.iter().filter(|row| !row.is_just_assigned()).map(offset).collect(),
    });
    groups.collect()
}

/// Returns the health findings about consumer groups: one for each of the groups that have been stalled longest, one
/// for all other stalled groups, and one for the groups whose lag cannot be measured.
pub(crate) fn group_troubles(me: i32, watch: &Watch) -> Vec<Trouble> {
    let mut worst = Vec::from_iter(watch.groups.iter().filter_map(|(id, group)| {
        let stalled = group.rows.iter().filter_map(|row| Some((Reverse(row.stalled_seconds()?), row)));
        Some((stalled.min_by_key(|(seconds, _)| *seconds)?, id, group))
    }));
    worst.sort_by_key(|((seconds, _), ..)| *seconds);
    let unnamed = Some(worst.len().saturating_sub(TROUBLES_MAX)).filter(|groups| *groups > 0).map(|groups| {
        let groups = count(groups, "further group");
        Kind::GroupStuck.found(format!("Broker {me} sees stalls in {groups}, which `chronik group list` names"))
    });
    let troubles = worst.into_iter().take(TROUBLES_MAX).map(|((Reverse(seconds), row), id, group)| {
        let (topic, index) = row.name();
        let who = row
            .member
            .as_deref()
            .map_or("it has no member there, and".to_owned(), |id| format!("member “{}”", label(id)));
        let who = if group.is_share { "it finishes no records, and" } else { &who };
        let commits = group.commit_age_seconds().is_some();
        let who = if commits { who } else { "it neither commits nor fetches, and" };
        let id = label(id);
        let time = duration(seconds);
        let lag = count(row.lag().records.unwrap_or(0), "record");
        let mut what = format!("Group “{id}” has been stalled in {topic}-{index} for {time}: {who} is {lag} behind");
        if let others @ 1.. = group.total().stalled - 1 {
            what += &format!(", and the group is stalled in {}", count(others, "other partition"));
        }
        Kind::GroupStuck.found(what)
    });
    let skipped = Some(watch.groups.values().filter(|it| it.is_skipped).count()).filter(|groups| *groups > 0);
    let unmeasured = skipped.map(|groups| {
        Kind::MemoryBudget.trouble(
            format!("Broker {me} lacks the memory to measure the lag of {}", count(groups, "group")),
            "Only `chronik group` shows their lag. Delete unused groups, or give the brokers more memory.",
        )
    });
    troubles.chain(unnamed).chain(unmeasured).collect()
}

pub(super) fn answer(watch: &Watch, question: &Question) -> Answer {
    let (mut answer, mut bytes) = (Answer::new(), 0);
    let mut fits = |name: &str| {
        bytes += name.len() + ENTRY_BYTES;
        bytes <= ANSWER_BYTES_MAX
    };
    let asked = question.group.as_deref();
    for (id, group) in watch.groups.iter().filter(|(id, _)| asked.is_none_or(|asked| *asked == ***id)) {
        if group.rows.is_empty() || !fits(id) {
            continue;
        }
        let mut rows = Vec::from_iter(asked.iter().flat_map(|_| &group.rows));
        rows.sort_by_key(|row| row.stalled_seconds().is_none());
        let partitions = rows.into_iter().take_while(|row| fits(&row.topic)).map(|row| WatchedPartition {
            topic: row.topic.to_string(),
            index: row.id.partition,
            committed: row.facts.committed,
            commit_age_seconds: row.commit_age_seconds(),
            next: row.facts.next,
            lag: row.lag(),
        });
        let (total, trend, partitions) = (group.total(), group.trend(), partitions.collect());
        answer.insert(id.to_string(), Watched { members: group.members, total, trend, partitions });
    }
    answer
}
