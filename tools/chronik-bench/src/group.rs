//! Sends the requests of a consumer group's member: it joins, gets its assignment, and commits offsets.
//!
//! Invariants: an error code from the coordinator is returned as a [`ResponseError`], so that callers can downcast to
//!   it.
//! Not here: when members join and commit (`run::commit`, `run::rebalance`, `client::java_like`).
//! Why sending and receiving are separate functions: the response to a join comes only when the other members have
//! joined, and one thread serves all members.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, BorrowedFd};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use kafka_client::cluster::{Cluster, Of};
use kafka_client::group::Member;
use kafka_client::wire::Wire;
use kafka_client::{Client, Failure, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    JoinGroupRequest, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::client::connect;
use crate::interrupt;
use crate::options::Options;
use crate::topic::Topics;

/// The longest session timeout that brokers allow by default. A member with it needs no heartbeats.
pub(crate) const SESSION_TIMEOUT_MS_MAX: i32 = 1_800_000;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
/// From version 4 on, a new member has to join twice.
const JOIN_VERSION_MAX: i16 = 3;
const SYNC_VERSION_MAX: i16 = 3;
pub(crate) const HEARTBEAT_VERSION_MAX: i16 = 3;
/// From version 8 on, a request may name several groups.
const FETCH_VERSION_MAX: i16 = 7;
pub(crate) const COMMIT_VERSION_MAX: i16 = 8;

/// Open connections, by their address or comma-separated list of addresses.
pub(crate) struct Connections {
    open: BTreeMap<String, Wire>,
    login: kafka_client::Settings,
}

impl Connections {
    pub(crate) fn new(options: &Options) -> Self {
        Self { open: BTreeMap::new(), login: options.login() }
    }

    /// Returns the connection to this address; connects if there is none.
    pub(crate) fn to(&mut self, address: &str) -> Result<&mut Wire> {
        if !self.open.contains_key(address) {
            self.open.insert(address.to_owned(), connect(address, &self.login)?);
        }
        Ok(self.open.get_mut(address).expect("it was just made"))
    }

    /// Returns the socket of the connection to `address`. Panics if that connection is not open.
    pub(crate) fn socket(&self, address: &str) -> BorrowedFd<'_> {
        self.open[address].as_fd()
    }

    /// Closes the connection to this address, because it is broken.
    pub(crate) fn close(&mut self, address: &str) {
        self.open.remove(address);
    }
}

pub(crate) fn check(what: &'static str, code: i16) -> Result<()> {
    ResponseError::try_from_code(code).map_or(Ok(()), Err).context(what)
}

/// Sends JoinGroup without waiting for the response, which arrives only after the other members have joined too.
pub(crate) fn send_join(member: &Member, wire: &mut Wire, topics: &Topics, session_timeout_ms: i32) -> Result<()> {
    wire.send_agreed(&member.join_request(&topics.names, session_timeout_ms, REBALANCE_TIMEOUT_MS)?, JOIN_VERSION_MAX)
}

/// Receives the JoinGroup response, and sends SyncGroup. If the member is the group's leader, it assigns the partitions
/// round-robin.
pub(crate) fn send_sync_when_joined(member: &mut Member, wire: &mut Wire, topics: &Topics) -> Result<()> {
    let joined = wire.receive_last::<JoinGroupRequest>()?;
    member.on_joined(&joined);
    check("JoinGroup", joined.error_code)?;
    let count = joined.members.len();
    let assignment_of = |first| {
        topics.group_by_topic((first..topics.partitions()).step_by(count).map(|it| (it, ())), |index, ()| index)
    };
    let request =
        member.sync_request(joined.members.into_iter().map(|it| it.member_id).zip((0..).map(assignment_of)))?;
    wire.send_agreed(&request, SYNC_VERSION_MAX)
}

/// Receives the SyncGroup response, and returns the member's encoded assignment.
pub(crate) fn receive_sync(wire: &mut Wire) -> Result<Bytes> {
    let synced = wire.receive_last::<SyncGroupRequest>()?;
    check("SyncGroup", synced.error_code).map(|()| synced.assignment)
}

