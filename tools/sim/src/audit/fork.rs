//! The audit after a restore that was hidden at an unsafe moment. The cluster may then have two histories, of records
//! and of metadata. One promise is left: no broker destroys a record that the restore has spared.
//!
//! *Not here*: compacted topics, in which a record of either history may supersede one of the other.

use std::collections::BTreeMap;
use std::rc::Rc;

use model::PartitionId;

use super::Audit;
use crate::check::history::Topic;
use crate::check::{Breach, Checker, nothing_lost};
use crate::mix::Feature;
use crate::record::Record;
use crate::replicas::ReplicaLog;
use crate::world::World;

/// The acknowledged or consumed records of a partition that were on some disk just after the restore.
pub(super) struct Spared {
    topic: Rc<Topic>,
    id: PartitionId,
    records: BTreeMap<i64, Record>,
}

impl Audit {
    pub(crate) fn is_forked(&self) -> bool {
        self.spared.is_some()
    }

    /// Call this before any time passes after the restore.
    pub(crate) fn on_fork(&mut self, world: &mut World) {
        // A broker exits if it has metadata that the cluster has lost.
        world.may_exit.extend(&self.brokers);
        let plain = self.partitions().into_iter().filter(|(topic, _)| !topic.mix.is_compacted);
        let spared = plain.filter_map(|(topic, partition)| {
            let id = PartitionId { topic_id: *self.topic_ids.get(topic.mix.name)?, partition };
            let mut records = topic.history(partition).borrow().told().clone();
            let told = Spared { topic, id, records: records.clone() };
            self.missing(world, &told).into_iter().for_each(|(offset, _)| _ = records.remove(offset));
            Some(Spared { records, ..told })
        });
        self.spared = Some(spared.collect());
    }

    pub(super) fn check_spared(&self, world: &World) -> Result<(), Breach> {
        self.spared.iter().flatten().try_for_each(|spared| {
            let name = spared.topic.name_of(spared.id.partition);
            Checker::NothingLost.of(&name, nothing_lost::check_none(&self.missing(world, spared)))
        })
    }

    fn missing<'a>(&self, world: &World, Spared { topic, id, records }: &'a Spared) -> Vec<(&'a i64, &'a Record)> {
        let name = topic.name_of(id.partition);
        let logs = self.brokers.iter().flat_map(|broker| ReplicaLog::all_durable(world, *broker, &name, *id));
        nothing_lost::missing(records, &topic.history(id.partition).borrow(), self.mix.has(Feature::Retention), logs)
    }
}
