//! A fake controller driven by tests, and the part of a broker's metadata core that connects the controller to the
//! shards.

use super::machine::config;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::publish::Publication;
use metadata::change::{
    Action, Change, ChangePartitions, CreateTopics, FenceBrokers, PartitionChange, PartitionRecord, TopicRecord,
};
use metadata::controller::{FailedLog, report_failed_logs};
use metadata::image::{Configs, Image, Partition};
use metadata::request::{self as metadata_request, SubmitError};
use model::{BrokerEpoch, BrokerId, Id, IsrAnswer, IsrProposal, ShardId};
use runtime::Rt;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

use super::cluster::Cluster;
use super::rig::id;
use crate::mesh::{Caller, Mesh};
use crate::message::{Core, MetadataRequest, Request};

const TOPIC: Id = Id { high: 1, low: 1 };

type Answer = Result<metadata_request::Reply, SubmitError>;

/// The metadata, and the brokers that get its changes.
pub(super) struct Controller {
    pub(super) image: Arc<Image>,
    pub(super) subscribers: Vec<(i32, UnboundedSender<Publication>)>,
    /// Does the controller answer proposals?
    pub(super) answers: bool,
    /// The number of upcoming failed-log reports to drop.
    pub(super) lost_reports: usize,
    /// The in-sync replicas that leaders proposed and the controller committed, oldest first.
    pub(super) committed: Vec<Vec<i32>>,
}

/// How tests direct the controller, and inspect its metadata.
impl Cluster {
    pub(super) fn apply(&self, action: Action) {
        self.controller.borrow_mut().apply(action);
    }

    /// Creates a topic with all partitions on all brokers, led by `leader`.
    pub(super) fn create_topic(&self, partitions: i32, leader: i32, configs: &[(&str, &str)]) {
        let mut replicas: Vec<i32> = self.brokers.iter().map(|broker| broker.id).collect();
        replicas.sort_by_key(|id| *id != leader);
        let partitions = (0..partitions).map(|partition| PartitionRecord {
            partition,
            replicas: replicas.clone(),
            isr: replicas.clone(),
            leader,
            ..PartitionRecord::default()
        });
        let configs: Configs = configs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let topic =
            TopicRecord { id: TOPIC, name: "topic".into(), partitions: partitions.collect(), configs, directory: None };
        self.apply(Action::CreateTopics(CreateTopics { topics: vec![topic] }));
    }

    /// A partition in the metadata.
    pub(super) fn partition(&self, partition: i32) -> Partition {
        self.controller.borrow().image.partition(id(partition)).expect("it is there").clone()
    }

    pub(super) fn isr(&self, partition: i32) -> Vec<i32> {
        let mut isr: Vec<i32> = self.partition(partition).isr.iter().map(|id| id.0).collect();
        isr.sort_unstable();
        isr
    }

    /// The in-sync replicas that leaders proposed and the controller committed, oldest first.
    pub(super) fn committed(&self) -> Vec<Vec<i32>> {
        self.controller.borrow().committed.clone()
    }

    /// Sets whether the controller answers proposals of in-sync replicas.
    pub(super) fn set_answers(&self, answers: bool) {
        self.controller.borrow_mut().answers = answers;
    }

    /// The next `count` reports of failed logs get lost.
    pub(super) fn lose_reports(&self, count: usize) {
        self.controller.borrow_mut().lost_reports = count;
    }

    fn change(&self, partition: i32, change: impl FnOnce(&mut PartitionRecord)) {
        let partitions = vec![self.changed(partition, change)];
        self.apply(Action::ChangePartitions(ChangePartitions { partitions, ..ChangePartitions::default() }));
    }

    fn changed(&self, partition: i32, change: impl FnOnce(&mut PartitionRecord)) -> PartitionChange {
        let mut record = PartitionRecord::of(partition, &self.partition(partition));
        record.partition_epoch += 1;
        change(&mut record);
        PartitionChange { topic_id: TOPIC, partition: record }
    }

    /// Returns the partition changes that clear a broker's offline replicas when it registers again.
    pub(super) fn without_failures_of(&self, broker: i32) -> Vec<PartitionChange> {
        let image = self.controller.borrow().image.clone();
        let partitions = image.topic(TOPIC.into()).map_or(0, |topic| topic.partition_count());
        let has_failed = |partition: &i32| self.partition(*partition).offline.contains(&BrokerId(broker));
        let forget = |partition| self.changed(partition, |record| record.offline.retain(|id| *id != broker));
        (0..partitions).filter(has_failed).map(forget).collect()
    }

    /// Elects another leader, with a new leader epoch.
    pub(super) fn elect(&self, partition: i32, leader: i32) {
        self.change(partition, |record| {
            record.leader = leader;
            record.leader_epoch += 1;
        });
    }

