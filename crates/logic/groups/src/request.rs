//! Requests, independent of protocol versions: where the version matters, a field says what the client supports.

use model::share::Starts;

use crate::assignor::Assignment;
use crate::record::TopicId;

#[derive(Clone, Debug)]
pub struct Join<'a> {
    pub group_id: &'a str,
    /// Empty at the first join.
    pub member_id: &'a str,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<&'a str>,
    /// From the request header.
    pub client_id: &'a str,
    /// The client's address as Kafka writes it: `/1.2.3.4`.
    pub client_host: &'a str,
    /// After this time without a request the member is removed.
    pub session_timeout_ms: i32,
    /// How long a rebalance may wait for this member. If negative, the session timeout is used (version 0 has no such
    /// field).
    pub rebalance_timeout_ms: i32,
    /// "consumer", "connect" and others.
    pub protocol_type: &'a str,
    /// In the client's order of preference.
    pub protocols: Vec<Protocol<'a>>,
    /// A new random UUID, used as part of the member id if one has to be generated.
    pub fresh_uuid: &'a str,
    /// The client understands MEMBER_ID_REQUIRED (version 4 and later).
    pub can_require_member_id: bool,
    /// The client understands `skip_assignment` (version 9 and later).
    pub supports_skip_assignment: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol<'a> {
    pub name: &'a str,
    /// The member's subscription. For most protocol types only the clients can read it.
    pub metadata: &'a [u8],
}

#[derive(Clone, Debug)]
pub struct Sync<'a> {
    pub group_id: &'a str,
    pub member_id: &'a str,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<&'a str>,
    /// From the JoinGroup response.
    pub generation: i32,
    /// If given, must be the group's protocol type.
    pub protocol_type: Option<&'a str>,
    /// If given, must be the protocol that the group has chosen.
    pub protocol: Option<&'a str>,
    /// `protocol_type` and `protocol` are required (version 5 and later).
    pub must_name_protocol: bool,
    /// Empty unless the sender is the group's leader.
    pub assignments: Vec<MemberAssignment<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberAssignment<'a> {
    pub member_id: &'a str,
    /// Opaque to the broker.
    pub assignment: &'a [u8],
}

#[derive(Clone, Debug)]
pub struct Heartbeat<'a> {
    pub group_id: &'a str,
    pub member_id: &'a str,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<&'a str>,
    /// From the JoinGroup response.
    pub generation: i32,
}

/// ConsumerGroupHeartbeat (KIP-848). `None` means that a field has not changed since the last heartbeat.
#[derive(Clone, Debug)]
pub struct ConsumerHeartbeat<'a> {
    pub group_id: &'a str,
    /// Empty only at a join in version 0.
    pub member_id: &'a str,
    /// 0 joins, -1 leaves, and with -2 a static member leaves to return.
    pub member_epoch: i32,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<&'a str>,
    pub rack_id: Option<&'a str>,
    /// From the request header.
    pub client_id: &'a str,
    /// The client's address as Kafka writes it: `/1.2.3.4`.
    pub client_host: &'a str,
    /// How long the member may take to give up partitions; -1 if it has not changed.
    pub rebalance_timeout_ms: i32,
    /// The caller has checked that the member may describe them.
    pub topics: Option<Vec<&'a str>>,
    /// Empty for no regular expression.
    pub regex: Option<&'a str>,
    pub assignor: Option<&'a str>,
    /// The partitions that the member consumes.
    pub owned: Option<Assignment>,
    /// A new random UUID: the member id, if the client has none.
    pub fresh_uuid: &'a str,
    /// The client chooses its member id (version 1 and later).
    pub must_name_member: bool,
}

/// ShareGroupHeartbeat. `None` means that a field has not changed since the last heartbeat.
#[derive(Clone, Debug)]
pub struct ShareHeartbeat<'a> {
    pub group_id: &'a str,
    pub member_id: &'a str,
    /// 0 joins, and -1 leaves.
    pub member_epoch: i32,
    pub rack_id: Option<&'a str>,
    /// From the request header.
    pub client_id: &'a str,
    /// The client's address as Kafka writes it: `/1.2.3.4`.
    pub client_host: &'a str,
    /// The caller has checked that the member may describe them.
    pub topics: Option<Vec<&'a str>>,
    /// The start offsets that the partitions' leaders have chosen for the group. The broker asks for them when a
    /// heartbeat's outcome lists partitions in [`crate::ShareHeartbeatOutcome::awaiting_start_offsets`], and then
    /// repeats the heartbeat.
    pub starts: Starts,
    /// Whether the config by which `starts` were chosen is known to be the current one.
    pub are_starts_confirmed: bool,
}

#[derive(Clone, Debug)]
pub struct Leave<'a> {
    pub group_id: &'a str,
    /// Exactly one in versions 0 to 2.
    pub members: Vec<LeavingMember<'a>>,
}

/// A member that leaves or is removed by an administrator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeavingMember<'a> {
    /// Empty if the member is named by its instance id alone.
    pub member_id: &'a str,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<&'a str>,
}

/// OffsetCommit. The caller has already removed unknown partitions, and reports their errors itself.
#[derive(Clone, Debug)]
pub struct CommitOffsets<'a> {
    /// May be empty.
    pub group_id: &'a str,
    /// Empty if the client manages its partitions itself.
    pub member_id: &'a str,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<&'a str>,
    /// In a KIP-848 group, the member epoch. -1 if the client manages its partitions itself.
    pub generation: i32,
    /// How long to keep the offsets (versions 2 to 4). `None` or -1 selects the configured retention.
    pub retention_ms: Option<i64>,
    /// The client understands GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (version 9 and later).
    pub understands_group_id_not_found: bool,
    pub topics: Vec<TopicOffsets<'a>>,
}

#[derive(Clone, Debug)]
pub struct TopicOffsets<'a> {
    pub topic: &'a str,
    /// `None` if the topic has been deleted meanwhile. The caller must look it up in the metadata of [`crate::Topics`].
    pub topic_id: Option<TopicId>,
    pub partitions: Vec<OffsetToCommit<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetToCommit<'a> {
    pub partition: i32,
    /// The next offset to consume.
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    /// Null in the protocol is stored as "".
    pub metadata: &'a str,
}

/// OffsetFetch, for one group.
#[derive(Clone, Debug)]
pub struct FetchOffsets<'a> {
    /// May be empty.
    pub group_id: &'a str,
    /// `None`: all offsets of the group.
    pub topics: Option<Vec<TopicPartitions<'a>>>,
}

#[derive(Clone, Debug)]
pub struct TopicPartitions<'a> {
    pub topic: &'a str,
    pub partitions: Vec<i32>,
}

#[derive(Clone, Debug)]
pub struct DeleteOffsets<'a> {
    /// May be empty.
    pub group_id: &'a str,
    pub topics: Vec<TopicPartitions<'a>>,
}

/// ListGroups. State and type names are case-insensitive; an empty list matches all groups.
#[derive(Clone, Debug, Default)]
pub struct ListGroups<'a> {
    /// See [`crate::GroupState::name`].
    pub states: Vec<&'a str>,
    /// See [`crate::GroupType::name`].
    pub types: Vec<&'a str>,
}
