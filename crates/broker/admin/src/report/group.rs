//! One group in a report: its members with their assignments, and its lag by partition.
//!
//! *Which core*: the admin thread. A shard only hands over references to the members; they are decoded and sorted here.
//! *Invariants*: the answer has one page of members and one of partitions, and every text in it is bounded.

use std::cmp::Reverse;
use std::time::Duration;

use extensions::lag::{Amount, Note};
use groups::{Error, MemberStatus};
use mesh::message::ListMembers;
use metadata::controller::offsets_topic;
use metadata::image::Image;
use model::{BrokerId, PartitionId};
use serde::{Deserialize, Serialize};

use crate::excerpt::{Excerpt, PAGE_ROWS, label};
use crate::lag::gather::{ASSIGNMENT_BYTES_MAX, assigned};
use crate::lag::watch::{Row, Sample};
use crate::{Shared, lock};

/// How long a report waits for the coordinator's shard. The page waits longer for the report.
const SHARD_WAIT_MAX: Duration = Duration::from_millis(750);
/// Maximum number of topics that are named for a member.
const TOPICS_MAX: usize = 5;
/// Maximum number of ranges of partitions that are named for each of those.
const RANGES_MAX: usize = 12;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Asked {
    /// The [`label`] of the group's id.
    pub(crate) label: String,
    pub(crate) member_page: usize,
    pub(crate) partition_page: usize,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Opened {
    /// This broker coordinates no such group.
    Absent,
    /// The coordinator is loading its groups, is busy, or has not published this group yet.
    Pending,
    Found(Detail),
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Detail {
    pub(crate) is_share: bool,
    pub(crate) members: Excerpt<Member>,
    /// Those that are assigned or have a committed offset. If they need several pages, the worst come first.
    pub(crate) partitions: Excerpt<Partition>,
    /// The newest first.
    pub(crate) history: Vec<Sample>,
    /// In records a minute.
    pub(crate) trend: Option<i64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) host: String,
    /// A line for each of its first topics, such as `orders: 0–3, 7`.
    pub(crate) assignment: Vec<String>,
    /// `None` if its assignment is not known.
    pub(crate) partition_count: Option<usize>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) index: i32,
    pub(crate) committed: Option<i64>,
    pub(crate) end_offset: Option<i64>,
    pub(crate) lag: Option<i64>,
    pub(crate) seconds: Amount,
    pub(crate) commit_age_seconds: Option<u64>,
    pub(crate) note: Option<Note>,
    pub(crate) member_id: Option<String>,
    pub(crate) members: usize,
}

/// The partition of `__consumer_offsets` that stores a group, and its leader. `None` if there has never been a group.
pub(crate) fn coordinator(image: &Image, group_id: &str) -> Option<(PartitionId, Option<BrokerId>)> {
    let partition = offsets_topic(image)?.partition_for(group_id);
    Some((partition, image.partition(partition)?.leader))
}

pub(crate) async fn open(shared: &Shared, asked: &Asked) -> Opened {
    let Some(image) = shared.image().filter(|_| shared.has_started()) else { return Opened::Pending };
    let listed = lock(&shared.reporter).watch.groups.keys().find(|id| label(id) == asked.label).cloned();
    let group_id = listed.unwrap_or_else(|| asked.label.as_str().into());
    let led = coordinator(&image, &group_id).filter(|(_, leader)| *leader == Some(shared.config.process.node_id));
    let Some((partition, _)) = led else { return Opened::Absent };
    let call = shared.link.members.ask(ListMembers { partition, group_id: group_id.clone() });
    let mut members = match tokio::time::timeout(SHARD_WAIT_MAX, call).await.ok().flatten() {
        Some(Ok(members)) => members,
        Some(Err(Error::GroupIdNotFound)) => return Opened::Absent,
        Some(Err(_)) | None => return Opened::Pending,
    };
    let mut budget_bytes = ASSIGNMENT_BYTES_MAX;
    members.iter_mut().for_each(|member| member.assigned.charge(&mut budget_bytes));
    let reporter = lock(&shared.reporter);
    let Some(group) = reporter.watch.groups.get(&group_id) else { return Opened::Pending };
    Opened::Found(Detail {
        is_share: group.is_share,
        members: Excerpt::page(members, asked.member_page, PAGE_ROWS).map(|it| member(&image, &it)),
        partitions: partitions(&group.rows, asked.partition_page),
        history: group.history.iter().copied().collect(),
        trend: group.trend(),
    })
}

fn partitions(rows: &[Row], page: usize) -> Excerpt<Partition> {
    let mut all = Vec::from_iter(rows.iter().map(|row| (row, row.lag())));
    if all.len() > PAGE_ROWS {
        all.sort_by_key(|(_, lag)| Reverse((lag.note == Some(Note::Stalled), lag.records)));
    }
    Excerpt::page(all, page, PAGE_ROWS).map(|(row, lag)| Partition {
        topic: row.topic.to_string(),
        index: row.id.partition,
        committed: row.facts.committed,
        end_offset: row.facts.ends.map(|it| it.end),
        lag: lag.records,
        seconds: lag.seconds.unwrap_or_default(),
        commit_age_seconds: row.commit_age_seconds(),
        note: lag.note,
        members: row.members,
        member_id: row.member.as_deref().map(|id| label(id).into_owned()),
    })
}

fn member(image: &Image, status: &MemberStatus) -> Member {
    let (assigned, text) = (assigned(image, status), |name: &str| label(name).into_owned());
    Member {
        id: text(&status.member_id),
        instance_id: status.instance_id.as_deref().map(text),
        client_id: text(&status.client_id),
        host: text(status.client_host.trim_start_matches('/')),
        assignment: lines(assigned.as_deref().unwrap_or_default()),
        partition_count: assigned.map(|all| all.len()),
    }
}

fn lines(sorted: &[(&str, i32)]) -> Vec<String> {
    let topics = sorted.chunk_by(|one, next| one.0 == next.0).map(|of_topic| {
        let ranges = of_topic.chunk_by(|one, next| one.1 + 1 == next.1).map(|range| match range {
            [(_, first), .., (_, last)] => format!("{first}–{last}"),
            single => single[0].1.to_string(),
        });
        format!("{}: {}", of_topic[0].0, at_most(RANGES_MAX, ranges).join(", "))
    });
    at_most(TOPICS_MAX, topics)
}

fn at_most(count: usize, mut texts: impl Iterator<Item = String>) -> Vec<String> {
    let mut first = Vec::from_iter(texts.by_ref().take(count));
    first.extend(texts.next().map(|_| "…".to_owned()));
    first
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_is_a_few_short_lines() {
        assert_eq!(lines(&[("a", 0), ("a", 1), ("a", 2), ("a", 7), ("b", 8)]), ["a: 0–2, 7", "b: 8"]);
        let scattered = "a b c d e f g".split(' ').flat_map(|topic| (0..1000).map(move |index| (topic, 2 * index)));
        let lines = lines(&Vec::from_iter(scattered));
        assert!(lines[0].ends_with("20, 22, …") && lines[TOPICS_MAX..] == ["…"], "{lines:?}");
    }
}
