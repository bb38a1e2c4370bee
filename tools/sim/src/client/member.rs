//! A group member: it joins, continues from the committed offsets, commits, and sometimes leaves, vanishes or pauses
//! for longer than its session timeout. This file has the classic protocol, and what both protocols share.
//!
//! *Invariants*: a member continues from the offsets that the coordinator returns, and never commits lower ones.

mod consumer;

use std::cell::RefCell;
use std::rc::Rc;

use anyhow::{Result, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_client::requests;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, JoinGroupResponse};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use super::Client;
use super::rpc::OFFSET_COMMIT_VERSION;
use crate::check::Checker;
use crate::check::group::Ledger;
use crate::mix::GroupProtocol;
use crate::wire::Wire;
use crate::world::MS;

const GROUP: &str = "group";
const SESSION_MS: i32 = 1_500;
const UNKNOWN_MEMBER_ID: i16 = 25;
const MEMBER_ID_REQUIRED: i16 = 79;

pub(super) struct Member {
    pub client: Client,
    pub ledger: Rc<RefCell<Ledger>>,
}

/// A member's connection to the coordinator, and its id in one generation.
struct Membership {
    wire: Wire,
    id: StrBytes,
    generation: i32,
}

impl Member {
    /// Joins the group repeatedly, until the group has committed an offset of every partition after the last fault.
    pub(super) async fn run(self) {
        let mut id = StrBytes::default();
        while !self.is_done() {
            let is_classic = match self.client.mix.group_protocol {
                GroupProtocol::Classic => true,
                GroupProtocol::Consumer => false,
                // The members mostly agree, so that the whole group changes its protocol in both directions.
                GroupProtocol::Changing => (self.client.rt.now().0 / (6_000 * MS)).is_multiple_of(2),
            };
            if is_classic {
                match self.take_part(&mut id).await {
                    Ok(()) => id = StrBytes::default(),
                    Err(error) => self.client.log(format_args!("{error:#}")),
                }
                self.release(|_| true);
            } else {
                self.live_as_consumer().await;
            }
            self.client.pause(300).await;
        }
    }

    fn is_all_classic(&self) -> bool {
        self.client.mix.group_protocol == GroupProtocol::Classic
    }

    fn is_done(&self) -> bool {
        (0..self.client.topic.mix.partitions).all(|partition| self.ledger.borrow().recovered.contains(&partition))
    }

    /// Joins the group and commits until a request fails. Returns `Ok` if the member left or vanished; it then rejoins
    /// as a new member.
    async fn take_part(&self, id: &mut StrBytes) -> Result<()> {
        let mut wire = self.client.connect_to_coordinator(GROUP).await?;
        let joined = self.join(&mut wire, id).await?;
        let mut membership = Membership { wire, id: joined.member_id.clone(), generation: joined.generation_id };
        let partitions = self.sync(&mut membership, &joined, id).await?;
        self.client
            .log(format_args!("is {:?} in generation {}, with {partitions:?}", membership.id, membership.generation));
        // A coordinator that was replaced may return outdated offsets, but then it also rejects commits.
        let mut positions = self.client.committed(&mut membership.wire, GROUP, &partitions).await?;
        let mut heartbeat_ns = None;
        while !self.is_done() {
            self.pause().await;
            positions.iter_mut().for_each(|(_, offset)| *offset += 1 + self.client.random(7) as i64);
            let Membership { wire, id: member_id, generation } = &mut membership;
            let code = self.commit(wire, member_id, *generation, &positions, OFFSET_COMMIT_VERSION).await?;
            check("OffsetCommit", code, id)?;
            if let Some(sent_ns) = heartbeat_ns.replace(self.client.rt.now().0).filter(|_| !self.is_all_classic()) {
                self.claim(partitions.iter().copied(), sent_ns);
            }
            self.heartbeat(&mut membership, id).await?;
            match self.client.random(40) {
                0 => break,
                1 => return self.leave(&mut membership).await,
                _ => {}
            }
        }
        self.client.log(format_args!("vanishes"));
        Ok(())
    }

    async fn join(&self, wire: &mut Wire, id: &mut StrBytes) -> Result<JoinGroupResponse> {
        let subscription = ConsumerProtocolSubscription::default().with_topics(vec![self.client.topic_name().0]);
        let mut request = requests::join_group(GROUP, "consumer", "range", embed(&subscription)?)
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(SESSION_MS)
            .with_member_id(id.clone());
        let mut joined = wire.ask(&request, 5).await.inspect_err(|_| self.on_unanswered_join(id))?;
        if joined.error_code == MEMBER_ID_REQUIRED {
            id.clone_from(&joined.member_id);
            request.member_id = joined.member_id;
            joined = wire.ask(&request, 5).await.inspect_err(|_| self.on_unanswered_join(id))?;
        }
        check("JoinGroup", joined.error_code, id)?;
        id.clone_from(&joined.member_id);
        Ok(joined)
    }

    /// A join that arrives late would tell a group of KIP-848 that the member has revoked everything.
    fn on_unanswered_join(&self, id: &mut StrBytes) {
        if !self.is_all_classic() {
            *id = StrBytes::default();
        }
    }

