//! A group member: it joins, continues from the committed offsets, commits, and sometimes leaves, vanishes or pauses
//! for longer than its session timeout.
//!
//! *Invariants*: a member continues from the offsets that the coordinator returns, and never commits lower ones.

use std::cell::RefCell;
use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, ensure};
use chronik::rt::Rt;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    FindCoordinatorRequest, GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use net::stream::Net;

use super::PARTITIONS;
use super::ledger::Ledger;
use crate::client::{create_topic, topic_name};
use crate::trace::Trace;
use crate::wire::Wire;

const GROUP: &str = "group";
const SESSION_MS: i32 = 1_500;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const UNKNOWN_MEMBER_ID: i16 = 25;
const MEMBER_ID_REQUIRED: i16 = 79;

pub(crate) struct Member {
    pub rt: Rt,
    pub net: Net,
    pub brokers: Vec<SocketAddr>,
    pub trace: Trace,
    pub number: usize,
    pub ledger: Rc<RefCell<Ledger>>,
}

/// A member's connection to the coordinator, and its id in one generation.
struct Place {
    wire: Wire,
    id: StrBytes,
    generation: i32,
}

/// The offset that a member has reached in a partition.
struct Position {
    partition: i32,
    offset: i64,
}

impl Member {
    /// Joins the group repeatedly; never returns.
    pub(crate) async fn run(self) {
        let mut id = StrBytes::default();
        loop {
            match self.take_part(&mut id).await {
                Ok(()) => id = StrBytes::default(),
                Err(error) => self.log(format_args!("{error:#}")),
            }
            self.pause(300).await;
        }
    }

    /// Joins the group and commits until a request fails. Returns `Ok` if the member left or vanished; it then rejoins
    /// as a new member.
    async fn take_part(&self, id: &mut StrBytes) -> Result<()> {
        let mut wire = self.find_coordinator().await?;
        let joined = self.join(&mut wire, id).await?;
        let mut place = Place { wire, id: joined.member_id.clone(), generation: joined.generation_id };
        let partitions = self.sync(&mut place, &joined, id).await?;
        self.log(format_args!("is {:?} in generation {}, with {partitions:?}", place.id, place.generation));
        let mut positions = self.positions(&mut place, &partitions).await?;
        loop {
            // Some pauses are longer than the session timeout: then the group rebalances without this member.
            self.pause(if self.draws(30) { 4_000 } else { 400 }).await;
            positions.iter_mut().for_each(|position| position.offset += 1 + self.random(7));
            self.commit(&mut place, &positions, id).await?;
            self.heartbeat(&mut place, id).await?;
            if self.draws(40) {
                self.log(format_args!("vanishes"));
                return Ok(());
            }
            if self.draws(40) {
                return self.leave(&mut place).await;
            }
        }
    }

