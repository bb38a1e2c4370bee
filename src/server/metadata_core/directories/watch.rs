//! Looks at the data directories regularly, and keeps the shards and this core agreed on which of them work.
//!
//! *Invariants*: one look is in flight at a time, so a hung device takes only one thread of the blocking pool. Each shard
//! is called by a task of its own, so a blocked shard delays no other.

use std::rc::Rc;
use std::time::Duration;

use model::ShardId;
use storage::data_dir::{DataDir, DataDirError, identity_of};

use super::{Directories, Directory};
use crate::limits;
use crate::mesh::Mesh;
use crate::message::{CheckDirectories, Core, DirectoryState};

/// The pause between two looks that serve only the metrics.
const METRICS_INTERVAL: Duration = Duration::from_secs(10);

impl Directories {
    /// Starts the tasks. They run until the shards stop.
    pub(in crate::server) fn watch(self: &Rc<Self>, mesh: &Mesh) {
        self.world.rt.spawn(self.clone().look_regularly());
        for shard in (0..self.setup.shards).map(ShardId) {
            self.world.rt.spawn(self.clone().tell_regularly(mesh.clone(), shard));
        }
    }

    async fn look_regularly(self: Rc<Self>) {
        while !self.setup.stop.is_raised() {
            for (index, dir) in self.all.iter().enumerate() {
                let Some(data_dir) = dir.working() else { continue };
                if index > 0
                    && let Err(reason) = is_still_there(data_dir).await
                {
                    dir.fail(&reason);
                } else if let Ok(space) = data_dir.disk().space(&dir.path).await {
                    dir.metrics.size.set_size(space.total_bytes as usize);
                    dir.metrics.used.set_size(space.total_bytes.saturating_sub(space.free_bytes) as usize);
                }
            }
            let pause = if self.all.len() > 1 { limits::DISK_CHECK_INTERVAL } else { METRICS_INTERVAL };
            self.world.rt.sleep(pause).await;
        }
    }

    async fn tell_regularly(self: Rc<Self>, mesh: Mesh, shard: ShardId) {
        let state = |dir: &Directory| Some(DirectoryState { id: dir.id()?, failure: dir.failure.get().cloned() });
        while self.all.len() > 1 {
            let states = CheckDirectories(self.all.iter().filter_map(state).collect());
            let Ok(failed) = mesh.call(Core::Shard(shard), states).await else { return };
            failed.iter().for_each(|(id, reason)| self.fail(*id, reason));
            self.world.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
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
