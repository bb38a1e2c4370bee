//! Records a directory for each new replica, before the shards learn of the replica.
//!
//! *Invariants*: a record stays until its topic is deleted, also if the replica moves to another broker: a shard that is
//! behind may skip that move, and the one that brings the replica back. A replica that comes back gets a new directory
//! only if all shards have acted on its departure, or if its directory has failed.
//! The work for a new replica does not grow with the number of the others, except when all records are saved,
//! or when it must be copied.
//! *Not here*: which directory is best (`room`, `spread`).
//!
//! If no directory of `log.dirs` works, a new replica goes to the directory with the metadata.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::publish::Publication;
use mesh::Mesh;
use metadata::image::{Image, ShardMap, Topic};
use model::PartitionId;
use runtime::shortage;
use storage::data_dir::places::Places;
use storage::disk::{DiskError, DiskErrorReason};
use uuid::Uuid;

use super::room::Room;
use super::spread::Spread;
use super::{Directories, Directory};

#[derive(Default)]
pub(super) struct Placed {
    /// The version of the last image whose replicas were placed. Most shards get the same images.
    version: Option<u64>,
    newest: Option<Arc<Image>>,
    /// The number of replicas in each directory. They are counted anew after each save of all records, because a joined
    /// delta may hide a short-lived topic.
    counts: Option<BTreeMap<Uuid, usize>>,
    /// The replicas that have left while a shard may still hold them, each with the version of the image that shows it.
    departures: BTreeMap<PartitionId, u64>,
}

fn partitions_of(topic: &Arc<Topic>) -> impl Iterator<Item = PartitionId> {
    (0..topic.partition_count()).map(|partition| PartitionId { topic_id: topic.id, partition })
}

impl Directories {
    /// Returns records for all replicas of the publication's image; `None` if the broker keeps none.
    pub(crate) async fn place(&self, mesh: &Mesh, publication: &Publication) -> Option<Arc<Places>> {
        if !self.keeps_places {
            return None;
        }
        let (mut placed, image) = (self.placing.lock().await, &publication.image);
        if placed.version.replace(image.version()) != Some(image.version()) {
            let earlier = placed.newest.take_if(|newest| newest.version() <= image.version());
            let newest = placed.newest.get_or_insert_with(|| image.clone()).clone();
            if let (Some(counts), Some(earlier)) = (&mut placed.counts, &earlier) {
                self.update_counts(counts, earlier, publication);
            }
            if let Some(earlier) = &earlier {
                self.note_departures(&mut placed, earlier, publication);
            }
            let new = self.unplaced(&placed, publication, earlier.as_deref());
            if !new.is_empty() {
                let room = self.room_for(mesh, image, &new).await;
                let mut places = Places::clone(&self.places.borrow());
                self.spread(&mut placed, &mut places, image, &new, room);
                if !places.is_supplemented() {
                    let exists = |id: &PartitionId| image.topic(id.topic_id).or(newest.topic(id.topic_id)).is_some();
                    places.replicas.all_mut().retain(|id, _| exists(id));
                }
                self.adopt(&mut placed, places, &new).await;
            }
        }
        Some(self.places.borrow().clone())
    }

    fn is_replica(&self, image: &Image, id: PartitionId) -> bool {
        image.partition(id).is_some_and(|partition| partition.replicas.contains(&self.setup.config.process.node_id))
    }

    /// Counts the recorded replicas that have left or come back since `earlier`.
    fn update_counts(
        &self,
        counts: &mut BTreeMap<Uuid, usize>,
        earlier: &Image,
        Publication { image, delta }: &Publication,
    ) {
        let places = self.places.borrow();
        for id in delta.topics_deleted.values().flat_map(partitions_of).chain(delta.partitions.iter().copied()) {
            let Some(count) = places.replicas.get(&id).map(|place| counts.entry(*place).or_default()) else { continue };
            let [was, is] = [earlier, image].map(|image| usize::from(self.is_replica(image, id)));
            *count = (*count + is).saturating_sub(was);
        }
    }

    /// Notes the replicas that have left since `earlier`, and forgets the departures that all shards have acted on.
    fn note_departures(&self, placed: &mut Placed, earlier: &Image, Publication { image, delta }: &Publication) {
        let acted_on = self.node.acted_on();
        placed.departures.retain(|_, version| *version > acted_on);
        let left = delta.partitions.iter().filter(|id| self.is_replica(earlier, **id) && !self.is_replica(image, **id));
        placed.departures.extend(left.map(|id| (*id, image.version())));
    }

