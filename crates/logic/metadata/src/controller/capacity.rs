//! Refuses new partitions that a broker's memory would not hold.
//!
//! *Which core*: metadata. Pure.
//! *Invariants*: every broker has the limit of the one with the least memory, because placement spreads replicas
//! evenly. Listed partitions are never affected; hidden ones give way (`deletion::make_room`).
//!
//! Only brokers that have connected to the controller count. `__consumer_offsets` and `__transaction_state` are
//! created even beyond the limit.

use std::collections::BTreeMap;

use crate::change::PartitionRecord;
use crate::image::{Image, Topic};
use crate::limits;

/// The number of replicas on each broker, including those that this request has already added.
pub(super) struct Capacity {
    replicas: BTreeMap<i32, usize>,
    memory_bytes: u64,
}

impl Capacity {
    pub(super) fn new(image: &Image, memory_bytes: u64) -> Capacity {
        let replicas = image.replica_counts().iter().map(|(broker, count)| (broker.0, *count)).collect();
        Capacity { replicas, memory_bytes }
    }

    /// Adds the partitions' replicas, unless they exceed the budget. The error is a text for the client.
    pub(super) fn take(&mut self, partitions: &[PartitionRecord]) -> Result<(), String> {
        self.add(partitions.iter().flat_map(|partition| &partition.replicas).copied())
    }

    /// Adds the replicas of a hidden topic, if they fit.
    pub(super) fn keep(&mut self, topic: &Topic) -> bool {
        self.add(topic.partitions.values().flat_map(|partition| &partition.replicas).map(|broker| broker.0)).is_ok()
    }

    fn add(&mut self, replicas: impl Iterator<Item = i32>) -> Result<(), String> {
        let replicas_max = limits::partitions_bytes(self.memory_bytes) / limits::REPLICA_BYTES;
        let mut raised = BTreeMap::new();
        for broker in replicas {
            *raised.entry(broker).or_insert_with(|| self.replicas.get(&broker).copied().unwrap_or(0)) += 1;
        }
        if let Some((broker, count)) = raised.iter().find(|(_, count)| **count > replicas_max) {
            return Err(format!(
                "Broker {broker} would have {count} partition replicas, but the memory budget \"partitions\" allows \
                 {replicas_max} with the {} MiB of the smallest broker. Use fewer partitions, delete topics, or give \
                 the brokers more memory.",
                self.memory_bytes >> 20
            ));
        }
        self.replicas.extend(raised);
        Ok(())
    }
}
