//! The configs that clients have set for consumer groups.
//!
//! *Invariants*: a group without configs has no entry.
//! *Why* deltas leave them out: coordinators look them up for each heartbeat.

use std::sync::Arc;

use super::{Configs, Image};
use crate::change::ConfigChange;

impl Image {
    pub fn group_configs(&self, group_id: &str) -> Option<&Configs> {
        self.group_configs.find(|probe| (**probe).cmp(group_id)).map(|(_, configs)| &**configs)
    }

    /// The groups that have configs, by id.
    pub fn configured_groups(&self) -> impl Iterator<Item = (&str, &Configs)> {
        self.group_configs.iter().map(|(id, configs)| (&**id, &**configs))
    }

    pub(crate) fn configured_group_count(&self) -> usize {
        self.group_configs.len()
    }

    pub(super) fn set_group_configs(&mut self, group_id: &str, change: &ConfigChange) {
        let mut configs = self.group_configs(group_id).cloned().unwrap_or_default();
        change.apply_to(&mut configs);
        if configs.is_empty() {
            self.group_configs.remove(&group_id.into());
        } else {
            self.group_configs.insert(group_id.into(), Arc::new(configs));
        }
    }
}
