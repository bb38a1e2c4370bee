//! The transactions of a report: the oldest that this broker coordinates, and the partitions that one blocks.

use std::cmp::Reverse;

use metrics::OpenTransaction;
use serde::{Deserialize, Serialize};

use crate::excerpt::{Excerpt, PAGE_ROWS, label};
use crate::{Shared, lock};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Listed {
    pub(crate) ids: i64,
    /// Since the broker's start.
    pub(crate) committed: u64,
    pub(crate) aborted: u64,
    pub(crate) open: Excerpt<Transaction>,
    /// The topic, partition and first offset of each transaction that is open beyond every timeout.
    pub(crate) late: Excerpt<(String, i32, i64)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Transaction {
    /// The [`label`] of its id.
    pub(crate) id: String,
    pub(crate) state: String,
    pub(crate) producer_id: i64,
    pub(crate) age_ms: u64,
    pub(crate) timeout_ms: u64,
    /// The first few.
    pub(crate) topics: Vec<String>,
    pub(crate) topic_count: usize,
}

pub(crate) fn list(shared: &Shared) -> Listed {
    let mut renderer = lock(&shared.renderer);
    let (lists, shards) = (renderer.lists(), || shared.metrics.shards.iter());
    let mut open = Vec::from_iter(lists.transactions());
    open.sort_by_key(|it| Reverse(it.age_ms));
    let total = open.len().max(shards().map(|it| it.transactions_open.get() as usize).sum());
    let led = lists.partitions().filter(|it| it.leader.leads());
    let late = led.filter_map(|it| Some((it, it.leader.late_transaction_offset()?)));
    Listed {
        ids: shards().map(|it| it.transactional_ids.get()).sum(),
        committed: shards().map(|it| it.transactions_committed.get()).sum(),
        aborted: shards().map(|it| it.transactions_aborted.get()).sum(),
        open: Excerpt { total, ..Excerpt::page(open, 0, OpenTransaction::LISTED_MAX).map(describe) },
        late: Excerpt::page(late.collect(), 0, PAGE_ROWS)
            .map(|(it, offset)| (it.topic.to_string(), it.partition, offset)),
    }
}

fn describe(open: &OpenTransaction) -> Transaction {
    Transaction {
        id: label(&open.id).into_owned(),
        state: open.status.to_owned(),
        producer_id: open.producer_id,
        age_ms: open.age_ms.try_into().unwrap_or(0),
        timeout_ms: open.timeout_ms.try_into().unwrap_or(0),
        topics: open.topics.iter().map(ToString::to_string).collect(),
        topic_count: open.topic_count,
    }
}
