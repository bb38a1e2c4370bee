//! A part of the checker `in-sync`: when a broker with a new disk is first unfenced, no replica of the old disk may
//! lead.
//!
//! *Why* the history of the metadata: such a replica catches up within moments, so a look at the disks rarely finds it.

use anyhow::{Result, ensure};
use metadata::image::Image;
use model::{BrokerEpoch, BrokerId, PartitionId};

use super::one_history::OneHistory;

pub(crate) struct LostDirectory {
    pub broker: BrokerId,
    /// The broker's last epoch with the old disk.
    pub epoch: Option<BrokerEpoch>,
    pub replicas: Vec<PartitionId>,
}

impl LostDirectory {
    /// Returns whether the broker is back.
    pub(crate) fn check(&self, metadata: &OneHistory) -> Result<bool> {
        let broker = self.broker;
        let is_back =
            |image: &Image| image.brokers().get(&broker).is_some_and(|it| it.is_live() && Some(it.epoch) > self.epoch);
        let Some(image) = metadata.first_image(is_back) else { return Ok(false) };
        for (id, partition) in self.replicas.iter().filter_map(|id| Some((id, image.partition(*id)?))) {
            let may_lead = partition.isr.contains(&broker) || partition.elr.contains(&broker);
            ensure!(!may_lead || partition.offline.contains(&broker), "{broker:?} has lost {id:?}, but may lead it");
        }
        Ok(true)
    }
}
