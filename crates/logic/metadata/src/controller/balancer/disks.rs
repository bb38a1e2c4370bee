//! How full a disk may be, and the planner's working copy of one broker's disks. A *disk* is a file system.
//!
//! *Invariants*: a replica that a plan takes from a broker and gives back is on its old disk, because it never moves.
//! *Not here*: the choice of a new replica's disk, which its broker makes. The planner expects the disk that is the
//! least full afterwards. The broker takes another only if that one also stays within [`DISK_SHARE_LOW`].

use std::collections::BTreeMap;

use model::PartitionId;
use serde::{Deserialize, Serialize};

/// Replicas leave a disk that is fuller than this.
pub const DISK_SHARE_HIGH: f64 = 0.8;
/// A disk has room up to this share: optional moves may fill it, and it may keep deleted segments for reuse. The share
/// is below [`DISK_SHARE_HIGH`], so that neither makes replicas leave.
pub const DISK_SHARE_LOW: f64 = 0.75;
/// Even an evacuation leaves this much free, or a twentieth of a small disk.
const RESERVE_BYTES: f64 = (1 << 30) as f64;

/// The part of a disk that replicas may fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub free_bytes: u64,
}

impl DiskSpace {
    /// How full the disk is with `more_bytes`.
    pub fn share(self, more_bytes: u64) -> f64 {
        Disk::of(Some(self), true).share(more_bytes as f64)
    }
}

/// What a broker reports of one disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskLoad {
    pub space: DiskSpace,
    /// Whether the broker puts new replicas there.
    pub is_open: bool,
    /// Its replicas, with the bytes that each has so far. A broker with one disk lists only those that are behind, or
    /// are being added.
    pub replicas: Vec<(PartitionId, u64)>,
}

struct Disk {
    used_bytes: f64,
    /// Infinite if it is not known.
    total_bytes: f64,
    is_open: bool,
}

impl Disk {
    fn of(space: Option<DiskSpace>, is_open: bool) -> Disk {
        let space = space.filter(|space| space.total_bytes > 0);
        Disk {
            used_bytes: space.map_or(0, |space| space.total_bytes.saturating_sub(space.free_bytes)) as f64,
            total_bytes: space.map_or(f64::INFINITY, |space| space.total_bytes as f64),
            is_open,
        }
    }

    fn share(&self, more_bytes: f64) -> f64 {
        (self.used_bytes + more_bytes) / self.total_bytes
    }
}

pub(super) struct Disks {
    all: Vec<Disk>,
    /// The index of each known replica's disk, and the bytes that the broker has reported for the replica.
    replicas: BTreeMap<PartitionId, (usize, f64)>,
}

impl Disks {
    /// A broker that has reported no disk has room for everything.
    pub(super) fn of(reported: &[DiskLoad]) -> Disks {
        let mut all = Vec::from_iter(reported.iter().map(|disk| Disk::of(Some(disk.space), disk.is_open)));
        if all.is_empty() {
            all.push(Disk::of(None, true));
        }
        let replicas = reported
            .iter()
            .enumerate()
            .flat_map(|(index, disk)| disk.replicas.iter().map(move |(id, bytes)| (*id, (index, *bytes as f64))));
        Disks { all, replicas: replicas.collect() }
    }

    /// How full the replica's disk is; 0 if that disk is not known.
    pub(super) fn share_at(&self, id: PartitionId) -> f64 {
        self.holder(id).map_or(0.0, |index| self.all[index].share(0.0))
    }

    /// How full a new replica would leave its disk.
    pub(super) fn share_with(&self, id: PartitionId, bytes: f64) -> f64 {
        self.target(id, bytes).map_or(f64::INFINITY, |index| self.all[index].share(bytes))
    }

    pub(super) fn have_room(&self, id: PartitionId, bytes: f64) -> bool {
        let fits = |it: &Disk| it.used_bytes + bytes + RESERVE_BYTES.min(it.total_bytes / 20.0) <= it.total_bytes;
        self.target(id, bytes).is_some_and(|index| fits(&self.all[index]))
    }

    pub(super) fn add(&mut self, id: PartitionId, bytes: f64) {
        let Some(index) = self.target(id, bytes) else { return };
        self.all[index].used_bytes += bytes;
        if self.all.len() > 1 {
            self.replicas.entry(id).or_insert((index, 0.0));
        }
    }

    pub(super) fn remove(&mut self, id: PartitionId, bytes: f64) {
        if let Some(index) = self.holder(id) {
            self.all[index].used_bytes -= bytes;
        }
    }

    /// Counts what a replica has yet to copy of `bytes`. An unreported replica counts only if it `is_added`.
    pub(super) fn complete(&mut self, id: PartitionId, bytes: f64, is_added: bool) {
        if let Some(copied) = self.replicas.get(&id).map(|(_, copied)| *copied).or(is_added.then_some(0.0)) {
            self.add(id, (bytes - copied).max(0.0));
        }
    }

    fn holder(&self, id: PartitionId) -> Option<usize> {
        if self.all.len() == 1 { Some(0) } else { self.replicas.get(&id).map(|(index, _)| *index) }
    }

    fn target(&self, id: PartitionId, bytes: f64) -> Option<usize> {
        let open = (0..self.all.len()).filter(|index| self.all[*index].is_open);
        let emptiest =
            || open.min_by(|one, other| self.all[*one].share(bytes).total_cmp(&self.all[*other].share(bytes)));
        self.replicas.get(&id).map(|(index, _)| *index).or_else(emptiest)
    }
}
