//! Finds out how much room each disk has for replicas, counting what the copies under way have yet to write.
//!
//! *Invariants*: directories on one file system share their room. The limits are those of the balancer.
//! *Why* the leaders are asked for sizes, and not the controller: its answer would wait until the shards have applied the
//! metadata, and that waits for the answer. A replica whose leader does not answer in time counts as empty.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_lite::future::or;
use futures_util::future::{join, join_all};
use mesh::Mesh;
use metadata::controller::balancer::{DISK_SHARE_HIGH, DISK_SHARE_LOW, DiskSpace};
use metadata::image::Image;
use metadata::request::DescribeSizes;
use model::{BrokerId, Monotonic, PartitionId};
use storage::disk::Space;
use uuid::Uuid;

use super::limit::Limit;
use super::{Directories, Directory};

/// The longest wait for sizes. The shards get no metadata meanwhile.
const ANSWER_MAX: Duration = Duration::from_millis(500);
/// Deleted and moved files are gone after this time, so only then does a disk's usage show the effect.
pub(super) const SETTLING_TIME: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Room {
    /// The disk of each directory, and its space.
    directories: BTreeMap<Uuid, (usize, DiskSpace)>,
    /// The bytes that each disk is yet to get.
    awaited: BTreeMap<usize, u64>,
    /// The sizes of the replicas that must be copied, as their leaders have told them.
    sizes: BTreeMap<PartitionId, u64>,
}

impl Room {
    pub(super) fn size_of(&self, id: PartitionId) -> u64 {
        self.sizes.get(&id).copied().unwrap_or(0)
    }

    /// How full the directory's disk will be with `bytes` more.
    pub(super) fn share(&self, directory: Uuid, bytes: u64) -> f64 {
        let Some((disk, space)) = self.directories.get(&directory) else { return 0.0 };
        space.share(self.awaited.get(disk).map_or(bytes, |awaited| awaited.saturating_add(bytes)))
    }

    /// How badly the directory suits a replica of this size. All directories with room for it have rank 0.
    pub(super) fn rank(&self, directory: Uuid, bytes: u64) -> u64 {
        let share = self.share(directory, bytes);
        match bytes {
            // Empty replicas change no share, so the emptiest of several full disks would get a whole topic.
            0 => u64::from(share > DISK_SHARE_HIGH),
            _ => ((share - DISK_SHARE_LOW).max(0.0) * 1000.0).ceil() as u64,
        }
    }

    pub(super) fn reserve(&mut self, directory: Uuid, bytes: u64) {
        if let Some((disk, _)) = self.directories.get(&directory) {
            let awaited = self.awaited.entry(*disk).or_default();
            *awaited = awaited.saturating_add(bytes);
        }
    }
}

impl Directory {
    pub(super) fn note_room(&self, space: Space, limit: Option<Limit>, now: Monotonic) {
        let space = DiskSpace { total_bytes: space.total_bytes, free_bytes: space.free_bytes };
        self.space.set(Some(limit.map_or(space, |limit| limit.usable(space))));
        if self.share() > DISK_SHARE_LOW {
            self.filling_up_at.set(Some(now));
        }
    }

    /// How full the disk was at the last look.
    pub(super) fn share(&self) -> f64 {
        self.space.get().map_or(0.0, |space| space.share(0))
    }

    /// Whether the disk has lacked room lately. Without the delay, the deletions that relieve it would stop freeing
    /// space as soon as it is just below the limit.
    pub(super) fn is_filling_up(&self, now: Monotonic) -> bool {
        self.filling_up_at.get().is_some_and(|at| now.since(at) < SETTLING_TIME)
    }
}

impl Directories {
    /// The room at the last look.
    pub(super) fn room(&self) -> Room {
        let directories = self.all.iter().filter_map(|dir| Some((dir.id()?, (dir.disk.get(), dir.space.get()?))));
        Room { directories: directories.collect(), ..Room::default() }
    }

