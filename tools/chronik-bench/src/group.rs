//! Sends the requests of a consumer group's member: it joins, gets its assignment, and commits offsets.
//!
//! Invariants: a member reads no records. It needs no periodic heartbeats, because its session timeout is the longest
//! that brokers allow.
//! Not here: when members join and commit (`run::commit`, `run::rebalance`).
//! Why sending and receiving are separate functions: the response to a join comes only when the other members have
//! joined, and one thread serves all members.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use kafka_client::group::Member;
use kafka_client::wire::{Wire, error_name};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    FindCoordinatorRequest, JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::client::connect;
use crate::options::Options;
use crate::topic::Topic;

/// The longest session timeout that brokers allow by default.
const SESSION_TIMEOUT_MS: i32 = 1_800_000;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
/// From version 4 on, a request may ask for several coordinators.
const FIND_VERSION_MAX: i16 = 3;
/// From version 4 on, a new member has to join twice.
const JOIN_VERSION_MAX: i16 = 3;
const SYNC_VERSION_MAX: i16 = 3;
const HEARTBEAT_VERSION_MAX: i16 = 3;
/// From version 8 on, a request may name several groups.
const FETCH_VERSION_MAX: i16 = 7;
const COMMIT_VERSION_MAX: i16 = 8;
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

    /// The connection must be open.
    pub(crate) fn socket(&self, address: &str) -> BorrowedFd<'_> {
        self.open[address].as_fd()
    }

    /// Closes the connection to this address, because it is broken.
    pub(crate) fn close(&mut self, address: &str) {
        self.open.remove(address);
    }
}

/// The response arrives only after the other members have also joined.
pub(crate) fn send_join(member: &Member, wire: &mut Wire, topic: &Topic) -> Result<()> {
    let request = member.join_request(std::slice::from_ref(&topic.name), SESSION_TIMEOUT_MS, REBALANCE_TIMEOUT_MS)?;
    wire.send_agreed(&request, JOIN_VERSION_MAX)
}

/// Receives the JoinGroup response, and sends SyncGroup. The group's leader deals the topic's partitions out in turn.
pub(crate) fn send_sync_when_joined(member: &mut Member, wire: &mut Wire, topic: &Topic) -> Result<()> {
    let joined = wire.receive_last::<JoinGroupRequest>()?;
    ensure!(joined.error_code == 0, "JoinGroup: {}", error_name(joined.error_code));
    member.on_joined(&joined);
    let (partitions, count) = (topic.partitions() as i32, joined.members.len());
    let shares = (0..).map(|first| vec![(&*topic.name, (first..partitions).step_by(count).collect())]);
    let request = member.sync_request(joined.members.into_iter().map(|it| it.member_id).zip(shares))?;
    wire.send_agreed(&request, SYNC_VERSION_MAX)
}

pub(crate) fn receive_sync(wire: &mut Wire) -> Result<()> {
    let synced = wire.receive_last::<SyncGroupRequest>()?;
    ensure!(synced.error_code == 0, "SyncGroup: {}", error_name(synced.error_code));
    Ok(())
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

/// Commits this offset for each partition of the topic.
pub(crate) fn send_commit(member: &Member, wire: &mut Wire, topic: &Topic, offset: i64) -> Result<()> {
    let commits = (0..topic.partitions() as i32).map(|index| (&*topic.name, index, offset, Some(StrBytes::default())));
    wire.send_agreed(&member.commit_request(commits), COMMIT_VERSION_MAX)
}

/// Returns the first partition error in the response, if any.
pub(crate) fn receive_commit(wire: &mut Wire) -> Result<Option<ResponseError>> {
    let response = wire.receive_last::<OffsetCommitRequest>()?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.find_map(|partition| ResponseError::try_from_code(partition.error_code)))
}

/// Returns the address of the group's coordinator. Waits for up to `--timeout` until a broker serves the group.
pub(crate) fn find_coordinator(member: &Member, options: &Options, connections: &mut Connections) -> Result<String> {
    let until = Instant::now() + options.timeout;
    loop {
        match ask_for_coordinator(member, &options.bootstrap_servers, connections) {
            Ok(Some(coordinator)) => return Ok(coordinator),
            Ok(None) => {}
            // A broker is unreachable, but the error does not say which one, so drop all connections and reconnect.
            Err(_) => *connections = Connections::new(options),
        }
        ensure!(Instant::now() < until, "group {} has no coordinator", member.group().as_str());
        std::thread::sleep(RETRY);
    }
}

fn ask_for_coordinator(member: &Member, bootstrap: &str, connections: &mut Connections) -> Result<Option<String>> {
    let request = FindCoordinatorRequest::default().with_key(member.group().0.clone());
    let found = connections.to(bootstrap)?.call(&request, FIND_VERSION_MAX)?;
    if found.error_code != 0 {
        return Ok(None);
    }
    let coordinator = format!("{}:{}", found.host.as_str(), found.port);
    // The coordinator may still be loading the group; then this request fails.
    let request = OffsetFetchRequest::default().with_group_id(member.group().clone());
    let fetched = connections.to(&coordinator)?.call(&request, FETCH_VERSION_MAX)?;
    Ok((fetched.error_code == 0).then_some(coordinator))
}
