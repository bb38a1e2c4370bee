//! The shards' watchdog. It calls each shard regularly: the call tells the shard how current its metadata is, and the
//! reply shows that the shard's thread runs.
//!
//! *Which core*: metadata.
//! *Why* from here: a hung device can block a shard's thread inside a system call, and with it the shard's own check of
//! the disk. If the device blocks this thread too, the heartbeats stop, and the controller fences the broker.
//! *Why* looks are counted, not timed: after a pause of the whole process, no shard is to blame.

use std::cell::Cell;
use std::rc::Rc;

use cluster::node::Node;
use futures_lite::future::or;
use mesh::Mesh;
use mesh::message::{Core, MetadataHealth};
use model::ShardId;
use runtime::Rt;

/// The shards whose threads have not replied for [`limits::DISK_TROUBLE_MAX`].
#[derive(Clone)]
pub(crate) struct BlockedShards {
    is_blocked: Rc<[Cell<bool>]>,
    is_watching: Rc<Cell<bool>>,
}

impl BlockedShards {
    /// Watches the shards until [`BlockedShards::stop_watching`].
    pub(super) fn watch(rt: &Rt, node: &Rc<Node>, mesh: &Mesh, shards: usize) -> BlockedShards {
        let is_blocked = (0..shards).map(|_| Cell::new(false)).collect();
        let blocked = BlockedShards { is_blocked, is_watching: Rc::new(Cell::new(true)) };
        for shard in (0..shards).map(ShardId) {
            rt.spawn(blocked.clone().watch_one(rt.clone(), node.clone(), mesh.clone(), shard));
        }
        blocked
    }

    /// Must come before the shards are stopped: one that has stopped replies no more than one that is blocked.
    pub(super) fn stop_watching(&self) {
        self.is_watching.set(false);
    }

    pub(crate) fn contains(&self, shard: ShardId) -> bool {
        self.is_blocked[shard.0].get()
    }

    pub(super) fn any(&self) -> bool {
        self.is_blocked.iter().any(Cell::get)
    }

    async fn watch_one(self, rt: Rt, node: Rc<Node>, mesh: Mesh, shard: ShardId) {
        let is_blocked = &self.is_blocked[shard.0];
        loop {
            rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            let health = MetadataHealth {
                stalls: node.disk_stalls_for(limits::DISK_STALL_FOR_CLIENTS_MAX),
                others_may_elect: node.others_may_elect(),
                is_outdated: node.is_outdated(),
            };
            let blocks = async {
                for _ in 0..limits::DISK_TROUBLE_MAX.as_millis() / limits::DISK_CHECK_INTERVAL.as_millis() {
                    rt.sleep(limits::DISK_CHECK_INTERVAL).await;
                }
                if self.is_watching.get() {
                    is_blocked.set(true);
                    tracing::warn!(
                        "shard {} is blocked, probably by the disk: until it runs again, other in-sync replicas lead \
                         this broker's partitions",
                        shard.0
                    );
                }
                std::future::pending().await
            };
            if or(mesh.call(Core::Shard(shard), health), blocks).await.is_err() {
                return;
            }
            if is_blocked.replace(false) {
                tracing::info!("shard {} runs again", shard.0);
            }
        }
    }
}
