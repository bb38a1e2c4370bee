//! Keeps a consumer in its group, by the classic protocol: it joins, sends heartbeats, commits and leaves.
//!
//! Invariants: only a join blocks the consumer, which has no partitions then. While the coordinator is away, the
//!   consumer reads on.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::{Buf, Bytes};
use kafka_client::group::Member;
use kafka_client::wire;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ConsumerProtocolAssignment, HeartbeatRequest, OffsetCommitRequest};
use kafka_protocol::protocol::Decodable;

use super::BACKOFF_NS;
use super::brokers::Brokers;
use crate::client::connection::Connection;
use crate::client::consumer::{Group, OffsetRanges, STALL_MAX};
use crate::client::{Plan, connect};
use crate::clock::{nanoseconds, now_ns};
use crate::group::{self, COMMIT_VERSION_MAX, HEARTBEAT_VERSION_MAX, check};
use crate::sys::Ready;

/// Java's `session.timeout.ms`.
const SESSION_TIMEOUT_MS: i32 = 45_000;
/// Java's `heartbeat.interval.ms`.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// The most requests that Java's consumer has in flight on one connection.
const IN_FLIGHT_MAX: usize = 100;
/// The highest LeaveGroup version that this client sends. Later versions take a list of members.
const LEAVE_VERSION_MAX: i16 = 1;

pub(super) struct Membership {
    plan: Arc<Plan>,
    group: Arc<Group>,
    member: Member,
    must_join: bool,
    coordinator: Option<Connection<CoordinatorRequest>>,
    heartbeat_version: i16,
    commit_version: i16,
    pub has_uncommitted: bool,
    commits: u64,
    next_attempt_ns: u64,
    next_heartbeat_ns: u64,
    next_commit_ns: u64,
}

/// The kind of a request that awaits the coordinator's response.
enum CoordinatorRequest {
    Heartbeat,
    Commit,
}

impl Membership {
    pub(super) fn new(plan: &Arc<Plan>, group: Arc<Group>, brokers: &Brokers) -> Result<Self> {
        Ok(Self {
            plan: plan.clone(),
            member: Member::new(&group.name),
            group,
            must_join: true,
            coordinator: None,
            heartbeat_version: brokers.version::<HeartbeatRequest>(HEARTBEAT_VERSION_MAX)?,
            commit_version: brokers.version::<OffsetCommitRequest>(COMMIT_VERSION_MAX)?,
            has_uncommitted: false,
            commits: 0,
            next_attempt_ns: 0,
            next_heartbeat_ns: 0,
            next_commit_ns: 0,
        })
    }

    /// Joins the group, or sends the heartbeat and the commit that are due. Returns the member's new partitions if they
    /// have changed. Only non-retriable errors are returned.
    pub(super) fn maintain(
        &mut self,
        ranges: &OffsetRanges,
        brokers: &mut Brokers,
        scratch: &mut [u8],
    ) -> Result<Option<OffsetRanges>, String> {
        use ResponseError::{IllegalGeneration, RebalanceInProgress, UnknownMemberId};
        if now_ns() < self.next_attempt_ns {
            return Ok(None);
        }
        let outcome = match self.must_join {
            true => self.join(brokers).map(Some),
            false => self.heartbeat_and_commit(ranges, brokers, scratch).map(|()| None),
        };
        outcome.or_else(|error| {
            self.coordinator = None;
            self.next_attempt_ns = now_ns() + BACKOFF_NS;
            match error.downcast_ref() {
                Some(RebalanceInProgress | IllegalGeneration | UnknownMemberId) => {
                    self.must_join = true;
                    Ok(Some(OffsetRanges::new()))
                }
                Some(error) if !error.is_retriable() => Err(error.to_string()),
                _ => Ok(None),
            }
        })
    }

