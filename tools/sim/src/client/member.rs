//! A group member: it joins, continues from the committed offsets, commits, and sometimes leaves, vanishes or pauses
//! for longer than its session timeout.
//!
//! *Invariants*: a member continues from the offsets that the coordinator returns, and never commits lower ones.

use std::cell::RefCell;
use std::rc::Rc;

use anyhow::{Result, ensure};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::Client;
use super::requests::{self, OFFSET_COMMIT_VERSION, text};
use crate::check::Checker;
use crate::check::group::Ledger;
use crate::status::Phase;
use crate::wire::Wire;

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
            match self.take_part(&mut id).await {
                Ok(()) => id = StrBytes::default(),
                Err(error) => self.client.log(format_args!("{error:#}")),
            }
            self.client.pause(300).await;
        }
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
        let mut positions =
            requests::committed(&mut membership.wire, GROUP, self.client.topic.mix.name, &partitions).await?;
        while !self.is_done() {
            // Some pauses are longer than the session timeout: then the group rebalances without this member.
            self.client.pause(if self.client.random(30) == 0 { 4_000 } else { 400 }).await;
            positions.iter_mut().for_each(|(_, offset)| *offset += 1 + self.client.random(7) as i64);
            self.commit(&mut membership, &positions, id).await?;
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
        let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
        let mut request = JoinGroupRequest::default()
            .with_group_id(group())
            .with_session_timeout_ms(SESSION_MS)
            .with_rebalance_timeout_ms(SESSION_MS)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol])
            .with_member_id(id.clone());
        let mut joined = wire.ask(&request, 5).await?;
        if joined.error_code == MEMBER_ID_REQUIRED {
            id.clone_from(&joined.member_id);
            request.member_id = joined.member_id;
            joined = wire.ask(&request, 5).await?;
        }
        check("JoinGroup", joined.error_code, id)?;
        id.clone_from(&joined.member_id);
        Ok(joined)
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
                let bytes: Vec<u8> = partitions.iter().map(|partition| *partition as u8).collect();
                let assignment = SyncGroupRequestAssignment::default().with_member_id(member.member_id.clone());
                assignments.push(assignment.with_assignment(bytes.into()));
            }
        }
        let request = SyncGroupRequest::default()
            .with_group_id(group())
            .with_generation_id(membership.generation)
            .with_member_id(membership.id.clone())
            .with_assignments(assignments);
        let synced = membership.wire.ask(&request, 3).await?;
        check("SyncGroup", synced.error_code, id)?;
        let partitions: Vec<i32> = synced.assignment.iter().map(|partition| i32::from(*partition)).collect();
        let given = self.ledger.borrow_mut().on_given(membership.generation, &membership.id, &partitions);
        self.client.status.note(Checker::OneOwner.of(GROUP, given));
        Ok(partitions)
    }

    /// Commits an offset for each partition in `positions`.
    async fn commit(&self, membership: &mut Membership, positions: &[(i32, i64)], id: &mut StrBytes) -> Result<()> {
        let before: Vec<i64> = positions.iter().map(|(index, _)| self.ledger.borrow().committed(*index)).collect();
        let request = requests::commit(GROUP, self.client.topic.mix.name, positions)
            .with_generation_id_or_member_epoch(membership.generation)
            .with_member_id(membership.id.clone());
        let answer = membership.wire.ask(&request, OFFSET_COMMIT_VERSION).await?;
        let codes = answer.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
        for (((partition, offset), before), code) in positions.iter().zip(before).zip(codes) {
            check("OffsetCommit", code, id)?;
            let ledger = &mut *self.ledger.borrow_mut();
            self.client
                .status
                .note(Checker::CommittedOffsets.of(GROUP, ledger.on_committed(*partition, *offset, before)));
            if self.client.status.phase() > Phase::Faults {
                ledger.recovered.insert(*partition);
            }
        }
        Ok(())
    }

    async fn heartbeat(&self, membership: &mut Membership, id: &mut StrBytes) -> Result<()> {
        let request = HeartbeatRequest::default()
            .with_group_id(group())
            .with_generation_id(membership.generation)
            .with_member_id(membership.id.clone());
        check("Heartbeat", membership.wire.ask(&request, 3).await?.error_code, id)
    }

    async fn leave(&self, membership: &mut Membership) -> Result<()> {
        self.client.log(format_args!("leaves"));
        let member = MemberIdentity::default().with_member_id(membership.id.clone());
        let request = LeaveGroupRequest::default().with_group_id(group()).with_members(vec![member]);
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

fn group() -> GroupId {
    GroupId(text(GROUP))
}