    /// `earlier` is the newest image that was placed before, unless that is newer than the publication's.
    fn unplaced(
        &self,
        placed: &Placed,
        Publication { image, delta }: &Publication,
        earlier: Option<&Image>,
    ) -> Vec<PartitionId> {
        let created = delta.topics_created.iter().filter_map(|id| image.topic(*id)).flat_map(partitions_of);
        let places = self.places.borrow();
        let changed = created.chain(delta.partitions.iter().copied());
        let comes_back = |id| earlier.is_some_and(|earlier| !self.is_replica(earlier, id));
        let is_forgotten = |id| self.is_new(image, id) && !placed.departures.contains_key(&id);
        let lacks_place = |id| {
            places.replicas.get(&id).is_none_or(|place| comes_back(id) && (is_forgotten(id) || !self.works(*place)))
        };
        changed.filter(|id| self.is_replica(image, *id) && lacks_place(*id)).collect()
    }

    pub(super) fn spread(
        &self,
        placed: &mut Placed,
        places: &mut Places,
        image: &Image,
        new: &[PartitionId],
        mut room: Room,
    ) {
        let counts = placed.counts.get_or_insert_with(|| {
            let mut counts = BTreeMap::new();
            let held = places.replicas.iter().filter(|(id, _)| self.is_replica(image, **id));
            held.for_each(|(_, directory)| *counts.entry(*directory).or_default() += 1);
            counts
        });
        // A replica that comes back was counted in its old directory.
        for old in new.iter().filter_map(|id| places.replicas.get(id)) {
            counts.entry(*old).and_modify(|count| *count = count.saturating_sub(1));
        }
        let is_new = BTreeSet::from_iter(new);
        let topics = BTreeSet::from_iter(new.iter().map(|id| id.topic_id)).into_iter().filter_map(|id| image.topic(id));
        let siblings = topics.flat_map(partitions_of).filter(|id| self.is_replica(image, *id) && !is_new.contains(id));
        let siblings = siblings.filter_map(|id| Some((id.topic_id, *places.replicas.get(&id)?)));
        let mut spread = Spread::new(self.candidates(), counts, siblings);
        let map = ShardMap::local(image, self.setup.config.process.node_id, self.setup.shards);
        let mut largest_first = new.to_vec();
        largest_first.sort_by_key(|id| Reverse(room.size_of(*id)));
        for id in &largest_first {
            let requested = self
                .move_requests
                .borrow()
                .get(id)
                .map(|request| request.to)
                .or(self.asides.place_of(*id))
                .filter(|to| self.works(*to));
            let (shard, bytes) = (map.shard_of(*id, image.partition(*id)), room.size_of(*id));
            let directory = requested.unwrap_or_else(|| spread.add(id.topic_id, shard, |it| room.rank(it, bytes)));
            room.reserve(directory, bytes);
            places.replicas.insert(*id, directory);
            *counts.entry(directory).or_default() += 1;
        }
    }

    /// Whether the directory works, and is meant for replicas.
    pub(super) fn is_open(&self, dir: &Directory) -> bool {
        self.setup.config.process.log_dirs.contains(&dir.path) && dir.working().is_some()
    }

    /// The directories that get new replicas: of those that work, the ones furthest from their limits. If none works, the
    /// one with the metadata does.
    pub(super) fn candidates(&self) -> Vec<Uuid> {
        let is_open = |dir: &&Directory| self.is_open(dir);
        let lowest = self.all.iter().filter(is_open).map(|dir| dir.usage.get()).min();
        let emptiest = self.all.iter().filter(is_open).filter(|dir| Some(dir.usage.get()) == lowest);
        let open: Vec<Uuid> = emptiest.filter_map(Directory::id).collect();
        if open.is_empty() { vec![self.first().identity().directory_id] } else { open }
    }

    /// Saves and applies `places`. If the disk has no space for that, the `new` replicas go to the directory with the
    /// metadata, which needs no record, or stay in the directory that is recorded. Waiting would hold up the publication
    /// that deletes a topic and so frees space.
    async fn adopt(&self, placed: &mut Placed, mut places: Places, new: &[PartitionId]) {
        if let Err(error) = self.save(placed, &mut places).await {
            let first = self.first();
            tracing::warn!("{} new replicas are kept in {}: {error}", new.len(), first.path().display());
            let place =
                |id| Some(self.place_of(id)).filter(|it| self.works(*it)).unwrap_or(first.identity().directory_id);
            places.replicas.all_mut().extend(new.iter().map(|id| (*id, place(*id))));
        }
        self.places.replace(Arc::new(places));
    }

    /// Returns an error if there is no space; the old file is then unchanged.
    pub(super) async fn save(&self, placed: &mut Placed, places: &mut Places) -> Result<(), DiskError> {
        placed.counts.take_if(|_| !places.is_supplemented());
        let is_exhausted = |error: &DiskError| matches!(error.reason, DiskErrorReason::Exhausted(_));
        let save = async || places.save(self.first()).await;
        match shortage::wait_out(&self.world.rt, "new replicas wait", is_exhausted, save).await {
            Err(error) if error.reason != DiskErrorReason::NoSpace => self.world.rt.die(&error.to_string()),
            saved => saved,
        }
    }
}
