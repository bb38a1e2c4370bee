//! Sends the requests of a consumer group's member: it joins, gets its assignment, and commits offsets.
//!
//! Invariants: an error code from the coordinator is returned as a [`ResponseError`], so that callers can downcast to
//!   it.
//! Not here: when members join and commit (`run::commit`, `run::rebalance`, `client::java_like`).
//! Why sending and receiving are separate functions: the response to a join comes only when the other members have
//! joined, and one thread serves all members.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use kafka_client::group::Member;
use kafka_client::requests;
use kafka_client::wire::{Wire, address};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    JoinGroupRequest, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::client::{Plan, bootstrap, connect};
use crate::options::Options;
use crate::topic::Topics;
use crate::{interrupt, wait};

/// The longest session timeout that brokers allow by default. A member with it needs no heartbeats.
pub(crate) const SESSION_TIMEOUT_MS_MAX: i32 = 1_800_000;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
/// From version 4 on, a request may ask for several coordinators.
const FIND_VERSION_MAX: i16 = 3;
/// From version 4 on, a new member has to join twice.
const JOIN_VERSION_MAX: i16 = 3;
const SYNC_VERSION_MAX: i16 = 3;
pub(crate) const HEARTBEAT_VERSION_MAX: i16 = 3;
/// From version 8 on, a request may name several groups.
const FETCH_VERSION_MAX: i16 = 7;
const DELETE_GROUPS_VERSION_MAX: i16 = 2;
pub(crate) const COMMIT_VERSION_MAX: i16 = 8;
const RETRY: Duration = Duration::from_millis(5);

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

/// Creates a consumer group by committing `start_offsets` for it, so that its members will start there.
pub(crate) fn create(name: &str, plan: &Plan, start_offsets: &[i64]) -> Result<()> {
    let member = Member::new(name);
    let request = commit_request(&member, &plan.topics, (0..).zip(start_offsets.iter().copied()));
    let mut connections = Connections::new(&plan.options);
    wait::until(&format!("group {name} cannot commit"), || {
        let coordinator = find_coordinator(&member, &plan.options, &mut connections)?;
        match commit_error(&connections.to(&coordinator)?.call(&request, COMMIT_VERSION_MAX)?) {
            None => Ok(Some(())),
            Some(error) if error.is_retriable() => Ok(None),
            Some(error) => bail!("group {name} cannot commit: {error}"),
        }
    })
}

/// Deletes a group that its members have left. Monitoring would otherwise report its lag for days.
pub(crate) fn delete(name: &str, options: &Options) -> Result<()> {
    let member = Member::new(name);
    let request = requests::delete_group(name);
    let mut wire = connect(&coordinator_address(&member, &mut bootstrap(options)?)?, &options.login())?;
    wire.call(&request, DELETE_GROUPS_VERSION_MAX)?
        .results
        .iter()
        .try_for_each(|it| check("DeleteGroups", it.error_code))
}

/// Asks for the address of the group's coordinator, without retrying.
pub(crate) fn coordinator_address(member: &Member, wire: &mut Wire) -> Result<String> {
    let found = wire.call(&requests::find_group_coordinator(member.group()), FIND_VERSION_MAX)?;
    check("FindCoordinator", found.error_code).map(|()| address(&found.host, found.port))
}

/// Returns the address of the group's coordinator. Waits for up to `--timeout` until a broker serves the group.
pub(crate) fn find_coordinator(member: &Member, options: &Options, connections: &mut Connections) -> Result<String> {
    let until = Instant::now() + options.timeout;
    loop {
        match find_loaded_coordinator(member, &options.bootstrap_servers, connections).map_err(anyhow::Error::downcast)
        {
            Ok(coordinator) => return Ok(coordinator),
            Err(Ok(error)) => {
                ensure!(ResponseError::is_retriable(&error), "group {}: {error}", member.group().as_str())
            }
            // A broker is unreachable, but the error does not say which one, so drop all connections and reconnect.
            Err(Err(_)) => *connections = Connections::new(options),
        }
        interrupt::check()?;
        ensure!(Instant::now() < until, "group {} has no coordinator", member.group().as_str());
        std::thread::sleep(RETRY);
    }
}

fn find_loaded_coordinator(member: &Member, bootstrap: &str, connections: &mut Connections) -> Result<String> {
    let coordinator = coordinator_address(member, connections.to(bootstrap)?)?;
    // The coordinator may still be loading the group; then this request fails.
    let request = OffsetFetchRequest::default().with_group_id(member.group().clone());
    let fetched = connections.to(&coordinator)?.call(&request, FETCH_VERSION_MAX)?;
    check("OffsetFetch", fetched.error_code).map(|()| coordinator)
}
