//! A member with KIP-848's protocol. It is slow to revoke at times, and goes on committing meanwhile.
//!
//! *Invariants*: it owns a partition from the response that assigns it until it has chosen to revoke it, or is fenced.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use kafka_client::requests::{self, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::protocol::StrBytes;

use super::{GROUP, Member, SESSION_MS};
use crate::wire::Wire;

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const STATIC_LEAVE_EPOCH: i32 = -2;

/// One life of a member, under one id. It outlasts connections and coordinators.
#[derive(Default)]
struct Life {
    id: StrBytes,
    instance_id: Option<StrBytes>,
    uses_regex: bool,
    epoch: i32,
    /// The topic's id, without partitions.
    topic: TopicPartitions,
    assigned: BTreeSet<i32>,
    /// The partitions that it owns, with their positions.
    owned: BTreeMap<i32, i64>,
    /// What each heartbeat without a response has reported. If one arrives late, the coordinator rightly takes the other
    /// partitions as revoked.
    unanswered: Vec<BTreeSet<i32>>,
    is_over: bool,
}

impl Member {
    /// Takes part under a new member id, until the member leaves or vanishes.
    pub(super) async fn live_as_consumer(&self) {
        let mut life = Life {
            id: text(&self.client.rt.random_uuid().to_string()),
            instance_id: (self.client.random(4) == 0).then(|| text(&self.client.name)),
            uses_regex: self.client.random(3) == 0,
            ..Life::default()
        };
        while !life.is_over && !self.is_done() {
            if let Err(error) = self.consume(&mut life).await {
                self.client.log(format_args!("{error:#}"));
                self.client.pause(300).await;
            }
        }
        self.release(|_| true);
    }

    async fn consume(&self, life: &mut Life) -> Result<()> {
        let wire = &mut self.client.connect_to_coordinator(GROUP).await?;
        let mut is_full = true;
        while !self.is_done() {
            let sent_ns = self.client.rt.now().0;
            self.report(wire, life, std::mem::take(&mut is_full)).await?;
            let gained = Vec::from_iter(life.assigned.iter().copied().filter(|it| !life.owned.contains_key(it)));
            if !gained.is_empty() {
                life.owned.extend(self.client.committed(wire, GROUP, &gained).await?);
            }
            if !life.owned.is_empty() {
                self.advance(wire, life).await?;
            }
            if life.owned.len() == life.assigned.len() {
                let is_certain = |partition: &i32| life.unanswered.iter().all(|owned| owned.contains(partition));
                self.claim(life.owned.keys().copied().filter(is_certain), sent_ns);
            } else if self.client.random(2) == 0 {
                self.release(|partition| !life.assigned.contains(&partition));
                life.owned.retain(|partition, _| life.assigned.contains(partition));
                continue;
            }
            self.pause().await;
            match self.client.random(40) {
                0 => break,
                1 => return self.depart(wire, life).await,
                _ => {}
            }
        }
        self.client.log(format_args!("vanishes"));
        life.is_over = true;
        Ok(())
    }

    /// Sends a heartbeat. After an error, clients send all fields again.
    async fn report(&self, wire: &mut Wire, life: &mut Life, is_full: bool) -> Result<()> {
        let owned = life.topic.clone().with_partitions(life.owned.keys().copied().collect());
        let owned = Vec::from_iter((!life.owned.is_empty()).then_some(owned));
        let mut request = life.heartbeat(life.epoch).with_topic_partitions(Some(owned));
        if is_full {
            let name = self.client.topic.mix.name;
            request.rebalance_timeout_ms = SESSION_MS;
            request.server_assignor = (self.client.random(3) == 0).then(|| text("range"));
            request.subscribed_topic_regex = life.uses_regex.then(|| text(&format!("{name}|nothing.*")));
            request.subscribed_topic_names = Some(Vec::from_iter((!life.uses_regex).then(|| self.client.topic_name())));
        }
        life.unanswered.push(life.owned.keys().copied().collect());
        let response = wire.ask(&request, 1).await?;
        life.unanswered.pop();
        use ResponseError::{FencedInstanceId, FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
        if let Some(error) = ResponseError::try_from_code(response.error_code) {
            if matches!(error, FencedMemberEpoch | FencedInstanceId | UnknownMemberId | GroupIdNotFound) {
                self.release(|_| true);
                (life.epoch, life.owned, life.assigned) = (JOIN_EPOCH, BTreeMap::new(), BTreeSet::new());
            }
            bail!("ConsumerGroupHeartbeat: {error}");
        }
        life.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions;
            life.topic.topic_id = topics.first().map_or(life.topic.topic_id, |topic| topic.topic_id);
            life.assigned = topics.into_iter().flat_map(|topic| topic.partitions).collect();
            self.client.log(format_args!("is {:?} in epoch {}, with {:?}", life.id, life.epoch, life.assigned));
        }
        Ok(())
    }

    /// Commits new positions of all partitions that it owns.
    async fn advance(&self, wire: &mut Wire, life: &mut Life) -> Result<()> {
        life.owned.values_mut().for_each(|offset| *offset += 1 + self.client.random(7) as i64);
        let positions = Vec::from_iter(life.owned.clone());
        // A commit without a response could arrive after a later one, and lower the offsets.
        life.is_over = true;
        let code = self.commit(wire, &life.id, life.epoch, &positions, 9).await?;
        life.is_over = false;
        ensure!(code == 0, "OffsetCommit: error {code}");
        Ok(())
    }

    async fn depart(&self, wire: &mut Wire, life: &mut Life) -> Result<()> {
        self.client.log(format_args!("leaves"));
        self.release(|_| true);
        life.is_over = true;
        let epoch = if life.instance_id.is_some() { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH };
        wire.ask(&life.heartbeat(epoch), 1).await.map(drop)
    }
}

impl Life {
    fn heartbeat(&self, epoch: i32) -> ConsumerGroupHeartbeatRequest {
        requests::consumer_group_heartbeat(GROUP, &self.id, epoch).with_instance_id(self.instance_id.clone())
    }
}
