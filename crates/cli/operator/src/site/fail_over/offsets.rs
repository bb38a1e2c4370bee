//! Lowers committed offsets that point beyond what a failover has kept. New records get those offsets, and a consumer
//! would skip them.
//!
//! *Invariants*: an offset that was committed for a record of a new leader stays. A group's members are removed before
//! its offsets change: they would commit their old positions again.

use std::cell::RefCell;
use std::collections::BTreeMap;

use kafka_client::group::{Member, SHARE_PROTOCOL_TYPE};
use kafka_client::{Client, check, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponsePartitions;
use kafka_protocol::messages::{GroupId, LeaveGroupRequest, ListGroupsRequest, OffsetFetchRequest};
use metadata::controller::{CONSUMER_OFFSETS, PartitionName};
use serde::Serialize;

use super::epoch_ends;
use crate::Failure;
use crate::survey::{Partition, Survey};

#[derive(Serialize)]
pub(super) struct Lowered {
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) from: i64,
    pub(super) to: i64,
}

type Commits = BTreeMap<PartitionName, OffsetFetchResponsePartitions>;

#[derive(Default, Serialize)]
pub(super) struct Offsets {
    pub(super) lowered: Vec<Lowered>,
    /// Those that are [`Verdict::Doubtful`].
    pub(super) doubtful: Vec<Lowered>,
}

/// What a partition has kept in its last unclean election.
#[derive(Clone, Copy)]
struct Kept {
    /// The last leader epoch before the election.
    leader_epoch: i32,
    /// The records of that epoch and earlier ones end here.
    end_offset: i64,
    log_end_offset: i64,
    /// Whether this run of the command has held the election. Otherwise an interrupted run may have.
    is_recent: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Stays,
    Lowered,
    /// The commit has no leader epoch, and may be from before the election or for a record that came after it.
    Doubtful,
}

impl Kept {
    /// `leader_epoch` is negative if the commit has none.
    fn judge(&self, offset: i64, leader_epoch: i32) -> Verdict {
        if !(0..offset).contains(&self.end_offset) || leader_epoch > self.leader_epoch {
            Verdict::Stays
        } else if leader_epoch >= 0 || self.is_recent || offset > self.log_end_offset {
            Verdict::Lowered
        } else {
            Verdict::Doubtful
        }
    }
}

/// `lost_epochs` has the last leader epoch before each election that this run of the command has held.
pub(super) fn lower(client: &mut Client, lost_epochs: &BTreeMap<PartitionName, i32>) -> Result<Offsets, Failure> {
    // An attempt that fails may have lowered some.
    let lowered = RefCell::new(Vec::new());
    let doubtful = client.persist(|client| {
        let (groups, mut doubtful) = (list_groups(client)?, Vec::new());
        // The ends are read after the commits, so that a group which is running cannot have passed them.
        let kept = find_kept(client, lost_epochs)?;
        for (address, group, commits) in groups {
            let with = |verdict: Verdict| {
                let judged = commits.iter().filter_map(|(name, it)| Some((name, it, kept.get(name)?)));
                let judged = judged
                    .filter(|(_, it, kept)| kept.judge(it.committed_offset, it.committed_leader_epoch) == verdict);
                Vec::from_iter(judged.map(|((topic, partition), it, kept)| {
                    let (group, topic) = (group.group_id.to_string(), topic.clone());
                    Lowered { group, topic, partition: *partition, from: it.committed_offset, to: kept.end_offset }
                }))
            };
            let beyond = with(Verdict::Lowered);
            if !beyond.is_empty() {
                let coordinator = &mut client.to(&address);
                remove_members(coordinator, &group)?;
                commit(coordinator, &group.group_id, &commits, &beyond)?;
            }
            lowered.borrow_mut().extend(beyond);
            doubtful.extend(with(Verdict::Doubtful));
        }
        Ok(doubtful)
    })?;
    Ok(Offsets { lowered: lowered.into_inner(), doubtful })
}

fn find_kept(
    client: &mut Client,
    lost_epochs: &BTreeMap<PartitionName, i32>,
) -> Result<BTreeMap<PartitionName, Kept>, Failure> {
    let survey = Survey::take(client)?;
    // Without an unclean election that the broker names, the whole log counts as kept.
    let earlier = |it: &Partition| it.leader.map(|_| it.unclean_epoch.map_or(it.leader_epoch, |epoch| epoch - 1));
    let epoch_of = |it: &Partition| lost_epochs.get(&it.key()).copied().or_else(|| earlier(it));
    let ends = epoch_ends(client, &survey, epoch_of)?;
    let log_ends = epoch_ends(client, &survey, |it| it.leader.map(|_| it.leader_epoch))?;
    let kept = survey.partitions.iter().filter_map(|it| {
        let name = it.key();
        let (end_offset, log_end_offset) = (*ends.get(&name)?, *log_ends.get(&name)?);
        let is_recent = lost_epochs.contains_key(&name);
        Some((name, Kept { leader_epoch: epoch_of(it)?, end_offset, log_end_offset, is_recent }))
    });
    Ok(kept.collect())
}

