//! Gives a new topic the records that another topic has left in the store.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: no two topics of a cluster use the same folder. Leader epochs go on above those of the records.

use std::collections::BTreeMap;

use model::TopicId;
use serde::{Deserialize, Serialize};

use crate::change::TopicRecord;
use crate::image::{Image, TIERED, Tier, is_tiered};
use crate::limits::TIERS_MAX;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    pub folder: TopicId,
    /// By partition.
    pub tiers: Vec<Option<Tier>>,
}

impl Restored {
    /// Adds the folder and the tiers to a new topic. `earlier` has the topics that the same request creates.
    pub(super) fn add_to(
        &self,
        record: &mut TopicRecord,
        image: &Image,
        earlier: &[TopicRecord],
    ) -> Result<(), String> {
        if !is_tiered(&record.configs) {
            return Err(format!("A restored topic needs {TIERED}=true."));
        }
        if self.tiers.len() > record.partitions.len() {
            return Err(format!("The restored topic needs at least {} partitions.", self.tiers.len()));
        }
        self.check_folder(image, earlier)?;
        let tiers = BTreeMap::from_iter((0..).zip(&self.tiers).filter_map(|(index, it)| Some((index, it.clone()?))));
        let last_epoch = |tier: &Tier| tier.stored.as_ref().map_or(-1, |stored| stored.last_epoch);
        // Later elections and recoveries need room above the leader epoch.
        if let Some((index, _)) = tiers.iter().find(|(_, tier)| !tier.is_valid() || last_epoch(tier) >= i32::MAX / 2) {
            return Err(format!("The manifest of partition {index} has an invalid name, offset or leader epoch."));
        }
        if tiers.len() + earlier.iter().map(|topic| topic.tiers.len()).sum::<usize>() > image.room_for_tiers() {
            return Err(format!("A cluster can have at most {TIERS_MAX} tiered partitions."));
        }
        let leader_epoch = tiers.values().map(last_epoch).fold(-1, i32::max) + 1;
        record.partitions.iter_mut().for_each(|it| it.leader_epoch = it.leader_epoch.max(leader_epoch));
        (record.restored_from, record.tiers) = (Some(self.folder.into()), tiers);
        Ok(())
    }

    fn check_folder(&self, image: &Image, earlier: &[TopicRecord]) -> Result<(), String> {
        if self.folder.0.is_nil() || earlier.iter().any(|topic| topic.restored_from == Some(self.folder.into())) {
            return Err("Each restored topic needs a folder of its own.".to_owned());
        }
        match image.topics().find(|topic| topic.tier_folder() == self.folder) {
            Some(topic) if topic.is_hidden() => Err(format!(
                "These records belong to the deleted topic '{0}': bring it back with `chronik topic undelete {0}`.",
                topic.name
            )),
            Some(topic) => Err(format!("These records belong to the topic '{}': read them there.", topic.name)),
            None => Ok(()),
        }
    }
}
