//! A part of the checker `in-sync`: before a broker with a new disk is first unfenced, every replica of the old disk
//! loses its right to lead. A leader may give it back by stepping down, if the records were on another disk.
//!
//! *Why* the history of the metadata: such a replica catches up within moments, so a look at the disks rarely finds it.

use anyhow::{Result, ensure};
use metadata::image::{Image, Partition};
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
        let may_lead =
            |it: &Partition| (it.isr.contains(&broker) || it.elr.contains(&broker)) && !it.offline.contains(&broker);
        for id in self.replicas.iter().filter(|id| image.partition(**id).is_some_and(may_lead)) {
            let is_out = |image: &Image| {
                image.brokers().get(&broker).map(|it| it.epoch) > self.epoch
                    && !image.partition(*id).is_some_and(may_lead)
            };
            let was_out = metadata.first_image(is_out).is_some_and(|out| out.version() < image.version());
            ensure!(was_out, "{broker:?} has lost {id:?}, but may lead it");
        }
        Ok(true)
    }
}
