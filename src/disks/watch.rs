//! Checks regularly which data directories work and which are too full, and keeps the shards and this core in step.
//!
//! *Invariants*: one look is in flight at a time, so a hung device takes only one thread of the blocking pool. Each shard
//! is called by a task of its own, so a blocked shard delays no other. With one directory, a shard is called only
//! after a change.

use std::collections::BTreeMap;
use std::rc::Rc;

use config::running::Running;
use futures_lite::future::or;
use mesh::Mesh;
use mesh::message::{CheckDirectories, Core, DirectoryState};
use model::ShardId;
use storage::data_dir::{DataDir, DataDirError};
use storage::disk::Space;

use super::limit::{self, Limit, Usage};
use super::{Directories, Directory};

impl Directories {
    /// Takes a first look, and starts the tasks. They run until the shards stop.
    pub(crate) async fn watch(self: &Rc<Self>, mesh: &Mesh) {
        self.find_devices().await;
        self.look(self.limit()).await;
        self.world.rt.spawn(self.clone().look_regularly());
        self.world.rt.spawn(self.clone().free_regularly(mesh.clone()));
        for shard in (0..self.setup.shards).map(ShardId) {
            self.world.rt.spawn(self.clone().tell_regularly(mesh.clone(), shard));
        }
    }

    /// The current limit on the disk's used space.
    pub(super) fn limit(&self) -> Option<Limit> {
        Limit::of(&Running::of(&self.setup.config, &self.node.image(), self.setup.config.process.node_id).broker())
    }

    /// Finds the directories that share a file system. The first of them counts the device's writes.
    async fn find_devices(&self) {
        let (disk, mut firsts) = (&self.world.disk, BTreeMap::new());
        for (index, dir) in self.all.iter().enumerate().filter(|(_, dir)| dir.working().is_some()) {
            let device = disk.device(&dir.path).await.ok();
            dir.disk.set(device.map_or(index, |device| *firsts.entry(device).or_insert(index)));
            let counted = device.filter(|_| dir.disk.get() == index);
            dir.written.set(counted.and_then(|device| Some((device, disk.written_bytes(device)?))));
        }
    }

    fn count_written(&self, dir: &Directory) {
        let Some((device, before)) = dir.written.get() else { return };
        let Some(bytes) = self.world.disk.written_bytes(device) else { return };
        dir.written.set(Some((device, bytes)));
        dir.metrics.written.add(bytes.saturating_sub(before));
    }

    async fn look_regularly(self: Rc<Self>) {
        while !self.setup.stop.is_raised() {
            self.world.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            self.look(self.limit()).await;
        }
    }

    async fn look(&self, limit: Option<Limit>) {
        for (index, dir) in self.all.iter().enumerate() {
            let Some(data_dir) = dir.working() else { continue };
            self.count_written(dir);
            self.check_in_place(dir, data_dir, index == 0).await;
            if dir.working().is_some()
                && let Ok(space) = data_dir.disk().space(&dir.path).await
            {
                dir.on_space(space, limit);
                dir.note_room(space, limit, self.world.rt.now());
                if limit.is_none_or(|limit| limit::used_bytes(space) < limit.bytes(space)) {
                    self.end_refill_if_complete(dir, data_dir).await;
                }
            }
        }
        self.looked.beat();
    }

    /// Gives up a directory that the next start would not find, or whose file system has shut down. Until then, all
    /// writes go to the directory that was opened, so it does not matter how soon this notices.
    async fn check_in_place(&self, dir: &Directory, data_dir: &DataDir, holds_metadata: bool) {
        match data_dir.is_in_place().await {
            Ok(true) => {}
            Ok(false) if holds_metadata => self.world.rt.die(&format!(
                "data directory {} was unmounted, emptied or replaced while the broker ran. The broker has written \
                 only to the directory that was there at its start. Put the right one in place, and start the broker \
                 again; see docs/operate/storage.md",
                dir.path.display()
            )),
            Ok(false) => dir.fail("it was unmounted, emptied or replaced"),
            // A failed read may work next time, so it is no reason to stop the whole broker.
            Err(_) if holds_metadata => {}
            Err(DataDirError::Disk(error)) if error.is_shortage() => {}
            Err(error) => dir.fail(&error.to_string()),
        }
    }

    async fn tell_regularly(self: Rc<Self>, mesh: Mesh, shard: ShardId) {
        let state = |dir: &Directory| {
            let (failure, refuses) = (dir.failure.get().cloned(), dir.usage.get() == Usage::Refusing);
            let (needs_space, is_filling_up) = (dir.needs_space(), dir.is_filling_up(self.world.rt.now()));
            Some(DirectoryState { id: dir.id()?, failure, refuses, needs_space, is_filling_up })
        };
        let mut told = (false, false, false);
        loop {
            let states: Vec<DirectoryState> = self.all.iter().filter_map(state).collect();
            let DirectoryState { refuses, needs_space, is_filling_up, .. } = states[0];
            let has_changed = std::mem::replace(&mut told, (refuses, needs_space, is_filling_up)) != told;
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
        let usage = limit.map_or(Usage::Low, |limit| limit.usage(space, self.exempt_bytes.get(), self.usage.get()));
        self.is_nearly_full.set(space.free_bytes < space.total_bytes / 10);
        self.free_bytes.set(space.free_bytes);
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
            Usage::Deleting | Usage::Refusing if limit.deletes && self.is_refilling.get() => tracing::error!(
                "{state}: it began empty and has never held all its replicas below the limit, so no records are deleted \
                 for it{}. Check that the right disk is mounted; see docs/operate/rare-cases.md#the-new-disk-is-too-small",
                if usage == Usage::Refusing { ", copying stops, and its partitions refuse producers" } else { "" }
            ),
            Usage::Deleting => tracing::warn!("{state}: deleting the oldest segments until it is at {low} %"),
            Usage::Refusing if limit.deletes => tracing::error!(
                "{state}: deleting old segments does not free enough, so its partitions refuse producers until it has \
                 room. Offset commits go on. Delete topics or what is set aside, move replicas, or add space"
            ),
            Usage::Refusing => tracing::error!(
                "{state}: its partitions refuse producers until it is at {low} %. Offset commits go on. Delete records \
                 or topics, move replicas, or add space"
            ),
        }
    }
}
