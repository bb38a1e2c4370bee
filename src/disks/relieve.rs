//! Chooses a replica to move from a full disk to another disk of this broker, where the balancer has not relieved it.
//!
//! *Invariants*: the source is fuller than the balancer allows, and the target keeps room, so no replica moves back.
//! One replica moves at a time. Its partition keeps `min.insync.replicas` other replicas in sync, and at least two.
//! *Why* the balancer comes first: it adds a replica before it removes one, whereas a replica that changes its disk is
//! out of sync while it is copied. But the balancer cannot help if every broker has the partition already.
//! *Not here*: the move (`moves`).

use mesh::Mesh;
use metadata::controller::balancer::{DISK_SHARE_HIGH, DISK_SHARE_LOW};
use metadata::controller::can_do_without;
use model::PartitionId;
use uuid::Uuid;

use super::{Directories, Directory};

/// Replicas leave a disk that stays fuller than this.
const SHARE_MAX: f64 = DISK_SHARE_HIGH + 0.05;
/// No move that the broker begins by itself leaves a partition with a single replica in sync.
const OTHERS_MIN: usize = 2;

impl Directory {
    fn is_overfull(&self) -> bool {
        self.working().is_some() && self.share() > SHARE_MAX
    }
}

impl Directories {
    pub(super) fn needs_relief(&self) -> bool {
        let (balancer, image) = (self.setup.config.balancer_settings(), self.node.image());
        self.all.iter().any(Directory::is_overfull) && balancer.is_on(&image) && !balancer.is_paused(&image)
    }

    /// The largest replica that may leave a full disk and fits on another, and the directory for it.
    pub(super) async fn choose_relief(&self, mesh: &Mesh) -> Option<(PartitionId, Uuid)> {
        let (sizes, image) = (self.sizes_of_open_logs(mesh).await, self.node.image());
        let (room, targets) = (self.room_after_copies(mesh, &image, &[]).await, self.candidates());
        let may_leave = |id: PartitionId| {
            let others_min = || self.min_insync_replicas(&image, id).max(OTHERS_MIN);
            self.get(self.place_of(id)).is_some_and(Directory::is_overfull)
                && !self.is_new(&image, id)
                && image
                    .partition(id)
                    .is_some_and(|it| can_do_without(it, self.setup.config.process.node_id, others_min()))
        };
        let moves = sizes.into_iter().filter(|(id, bytes)| *bytes > 0 && may_leave(*id)).filter_map(|(id, bytes)| {
            let shares = targets.iter().map(|to| (room.share(*to, bytes), *to));
            let (share, to) = shares.min_by(|one, other| one.0.total_cmp(&other.0))?;
            (share <= DISK_SHARE_LOW).then_some((bytes, id, to))
        });
        moves.max().map(|(_, id, to)| (id, to))
    }
}