/// Whether the group is rebalancing, so that the member must join again.
pub(crate) fn must_rejoin(member: &Member, wire: &mut Wire) -> Result<bool> {
    let response = wire.call(&member.heartbeat_request(), HEARTBEAT_VERSION_MAX)?;
    match ResponseError::try_from_code(response.error_code) {
        None => Ok(false),
        Some(ResponseError::RebalanceInProgress) => Ok(true),
        Some(error) => bail!("Heartbeat: {error}"),
    }
}

/// Builds the member's OffsetCommit request. `offsets` are (partition, offset) pairs, sorted by partition.
pub(crate) fn commit_request(
    member: &Member,
    topics: &Topics,
    offsets: impl Iterator<Item = (u32, i64)>,
) -> OffsetCommitRequest {
    member.commit_request(offsets.map(|(partition, offset)| {
        let (name, index) = topics.locate(partition);
        (name, index, offset, Some(StrBytes::default()))
    }))
}

/// Returns the first error that the response has for any partition.
pub(crate) fn commit_error(response: &OffsetCommitResponse) -> Option<ResponseError> {
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.find_map(|partition| ResponseError::try_from_code(partition.error_code))
}

/// Sends a commit of `offset` for every partition, without waiting for the response.
pub(crate) fn send_commit(member: &Member, wire: &mut Wire, topics: &Topics, offset: i64) -> Result<()> {
    let offsets = (0..topics.partitions()).map(|partition| (partition, offset));
    wire.send_agreed(&commit_request(member, topics, offsets), COMMIT_VERSION_MAX)
}

pub(crate) fn receive_commit(wire: &mut Wire) -> Result<Option<ResponseError>> {
    Ok(commit_error(&wire.receive_last::<OffsetCommitRequest>()?))
}

/// Finds the coordinators of groups, and sends the requests that are not measured.
pub(crate) struct Coordinators(Cluster);

impl Coordinators {
    pub(crate) fn connect(options: &Options) -> Result<Self> {
        let addresses = options.bootstrap_servers.split(',').map(|it| it.trim().to_owned()).collect();
        let client = Client::new(addresses, options.timeout, options.login());
        Ok(Self(Cluster::connect(client, |line| eprintln!("chronik-bench: {line}"))?))
    }

    /// Returns the address of the group's coordinator. Waits for up to `--timeout` until it has loaded the group.
    pub(crate) fn find(&mut self, member: &Member) -> Result<String> {
        let request = OffsetFetchRequest::default().with_group_id(member.group().clone());
        self.ask(member.group(), |coordinator| {
            let code = coordinator.call_in(2..=FETCH_VERSION_MAX, &request)?.error_code;
            kafka_client::check("its coordinator", code, None).map(|()| coordinator.address().to_owned())
        })
    }

    /// Asks once which broker coordinates the group now. A measured request must not wait for the pauses of [`Self::find`].
    pub(crate) fn find_again(&mut self, member: &Member) -> Option<String> {
        self.0.forget_coordinators();
        Some(self.0.coordinator(Of::Group, member.group()).ok()?.address().to_owned())
    }

    /// Creates a consumer group by committing `start_offsets` for it, so that its members will start there.
    pub(crate) fn create_group(&mut self, name: &str, topics: &Topics, start_offsets: &[i64]) -> Result<()> {
        let request = commit_request(&Member::new(name), topics, (0..).zip(start_offsets.iter().copied()));
        self.ask(name, |coordinator| {
            let error = commit_error(&coordinator.call_in(2..=COMMIT_VERSION_MAX, &request)?);
            kafka_client::check("cannot commit", error.map_or(0, |it| it.code()), None)
        })
    }

    /// Deletes a group that its members have left, without waiting for a coordinator. Monitoring would otherwise report its
    /// lag for days.
    pub(crate) fn delete_group(&mut self, name: &str) -> Result<()> {
        let results = self.0.coordinator(Of::Group, name)?.call(&requests::delete_group(name))?.results;
        results.iter().try_for_each(|it| check("DeleteGroups", it.error_code))
    }

    fn ask<T>(&mut self, group: &str, ask: impl Fn(&mut Client) -> Result<T, Failure>) -> Result<T> {
        let asked = self.0.persist(|cluster| {
            interrupt::check().map_err(|error| error.to_string())?;
            ask(cluster.coordinator(Of::Group, group)?)
        });
        asked.with_context(|| format!("group {group}"))
    }
}
