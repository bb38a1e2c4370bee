//! Records a directory for each new replica, before the shards learn of the replica.
//!
//! *Invariants*: a record stays until its topic is deleted, also if the replica moves to another broker: a shard that is
//! behind may skip that move, and the one that brings the replica back. Only if its directory has failed does a replica
//! that comes back get a new one.
//! *Not here*: which directory is best (`spread`).

use std::sync::Arc;

use cluster::publish::Publication;
use metadata::image::Image;
use model::{PartitionId, level};
use runtime::shortage;
use storage::data_dir::places::Places;
use storage::disk::{DiskError, DiskErrorReason};
use uuid::Uuid;

use super::spread::Spread;
use super::{Directories, Directory};
use crate::shard::placement::ShardMap;

#[derive(Default)]
pub(super) struct Placed {
    /// The version of the last image whose replicas were placed. Most shards get the same images.
    version: Option<u64>,
    newest: Option<Arc<Image>>,
}

impl Directories {
    /// Returns records for all replicas of the publication's image; `None` if the broker keeps none.
    pub(in crate::server) async fn place(&self, publication: &Publication) -> Option<Arc<Places>> {
        if !self.keeps_places {
            return None;
        }
        let (mut placed, image) = (self.placing.lock().await, &publication.image);
        if placed.version.replace(image.version()) != Some(image.version()) {
            let earlier = placed.newest.take_if(|newest| newest.version() <= image.version());
            let newest = placed.newest.get_or_insert_with(|| image.clone());
            let new = self.unplaced(publication, earlier.as_deref());
            if !new.is_empty() {
                let mut places = Places::clone(&self.places.borrow());
                places.replicas.retain(|id, _| image.topic(id.topic_id).or(newest.topic(id.topic_id)).is_some());
                self.spread(&mut places, image, &new);
                self.adopt(places, &new).await;
            }
        }
        Some(self.places.borrow().clone())
    }

    fn is_replica(&self, image: &Image, id: PartitionId) -> bool {
        image.partition(id).is_some_and(|partition| partition.replicas.contains(&self.setup.config.process.node_id))
    }

    /// `earlier` is the newest image that was placed before, unless that is newer than the publication's.
    fn unplaced(&self, Publication { image, delta }: &Publication, earlier: Option<&Image>) -> Vec<PartitionId> {
        let created = delta.topics_created.iter().filter_map(|id| image.topic(*id)).flat_map(|topic| {
            (0..topic.partition_count()).map(|partition| PartitionId { topic_id: topic.id, partition })
        });
        let places = self.places.borrow();
        let changed = created.chain(delta.partitions.iter().copied());
        let comes_back = |id| earlier.is_some_and(|earlier| !self.is_replica(earlier, id));
        let lacks_place = |id| places.replicas.get(&id).is_none_or(|place| !self.works(*place) && comes_back(id));
        changed.filter(|id| self.is_replica(image, *id) && lacks_place(*id)).collect()
    }

    pub(super) fn spread(&self, places: &mut Places, image: &Image, new: &[PartitionId]) {
        let held = places.replicas.iter().filter(|(id, _)| self.is_replica(image, **id));
        let mut spread = Spread::new(self.candidates(image), held.map(|(id, directory)| (id.topic_id, *directory)));
        let map = ShardMap::local(image, self.setup.config.process.node_id, self.setup.shards);
        for id in new {
            let wished = self
                .wishes
                .borrow()
                .get(id)
                .map(|wish| wish.to)
                .or(self.asides.place_of(*id))
                .filter(|to| self.works(*to));
            let shard = map.shard_of(*id, image.partition(*id));
            places.replicas.insert(*id, wished.unwrap_or_else(|| spread.add(id.topic_id, shard)));
        }
    }

    /// The directories that get new replicas: of those that work, the ones furthest from their limits. If none works, the
    /// one with the metadata does.
    fn candidates(&self, image: &Image) -> Vec<Uuid> {
        let is_open = |dir: &&Directory| {
            let is_listed = self.setup.config.process.log_dirs.contains(&dir.path);
            is_listed && dir.working().is_some() && image.level() >= level::DIRECTORIES
        };
        let lowest = self.all.iter().filter(is_open).map(|dir| dir.usage.get()).min();
        let emptiest = self.all.iter().filter(is_open).filter(|dir| Some(dir.usage.get()) == lowest);
        let open: Vec<Uuid> = emptiest.filter_map(Directory::id).collect();
        if open.is_empty() { vec![self.first().identity().directory_id] } else { open }
    }

    /// Without space for the records, the `new` replicas stay with the metadata, where they need none. Waiting would hold
    /// up the publication that deletes a topic and so frees space.
    async fn adopt(&self, mut places: Places, new: &[PartitionId]) {
        if let Err(error) = self.save(&places).await {
            let first = self.first();
            tracing::warn!("{} new replicas are kept in {}: {error}", new.len(), first.path().display());
            places.replicas.extend(new.iter().map(|id| (*id, first.identity().directory_id)));
        }
        self.places.replace(Arc::new(places));
    }

    /// Returns an error if there is no space; the old file is then unchanged.
    pub(super) async fn save(&self, places: &Places) -> Result<(), DiskError> {
        let is_exhausted = |error: &DiskError| matches!(error.reason, DiskErrorReason::Exhausted(_));
        let save = async || places.save(self.first()).await;
        match shortage::wait_out(&self.world.rt, "new replicas wait", is_exhausted, save).await {
            Err(error) if error.reason != DiskErrorReason::NoSpace => self.world.rt.die(&error.to_string()),
            saved => saved,
        }
    }
}
