//! The load of one broker: what it spends its time on, and who causes that.
//!
//! A client puts a [`Question`] into the field [`crate::LOAD_TAG`] of DescribeCluster, and the broker that gets the
//! request answers for itself alone. Without the cluster's Describe right, the request fails with
//! CLUSTER_AUTHORIZATION_FAILED. Kafka and earlier builds respond without the field.
//!
//! *Invariants*: an answer's size is bounded. A figure that the broker cannot read is `None`, never zero.

mod busiest;
mod counters;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub use busiest::{Busiest, Client, ClientRates, Order, ROWS_MAX, Selection, ShardRates, TopicRates, Usage};
pub use counters::{Counters, CpuQuota, FollowerCounters, ProcessorTimes, Shard, StageLatencies, Times, machine_id};

/// The name of the broker's thread that measures [`Counters::pauses`].
pub const PAUSE_METER_THREAD: &str = "pause-meter";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Question {
    /// Whether to include [`Answer::counters`]. A client may ask for them every second, because they are cheap to read.
    #[serde(rename = "counters")]
    pub wants_counters: bool,
    /// If set, the answer includes [`Answer::busiest`], sorted and limited by this selection.
    pub busiest: Option<Selection>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Answer {
    pub broker: i32,
    pub counters: Option<Counters>,
    /// The busiest clients, topics and shards. `None` if they were not asked for, or if the broker has no recent
    /// figures because it has only just started or a shard is blocked.
    pub busiest: Option<Busiest>,
}
