//! Renders the locks and outcomes of share groups, the worst first.
//!
//! *Why* the shards are not added up: each forgets an idle group at its own time, and Prometheus would take the lower sum
//! for a reset and a rise.

use super::Page;
use super::groups::label;
use super::partitions::topic_label;
use crate::queue::OF_QUEUES;
use crate::{Lists, QueueCounts, limits};

pub(super) fn render(page: &mut Page, lists: &Lists) {
    let mut all = Vec::from_iter(lists.queues());
    all.sort_by_key(|(_, it)| it.counts.rank());
    for (shard, it) in all.into_iter().take(limits::QUEUES_SHOWN_MAX) {
        let labels = format!("{},{},shard=\"{shard}\"", label(&it.group_id), topic_label(&it.topic));
        let QueueCounts { locked, accepted, rejected, expired, given_up } = it.counts;
        for (metric, value) in OF_QUEUES.iter().zip([locked, accepted, rejected, expired, given_up]) {
            page.sample(metric, &labels, value);
        }
    }
}
