//! Finds the producers and consumers of topics, for the preview of their deletion.
//!
//! *Invariants*: if the cluster does not answer, the preview says that the use is unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use kafka_client::cluster::{Cluster, Each, Topics};
use operator::table::printable;
use units::{count, time};

use crate::Result;
use crate::group::description::membership;
use crate::group::list_groups;
use crate::position::{at_time, now_ms};

const RECENT_MS: u32 = 5 * 60_000;

/// A line for each topic with recent records, and for each group whose members read one of the topics.
pub(super) fn lines(cluster: &mut Cluster, topics: &Topics, ranges: &Each<Range<i64>>) -> String {
    let writes = writes(cluster, ranges).unwrap_or_else(|why| vec![format!("Its producers are unknown: {why}")]);
    let reads = reads(cluster, topics).unwrap_or_else(|why| vec![format!("Its consumers are unknown: {why}")]);
    writes.iter().chain(&reads).map(|line| printable(line) + "\n").collect()
}

/// Counts records, because brokers know only the idempotent producers.
fn writes(cluster: &mut Cluster, ranges: &Each<Range<i64>>) -> Result<Vec<String>> {
    let mut recent = BTreeMap::<String, usize>::new();
    for (partition, offset) in at_time(cluster, ranges, now_ms() - i64::from(RECENT_MS))? {
        *recent.entry(partition.topic.clone()).or_default() += (ranges[&partition].end - offset) as usize;
    }
    let lines = recent.into_iter().filter(|(_, records)| *records > 0).map(|(topic, records)| {
        format!("Producers wrote {} to {topic} in the last {}.", count(records, "record"), time(RECENT_MS.into()))
    });
    Ok(lines.collect())
}

fn reads(cluster: &mut Cluster, topics: &Topics) -> Result<Vec<String>> {
    let mut lines = BTreeSet::new();
    for group in cluster.ask_brokers(|_, broker| list_groups(broker))?.iter().filter(|it| &*it.group_state != "Empty") {
        let name = group.group_id.as_str();
        let assigned = membership(cluster, name)?.into_iter().flat_map(|it| it.members).flat_map(|it| it.partitions);
        let read = assigned.filter(|it| topics.contains_key(&it.topic));
        lines.extend(read.map(|it| format!("The group {name} is reading {}.", it.topic)));
    }
    Ok(lines.into_iter().collect())
}
