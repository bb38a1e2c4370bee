//! Reads and writes the committed offsets of a group.

use kafka_client::cluster::{Cluster, Each, Of, Partition};
use kafka_client::group::Member;
use kafka_client::{check, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use crate::Result;
use crate::position::Isolation;

/// An offset, and the text that the consumer has stored with it.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Commit {
    pub offset: i64,
    metadata: Option<StrBytes>,
}

impl Commit {
    pub(super) fn at(offset: i64) -> Commit {
        Commit { offset, metadata: Some(StrBytes::default()) }
    }
}

pub(crate) fn offsets(commits: &Each<Commit>) -> Each<i64> {
    commits.iter().map(|(partition, it)| (partition.clone(), it.offset)).collect()
}

/// With [`Isolation::Committed`], it waits for the offsets of open transactions.
pub(crate) fn read(cluster: &mut Cluster, group: &str, isolation: Isolation) -> Result<Each<i64>> {
    Ok(offsets(&read_whole(cluster, group, isolation)?))
}

pub(super) fn read_whole(cluster: &mut Cluster, group: &str, isolation: Isolation) -> Result<Each<Commit>> {
    let request = requests::fetch_all_offsets(group).with_require_stable(isolation == Isolation::Committed);
    let what = format!("cannot read the offsets of group {group}");
    cluster.ask_coordinator(Of::Group, group, |coordinator| {
        let (response, mut offsets) = (coordinator.call_in(7..=7, &request)?, Each::new());
        check(&what, response.error_code, None)?;
        for topic in response.topics {
            for it in topic.partitions {
                check(&what, it.error_code, None)?;
                let commit = Commit { offset: it.committed_offset, metadata: it.metadata };
                offsets.insert(Partition::new(&topic.name, it.partition_index), commit);
            }
        }
        offsets.retain(|_, commit| commit.offset >= 0);
        Ok(offsets)
    })
}

/// `false`: the group's members have changed.
pub(crate) fn write(cluster: &mut Cluster, member: &Member, offsets: &Each<i64>) -> Result<bool> {
    write_whole(cluster, member, &offsets.iter().map(|(it, offset)| (it.clone(), Commit::at(*offset))).collect())
}

/// A large group takes several commits, because a broker stores each commit as one batch.
pub(super) fn write_whole(cluster: &mut Cluster, member: &Member, offsets: &Each<Commit>) -> Result<bool> {
    const COMMIT_BYTES_MAX: usize = 512 << 10;
    const RECORD_BYTES: usize = 100;
    let (mut part, mut bytes) = (Vec::new(), 0);
    for (partition, commit) in offsets {
        if bytes > COMMIT_BYTES_MAX {
            if !write_part(cluster, member, &part)? {
                return Ok(false);
            }
            (part, bytes) = (Vec::new(), 0);
        }
        bytes += RECORD_BYTES
            + member.group().len()
            + partition.topic.len()
            + commit.metadata.as_deref().map_or(0, str::len);
        part.push((partition, commit));
    }
    write_part(cluster, member, &part)
}

fn write_part(cluster: &mut Cluster, member: &Member, offsets: &[(&Partition, &Commit)]) -> Result<bool> {
    let commits = offsets.iter().map(|(it, commit)| (&*it.topic, it.index, commit.offset, commit.metadata.clone()));
    let (group, request) = (member.group().as_str(), member.commit_request(commits));
    cluster.ask_coordinator(Of::Group, group, |coordinator| {
        let results = coordinator.call_in(2..=9, &request)?.topics.into_iter().flat_map(|it| it.partitions);
        let code = results.map(|it| it.error_code).find(|code| *code != 0).unwrap_or(0);
        is_current(&format!("cannot commit the offsets of group {group}"), code)
    })
}

/// As [`check`], but an error that tells a member to join again is `false`.
pub(crate) fn is_current(what: &str, code: i16) -> Result<bool> {
    use ResponseError::{IllegalGeneration, MemberIdRequired, RebalanceInProgress, UnknownMemberId};
    match ResponseError::try_from_code(code) {
        Some(IllegalGeneration | MemberIdRequired | RebalanceInProgress | UnknownMemberId) => Ok(false),
        _ => check(what, code, None).map(|()| true),
    }
}