    /// Fences a broker, and removes it from the in-sync replicas of these partitions.
    pub(super) fn fence(&self, broker: i32, partitions: i32) {
        self.apply(Action::FenceBrokers(FenceBrokers { brokers: vec![broker], fenced: true, partitions: Vec::new() }));
        for partition in 0..partitions {
            if self.isr(partition).contains(&broker) {
                self.change(partition, |record| record.isr.retain(|member| *member != broker));
            }
        }
    }
}

impl Controller {
    pub(super) fn apply(&mut self, action: Action) {
        let (image, delta) = self.image.apply(self.image.version() + 1, &Change::new(action)).expect("it fits");
        self.image = Arc::new(image);
        let publication = Publication { image: self.image.clone(), delta: Arc::new(delta) };
        for (_, publications) in &self.subscribers {
            assert!(publications.send(publication.clone()).is_ok(), "the broker runs");
        }
    }

    fn hear_of_failed_logs(&mut self, broker: BrokerId, epoch: BrokerEpoch, logs: &[FailedLog]) -> Answer {
        if self.lost_reports > 0 {
            self.lost_reports -= 1;
            return Err(SubmitError::NotController { controller: None });
        }
        let decision = report_failed_logs(&self.image, broker, epoch, logs, &config().rules(1, u64::MAX));
        decision.changes.into_iter().filter_map(|change| change.action).for_each(|action| self.apply(action));
        Ok(metadata_request::Reply::ReportFailedLogs(decision.outcome))
    }

    fn decide(&mut self, from: i32, proposal: &IsrProposal) -> IsrAnswer {
        let Some(partition) = self.image.partition(proposal.partition).cloned() else { return IsrAnswer::Superseded };
        let is_of_this_leadership =
            partition.leader == Some(BrokerId(from)) && partition.leader_epoch == proposal.leader_epoch;
        if !is_of_this_leadership || partition.partition_epoch != proposal.partition_epoch {
            return IsrAnswer::Superseded;
        }
        let is_live = |id: BrokerId| self.image.brokers().get(&id).filter(|b| !b.fenced).map(|b| b.epoch);
        if proposal
            .isr
            .iter()
            .any(|member| member.broker_epoch.is_none() || member.broker_epoch != is_live(member.broker))
        {
            return IsrAnswer::Refused;
        }
        let mut record = PartitionRecord::of(proposal.partition.partition, &partition);
        record.partition_epoch += 1;
        record.isr = proposal.isr.iter().map(|member| member.broker.0).collect();
        let mut isr = record.isr.clone();
        isr.sort_unstable();
        self.committed.push(isr);
        let topic_id = proposal.partition.topic_id.0.into();
        let change = PartitionChange { topic_id, partition: record };
        self.apply(Action::ChangePartitions(ChangePartitions {
            partitions: vec![change],
            ..ChangePartitions::default()
        }));
        IsrAnswer::Committed(self.image.partition(proposal.partition).expect("it was there").partition_epoch)
    }
}

/// Answers a shard's requests to its broker's metadata core.
pub(super) fn serve_metadata(
    rt: &Rt,
    controller: &Rc<RefCell<Controller>>,
    broker: i32,
    request: Request,
    caller: Caller,
) {
    let Request::Metadata(MetadataRequest::Controller(request)) = request else {
        unreachable!("only metadata is asked of the metadata core")
    };
    let (rt, controller) = (rt.clone(), controller.clone());
    rt.clone().spawn(async move {
        rt.sleep(Duration::from_millis(2)).await;
        while !controller.borrow().answers {
            rt.sleep(Duration::from_millis(10)).await;
        }
        let answer = match request {
            metadata_request::Request::AlterIsr(metadata_request::AlterIsr { proposals, .. }) => {
                let decide = |proposal| controller.borrow_mut().decide(broker, proposal);
                Ok(metadata_request::Reply::AlterIsr(Ok(proposals.iter().map(decide).collect())))
            }
            metadata_request::Request::ReportFailedLogs(metadata_request::ReportFailedLogs { broker, epoch, logs }) => {
                controller.borrow_mut().hear_of_failed_logs(broker, epoch, &logs)
            }
            _ => unreachable!("shards ask for nothing else"),
        };
        caller.reply::<metadata_request::Request>(answer);
    });
}

/// Passes publications on to a broker's shards. Each is sent only after all shards have applied the previous one.
pub(super) async fn publish(mesh: Mesh, shards: usize, mut publications: UnboundedReceiver<Publication>) {
    while let Some(publication) = publications.recv().await {
        let calls = (0..shards).map(|shard| mesh.call(Core::Shard(ShardId(shard)), publication.clone()));
        futures_util::future::join_all(calls).await;
    }
}
