//! The share groups of a report: their locks and outcomes in the partitions that this broker leads.

use std::collections::BTreeMap;

use metrics::{Lists, QueueCounts};
use serde::{Deserialize, Serialize};

use super::Question;
use crate::excerpt::{Excerpt, PAGE_ROWS, label};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Queue {
    /// The [`label`] of its id.
    pub(crate) group: String,
    pub(crate) topic: String,
    #[serde(with = "Counts")]
    pub(crate) counts: QueueCounts,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "QueueCounts", default = "QueueCounts::default")]
struct Counts {
    locked: i64,
    accepted: i64,
    rejected: i64,
    expired: i64,
    given_up: i64,
}

pub(super) fn worst(lists: &Lists, question: &Question) -> Excerpt<Queue> {
    let mut sums = BTreeMap::<(&str, &str), QueueCounts>::new();
    for (_, it) in lists.queues().filter(|(_, it)| question.matches_group(&it.group_id)) {
        if question.groups_of.as_deref().is_none_or(|topic| *topic == *it.topic) {
            *sums.entry((&it.group_id, &it.topic)).or_default() += it.counts;
        }
    }
    let mut all = Vec::from_iter(sums);
    all.sort_by_key(|(_, counts)| counts.rank());
    let first = Excerpt::page(all, 0, PAGE_ROWS);
    first.map(|((id, topic), counts)| Queue { group: label(id).into_owned(), topic: topic.to_owned(), counts })
}
