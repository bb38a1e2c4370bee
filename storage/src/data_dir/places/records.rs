//! The directory of each replica, in a map that is cheap to copy: every new topic gives the shards a new copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::PartitionId;
use uuid::Uuid;

/// No replica is in both maps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records {
    shared: Arc<BTreeMap<PartitionId, Uuid>>,
    pub(super) added: BTreeMap<PartitionId, Uuid>,
    /// See [`crate::data_dir::supplement::is_cheaper`]; `None`: the main file may lack more than `added`.
    pub(super) written: Option<usize>,
}

impl Records {
    pub fn get(&self, id: &PartitionId) -> Option<&Uuid> {
        self.shared.get(id).or_else(|| self.added.get(id))
    }
    pub fn contains_key(&self, id: &PartitionId) -> bool {
        self.get(id).is_some()
    }
    pub fn count(&self) -> usize {
        self.shared.len() + self.added.len()
    }
    pub fn iter(&self) -> impl Iterator<Item = (&PartitionId, &Uuid)> {
        self.shared.iter().chain(&self.added)
    }
    pub fn values(&self) -> impl Iterator<Item = &Uuid> {
        self.iter().map(|(_, directory)| directory)
    }

    pub fn insert(&mut self, id: PartitionId, directory: Uuid) {
        let map = if self.contains_key(&id) { self.all_mut() } else { &mut self.added };
        map.insert(id, directory);
    }
    /// Copies all records, unless no other copy shares them.
    pub fn all_mut(&mut self) -> &mut BTreeMap<PartitionId, Uuid> {
        self.written = None;
        let all = Arc::make_mut(&mut self.shared);
        all.extend(std::mem::take(&mut self.added));
        all
    }
}
