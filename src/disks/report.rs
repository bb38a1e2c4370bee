//! Describes the broker's disks for the balancer: their space, and which replicas each holds.
//!
//! *Invariants*: a file system is reported once, however many directories it has. One that neither has nor gets
//! replicas, such as that of the metadata, is left out, unless no other works.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use metadata::controller::balancer::DiskLoad;
use model::PartitionId;

use super::Directories;

/// Maximum number of replicas in a report. The smallest are left out.
const REPLICAS_MAX: usize = 20_000;

impl Directories {
    /// `replicas` has the size of each open replica.
    pub(crate) fn report(&self, replicas: impl Iterator<Item = (PartitionId, u64)>) -> Vec<DiskLoad> {
        let mut disks = BTreeMap::new();
        for dir in self.all.iter().filter(|dir| dir.working().is_some()) {
            let Some(space) = dir.space.get() else { continue };
            let disk = disks.entry(dir.disk.get()).or_insert(DiskLoad { space, is_open: false, replicas: Vec::new() });
            disk.is_open |= self.is_open(dir);
        }
        let (image, me) = (self.node.image(), self.setup.config.process.node_id);
        let is_copy = |id| image.partition(id).is_some_and(|it| it.is_behind_on(me) || it.adding.contains(&me));
        let mut replicas = Vec::from_iter(replicas.filter(|(id, bytes)| *bytes > 0 || is_copy(*id)));
        if replicas.len() > REPLICAS_MAX {
            replicas.select_nth_unstable_by_key(REPLICAS_MAX, |(_, bytes)| Reverse(*bytes));
            replicas.truncate(REPLICAS_MAX);
        }
        for (id, bytes) in replicas {
            if let Some(disk) = self.get(self.place_of(id)).and_then(|dir| disks.get_mut(&dir.disk.get())) {
                disk.replicas.push((id, bytes));
            }
        }
        let mut disks = Vec::from_iter(disks.into_values());
        if disks.iter().any(|disk| disk.is_open) {
            disks.retain(|disk| disk.is_open || !disk.replicas.is_empty());
        }
        if let [only] = &mut disks[..] {
            only.replicas.retain(|(id, _)| is_copy(*id));
        }
        disks
    }
}
