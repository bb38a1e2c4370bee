//! Tells the shards regularly how much memory is free, so that their caches grow and shrink.
//!
//! *Which core*: metadata.
//! *Why* from here: a shard must know how much all caches have grown, to give back its part of that. And the free
//! memory is read once, not by each shard.

use std::cell::Cell;
use std::rc::Rc;

use limits::MemoryLeft;
use mesh::Mesh;
use mesh::message::Core;
use model::ShardId;
use runtime::Rt;

use super::BlockedShards;

/// Runs for as long as the broker does.
pub(super) async fn report(rt: Rt, mesh: Mesh, shards: usize, blocked: BlockedShards) {
    let grown: Rc<[Cell<usize>]> = (0..shards).map(|_| Cell::new(0)).collect();
    loop {
        rt.sleep(limits::HOUSEKEEPING_INTERVAL).await;
        // A blocked shard gives nothing back, and calls to it would pile up.
        let running = || (0..shards).map(ShardId).filter(|shard| !blocked.contains(*shard));
        let memory = MemoryLeft {
            left_bytes: rt.memory_left_bytes().await,
            total_bytes: rt.memory_bytes(),
            grown_bytes: running().map(|shard| grown[shard.0].get()).sum(),
        };
        for shard in running() {
            let (reply, grown) = (mesh.call(Core::Shard(shard), memory), grown.clone());
            rt.spawn(async move { grown[shard.0].set(reply.await.unwrap_or(0)) });
        }
    }
}
