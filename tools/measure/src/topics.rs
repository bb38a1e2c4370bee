//! Creates, watches and deletes topics.
//!
//! Why not Kafka's own tools: they take seconds to start their JVM, which would be measured too.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::broker::Broker;
use harness::cluster::Cluster;
use harness::wire::{Wire, error_name};
use harness::{poll, requests};

/// Longest wait for a cluster to reach an expected state.
pub(crate) const LIMIT: Duration = Duration::from_secs(90);

/// A connection to one broker.
pub(crate) struct Topics(Wire);

impl Topics {
    pub(crate) fn at(broker: &Broker) -> Result<Self> {
        Wire::open(&broker.bootstrap(), "xtask").map(Self)
    }

    /// A connection to each broker.
    pub(crate) fn at_each(cluster: &Cluster) -> Result<Vec<Self>> {
        cluster.brokers.iter().map(Self::at).collect()
    }

    /// With several replicas, two must be in sync for writes.
    pub(crate) fn create(&mut self, name: &str, partitions: i32, replicas: u16) -> Result<()> {
        let configs = [("min.insync.replicas", if replicas > 1 { "2" } else { "1" })];
        let request = requests::create_topic(name, partitions, replicas.try_into()?, &configs);
        let code = self.0.ask(&request, 4)?.topics[0].error_code;
        ensure!(code == 0, "cannot create topic {name}: {}", error_name(code));
        Ok(())
    }

    pub(crate) fn delete(&mut self, name: &str) -> Result<()> {
        let code = self.0.ask(&requests::delete_topic(name), 3)?.responses[0].error_code;
        ensure!(code == 0, "cannot delete topic {name}: {}", error_name(code));
        Ok(())
    }

    /// Waits until this broker names a leader for all partitions of a topic.
    pub(crate) fn await_leaders(&mut self, topic: &str, partitions: i32, pause: Duration) -> Result<()> {
        poll(LIMIT, pause, &format!("every partition of {topic} has a leader"), || {
            let found = self.0.ask(&requests::metadata(topic, false), 4)?.topics.remove(0).partitions;
            let led: i32 = found.iter().map(|partition| i32::from(partition.leader_id.0 >= 0)).sum();
            Ok((led >= partitions).then_some(()))
        })
    }
}