/// All groups, with their coordinators' addresses and their commits. A broker lists only the groups that it coordinates
/// at that moment, so the list counts only if no coordinator has changed, and all have served, from its beginning to its
/// end.
fn list_groups(client: &mut Client) -> Result<Vec<(String, ListedGroup, Commits)>, Failure> {
    let (survey, mut groups) = (Survey::take(client)?, Vec::new());
    let check_serving = |client: &Client| epoch_ends(client, &survey, coordinator_epoch);
    check_serving(client)?;
    for broker in survey.brokers.iter().filter(|broker| !broker.fenced) {
        let coordinator = &mut client.to(&broker.address);
        check_same_coordinators(&survey.partitions, &Survey::take(coordinator)?.partitions)?;
        let listed = coordinator.call(&ListGroupsRequest::default())?;
        check("cannot list the groups", listed.error_code, None)?;
        // The leaders themselves take the lost records out of a share group's progress.
        for group in listed.groups.into_iter().filter(|it| &*it.protocol_type != SHARE_PROTOCOL_TYPE) {
            let commits = commits(coordinator, &group.group_id)?;
            groups.push((broker.address.clone(), group, commits));
        }
    }
    check_serving(client)?;
    check_same_coordinators(&survey.partitions, &Survey::take(client)?.partitions)?;
    Ok(groups)
}

/// The leader epoch of a partition whose leader coordinates groups.
fn coordinator_epoch(partition: &Partition) -> Option<i32> {
    (partition.topic == CONSUMER_OFFSETS && partition.leader.is_some()).then_some(partition.leader_epoch)
}

fn check_same_coordinators(before: &[Partition], now: &[Partition]) -> Result<(), Failure> {
    let epochs =
        |all: &[Partition]| Vec::from_iter(all.iter().filter_map(|it| Some((it.partition, coordinator_epoch(it)?))));
    match epochs(before) == epochs(now) {
        true => Ok(()),
        false => Err(Failure::Transient("cannot list the groups: their coordinators keep changing".to_owned())),
    }
}

fn commits(coordinator: &mut Client, group: &GroupId) -> Result<Commits, Failure> {
    let all = OffsetFetchRequestGroup::default().with_group_id(group.clone()).with_topics(None);
    let mut commits = Commits::new();
    for found in coordinator.call_in(8..=9, &OffsetFetchRequest::default().with_groups(vec![all]))?.groups {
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
    let members = if &*group.group_type == groups::GroupType::Consumer.name() {
        let described = coordinator.call(&requests::describe_consumer_group(&group.group_id))?.groups;
        described.into_iter().flat_map(|it| it.members).map(|it| member(it.member_id, it.instance_id)).collect()
    } else {
        let described = coordinator.call(&requests::describe_group(&group.group_id))?.groups;
        described.into_iter().flat_map(|it| it.members).map(|it| member(it.member_id, it.group_instance_id)).collect()
    };
    coordinator
        .call(&LeaveGroupRequest::default().with_group_id(group.group_id.clone()).with_members(members))
        .map(drop)
}

fn commit(coordinator: &mut Client, group: &GroupId, commits: &Commits, lowered: &[Lowered]) -> Result<(), Failure> {
    let metadata = |it: &Lowered| commits[&(it.topic.clone(), it.partition)].metadata.clone();
    let offsets = lowered.iter().map(|it| (&*it.topic, it.partition, it.to, metadata(it)));
    let request = Member::new(group).commit_request(offsets);
    let what = format!("cannot lower the offsets of {}", group.as_str());
    coordinator.call_in(2..=9, &request)?.topics.iter().flat_map(|topic| &topic.partitions).try_for_each(|it| {
        match ResponseError::try_from_code(it.error_code) {
            Some(ResponseError::UnknownMemberId | ResponseError::RebalanceInProgress) => {
                Err(Failure::Transient(format!("{what}: its consumers keep joining; stop them")))
            }
            _ => check(&what, it.error_code, None),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_lowered_only_if_it_is_known_to_be_for_a_lost_record() {
        let earlier = Kept { leader_epoch: 3, end_offset: 10, log_end_offset: 20, is_recent: false };
        let recent = Kept { is_recent: true, ..earlier };
        for (kept, offset, leader_epoch, verdict) in [
            (recent, 10, 3, Verdict::Stays),
            (recent, 15, -1, Verdict::Lowered),
            (recent, 15, 4, Verdict::Stays),
            (earlier, 15, 3, Verdict::Lowered),
            (earlier, 15, 4, Verdict::Stays),
            (earlier, 21, -1, Verdict::Lowered),
            (earlier, 20, -1, Verdict::Doubtful),
        ] {
            assert_eq!(kept.judge(offset, leader_epoch), verdict, "{offset} in {leader_epoch}");
        }
    }

    #[test]
    fn groups_are_listed_again_if_a_coordinator_has_changed() {
        let led = |topic: &str, leader, leader_epoch| {
            [Partition { topic: topic.to_owned(), leader, leader_epoch, ..Partition::default() }]
        };
        let is_same = |topic, leader, leader_epoch| {
            check_same_coordinators(&led(topic, Some(1), 5), &led(topic, leader, leader_epoch)).is_ok()
        };
        assert!(is_same(CONSUMER_OFFSETS, Some(1), 5) && is_same("orders", Some(2), 6));
        assert!(!is_same(CONSUMER_OFFSETS, Some(1), 7), "it may have been elsewhere meanwhile");
        assert!(!is_same(CONSUMER_OFFSETS, None, 6));
    }
}
