//! Tells the controller regularly how large and how busy the partitions are that this broker leads, and how full its
//! disks are.
//!
//! *Which core*: metadata.
//! *Invariants*: a new controller gets a report at once. Traffic that a failed report has counted is not counted again.
//! *Why* not with the heartbeats: a report waits for the shards, and may be large.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::node::Node;
use cluster::quorum::Control;
use futures_util::future::join_all;
use mesh::Mesh;
use mesh::message::{Core, DescribeLoad, ShardLoad};
use metadata::controller::balancer::{DiskLoad, DiskSpace, LoadReport, PartitionLoad};
use metadata::request::ReportLoad;
use model::{BrokerId, PartitionId, ShardId};
use runtime::Rt;

use crate::disks::Directories;
use crate::server::Setup;

/// The time between two looks whether a report is due.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of partitions in a report. The smallest and idlest are left out.
const PARTITIONS_MAX: usize = 20_000;

/// For each replica, the bytes written and read up to the last report.
type Counted = BTreeMap<PartitionId, (u64, u64)>;

/// Runs until the shards stop.
pub(super) async fn report(
    rt: Rt,
    setup: Setup,
    mesh: Mesh,
    node: Rc<Node>,
    control: Rc<Control>,
    directories: Rc<Directories>,
) {
    let interval = Duration::from_millis(setup.config.broker.balance_interval_ms);
    let (broker, mut counted) = (setup.config.process.node_id, Counted::new());
    let (mut told, mut told_at): (Option<BrokerId>, _) = (None, rt.now());
    loop {
        let controller = node.image().controller();
        told = told.filter(|_| told == controller && rt.now().since(told_at) < interval);
        if controller.is_some() && told.is_none() {
            let shards = (0..setup.shards).map(|shard| mesh.call(Core::Shard(ShardId(shard)), DescribeLoad));
            let Ok(shards) = join_all(shards).await.into_iter().collect::<Result<Vec<_>, _>>() else { return };
            let replicas = shards.iter().flat_map(|shard| &shard.replicas);
            let disks = directories.report(replicas.map(|(_, it)| (it.partition, it.stored_bytes)));
            let load = LoadReport { space: sum_of_open(&disks), partitions: summarise(shards, &mut counted), disks };
            if control.ask(ReportLoad { broker, load }).await.is_ok() {
                (told, told_at) = (controller, rt.now());
            }
        }
        rt.sleep(LOOK_INTERVAL).await;
    }
}

fn sum_of_open(disks: &[DiskLoad]) -> Option<DiskSpace> {
    disks.iter().filter(|disk| disk.is_open).map(|disk| disk.space).reduce(|sum, it| DiskSpace {
        total_bytes: sum.total_bytes.saturating_add(it.total_bytes),
        free_bytes: sum.free_bytes.saturating_add(it.free_bytes),
    })
}

fn summarise(shards: Vec<ShardLoad>, counted: &mut Counted) -> Vec<PartitionLoad> {
    let (before, mut partitions) = (std::mem::take(counted), Vec::new());
    for (is_leader, total) in shards.iter().flat_map(|shard| &shard.replicas) {
        if (total.written_bytes, total.read_bytes) != (0, 0) {
            counted.insert(total.partition, (total.written_bytes, total.read_bytes));
        }
        let (written, read) = before.get(&total.partition).copied().unwrap_or_default();
        // The counters of a replica that was opened again begin at 0.
        let since = |total: u64, before| total.checked_sub(before).unwrap_or(total);
        let (written_bytes, read_bytes) = (since(total.written_bytes, written), since(total.read_bytes, read));
        if *is_leader && (total.stored_bytes, written_bytes) != (0, 0) {
            partitions.push(PartitionLoad { written_bytes, read_bytes, ..*total });
        }
    }
    if partitions.len() > PARTITIONS_MAX {
        partitions.select_nth_unstable_by_key(PARTITIONS_MAX, |it| {
            Reverse(it.stored_bytes + it.written_bytes + it.read_bytes)
        });
        partitions.truncate(PARTITIONS_MAX);
    }
    partitions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_has_only_the_traffic_since_the_last_one_and_only_of_leaders() {
        let (partition, counted) =
            (PartitionId { topic_id: model::TopicId(uuid::Uuid::nil()), partition: 0 }, &mut Counted::new());
        let mut written = |is_leader, written_bytes| {
            let replicas =
                vec![(is_leader, PartitionLoad { partition, stored_bytes: 1, written_bytes, read_bytes: 0 })];
            summarise(vec![ShardLoad { replicas }], counted).pop().map(|it| it.written_bytes)
        };
        let reports = [written(true, 10), written(false, 15), written(true, 22), written(true, 3)];
        assert_eq!(reports, [Some(10), None, Some(7), Some(3)]);
    }
}
