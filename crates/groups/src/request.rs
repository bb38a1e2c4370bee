//! Requests, independent of protocol versions: where the version matters, a field says what the client supports.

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

/// An assignment strategy that a member supports.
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

/// What the leader assigns to one member.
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
    /// -1 if the client manages its partitions itself.
    pub generation: i32,
    /// How long to keep the offsets (versions 2 to 4). `None` or -1 selects the configured retention.
    pub retention_ms: Option<i64>,
    /// The client understands GROUP_ID_NOT_FOUND (version 9 and later).
    pub understands_group_id_not_found: bool,
    pub topics: Vec<TopicOffsets<'a>>,
}

#[derive(Clone, Debug)]
pub struct TopicOffsets<'a> {
    pub topic: &'a str,
    /// `None` if the topic has been deleted meanwhile. The caller must look it up in the same metadata whose deletions
    /// it passes to [`crate::Groups::on_topic_deleted`].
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
    /// All groups here are of type "classic".
    pub types: Vec<&'a str>,
}
