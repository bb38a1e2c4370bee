//! Tells the broker that holds an unclean election what this broker's replicas hold.
//!
//! *Which core*: metadata. *Not here*: asking the brokers (`cluster::quorum::control`).

use std::collections::BTreeMap;
use std::rc::Rc;

use cluster::node::Node;
use cluster::quorum::Control;
use mesh::Mesh;
use mesh::message::Core;
use metadata::controller::ReplicaLog;
use metadata::image::ShardMap;
use metadata::request::DescribeReplicas;
use model::{LeaderEpoch, PartitionId, ShardId};

use crate::disks::Directories;

pub(super) fn serve(control: &Control, mesh: Mesh, node: Rc<Node>, directories: Rc<Directories>, map: ShardMap) {
    _ = control.questions.replicas.set(Box::new(move |asked| {
        let (image, mut by_shard) = (node.image(), BTreeMap::<ShardId, Vec<(PartitionId, LeaderEpoch)>>::new());
        asked.iter().for_each(|it| by_shard.entry(map.shard_of(it.0, image.partition(it.0))).or_default().push(*it));
        let (mesh, lost) = (mesh.clone(), directories.lost(&image));
        Box::pin(async move {
            let mut found = BTreeMap::new();
            for (shard, partitions) in by_shard {
                let logs = mesh.call(Core::Shard(shard), DescribeReplicas { partitions: partitions.clone() }).await;
                found.extend(partitions.into_iter().zip(logs.unwrap_or_default()));
            }
            let log = |it: &(PartitionId, LeaderEpoch)| match lost.contains(&it.0) {
                true => ReplicaLog::Lost,
                false => found.get(it).copied().unwrap_or(ReplicaLog::Unknown),
            };
            asked.iter().map(log).collect()
        })
    }));
}
