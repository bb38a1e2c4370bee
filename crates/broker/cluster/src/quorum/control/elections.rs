//! Drives an unclean election: asks the replicas what they hold, and passes their reports to the controller until it
//! has decided.
//!
//! *Which core*: metadata, on the broker that got an operator's request; for topics that enable unclean elections, on
//! the controller's.
//! *Not here*: which replica is elected, and whose report is needed (`metadata::controller`).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::future::join_all;
use metadata::controller::{ElectLeaderError, ElectLeadersOutcome, Election, PartitionName, ReplicaLog, ReplicaReport};
use metadata::request::{ControllerCall, DescribeReplicas, ElectLeaders, SubmitError};
use model::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionId};

use super::Control;

/// How long one request waits for the replicas.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The pause before replicas are asked again, and between two searches for partitions that need an election.
const PAUSE: Duration = Duration::from_millis(50);
/// How often such a search is repeated while the metadata does not change.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of partitions whose reports go into one request.
const PARTITIONS_MAX: usize = 5_000;

impl Control {
    /// Holds the elections that `unclean.leader.election.enable` allows, whenever this broker is the controller. Runs
    /// until the node stops.
    pub async fn hold_configured_elections(self: Rc<Self>) {
        loop {
            let image = self.node.image();
            let (next, led) = (image.version() + 1, image.leader_counts().values().sum::<usize>());
            let is_needed = led < image.partition_count();
            drop(image);
            if is_needed {
                self.hold_once().await;
                self.peers.rt.sleep(PAUSE).await;
                or(self.node.reached(next), self.peers.rt.sleep(SEARCH_INTERVAL)).await;
            } else {
                self.node.reached(next).await;
                if self.node.acted_on() < next {
                    return;
                }
            }
        }
    }

    async fn hold_once(&self) {
        if !self.node.is_controller() {
            return;
        }
        let request = ElectLeaders { partitions: None, election: Election::Configured, reports: Vec::new() };
        let outcome = self.elect_uncleanly(request).await.unwrap_or_default();
        if let Some(((topic, partition), Err(error))) = outcome.iter().find(|(_, result)| is_unanswered(result)) {
            tracing::warn!("the unclean election of {topic}-{partition} waits: {error}");
        }
    }

    pub(super) async fn elect_uncleanly(&self, request: ElectLeaders) -> Result<ElectLeadersOutcome, SubmitError> {
        let (election, until) = (request.election, self.peers.rt.now().after(WAIT_MAX));
        let mut outcome = ElectLeaders::from_reply(self.submit(request.into()).await?)?;
        loop {
            let mut waiting = Vec::from_iter(outcome.iter_mut().filter(|(_, result)| is_unanswered(result)));
            for some in waiting.chunks_mut(PARTITIONS_MAX) {
                let names: Vec<PartitionName> = some.iter().map(|(name, _)| name.clone()).collect();
                let reports = self.ask_replicas(&names).await;
                let request = ElectLeaders { partitions: Some(names), election, reports };
                let results = ElectLeaders::from_reply(self.submit(request.into()).await?)?;
                for (item, (_, result)) in some.iter_mut().zip(results) {
                    // The partition has got a leader since the first attempt.
                    item.1 = if result == Err(ElectLeaderError::NotNeeded) { Ok(()) } else { result };
                }
            }
            if !outcome.iter().any(|(_, result)| is_unanswered(result)) || self.peers.rt.now() >= until {
                return Ok(outcome);
            }
            self.peers.rt.sleep(PAUSE).await;
        }
    }

    /// Returns a report for each replica on a live broker, whether that answers or not.
    async fn ask_replicas(&self, names: &[PartitionName]) -> Vec<ReplicaReport> {
        let image = self.node.image();
        let mut by_broker = BTreeMap::<(BrokerId, BrokerEpoch), BTreeSet<(PartitionId, LeaderEpoch)>>::new();
        for (name, index) in names {
            let Some(topic) = image.topic_by_name(name) else { continue };
            let Some(partition) = topic.partition(*index).filter(|it| it.leader.is_none()) else { continue };
            let asked = (PartitionId { topic_id: topic.id, partition: *index }, partition.leader_epoch);
            for broker in image.live_brokers().filter(|broker| partition.replicas.contains(&broker.id)) {
                by_broker.entry((broker.id, broker.epoch)).or_default().insert(asked);
            }
        }
        let reports = by_broker.into_iter().map(|((broker, broker_epoch), asked)| async move {
            let question = DescribeReplicas { partitions: asked.iter().copied().collect() };
            let mut logs = self.ask_broker(broker, question).await.unwrap_or_default().into_iter();
            Vec::from_iter(asked.into_iter().map(|(partition, leader_epoch)| {
                let log = logs.next().unwrap_or(ReplicaLog::Unknown);
                ReplicaReport { partition, leader_epoch, broker, broker_epoch, log }
            }))
        });
        join_all(reports).await.concat()
    }
}

fn is_unanswered(result: &Result<(), ElectLeaderError>) -> bool {
    matches!(result, Err(ElectLeaderError::Unanswered(_)))
}