    /// The room for the `new` replicas. It asks for sizes only if there is a choice of disks, and something to copy.
    pub(super) async fn room_for(&self, mesh: &Mesh, image: &Image, new: &[PartitionId]) -> Room {
        let open = BTreeSet::from_iter(self.all.iter().filter(|dir| self.is_open(dir)).map(|dir| dir.disk.get()));
        match open.len() > 1 && new.iter().any(|id| self.source_of(image, *id).is_some()) {
            true => self.room_after_copies(mesh, image, new).await,
            false => self.room(),
        }
    }

    /// The room once the replicas that are behind have caught up. Of the `new` ones it only notes the sizes.
    pub(super) async fn room_after_copies(&self, mesh: &Mesh, image: &Image, new: &[PartitionId]) -> Room {
        let (places, new) = (self.places.borrow().clone(), BTreeSet::from_iter(new.iter().copied()));
        let mut by_leader = BTreeMap::<BrokerId, Vec<PartitionId>>::new();
        for id in places.replicas.iter().map(|(id, _)| id).filter(|id| !new.contains(*id)).chain(&new) {
            if let Some(leader) = self.source_of(image, *id) {
                by_leader.entry(leader).or_default().push(*id);
            }
        }
        let ask = |(leader, partitions)| self.in_time(self.sizes_on(leader, partitions));
        let (told, copied) =
            join(join_all(by_leader.into_iter().map(ask)), self.in_time(self.sizes_of_open_logs(mesh))).await;
        let mut room = self.room();
        for (id, bytes) in told.into_iter().flatten() {
            match places.replicas.get(&id).filter(|_| !new.contains(&id)) {
                Some(place) => room.reserve(*place, bytes.saturating_sub(copied.get(&id).copied().unwrap_or(0))),
                None => _ = room.sizes.insert(id, bytes),
            }
        }
        room
    }

    /// The leader from which this broker's replica must catch up, if it must.
    fn source_of(&self, image: &Image, id: PartitionId) -> Option<BrokerId> {
        let me = self.setup.config.process.node_id;
        image.partition(id).filter(|it| it.replicas.contains(&me) && it.is_behind_on(me))?.leader
    }

    async fn sizes_on(&self, leader: BrokerId, partitions: Vec<PartitionId>) -> Vec<(PartitionId, u64)> {
        let Some(control) = self.control.upgrade() else { return Vec::new() };
        control.ask_broker(leader, DescribeSizes { partitions }).await.unwrap_or_default()
    }

    async fn in_time<T: Default>(&self, answer: impl Future<Output = T>) -> T {
        let late = async {
            self.world.rt.sleep(ANSWER_MAX).await;
            T::default()
        };
        or(answer, late).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Directories 0, 1, ..., each with its disk and the used bytes of 100.
    fn room(directories: &[(usize, u64)]) -> Room {
        let space = |used| DiskSpace { total_bytes: 100, free_bytes: 100 - used };
        let all = (0..).zip(directories).map(|(id, (disk, used))| (Uuid::from_u128(id), (*disk, space(*used))));
        Room { directories: all.collect(), ..Room::default() }
    }

    fn ranks(room: &Room, bytes: u64) -> [u64; 3] {
        [0, 1, 2].map(|id| room.rank(Uuid::from_u128(id), bytes))
    }

    #[test]
    fn disks_with_room_are_equal_and_the_others_rank_by_their_share() {
        let room = room(&[(0, 4), (1, 50), (2, 85)]);
        assert!(matches!(ranks(&room, 25), [0, 0, (1..)]));
        assert!(ranks(&room, 80).is_sorted_by(|one, other| one < other));
        assert_eq!(ranks(&room, 0), [0, 0, 1]);
    }

    #[test]
    fn a_copy_takes_room_from_all_directories_of_its_disk() {
        let mut room = room(&[(0, 10), (0, 10), (2, 10)]);
        room.reserve(Uuid::from_u128(0), 40);
        assert!(matches!(ranks(&room, 40), [(1..), (1..), 0]));
    }
}
