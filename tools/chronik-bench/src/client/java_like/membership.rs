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

use super::RETRY_BACKOFF_NS;
use super::brokers::ClusterMetadata;
use crate::client::connection::Connection;
use crate::client::consumer::{BROKER_SILENCE_MAX, Group, OffsetRanges};
use crate::client::{Plan, connect};
use crate::clock::{nanoseconds, now_ns};
use crate::group::{self, COMMIT_VERSION_MAX, HEARTBEAT_VERSION_MAX, check};
use crate::sys::Ready;

/// The default of `session.timeout.ms` in Java's consumer.
const SESSION_TIMEOUT_MS: i32 = 45_000;
/// The default of `heartbeat.interval.ms` in Java's consumer.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// The most requests that Java's consumer has in flight on one connection.
const REQUESTS_IN_FLIGHT_MAX: usize = 100;
/// The highest LeaveGroup version that this client sends. Later versions take a list of members.
const LEAVE_GROUP_VERSION_MAX: i16 = 1;
/// From version 4 on, a request may ask for several coordinators.
const FIND_VERSION_MAX: i16 = 3;

pub(super) struct Membership {
    plan: Arc<Plan>,
    group: Arc<Group>,
    member: Member,
    must_join: bool,
    coordinator: Option<Connection<CoordinatorRequest>>,
    heartbeat_version: i16,
    commit_version: i16,
    pub has_uncommitted_offsets: bool,
    pub commits_sent: u64,
    backoff_until_ns: u64,
    next_heartbeat_ns: u64,
    next_commit_ns: u64,
}

/// The kind of a request that awaits the coordinator's response.
enum CoordinatorRequest {
    Heartbeat,
    Commit,
}

impl Membership {
    pub(super) fn new(plan: &Arc<Plan>, group: Arc<Group>, cluster: &ClusterMetadata) -> Result<Self> {
        Ok(Self {
            plan: plan.clone(),
            member: Member::new(&group.name),
            group,
            must_join: true,
            coordinator: None,
            heartbeat_version: cluster.agreed_version::<HeartbeatRequest>(HEARTBEAT_VERSION_MAX)?,
            commit_version: cluster.agreed_version::<OffsetCommitRequest>(COMMIT_VERSION_MAX)?,
            has_uncommitted_offsets: false,
            commits_sent: 0,
            backoff_until_ns: 0,
            next_heartbeat_ns: 0,
            next_commit_ns: 0,
        })
    }

    /// Joins the group, or sends the heartbeat and the commit that are due. Returns the member's new partitions if they
    /// have changed. Only non-retriable errors are returned.
    pub(super) fn join_or_heartbeat(
        &mut self,
        ranges: &OffsetRanges,
        cluster: &mut ClusterMetadata,
        read_buffer: &mut [u8],
    ) -> Result<Option<OffsetRanges>, String> {
        use ResponseError::{IllegalGeneration, RebalanceInProgress, UnknownMemberId};
        if now_ns() < self.backoff_until_ns {
            return Ok(None);
        }
        let outcome = match self.must_join {
            true => self.join(cluster).map(Some),
            false => self.heartbeat_and_commit(ranges, cluster, read_buffer).map(|()| None),
        };
        outcome.or_else(|error| {
            self.coordinator = None;
            self.backoff_until_ns = now_ns() + RETRY_BACKOFF_NS;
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

    /// Like Java's client, asks any broker that this member knows, and only once.
    fn find_coordinator(&self, cluster: &mut ClusterMetadata) -> Result<String> {
        let request = kafka_client::requests::find_group_coordinator(self.member.group());
        let found = cluster.connect_to_any_broker()?.call(&request, FIND_VERSION_MAX)?;
        group::check("FindCoordinator", found.error_code).map(|()| kafka_client::wire::address(&found.host, found.port))
    }

    fn join(&mut self, cluster: &mut ClusterMetadata) -> Result<OffsetRanges> {
        let topics = &self.plan.topics;
        let address = self.find_coordinator(cluster)?;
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
    fn heartbeat_and_commit(
        &mut self,
        ranges: &OffsetRanges,
        cluster: &mut ClusterMetadata,
        read_buffer: &mut [u8],
    ) -> Result<()> {
        let mut connection = match self.coordinator.take() {
            Some(connection) => connection,
            None => {
                let address = self.find_coordinator(cluster)?;
                cluster.connect_to(&address)?
            }
        };
        let now_ns = now_ns();
        connection.on_ready(&Ready { read: !connection.in_flight.is_empty(), write: true }, read_buffer)?;
        while let Some((request, frame)) = connection.next_answer()? {
            self.check_answer(&request.kind, frame, request.correlation_id)?;
        }
        ensure!(!connection.has_overdue_request(now_ns, BROKER_SILENCE_MAX), "the coordinator does not answer");
        if now_ns >= self.next_heartbeat_ns && connection.has_room(REQUESTS_IN_FLIGHT_MAX) {
            self.next_heartbeat_ns = now_ns + nanoseconds(HEARTBEAT_INTERVAL);
            connection.queue_request(
                &self.member.heartbeat_request(),
                self.heartbeat_version,
                CoordinatorRequest::Heartbeat,
            );
        }
        if self.has_uncommitted_offsets && now_ns >= self.next_commit_ns && connection.has_room(REQUESTS_IN_FLIGHT_MAX)
        {
            self.next_commit_ns = now_ns + nanoseconds(self.plan.options.commit_interval());
            self.has_uncommitted_offsets = false;
            self.commits_sent += 1;
            let offsets = ranges.iter().map(|(partition, range)| (*partition, range.start));
            let request = group::commit_request(&self.member, &self.plan.topics, offsets);
            connection.queue_request(&request, self.commit_version, CoordinatorRequest::Commit);
        }
        connection.write()?;
        self.coordinator = Some(connection);
        Ok(())
    }

    fn check_answer(&self, request: &CoordinatorRequest, mut frame: Bytes, correlation_id: i32) -> Result<()> {
        let code = match request {
            CoordinatorRequest::Heartbeat => {
                wire::decode::<HeartbeatRequest>(&mut frame, self.heartbeat_version, correlation_id)?.error_code
            }
            CoordinatorRequest::Commit => {
                let response = wire::decode::<OffsetCommitRequest>(&mut frame, self.commit_version, correlation_id)?;
                group::commit_error(&response).map_or(0, |error| error.code())
            }
        };
        check("the coordinator", code)
    }

    /// Sends LeaveGroup, if the consumer has joined its group.
    pub(super) fn leave(self, cluster: &mut ClusterMetadata) {
        if let Some(request) = self.member.leave_request() {
            let address = self.find_coordinator(cluster);
            // A failure to leave is ignored: the coordinator removes the member when its session expires.
            let _ = address
                .and_then(|it| connect(&it, &self.plan.options.login())?.call(&request, LEAVE_GROUP_VERSION_MAX));
        }
    }
}
