//! A member of a consumer group.
//!
//! *Why* the classic protocol and the range assignor: every broker and every client has them, and a group of the newer
//! protocol admits such members.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, TrySendError};
use std::time::Duration;

use bytes::Bytes;
use groups::subscription;
use kafka_client::cluster::{Cluster, Each, Of, Partition};
use kafka_client::{check_allowed, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    SyncGroupRequest,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use operator::note;

use crate::Result;
use crate::group::commits::{self, is_current};

pub(crate) const PROTOCOL_TYPE: &str = "consumer";
/// The default of Kafka's clients, for which a rebalance may wait.
const REBALANCE_TIME_MAX: Duration = Duration::from_secs(300);
const SESSION_TIMEOUT_MS: i32 = 20_000;
const HEARTBEAT_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Member {
    group: StrBytes,
    topics: Vec<StrBytes>,
    id: StrBytes,
    generation: i32,
    committed: Each<i64>,
    /// What the heartbeats of this generation have returned.
    heartbeats: Option<Receiver<Result<bool>>>,
    /// As the group's leader: the number of partitions of each topic that it has assigned.
    sizes: BTreeMap<String, usize>,
}

impl Member {
    pub(super) fn new(group: &str, topics: &[String]) -> Member {
        let (topics, (id, committed, sizes)) = (topics.iter().map(|it| text(it)).collect(), Default::default());
        Member { group: text(group), topics, id, generation: -1, committed, heartbeats: None, sizes }
    }

    /// Takes part in a rebalance, and returns this member's partitions. `None`: it must join again.
    pub(super) fn join(&mut self, cluster: &mut Cluster) -> Result<Option<Vec<Partition>>> {
        self.heartbeats = None;
        let what = format!("cannot join group {}", self.group);
        let subscription = embedded(&ConsumerProtocolSubscription::default().with_topics(self.topics.clone()))?;
        let request = JoinGroupRequest::default()
            .with_group_id(self.group.clone().into())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(REBALANCE_TIME_MAX.as_millis() as i32)
            .with_protocol_type(text(PROTOCOL_TYPE))
            .with_protocols(vec![
                JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(subscription),
            ]);
        let joined = cluster.ask_coordinator(Of::Group, &self.group, |coordinator| {
            let joined = coordinator.call_held(REBALANCE_TIME_MAX, &request)?;
            is_current(&what, joined.error_code).map(|_| joined)
        })?;
        let is_forgotten = joined.error_code == ResponseError::UnknownMemberId.code();
        (self.id, self.generation) =
            (if is_forgotten { StrBytes::default() } else { joined.member_id }, joined.generation_id);
        if joined.error_code != 0 {
            return Ok(None);
        }
        let assignments = self.assign(cluster, joined.members)?;
        let request = SyncGroupRequest::default()
            .with_group_id(self.group.clone().into())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation)
            .with_assignments(assignments);
        self.committed.clear();
        self.heartbeats = Some(self.beat(cluster.twin()));
        cluster.ask_coordinator(Of::Group, &self.group, |coordinator| {
            let synced = coordinator.call_in(0..=4, &request)?;
            Ok(is_current(&what, synced.error_code)?.then(|| assigned(&synced.assignment)))
        })
    }

    /// Gives each subscriber of a topic an equal range of it. Only the group's leader is told any members.
    fn assign(
        &mut self,
        cluster: &mut Cluster,
        mut members: Vec<JoinGroupResponseMember>,
    ) -> Result<Vec<SyncGroupRequestAssignment>> {
        members.sort_by_key(|it| (it.group_instance_id.clone(), it.member_id.clone()));
        let mut subscribers: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            for topic in subscription::topics(&member.metadata).unwrap_or_default() {
                subscribers.entry(topic.to_owned()).or_default().push(index);
            }
        }
        self.sizes = sizes(cluster, subscribers.keys().cloned().collect())?;
        let mut shares = vec![ConsumerProtocolAssignment::default(); members.len()];
        for (topic, readers) in &subscribers {
            let bound = |rank: usize| (rank * self.sizes.get(topic).unwrap_or(&0)).div_ceil(readers.len()) as i32;
            for (rank, reader) in readers.iter().enumerate() {
                let range = TopicPartition::default().with_partitions((bound(rank)..bound(rank + 1)).collect());
                shares[*reader].assigned_partitions.push(range.with_topic(text(topic).into()));
            }
        }
        let assignments = members.into_iter().zip(shares).map(|(member, share)| {
            Ok(SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id)
                .with_assignment(embedded(&share)?))
        });
        assignments.collect()
    }

    /// Commits offsets that have changed. `false`: it must join again.
    pub(super) fn report(&mut self, cluster: &mut Cluster, offsets: Each<i64>) -> Result<bool> {
        if offsets != self.committed {
            if !commits::write(cluster, &self.group, Some((self.id.clone(), self.generation)), &offsets)? {
                note("the group has gone on without this member, so the last records may be read again");
                return Ok(false);
            }
            self.committed = offsets;
        }
        let is_member = self.heartbeats.as_ref().and_then(|it| it.try_recv().ok()).unwrap_or(Ok(true))?;
        Ok(is_member && (!cluster.is_look_due() || sizes(cluster, self.sizes.keys().cloned().collect())? == self.sizes))
    }

    /// Sends heartbeats until the receiver is dropped. A thread does that, because the output may block for any time.
    fn beat(&self, mut cluster: Cluster) -> Receiver<Result<bool>> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.clone().into())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation);
        let (sender, receiver) = mpsc::sync_channel(1);
        std::thread::spawn(move || {
            loop {
                std::thread::sleep(HEARTBEAT_PAUSE);
                let outcome = cluster.ask_coordinator(Of::Group, &request.group_id, |it| {
                    is_current("cannot stay in the group", it.call(&request)?.error_code)
                });
                if let Err(TrySendError::Disconnected(_)) = sender.try_send(outcome) {
                    return;
                }
            }
        });
        receiver
    }

    /// Returns the act of leaving, so that another thread can do it during a join. It does not persist, because the user
    /// waits, and the session expires anyway.
    pub(super) fn leaving(&self) -> impl FnOnce(&mut Cluster) + Send + use<> {
        let (group, id) = (self.group.clone(), self.id.clone());
        move |cluster| {
            if id.is_empty() {
                return;
            }
            let request = LeaveGroupRequest::default().with_group_id(group.clone().into()).with_member_id(id);
            let mut leave = || {
                let left = cluster.coordinator(Of::Group, &group).and_then(|it| it.call_in(0..=2, &request));
                cluster.forget_coordinators();
                is_current("cannot leave", left?.error_code)
            };
            // The second attempt finds a coordinator that has moved.
            if let Err(failure) = leave().or_else(|_| leave()) {
                note(format_args!("this member stays in group {group} until its session expires: {failure}"));
            }
        }
    }
}

/// Fails for a topic that this user may not see: as the leader, it would leave another member without its partitions.
fn sizes(cluster: &mut Cluster, topics: Vec<String>) -> Result<BTreeMap<String, usize>> {
    let topics = cluster.persist(|cluster| cluster.metadata(Some(&topics)))?.into_iter();
    topics
        .map(|(name, it)| check_allowed(&format!("topic {name}"), it.error_code).map(|()| (name, it.partitions.len())))
        .collect()
}

/// The partitions of a classic assignment; none if it is malformed.
pub(crate) fn assigned(assignment: &[u8]) -> Vec<Partition> {
    let topics = subscription::assigned(assignment).unwrap_or_default();
    topics.iter().flat_map(|(topic, indexes)| Partition::all(topic, indexes)).collect()
}

/// A message of the consumer protocol, after its version.
fn embedded(message: &impl Encodable) -> Result<Bytes> {
    let mut bytes = 0_i16.to_be_bytes().to_vec();
    message.encode(&mut bytes, 0).map_err(|error| error.to_string())?;
    Ok(bytes.into())
}
