//! Responses, independent of protocol versions.

use std::sync::Arc;

use bytes::Bytes;
use model::share::{Loaded, ProgressError};
use model::{PartitionId, TopicId};

use crate::assignor::{Assignment, Assignor};
use crate::record::consumer::Profile;
use crate::record::share;
use crate::{Error, GroupState, ProgressStatus, Refusal};

/// A response to the request of the same name.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    Join(Result<Joined, JoinRefused>),
    Sync(Result<Synced, Error>),
    Heartbeat(Result<(), Error>),
    /// LeaveGroup: one result per member, in request order. Versions 0 to 2 return only the first member's error.
    Leave(Result<Vec<LeftMember>, Error>),
    /// OffsetCommit: one result per partition, in request order. A group-level error is repeated for each partition.
    CommitOffsets(Vec<TopicResult>),
    /// OffsetFetch: in request order, or sorted by topic and partition if the request asks for all offsets. Versions 0
    /// and 1 repeat a group-level error for each partition.
    FetchOffsets(Result<Vec<FetchedTopic>, Error>),
    /// OffsetDelete: an outcome for each partition, in the request's order.
    DeleteOffsets(Result<Vec<TopicResult>, Error>),
    /// DeleteGroups, for one group.
    DeleteGroup(Result<(), Error>),
    /// DescribeGroups, for one group. Versions 0 to 5 show GROUP_ID_NOT_FOUND as a group in state "Dead", without an
    /// error.
    DescribeGroup(Result<DescribedGroup, Error>),
    /// ListGroups: sorted by group id.
    ListGroups(Result<Vec<ListedGroup>, Error>),
    ConsumerHeartbeat(Result<ConsumerBeat, Refusal>),
    /// ConsumerGroupDescribe, for one group.
    DescribeConsumerGroup(Result<DescribedConsumerGroup, Error>),
    ShareHeartbeat(Result<ShareHeartbeatOutcome, Refusal>),
    /// ShareGroupDescribe, for one group.
    DescribeShareGroup(Result<DescribedShareGroup, Error>),
    /// DescribeShareGroupOffsets, for one group: sorted by topic id and partition.
    DescribeShareOffsets(Result<Vec<ProgressStatus>, Error>),
    AlterShareOffsets(Result<(), Refusal>),
    /// DeleteShareGroupOffsets: for each topic of the request, whether the group had progress in it.
    DeleteShareOffsets(Result<Vec<bool>, Refusal>),
    LoadProgress(Result<Loaded, ProgressError>),
    /// One result for each write, in their order.
    StoreProgress(Vec<Result<(), ProgressError>>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The member's id from now on.
    pub member_id: Arc<str>,
    pub generation: i32,
    pub protocol_type: Arc<str>,
    /// The protocol that all members use in this generation.
    pub protocol: Arc<str>,
    /// The member that assigns partitions.
    pub leader: Arc<str>,
    /// All members if the recipient is the leader; otherwise empty.
    pub members: Vec<JoinedMember>,
    /// The leader must not assign partitions: the group already has an assignment.
    pub skip_assignment: bool,
}

/// A member, as the group's leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    pub member_id: Arc<str>,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<Arc<str>>,
    /// The member's metadata for the selected protocol.
    pub metadata: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRefused {
    pub error: Error,
    /// With MEMBER_ID_REQUIRED, the id that the client must rejoin with. With other errors, the id from the request, or
    /// empty if the client must rejoin without an id.
    pub member_id: Arc<str>,
}

impl From<Error> for JoinRefused {
    /// The client must join again without a member id.
    fn from(error: Error) -> JoinRefused {
        JoinRefused { error, member_id: Default::default() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    pub protocol_type: Arc<str>,
    pub protocol: Arc<str>,
    /// Empty if the leader assigned nothing.
    pub assignment: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftMember {
    /// As in the request.
    pub member_id: Arc<str>,
    /// As in the request.
    pub instance_id: Option<Arc<str>>,
    pub result: Result<(), Error>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicResult {
    pub topic: Arc<str>,
    pub partitions: Vec<PartitionResult>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionResult {
    pub partition: i32,
    /// Whether its offset was committed or deleted.
    pub result: Result<(), Error>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedTopic {
    pub topic: Arc<str>,
    pub partitions: Vec<FetchedOffset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedOffset {
    pub partition: i32,
    /// -1 if there is none.
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    /// What the client committed with the offset.
    pub metadata: Arc<str>,
    /// Whether an open transaction may replace the offset.
    pub is_unstable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedGroup {
    pub state: GroupState,
    /// Empty if the group never had members.
    pub protocol_type: Arc<str>,
    /// Empty unless the group is stable.
    pub protocol: Arc<str>,
    pub members: Vec<DescribedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    pub member_id: Arc<str>,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// The member's metadata for the group's protocol; empty unless the group is stable.
    pub metadata: Bytes,
    /// Empty unless the group is stable.
    pub assignment: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    pub group_id: Arc<str>,
    pub group_type: GroupType,
    /// Empty if the group never had members.
    pub protocol_type: Arc<str>,
    pub state: GroupState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupType {
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
}

impl GroupType {
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerBeat {
    pub member_id: Arc<str>,
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    /// `None` if the member knows its assignment.
    pub assignment: Option<Assignment>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareHeartbeatOutcome {
    pub beat: ConsumerBeat,
    /// The partitions that were left out of the member's assignment because the group has no start offset for them yet.
    /// The caller must get those offsets, and repeat the heartbeat with them. Each topic is identified by the id with
    /// which it was created.
    pub awaiting_start_offsets: Vec<PartitionId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConsumerGroup {
    pub state: GroupState,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: Assignor,
    pub members: Vec<DescribedConsumer>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConsumer {
    pub member_id: Arc<str>,
    pub member_epoch: i32,
    /// Its client, its subscription, and whether it speaks the classic protocol.
    pub profile: Arc<Profile>,
    pub assignment: Vec<AssignedTopic>,
    pub target: Vec<AssignedTopic>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignedTopic {
    pub topic_id: TopicId,
    pub topic: Arc<str>,
    pub partitions: Vec<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedShareGroup {
    pub state: GroupState,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<DescribedShareMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedShareMember {
    pub member_id: Arc<str>,
    pub member_epoch: i32,
    pub profile: Arc<share::Profile>,
    pub assignment: Vec<AssignedTopic>,
}
