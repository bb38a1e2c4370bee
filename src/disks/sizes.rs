//! Asks the shards how much space topics take in a data directory.

use std::collections::BTreeMap;

use extensions::deleted::space_of;
use futures_lite::future::or;
use futures_util::future::join_all;
use mesh::Mesh;
use mesh::message::{Core, DescribeLogs};
use metadata::image::Topic;
use model::{PartitionId, ShardId, TopicId};

use super::{Directories, Directory};

/// The space that each topic takes. `None`: one of its logs is not open, or a shard does not answer.
pub(super) type Sizes = Vec<(Option<u64>, TopicId)>;

impl Directories {
    /// The sizes of those of the topics that have a replica in this directory.
    pub(super) async fn sizes_in(&self, mesh: &Mesh, dir: &Directory, topics: impl Iterator<Item = &Topic>) -> Sizes {
        let mut topics = Vec::from_iter(topics.map(|topic| (topic.id, self.replicas_in(dir, topic))));
        topics.retain(|(_, replicas)| !replicas.is_empty());
        if topics.is_empty() {
            return Sizes::new();
        }
        let ask = |shard| {
            or(async move { mesh.call(Core::Shard(ShardId(shard)), DescribeLogs).await.ok() }, async {
                self.world.rt.sleep(limits::DISK_TROUBLE_MAX).await;
                None
            })
        };
        let logs = join_all((0..self.setup.shards).map(ask)).await.into_iter().flatten().flatten();
        let known = BTreeMap::from_iter(logs.map(|log| (log.partition, space_of(log.bytes))));
        topics.into_iter().map(|(topic, replicas)| (replicas.iter().map(|id| known.get(id)).sum(), topic)).collect()
    }

    fn replicas_in(&self, dir: &Directory, topic: &Topic) -> Vec<PartitionId> {
        let (places, me) = (self.places.borrow(), self.setup.config.process.node_id);
        let mine = topic.partitions.iter().filter(|(_, partition)| partition.replicas.contains(&me));
        let ids = mine.map(|(partition, _)| PartitionId { topic_id: topic.id, partition: *partition });
        ids.filter(|id| places.replicas.get(id).copied().or(self.all[0].id()) == dir.id()).collect()
    }
}
