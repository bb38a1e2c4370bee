//! Lowers committed offsets that point beyond what a failover has kept. New records get those offsets, and a consumer
//! would skip them.
//!
//! *Invariants*: an offset that was committed for a record of a new leader stays. A group's members are removed before
//! its offsets change: they would commit their old positions again.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponsePartitions;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, LeaveGroupRequest, ListGroupsRequest,
    OffsetCommitRequest, OffsetFetchRequest, TopicName,
};
use metadata::controller::PartitionName;
use serde::Serialize;

use super::epoch_ends;
use crate::cli::client::{Client, check, text};
use crate::cli::operator::Failure;
use crate::cli::survey::Survey;

#[derive(Serialize)]
pub(super) struct Lowered {
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) from: i64,
    pub(super) to: i64,
}

type Commits = BTreeMap<PartitionName, OffsetFetchResponsePartitions>;

/// `lost_epochs` has the last leader epoch before each unclean election. Other partitions are compared with their log
/// ends: an interrupted run of the command may have elected their leaders.
pub(super) fn lower(client: &mut Client, lost_epochs: &BTreeMap<PartitionName, i32>) -> Result<Vec<Lowered>, Failure> {
    let (mut groups, mut lowered) = (Vec::new(), Vec::new());
    for broker in Survey::take(client)?.brokers.into_iter().filter(|broker| !broker.fenced) {
        let coordinator = &mut client.to(&broker.address);
        let listed = coordinator.call(&ListGroupsRequest::default())?;
        check("cannot list the groups", listed.error_code, None)?;
        for group in listed.groups {
            groups.push((broker.address.clone(), commits(coordinator, &group.group_id)?, group));
        }
    }
    // The ends are read after the commits, so that a group which is running cannot have passed them.
    let led = Survey::take(client)?.partitions.into_iter().filter(|it| it.leader.is_some());
    let mut epochs: BTreeMap<PartitionName, i32> = led.map(|it| ((it.topic, it.partition), it.leader_epoch)).collect();
    epochs.extend(lost_epochs.clone());
    let ends = epoch_ends(client, &epochs)?;
    for (address, mut commits, group) in groups {
        commits.retain(|name, it| {
            let is_beyond = ends.get(name).is_some_and(|end| (0..it.committed_offset).contains(end));
            is_beyond && it.committed_leader_epoch <= epochs[name]
        });
        if !commits.is_empty() {
            let coordinator = &mut client.to(&address);
            remove_members(coordinator, &group)?;
            commit(coordinator, &group.group_id, &commits, &ends)?;
        }
        lowered.extend(commits.into_iter().map(|(name, it)| {
            let (to, (topic, partition)) = (ends[&name], name);
            Lowered { group: group.group_id.to_string(), topic, partition, from: it.committed_offset, to }
        }));
    }
    Ok(lowered)
}

fn commits(coordinator: &mut Client, group: &GroupId) -> Result<Commits, Failure> {
    let all = OffsetFetchRequestGroup::default().with_group_id(group.clone()).with_topics(None);
    let mut commits = Commits::new();
    for found in coordinator.call(&OffsetFetchRequest::default().with_groups(vec![all]))?.groups {
        check(&format!("cannot read the offsets of {}", group.as_str()), found.error_code, None)?;
        for topic in found.topics {
            commits.extend(topic.partitions.into_iter().map(|it| ((topic.name.to_string(), it.partition_index), it)));
        }
    }
    Ok(commits)
}

/// LeaveGroup removes members of either protocol.
fn remove_members(coordinator: &mut Client, group: &ListedGroup) -> Result<(), Failure> {
    let member = |id, instance_id| MemberIdentity::default().with_member_id(id).with_group_instance_id(instance_id);
    let ids = vec![group.group_id.clone()];
    let members = if &*group.group_type == groups::GroupType::Consumer.name() {
        let described = coordinator.call(&ConsumerGroupDescribeRequest::default().with_group_ids(ids))?.groups;
        described.into_iter().flat_map(|it| it.members).map(|it| member(it.member_id, it.instance_id)).collect()
    } else {
        let described = coordinator.call(&DescribeGroupsRequest::default().with_groups(ids))?.groups;
        described.into_iter().flat_map(|it| it.members).map(|it| member(it.member_id, it.group_instance_id)).collect()
    };
    coordinator
        .call(&LeaveGroupRequest::default().with_group_id(group.group_id.clone()).with_members(members))
        .map(drop)
}

fn commit(
    coordinator: &mut Client,
    group: &GroupId,
    commits: &Commits,
    ends: &BTreeMap<PartitionName, i64>,
) -> Result<(), Failure> {
    let topics = commits.iter().map(|(name, it)| {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(name.1)
            .with_committed_offset(ends[name])
            .with_committed_metadata(it.metadata.clone());
        OffsetCommitRequestTopic::default().with_name(TopicName(text(&name.0))).with_partitions(vec![partition])
    });
    let request = OffsetCommitRequest::default().with_group_id(group.clone()).with_topics(topics.collect());
    let what = format!("cannot lower the offsets of {}", group.as_str());
    coordinator.call(&request)?.topics.iter().flat_map(|topic| &topic.partitions).try_for_each(|it| {
        match ResponseError::try_from_code(it.error_code) {
            Some(ResponseError::UnknownMemberId | ResponseError::RebalanceInProgress) => {
                Err(Failure::Transient(format!("{what}: its consumers keep joining; stop them")))
            }
            _ => check(&what, it.error_code, None),
        }
    })
}
