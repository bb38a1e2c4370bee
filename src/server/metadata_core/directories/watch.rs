//! Looks at the data directories regularly, and keeps the shards and this core agreed on which of them work, and which
//! are too full.
//!
//! *Invariants*: one look is in flight at a time, so a hung device takes only one thread of the blocking pool. Each shard
//! is called by a task of its own, so a blocked shard delays no other. With one directory and no limit, no shard is
//! called.

use std::rc::Rc;
use std::time::Duration;

use config::running::Running;
use futures_lite::future::or;
use model::ShardId;
use storage::data_dir::{DataDir, DataDirError, identity_of};
use storage::disk::Space;

use super::limit::{self, Limit, Usage};
use super::{Directories, Directory};
use crate::limits;
use crate::mesh::Mesh;
use crate::message::{CheckDirectories, Core, DirectoryState};

/// The pause between two looks that serve only the metrics.
const METRICS_INTERVAL: Duration = Duration::from_secs(10);

impl Directories {
    /// Takes a first look, and starts the tasks. They run until the shards stop.
    pub(in crate::server) async fn watch(self: &Rc<Self>, mesh: &Mesh) {
        self.look(self.limit()).await;
        self.world.rt.spawn(self.clone().look_regularly());
        self.world.rt.spawn(self.clone().free_regularly(mesh.clone()));
        for shard in (0..self.setup.shards).map(ShardId) {
            self.world.rt.spawn(self.clone().tell_regularly(mesh.clone(), shard));
        }
    }

    /// The limit in force.
    pub(super) fn limit(&self) -> Option<Limit> {
        Limit::of(&Running::of(&self.setup.config, &self.node.image(), self.setup.config.process.node_id).broker())
    }

    async fn look_regularly(self: Rc<Self>) {
        let (rt, mut limit) = (&self.world.rt, self.limit());
        let mut looked = rt.now();
        while !self.setup.stop.is_raised() {
            rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            let before = std::mem::replace(&mut limit, self.limit());
            let may_purge = self.node.image().hidden_topics().next().is_some();
            if self.all.len() > 1
                || limit.or(before).is_some()
                || may_purge
                || rt.now().since(looked) >= METRICS_INTERVAL
            {
                self.look(limit).await;
                looked = rt.now();
            }
        }
    }

    async fn look(&self, limit: Option<Limit>) {
        for (index, dir) in self.all.iter().enumerate() {
            let Some(data_dir) = dir.working() else { continue };
            if index > 0
                && let Err(reason) = is_still_there(data_dir).await
            {
                dir.fail(&reason);
            } else if let Ok(space) = data_dir.disk().space(&dir.path).await {
                dir.on_space(space, limit);
            }
        }
        self.looked.beat();
    }

    async fn tell_regularly(self: Rc<Self>, mesh: Mesh, shard: ShardId) {
        let state = |dir: &Directory| {
            let (failure, refuses) = (dir.failure.get().cloned(), dir.usage.get() == Usage::Refusing);
            Some(DirectoryState { id: dir.id()?, failure, refuses })
        };
        let mut refused = false;
        loop {
            let states: Vec<DirectoryState> = self.all.iter().filter_map(state).collect();
            let has_changed = std::mem::replace(&mut refused, states[0].refuses) != refused;
            if self.all.len() > 1 || has_changed {
                let Ok(failed) = mesh.call(Core::Shard(shard), CheckDirectories(states)).await else { return };
                failed.iter().for_each(|(id, reason)| self.fail(*id, reason));
            }
            // A look may hang on the very disk that has failed.
            or(self.looked.next(), self.world.rt.sleep(limits::DISK_TROUBLE_MAX)).await;
        }
    }
}

impl Directory {
    fn on_space(&self, space: Space, limit: Option<Limit>) {
        let usage = limit.map_or(Usage::Low, |limit| limit.usage(space, self.usage.get()));
        self.metrics.size.set_size(space.total_bytes as usize);
        self.metrics.used.set_size(limit::used_bytes(space) as usize);
        self.metrics.free.set_size(space.free_bytes as usize);
        self.metrics.limit.set_size(limit.map_or(0, |limit| limit.bytes(space)) as usize);
        self.metrics.refuses.set((usage == Usage::Refusing).into());
        if self.usage.replace(usage) == usage {
            return;
        }
        let used = limit::used_bytes(space) / (space.total_bytes / 100).max(1);
        let state = format!("the disk of {} is {used} % full", self.path.display());
        let Some(limit) = limit else { return tracing::info!("{state}, and has no limit any more") };
        let (max, low) = (limit.percent, limit.low_percent());
        let state = format!("{state} (log.dir.usage.max.percent={max})");
        match usage {
            Usage::Low => tracing::info!("{state}: it has room again"),
            Usage::High => {
                tracing::warn!("{state}: it is near its limit, and other directories get new replicas first")
            }
            Usage::Deleting => tracing::warn!("{state}: deleting the oldest segments until it is at {low} %"),
            Usage::Refusing if limit.deletes => tracing::error!(
                "{state}: deleting old segments does not free enough, so its partitions refuse producers until it is \
                 below {max} %. Offset commits go on. Delete topics, move replicas, or add space"
            ),
            Usage::Refusing => tracing::error!(
                "{state}: its partitions refuse producers until it is at {low} %. Offset commits go on. Delete records \
                 or topics, move replicas, or add space"
            ),
        }
    }
}

/// Notices a directory that was unmounted or emptied, or whose file system has shut down. Writes to its open files may
/// still succeed.
async fn is_still_there(dir: &DataDir) -> Result<(), String> {
    match identity_of(dir.disk(), dir.path()).await {
        Ok(Some(found)) if found == *dir.identity() => Ok(()),
        Ok(_) => Err("it was unmounted, emptied or replaced".into()),
        Err(DataDirError::Disk(error)) if error.is_shortage() => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}
