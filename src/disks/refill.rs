//! Tracks the data directories that began empty and are *refilling*: they have yet to show that their disks can hold
//! their replicas.
//!
//! *Invariants*: a directory is refilling from before it copies anything until all its replicas are in sync while its
//! disk is below the limit, also across restarts. Meanwhile its disk has no records deleted.
//! *Why*: the disk may be the wrong one, such as the small file system below a mount point. The replicas that catch up
//! first would otherwise have their records deleted on all brokers, to make room for the copies of the others.

use metadata::image::Partition;
use model::PartitionId;
use storage::data_dir::DataDir;
use uuid::Uuid;

use super::{Directories, Directory, Recovered};

const MARKER: &str = "refilling";
const MARKER_TEXT: &str =
    "While this file exists, delete-oldest deletes nothing for this disk: see docs/operate/rare-cases.md.\n";

impl Directories {
    pub(crate) async fn note_refills(&self, recovered: &[Recovered]) {
        for found in recovered {
            let Some(dir) = self.get(found.id()) else { continue };
            let (disk, marker) = (found.data_dir.disk(), dir.path.join(MARKER));
            let begins = found.homes.is_empty() && self.lacks_replicas(found.id());
            dir.is_refilling.set(begins || disk.exists(&marker).await != Ok(false));
            if begins && let Err(error) = disk.replace_small(&marker, MARKER_TEXT.as_bytes()).await {
                match error.is_shortage() {
                    true => tracing::warn!("a restart will forget that this directory began empty: {error}"),
                    false => self.fail(found.id(), &error.to_string()),
                }
            }
        }
    }

    /// Call this only while the directory's disk is below its limit.
    pub(super) async fn end_refill_if_complete(&self, dir: &Directory, data_dir: &DataDir) {
        if dir.is_refilling.get() && !self.lacks_replicas(data_dir.identity().directory_id) {
            dir.is_refilling.set(false);
            // A failure is harmless: the broker's next run tries to remove the file again.
            if let Err(error) = data_dir.disk().remove(&dir.path.join(MARKER)).await {
                tracing::debug!("{error}");
            }
        }
    }

    /// Whether a replica that is in the directory, or may be put there, has yet to catch up. A move may wait for space
    /// for ever, so added replicas do not count.
    fn lacks_replicas(&self, directory: Uuid) -> bool {
        let (image, places, me) = (self.node.image(), self.places.borrow(), self.setup.config.process.node_id);
        let is_behind = |it: &Partition| it.holders().contains(&me) && !it.offline.contains(&me) && it.is_behind_on(me);
        image.topics().any(|topic| {
            topic.partitions.iter().any(|(index, partition)| {
                let id = PartitionId { topic_id: topic.id, partition: *index };
                is_behind(partition) && places.replicas.get(&id).is_none_or(|place| *place == directory)
            })
        })
    }
}
