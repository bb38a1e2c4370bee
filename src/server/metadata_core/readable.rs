//! Tells other brokers which offsets consumers can read in the partitions that this broker leads.
//!
//! *Which core*: metadata. *Why*: builds up to metadata level 9 ask this for the lag of their groups.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use cluster::node::Node;
use cluster::quorum::Control;
use mesh::Mesh;
use mesh::message::{Core, Isolation, ListOffsets, ListOffsetsOutcome, ListOffsetsPart, OffsetQuery};
use metadata::image::ShardMap;
use model::{PartitionId, ShardId};

pub(super) fn serve(control: &Control, mesh: Mesh, node: Rc<Node>, map: ShardMap) {
    _ = control.questions.readable.set(Box::new(move |partitions| {
        let (image, mut by_shard) = (node.image(), BTreeMap::<ShardId, Vec<PartitionId>>::new());
        partitions.iter().for_each(|id| by_shard.entry(map.shard_of(*id, image.partition(*id))).or_default().push(*id));
        let mesh = mesh.clone();
        Box::pin(async move {
            let mut found = BTreeMap::new();
            for (shard, ids) in by_shard {
                let parts = ids.iter().copied().flat_map(start_and_end).collect();
                let outcomes = mesh.call(Core::Shard(shard), ListOffsets(parts)).await.unwrap_or_default();
                found.extend(ids.into_iter().zip(outcomes.as_chunks().0.iter().map(range)));
            }
            partitions.iter().map(|id| found.get(id).cloned().flatten()).collect()
        })
    }));
}

fn start_and_end(partition: PartitionId) -> [ListOffsetsPart; 2] {
    [OffsetQuery::Earliest, OffsetQuery::Latest].map(|query| ListOffsetsPart {
        partition,
        query,
        isolation: Isolation::ReadUncommitted,
        current_leader_epoch: None,
    })
}

fn range(outcomes: &[ListOffsetsOutcome; 2]) -> Option<Range<i64>> {
    let [Ok(Some(start)), Ok(Some(end))] = outcomes else { return None };
    Some(start.offset..end.offset)
}
