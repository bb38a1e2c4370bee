//! The simulated controller: it elects leaders from the committed ISR, and checks ISR proposals as Kafka's controller
//! does.

use model::{BrokerEpoch, BrokerId, IsrAnswer, IsrProposal, PartitionEpoch};

use super::BROKERS;
use crate::isr::{AssignedReplica, Assignment};

#[derive(Clone)]
pub(super) struct Controller {
    pub(super) leader: Option<usize>,
    pub(super) leader_epoch: i32,
    pub(super) partition_epoch: i32,
    pub(super) isr: Vec<usize>,
    pub(super) incarnations: [BrokerEpoch; BROKERS],
    pub(super) fenced: [bool; BROKERS],
    pub(super) min_insync: usize,
}

impl Controller {
    pub(super) fn new() -> Controller {
        Controller {
            leader: Some(0),
            leader_epoch: 0,
            partition_epoch: 0,
            isr: (0..BROKERS).collect(),
            incarnations: [BrokerEpoch(1); BROKERS],
            fenced: [false; BROKERS],
            min_insync: 2,
        }
    }

    pub(super) fn assignment(&self) -> Assignment {
        let replicas = (0..BROKERS).map(|b| AssignedReplica {
            mode: crate::replica::Mode::Local,
            broker: BrokerId(b as i32),
            in_sync: self.isr.contains(&b),
            is_eligible_leader: false,
            is_adding: false,
            fails_with_leader: false,
            is_in_other_site: false,
            is_removing: false,
            live_as: (!self.fenced[b]).then_some(self.incarnations[b]),
        });
        Assignment {
            partition_epoch: PartitionEpoch(self.partition_epoch),
            reassigned_epoch: PartitionEpoch(0),
            wants_standby: false,
            replicas: replicas.collect(),
        }
    }

    /// Makes `b` the leader if it may lead.
    pub(super) fn elect(&mut self, b: usize) {
        if self.isr.contains(&b) && !self.fenced[b] && self.leader != Some(b) {
            self.lead(Some(b));
        }
    }

    fn lead(&mut self, leader: Option<usize>) {
        self.leader = leader;
        self.leader_epoch += 1;
        self.partition_epoch += 1;
    }

    /// Fences `b`: it stops being the leader, and leaves the ISR unless it is the last member.
    pub(super) fn fence(&mut self, b: usize) {
        self.fenced[b] = true;
        self.leave(b);
    }

    fn leave(&mut self, b: usize) {
        if self.isr.contains(&b) && self.isr.len() > 1 {
            self.isr.retain(|member| *member != b);
            self.partition_epoch += 1;
        }
        if self.leader == Some(b) {
            let successor = self.isr.iter().copied().find(|member| !self.fenced[*member]);
            self.lead(successor);
        }
    }

    pub(super) fn unfence(&mut self, b: usize) {
        self.fenced[b] = false;
        if self.leader.is_none() {
            self.elect(b);
        }
    }

    /// Registers a restarted broker with a new broker epoch. Its disk has all records that it acknowledged, so it may
    /// stay in the ISR. But it never continues its earlier leadership: followers may have records of that leadership
    /// which the broker has lost.
    pub(super) fn register(&mut self, b: usize, stays_in_sync: bool) {
        self.incarnations[b].0 += 1;
        if stays_in_sync && self.leader == Some(b) {
            self.lead(Some(b));
        } else if !stays_in_sync {
            self.leave(b);
        }
        self.unfence(b);
    }

    /// The order of the checks is Kafka's.
    pub(super) fn decide(&mut self, from: usize, proposal: &IsrProposal) -> IsrAnswer {
        if proposal.leader_epoch.0 != self.leader_epoch || self.leader != Some(from) {
            return IsrAnswer::Superseded;
        }
        if proposal.partition_epoch.0 != self.partition_epoch {
            return IsrAnswer::Superseded;
        }
        let members = || proposal.isr.iter().map(|member| member.broker.0 as usize);
        assert!(members().any(|member| member == from), "a leader proposes itself");
        let is_eligible = proposal.isr.iter().all(|member| {
            let b = member.broker.0 as usize;
            !self.fenced[b] && member.broker_epoch == Some(self.incarnations[b])
        });
        if !is_eligible {
            return IsrAnswer::Refused;
        }
        self.isr = members().collect();
        self.partition_epoch += 1;
        IsrAnswer::Committed(PartitionEpoch(self.partition_epoch))
    }
}