    /// Sends SyncGroup, with the assignments of all members if this one is the group's leader. Returns this member's
    /// partitions.
    async fn sync(
        &self,
        membership: &mut Membership,
        joined: &JoinGroupResponse,
        id: &mut StrBytes,
    ) -> Result<Vec<i32>> {
        let mut assignments = Vec::new();
        if joined.leader == joined.member_id {
            for (index, member) in (0..).zip(&joined.members) {
                let count = joined.members.len() as i32;
                let partitions: Vec<i32> =
                    (0..self.client.topic.mix.partitions).filter(|partition| partition % count == index).collect();
                self.ledger.borrow_mut().on_named(membership.generation, &member.member_id, &partitions);
                let topic = TopicPartition::default().with_topic(self.client.topic_name()).with_partitions(partitions);
                let bytes = embed(&ConsumerProtocolAssignment::default().with_assigned_partitions(vec![topic]))?;
                let assignment = SyncGroupRequestAssignment::default().with_member_id(member.member_id.clone());
                assignments.push(assignment.with_assignment(bytes));
            }
        }
        let request = requests::sync_group(GROUP, &membership.id, membership.generation).with_assignments(assignments);
        let synced = membership.wire.ask(&request, 3).await?;
        check("SyncGroup", synced.error_code, id)?;
        let partitions = assigned(synced.assignment)?;
        // In a group of KIP-848 the coordinator assigns, and members get their partitions within a generation.
        if self.is_all_classic() {
            let given = self.ledger.borrow_mut().on_given(membership.generation, &membership.id, &partitions);
            self.client.status.note(Checker::OneOwner.of(GROUP, given));
        }
        Ok(partitions)
    }

    /// Commits an offset for each partition in `positions`. Returns the first error code, or 0.
    async fn commit(
        &self,
        wire: &mut Wire,
        id: &StrBytes,
        epoch: i32,
        positions: &[(i32, i64)],
        version: i16,
    ) -> Result<i16> {
        let before: Vec<i64> = positions.iter().map(|(index, _)| self.ledger.borrow().committed(*index)).collect();
        let request = requests::commit_offsets(GROUP, self.client.topic.mix.name, positions.iter().copied())
            .with_generation_id_or_member_epoch(epoch)
            .with_member_id(id.clone());
        let answer = wire.ask(&request, version).await?;
        let codes = answer.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
        for (((partition, offset), before), code) in positions.iter().zip(before).zip(codes) {
            if code != 0 {
                return Ok(code);
            }
            let ledger = &mut *self.ledger.borrow_mut();
            self.client
                .status
                .note(Checker::CommittedOffsets.of(GROUP, ledger.on_committed(*partition, *offset, before)));
            if !self.client.status.is_busy() {
                ledger.recovered.insert(*partition);
            }
        }
        Ok(0)
    }

    /// Some pauses are longer than the session timeout: then the group rebalances without this member.
    async fn pause(&self) {
        self.client.pause(if self.client.random(30) == 0 { 4_000 } else { 400 }).await;
    }

    /// The heartbeat that was sent at `sent_ns` has left the member these partitions, and a commit after it has shown
    /// that the coordinator was not deposed. So they are the member's for a session, unless it releases them.
    fn claim(&self, partitions: impl Iterator<Item = i32>, sent_ns: u64) {
        // The coordinator counts in whole ms.
        let lease_ns = self.client.rt.now().0..sent_ns + (SESSION_MS as u64 - 2) * MS;
        for partition in partitions {
            let claimed = self.ledger.borrow_mut().on_claimed(partition, &self.client.name, &lease_ns);
            self.client.status.note(Checker::OneOwner.of(GROUP, claimed));
        }
    }

    fn release(&self, is_released: impl Fn(i32) -> bool) {
        self.ledger.borrow_mut().on_released(&self.client.name, is_released);
    }

    async fn heartbeat(&self, membership: &mut Membership, id: &mut StrBytes) -> Result<()> {
        let request = requests::heartbeat(GROUP, &membership.id, membership.generation);
        check("Heartbeat", membership.wire.ask(&request, 3).await?.error_code, id)
    }

    async fn leave(&self, membership: &mut Membership) -> Result<()> {
        self.client.log(format_args!("leaves"));
        self.release(|_| true);
        let request = requests::leave_group(GROUP, &membership.id);
        membership.wire.ask(&request, 3).await?;
        Ok(())
    }
}

/// Fails unless `code` is 0. If the group does not know the member, this clears `id`, so that the member joins as a new
/// one.
fn check(request: &str, code: i16, id: &mut StrBytes) -> Result<()> {
    if code == UNKNOWN_MEMBER_ID {
        *id = StrBytes::default();
    }
    ensure!(code == 0, "{request}: error {code}");
    Ok(())
}

/// A subscription or an assignment, after its version.
fn embed(message: &impl Encodable) -> Result<Bytes> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    message.encode(&mut bytes, 0)?;
    Ok(bytes.freeze())
}

fn assigned(mut assignment: Bytes) -> Result<Vec<i32>> {
    let Ok(version) = assignment.try_get_i16() else { return Ok(Vec::new()) };
    let topics = ConsumerProtocolAssignment::decode(&mut assignment, version)?.assigned_partitions;
    Ok(topics.into_iter().flat_map(|topic| topic.partitions).collect())
}
