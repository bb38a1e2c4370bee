//! A member of a consumer group: it joins, gets its assignment, and commits offsets.
//!
//! Invariants: it reads no records. It needs no periodic heartbeats, because its session timeout is the longest that
//! brokers allow.
//! Not here: when members join and commit (`run::commit`, `run::rebalance`).
//! Why sending and receiving are separate functions: the response to a join comes only when the other members have
//! joined, and one thread serves all members.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use harness::requests::{text, topic_name};
use harness::wire::{Wire, error_name};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, FindCoordinatorRequest, GroupId, HeartbeatRequest,
    JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::{Encodable, StrBytes};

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
/// Version of the metadata that members exchange.
const CONSUMER_PROTOCOL_VERSION: i16 = 0;
const PROTOCOL: StrBytes = StrBytes::from_static_str("range");
/// Pause between two attempts to find an available coordinator.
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

    /// Closes the connection to this address, because it is broken.
    pub(crate) fn close(&mut self, address: &str) {
        self.open.remove(address);
    }
}

pub(crate) struct Member {
    group_id: GroupId,
    /// Empty until the member has joined.
    member_id: StrBytes,
    generation: i32,
}

impl Member {
    /// A member that has not joined yet.
    pub(crate) fn new(group_id: &str) -> Self {
        let group_id = GroupId(text(group_id));
        Self { group_id, member_id: StrBytes::default(), generation: -1 }
    }

    /// Sends JoinGroup. The response arrives only after the other members have also joined.
    pub(crate) fn send_join(&self, wire: &mut Wire, topic: &Topic) -> Result<()> {
        let subscription = ConsumerProtocolSubscription::default().with_topics(vec![text(&topic.name)]);
        let protocol = JoinGroupRequestProtocol::default().with_name(PROTOCOL).with_metadata(encoded(&subscription)?);
        let request = JoinGroupRequest::default()
            .with_group_id(self.group_id.clone())
            .with_member_id(self.member_id.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_protocol_type(StrBytes::from_static_str("consumer"))
            .with_protocols(vec![protocol]);
        wire.send_agreed(&request, JOIN_VERSION_MAX)
    }

    /// Receives the JoinGroup response. If this member leads the group, returns the ids of all members, which wait for
    /// its assignments.
    pub(crate) fn receive_join(&mut self, wire: &mut Wire) -> Result<Vec<StrBytes>> {
        let joined = wire.receive_last::<JoinGroupRequest>()?;
        ensure!(joined.error_code == 0, "JoinGroup: {}", error_name(joined.error_code));
        (self.member_id, self.generation) = (joined.member_id, joined.generation_id);
        Ok(joined.members.into_iter().map(|member| member.member_id).collect())
    }

    /// Sends SyncGroup to request this member's assignment. If this member leads the group, the request also
    /// distributes the topic's partitions among `members`.
    pub(crate) fn send_sync(&self, wire: &mut Wire, topic: &Topic, members: Vec<StrBytes>) -> Result<()> {
        let (partitions, count) = (topic.partitions() as i32, members.len());
        let assignment = |(number, member_id): (i32, StrBytes)| {
            let share = TopicPartition::default().with_topic(topic_name(&topic.name));
            let share = share.with_partitions((number..partitions).step_by(count).collect());
            let assignment = encoded(&ConsumerProtocolAssignment::default().with_assigned_partitions(vec![share]))?;
            Ok(SyncGroupRequestAssignment::default().with_member_id(member_id).with_assignment(assignment))
        };
        let request = SyncGroupRequest::default()
            .with_group_id(self.group_id.clone())
            .with_member_id(self.member_id.clone())
            .with_generation_id(self.generation)
            .with_assignments((0..).zip(members).map(assignment).collect::<Result<_>>()?);
        wire.send_agreed(&request, SYNC_VERSION_MAX)
    }

    /// Receives the SyncGroup response.
    pub(crate) fn receive_sync(&self, wire: &mut Wire) -> Result<()> {
        let synced = wire.receive_last::<SyncGroupRequest>()?;
        ensure!(synced.error_code == 0, "SyncGroup: {}", error_name(synced.error_code));
        Ok(())
    }

    /// Whether the group is rebalancing, so that the member must join again.
    pub(crate) fn must_rejoin(&self, wire: &mut Wire) -> Result<bool> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group_id.clone())
            .with_member_id(self.member_id.clone())
            .with_generation_id(self.generation);
        let response = wire.call(&request, HEARTBEAT_VERSION_MAX)?;
        match ResponseError::try_from_code(response.error_code) {
            None => Ok(false),
            Some(ResponseError::RebalanceInProgress) => Ok(true),
            Some(error) => bail!("Heartbeat: {error}"),
        }
    }

    /// Commits this offset for each partition of the topic.
    pub(crate) fn send_commit(&self, wire: &mut Wire, topic: &Topic, offset: i64) -> Result<()> {
        let partition = |index| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
                .with_committed_metadata(Some(StrBytes::default()))
        };
        let partitions = (0..topic.partitions() as i32).map(partition).collect();
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group_id.clone())
            .with_member_id(self.member_id.clone())
            .with_generation_id_or_member_epoch(self.generation)
            .with_topics(vec![
                OffsetCommitRequestTopic::default().with_name(topic_name(&topic.name)).with_partitions(partitions),
            ]);
        wire.send_agreed(&request, COMMIT_VERSION_MAX)
    }

    /// Receives the OffsetCommit response, and returns the first partition error in it, if any.
    pub(crate) fn receive_commit(wire: &mut Wire) -> Result<Option<ResponseError>> {
        let response = wire.receive_last::<OffsetCommitRequest>()?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        Ok(partitions.find_map(|partition| ResponseError::try_from_code(partition.error_code)))
    }

    /// Returns the address of the group's coordinator. Waits for up to `--timeout` until a broker serves the group.
    pub(crate) fn find_coordinator(&self, options: &Options, connections: &mut Connections) -> Result<String> {
        let until = Instant::now() + options.timeout;
        loop {
            match self.ask_for_coordinator(&options.bootstrap_servers, connections) {
                Ok(Some(coordinator)) => return Ok(coordinator),
                Ok(None) => {}
                // A broker is unreachable, but the error does not say which one, so drop all connections and reconnect.
                Err(_) => *connections = Connections::new(options),
            }
            ensure!(Instant::now() < until, "group {} has no coordinator", self.group_id.as_str());
            std::thread::sleep(RETRY);
        }
    }

    fn ask_for_coordinator(&self, bootstrap: &str, connections: &mut Connections) -> Result<Option<String>> {
        let request = FindCoordinatorRequest::default().with_key(self.group_id.0.clone());
        let found = connections.to(bootstrap)?.call(&request, FIND_VERSION_MAX)?;
        if found.error_code != 0 {
            return Ok(None);
        }
        let coordinator = format!("{}:{}", found.host.as_str(), found.port);
        // The coordinator may still be loading the group; then this request fails.
        let request = OffsetFetchRequest::default().with_group_id(self.group_id.clone());
        let fetched = connections.to(&coordinator)?.call(&request, FETCH_VERSION_MAX)?;
        Ok((fetched.error_code == 0).then_some(coordinator))
    }
}

/// Encodes a message of the consumer protocol, with its version in front.
fn encoded(message: &impl Encodable) -> Result<Bytes> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(CONSUMER_PROTOCOL_VERSION);
    message.encode(&mut bytes, CONSUMER_PROTOCOL_VERSION)?;
    Ok(bytes.freeze())
}
