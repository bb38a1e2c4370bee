//! The shards' watchdog. It calls each shard regularly: the call tells the shard how current its metadata is, and the
//! reply shows that the shard's thread runs.
//!
//! *Which core*: metadata.
//! *Why* from here: a hung device can block a shard's thread inside a system call, and with it the shard's own check of
//! the disk. If the device blocks this thread too, the heartbeats stop, and the controller fences the broker.
//! *Why* looks are counted, not timed: after a pause of the whole process, no shard is to blame.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use cluster::node::Node;
use futures_lite::future::or;
use mesh::Mesh;
use mesh::message::{Core, MetadataHealth};
use model::ShardId;
use runtime::Rt;

/// The shards whose threads have not replied for [`limits::DISK_TROUBLE_MAX`].
#[derive(Clone)]
pub(crate) struct BlockedShards {
    /// For how long each shard's reply is overdue.
    overdue: Rc<[Cell<Duration>]>,
    is_watching: Rc<Cell<bool>>,
}

impl BlockedShards {
    /// Watches the shards until [`BlockedShards::stop_watching`].
    pub(super) fn watch(rt: &Rt, node: &Rc<Node>, mesh: &Mesh, shards: usize) -> BlockedShards {
        let overdue = (0..shards).map(|_| Cell::default()).collect();
        let blocked = BlockedShards { overdue, is_watching: Rc::new(Cell::new(true)) };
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
        self.overdue[shard.0].get() >= limits::DISK_TROUBLE_MAX
    }

    pub(super) fn any_for(&self, time: Duration) -> bool {
        self.overdue.iter().any(|overdue| overdue.get() >= time)
    }

    async fn watch_one(self, rt: Rt, node: Rc<Node>, mesh: Mesh, shard: ShardId) {
        let overdue = &self.overdue[shard.0];
        loop {
            rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            let health = MetadataHealth {
                stalls: node.disk_stalls_for(limits::DISK_STALL_FOR_CLIENTS_MAX),
                others_may_elect: node.others_may_elect(),
                is_outdated: node.is_outdated(),
            };
            let blocks = async {
                while self.is_watching.get() && !self.contains(shard) {
                    rt.sleep(limits::DISK_CHECK_INTERVAL).await;
                    if self.is_watching.get() {
                        overdue.update(|time| time + limits::DISK_CHECK_INTERVAL);
                    }
                }
                if self.contains(shard) {
                    tracing::warn!(
                        "shard {} is blocked, probably by the disk: until it runs again, in-sync replicas with working \
                         disks lead this broker's partitions",
                        shard.0
                    );
                }
                std::future::pending().await
            };
            if or(mesh.call(Core::Shard(shard), health), blocks).await.is_err() {
                return;
            }
            if overdue.take() >= limits::DISK_TROUBLE_MAX {
                tracing::info!("shard {} runs again", shard.0);
            }
        }
    }
}
