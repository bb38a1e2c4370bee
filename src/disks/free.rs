//! Frees space in the data directories that have reached their limit: removes what is destroyed or spare, and then, if
//! the policy says so, has the oldest segments of all shards deleted. Uploaded segments go first, under both policies,
//! and already above the low-water mark.
//!
//! *Invariants*: no more is deleted than brings the usage down to the low-water mark, plus one segment. Segments whose
//! records are deleted already count first, and the space is looked up after the segments: so a round that comes before
//! the last one has taken effect deletes nothing more. No record is deleted to make room for a deleted topic, or for
//! what is set aside or was restored from there.
//! *Not here*: which records may be deleted (`shard::replicas::space`).

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_lite::future::or;
use futures_util::future::join_all;
use mesh::Mesh;
use mesh::message::{Core, FreeSpace, OldestSegments};
use metadata::controller::is_kept_as_adopted;
use metadata::image::Image;
use model::{PartitionId, ShardId};
use storage::data_dir::DataDir;
use storage::disk::Device;
use storage::log::OldSegment;

use super::limit::{Limit, Usage};
use super::sizes::size_of_files;
use super::{Directories, Directory};

type Segments = Vec<(OldSegment, PartitionId)>;

impl Directories {
    pub(super) async fn free_regularly(self: Rc<Self>, mesh: Mesh) {
        // Where the deletions of the last round end, so that each segment is counted once.
        let mut chosen = BTreeMap::new();
        let from = if self.world.store.is_some() { Usage::High } else { Usage::Deleting };
        while !self.setup.stop.is_raised() {
            self.world.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            self.sweep_aside_if_due().await;
            let image = self.node.image();
            let mut by_device: BTreeMap<Device, (Vec<&Directory>, bool, u64)> = BTreeMap::new();
            for dir in self.all.iter().filter(|dir| dir.usage.get() >= from) {
                let Some(data_dir) = dir.working() else { continue };
                let exempt_here = self.exempt_bytes(&mesh, dir, &image).await;
                let has_freed = remove_destroyed(data_dir).await;
                if let Ok(device) = self.world.disk.device(&dir.path).await {
                    let (dirs, waits, exempt_bytes) = by_device.entry(device).or_default();
                    dirs.push(dir);
                    *exempt_bytes += exempt_here.unwrap_or(dir.aside_bytes.get());
                    *waits |= has_freed || exempt_here.is_none() || dir.is_refilling.get();
                }
            }
            let before = std::mem::take(&mut chosen);
            for (dirs, waits, exempt_bytes) in by_device.values() {
                dirs.iter().for_each(|dir| dir.exempt_bytes.set(*exempt_bytes));
                let Some(mut limit) = self.limit() else { break };
                limit.deletes &= !waits && dirs.iter().any(|dir| dir.usage.get() >= Usage::Deleting);
                if !limit.deletes && self.world.store.is_none() {
                    continue;
                }
                for (segment, id) in self.delete_oldest(&mesh, dirs, limit, *exempt_bytes).await.unwrap_or_default() {
                    if segment.newest_ms.is_some() && before.get(&id) < Some(&segment.end_offset) {
                        dirs[0].metrics.deleted.add(segment.bytes);
                    }
                    chosen.insert(id, segment.end_offset);
                }
            }
        }
    }

    /// The space for which no records are deleted. `None` while that is unknown, or a purge is about to free some.
    async fn exempt_bytes(&self, mesh: &Mesh, dir: &Directory, image: &Image) -> Option<u64> {
        let hidden = self.hidden_in(mesh, dir, image).await.filter(|hidden| hidden.in_the_way.is_empty())?;
        let mut bytes = dir.aside_bytes.get() + hidden.unpurged_bytes?;
        for topic in image.listed_topics().filter(|topic| is_kept_as_adopted(topic)) {
            bytes += size_of_files(dir.working()?, topic, 0).await?;
        }
        self.shards_reach(image).await.then_some(bytes)
    }

    /// Waits a moment for the shards to act on `image`. Until they have, a topic that it lacks may still have its files.
    async fn shards_reach(&self, image: &Image) -> bool {
        or(self.node.reached(image.version()), self.world.rt.sleep(limits::DISK_CHECK_INTERVAL)).await;
        self.node.acted_on() >= image.version()
    }

    /// `dirs` share a file system, on which `exempt_bytes` do not count. Returns the segments that are to go, the oldest first.
    async fn delete_oldest(
        &self,
        mesh: &Mesh,
        dirs: &[&Directory],
        limit: Limit,
        exempt_bytes: u64,
    ) -> Option<Segments> {
        let first = dirs[0].working()?;
        let excess_bytes = async || {
            Some(limit.excess_bytes(first.disk().space(first.path()).await.ok()?).saturating_sub(exempt_bytes))
        };
        let directories = dirs.iter().filter_map(|dir| dir.id()).collect();
        let wanted = OldestSegments { directories, bytes: excess_bytes().await? };
        let shards = || (0..self.setup.shards).map(|shard| Core::Shard(ShardId(shard)));
        let offered = join_all(shards().map(|shard| mesh.call(shard, wanted.clone()))).await;
        let offered: Vec<Segments> = offered.into_iter().collect::<Result<_, _>>().ok()?;
        let wanted = OldestSegments { bytes: wanted.bytes.min(excess_bytes().await?), ..wanted };
        let mut oldest = wanted.oldest_of(offered.concat());
        oldest.retain(|(segment, _)| limit.deletes || segment.newest_ms.is_none());
        let newest = oldest.last()?;
        let calls = shards().zip(&offered).map(|(shard, segments)| {
            let chosen = segments.iter().take_while(|segment| *segment <= newest);
            mesh.call(shard, FreeSpace(chosen.map(|(segment, id)| (*id, *segment)).collect()))
        });
        join_all(calls).await;
        Some(oldest)
    }
}

/// Returns whether there was anything to remove.
async fn remove_destroyed(dir: &DataDir) -> bool {
    let (removed, path) = (dir.remove_destroyed().await, dir.path().display());
    match &removed {
        Ok(0) => {}
        Ok(count) => tracing::info!("{path}: removed {count} directories of deleted topics and moved replicas early"),
        // A shard may be removing them too.
        Err(error) => tracing::debug!("{path}: cannot remove the directories of deleted topics: {error}"),
    }
    removed.is_ok_and(|count| count > 0)
}
