//! Finds out how much space topics and replicas take in a data directory.
//!
//! *Invariants*: no size is a guess, because records are deleted by it. A log that no shard reports is measured by its files.

use std::collections::BTreeMap;
use std::rc::Rc;

use cluster::quorum::Control;
use extensions::deleted::space_of;
use futures_lite::future::or;
use futures_util::future::join_all;
use mesh::Mesh;
use mesh::message::{Core, DescribeLogs};
use metadata::image::Topic;
use model::{PartitionId, ShardId, TopicId};
use storage::data_dir::DataDir;
use storage::disk::DiskErrorReason;

use super::{Directories, Directory};

#[derive(Default)]
pub(super) struct TopicSizes {
    /// The space that each topic is known to take.
    pub(super) bytes_and_topics: Vec<(u64, TopicId)>,
    /// Whether some replica's directory could not be listed, so that its topic may take more space than is known.
    pub(super) has_unmeasured_replica: bool,
}

impl Directories {
    /// Measures those of `topics` that have a replica in `dir`. Returns `None` if the directory has failed.
    pub(super) async fn sizes_in(
        &self,
        mesh: &Mesh,
        dir: &Directory,
        topics: impl Iterator<Item = &Topic>,
    ) -> Option<TopicSizes> {
        let mut topics = Vec::from_iter(topics.map(|topic| (topic, self.replicas_in(dir, topic))));
        topics.retain(|(_, replicas)| !replicas.is_empty());
        let open = if topics.is_empty() { BTreeMap::new() } else { self.sizes_of_open_logs(mesh).await };
        let mut sizes = TopicSizes::default();
        for (topic, replicas) in topics {
            let mut bytes = 0;
            for id in replicas {
                let measured = match open.get(&id) {
                    Some(bytes) => Some(*bytes),
                    None => size_of_files(dir.working()?, topic, id.partition).await,
                };
                bytes += measured.unwrap_or(0);
                sizes.has_unmeasured_replica |= measured.is_none();
            }
            sizes.bytes_and_topics.push((bytes, topic.id));
        }
        Some(sizes)
    }

    /// Answers the brokers that are about to copy replicas from this one.
    pub(crate) fn serve_sizes(self: Rc<Self>, control: &Control, mesh: Mesh) {
        _ = control.questions.sizes.set(Box::new(move |asked| {
            let (directories, mesh) = (self.clone(), mesh.clone());
            Box::pin(async move {
                let open = directories.sizes_of_open_logs(&mesh).await;
                asked.into_iter().filter_map(|id| Some((id, *open.get(&id)?))).collect()
            })
        }));
    }

    /// Leaves out the logs of a shard that does not answer.
    pub(super) async fn sizes_of_open_logs(&self, mesh: &Mesh) -> BTreeMap<PartitionId, u64> {
        let ask = |shard| {
            or(async move { mesh.call(Core::Shard(ShardId(shard)), DescribeLogs).await.ok() }, async {
                self.world.rt.sleep(limits::DISK_TROUBLE_MAX).await;
                None
            })
        };
        let logs = join_all((0..self.setup.shards).map(ask)).await.into_iter().flatten().flatten();
        logs.map(|log| (log.partition, space_of(log.bytes))).collect()
    }

    fn replicas_in(&self, dir: &Directory, topic: &Topic) -> Vec<PartitionId> {
        let (places, me) = (self.places.borrow(), self.setup.config.process.node_id);
        let mine = topic.partitions.iter().filter(|(_, partition)| partition.replicas.contains(&me));
        let ids = mine.map(|(partition, _)| PartitionId { topic_id: topic.id, partition: *partition });
        ids.filter(|id| places.replicas.get(id).copied().or(self.all[0].id()) == dir.id()).collect()
    }
}

pub(super) async fn size_of_files(dir: &DataDir, topic: &Topic, partition: i32) -> Option<u64> {
    match dir.disk().list(&dir.partition_path(&topic.directory, partition)).await {
        Ok(files) => Some(files.iter().map(|file| file.bytes).sum()),
        Err(error) => matches!(error.reason, DiskErrorReason::NotFound).then_some(0),
    }
}