    fn join(&mut self, brokers: &mut Brokers) -> Result<OffsetRanges> {
        let topics = &self.plan.topics;
        let address = group::coordinator_address(&self.member, &mut brokers.connect_to_any()?)?;
        let mut wire = connect(&address, &self.plan.options.login())?;
        group::send_join(&self.member, &mut wire, topics, SESSION_TIMEOUT_MS)?;
        group::send_sync_when_joined(&mut self.member, &mut wire, topics)?;
        let mut bytes = group::receive_sync(&mut wire)?;
        let version = bytes.try_get_i16()?;
        let assigned = ConsumerProtocolAssignment::decode(&mut bytes, version)?.assigned_partitions;
        self.must_join = false;
        self.next_heartbeat_ns = 0;
        let partitions = assigned
            .iter()
            .flat_map(|it| it.partitions.iter().filter_map(|index| topics.partition_number(&it.topic, *index)));
        Ok(partitions.map(|partition| (partition, self.group.next_offset(partition)..i64::MAX)).collect())
    }

    /// Reads the coordinator's responses, and sends the heartbeat and the commit that are due.
    fn heartbeat_and_commit(&mut self, ranges: &OffsetRanges, brokers: &mut Brokers, scratch: &mut [u8]) -> Result<()> {
        let mut connection = match self.coordinator.take() {
            Some(connection) => connection,
            None => {
                let address = group::coordinator_address(&self.member, &mut brokers.connect_to_any()?)?;
                brokers.connect_to(&address)?
            }
        };
        let now_ns = now_ns();
        connection.on_ready(&Ready { read: !connection.in_flight.is_empty(), write: true }, scratch)?;
        while let Some((request, frame)) = connection.next_answer()? {
            self.check_answer(&request.kind, frame, request.correlation_id)?;
        }
        ensure!(!connection.is_overdue(now_ns, STALL_MAX), "the coordinator does not answer");
        if now_ns >= self.next_heartbeat_ns && connection.has_room(IN_FLIGHT_MAX) {
            self.next_heartbeat_ns = now_ns + nanoseconds(HEARTBEAT_INTERVAL);
            connection.send(&self.member.heartbeat_request(), self.heartbeat_version, CoordinatorRequest::Heartbeat);
        }
        if self.has_uncommitted && now_ns >= self.next_commit_ns && connection.has_room(IN_FLIGHT_MAX) {
            self.next_commit_ns = now_ns + nanoseconds(self.plan.options.commit_interval());
            self.has_uncommitted = false;
            self.commits += 1;
            let offsets = ranges.iter().map(|(partition, range)| (*partition, range.start));
            let request = group::commit_request(&self.member, &self.plan.topics, offsets);
            connection.send(&request, self.commit_version, CoordinatorRequest::Commit);
        }
        connection.write()?;
        self.coordinator = Some(connection);
        Ok(())
    }

    fn check_answer(&self, request: &CoordinatorRequest, mut frame: Bytes, id: i32) -> Result<()> {
        let code = match request {
            CoordinatorRequest::Heartbeat => {
                wire::decode::<HeartbeatRequest>(&mut frame, self.heartbeat_version, id)?.error_code
            }
            CoordinatorRequest::Commit => {
                let response = wire::decode::<OffsetCommitRequest>(&mut frame, self.commit_version, id)?;
                group::commit_error(&response).map_or(0, |error| error.code())
            }
        };
        check("the coordinator", code)
    }

    /// Leaves the group, and returns the number of commits that the member has sent.
    pub(super) fn leave(self, brokers: &mut Brokers) -> u64 {
        if let Some(request) = self.member.leave_request() {
            let address =
                brokers.connect_to_any().and_then(|mut wire| group::coordinator_address(&self.member, &mut wire));
            // A failure to leave is ignored: the coordinator removes the member when its session expires.
            let _ = address.and_then(|it| connect(&it, &self.plan.options.login())?.call(&request, LEAVE_VERSION_MAX));
        }
        self.commits
    }
}