    async fn find_coordinator(&self) -> Result<Wire> {
        let some = self.brokers[self.rt.random_u64() as usize % self.brokers.len()];
        let mut wire = Wire::connect(&self.rt, &self.net, some).await?;
        let request = FindCoordinatorRequest::default().with_key(text(GROUP));
        let found = wire.ask(&request, 2).await?;
        ensure!(found.error_code == 0, "FindCoordinator: error {}", found.error_code);
        let address = SocketAddr::new(found.host.parse()?, u16::try_from(found.port)?);
        Wire::connect(&self.rt, &self.net, address).await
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
    async fn sync(&self, place: &mut Place, joined: &JoinGroupResponse, id: &mut StrBytes) -> Result<Vec<i32>> {
        let mut assignments = Vec::new();
        if joined.leader == joined.member_id {
            for (index, member) in (0..).zip(&joined.members) {
                let count = joined.members.len() as i32;
                let partitions: Vec<i32> = (0..PARTITIONS).filter(|partition| partition % count == index).collect();
                self.ledger.borrow_mut().on_named(place.generation, &member.member_id, &partitions);
                let bytes: Vec<u8> = partitions.iter().map(|partition| *partition as u8).collect();
                let assignment = SyncGroupRequestAssignment::default().with_member_id(member.member_id.clone());
                assignments.push(assignment.with_assignment(bytes.into()));
            }
        }
        let request = SyncGroupRequest::default()
            .with_group_id(group())
            .with_generation_id(place.generation)
            .with_member_id(place.id.clone())
            .with_assignments(assignments);
        let synced = place.wire.ask(&request, 3).await?;
        check("SyncGroup", synced.error_code, id)?;
        let partitions: Vec<i32> = synced.assignment.iter().map(|partition| i32::from(*partition)).collect();
        self.ledger.borrow_mut().on_given(place.generation, &place.id, &partitions);
        Ok(partitions)
    }

    /// The group's committed offsets. A coordinator that was replaced may return outdated ones, but then it also
    /// rejects commits.
    async fn positions(&self, place: &mut Place, partitions: &[i32]) -> Result<Vec<Position>> {
        let topic =
            OffsetFetchRequestTopic::default().with_name(topic_name()).with_partition_indexes(partitions.to_vec());
        let request = OffsetFetchRequest::default().with_group_id(group()).with_topics(Some(vec![topic]));
        let fetched = place.wire.ask(&request, 5).await?;
        ensure!(fetched.error_code == 0, "OffsetFetch: error {}", fetched.error_code);
        let fetched = fetched.topics.into_iter().flat_map(|topic| topic.partitions);
        let positions = fetched.map(|it| Position { partition: it.partition_index, offset: it.committed_offset });
        Ok(positions.collect())
    }

    async fn commit(&self, place: &mut Place, positions: &[Position], id: &mut StrBytes) -> Result<()> {
        let before: Vec<i64> =
            positions.iter().map(|position| self.ledger.borrow().committed(position.partition)).collect();
        let partitions = positions.iter().map(|position| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(position.partition)
                .with_committed_offset(position.offset)
        });
        let topic = OffsetCommitRequestTopic::default().with_name(topic_name()).with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(group())
            .with_generation_id_or_member_epoch(place.generation)
            .with_member_id(place.id.clone())
            .with_topics(vec![topic]);
        let answer = place.wire.ask(&request, 7).await?;
        let codes = answer.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
        for ((position, before), code) in positions.iter().zip(before).zip(codes) {
            if code == UNKNOWN_TOPIC_OR_PARTITION {
                create_topic(&mut place.wire, PARTITIONS, 3, &[]).await?;
            }
            check("OffsetCommit", code, id)?;
            self.ledger.borrow_mut().on_committed(position.partition, position.offset, before);
        }
        Ok(())
    }

    async fn heartbeat(&self, place: &mut Place, id: &mut StrBytes) -> Result<()> {
        let request = HeartbeatRequest::default()
            .with_group_id(group())
            .with_generation_id(place.generation)
            .with_member_id(place.id.clone());
        check("Heartbeat", place.wire.ask(&request, 3).await?.error_code, id)
    }

    async fn leave(&self, place: &mut Place) -> Result<()> {
        self.log(format_args!("leaves"));
        let member = MemberIdentity::default().with_member_id(place.id.clone());
        let request = LeaveGroupRequest::default().with_group_id(group()).with_members(vec![member]);
        place.wire.ask(&request, 3).await?;
        Ok(())
    }

    fn log(&self, what: fmt::Arguments<'_>) {
        self.trace.log(self.rt.now().0, &format!("member {}", self.number), what);
    }

    /// Sleeps for a random time shorter than `ms_max`.
    async fn pause(&self, ms_max: i64) {
        self.rt.sleep(Duration::from_millis(self.random(ms_max).unsigned_abs())).await;
    }

    /// Returns true with a probability of 1 / `one_in`.
    fn draws(&self, one_in: i64) -> bool {
        self.random(one_in) == 0
    }

    fn random(&self, below: i64) -> i64 {
        (self.rt.random_u64() % below.unsigned_abs()) as i64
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

fn text(text: &'static str) -> StrBytes {
    StrBytes::from_static_str(text)
}
