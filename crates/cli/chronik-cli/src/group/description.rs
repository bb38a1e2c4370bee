//! What there is to know about one group: its members from the coordinator, and its lag from the leaders.

use std::fmt;

use kafka_client::cluster::{Cluster, Each, Of, Partition, keys, only};
use kafka_client::group::PROTOCOL_TYPE;
use kafka_client::{Client, check, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, DescribeGroupsRequest};
use operator::table::{count, or_dash, printable, table};
use serde::Serialize;

use super::commits;
use crate::Result;
use crate::consume::membership::assigned;
use crate::position::{Isolation, known_ranges};

const WHAT: &str = "cannot describe the group";

#[derive(Serialize)]
pub(super) struct Description {
    name: String,
    #[serde(flatten)]
    membership: Membership,
    /// Over the partitions with a committed offset. `None`: there is none, or the end of one is unknown.
    lag: Option<i64>,
    partitions: Vec<Progress>,
}

#[derive(Serialize)]
pub(crate) struct Membership {
    pub state: String,
    protocol: &'static str,
    pub members: Vec<Member>,
}

#[derive(Serialize)]
pub(crate) struct Member {
    id: String,
    client_id: String,
    host: String,
    pub partitions: Vec<Partition>,
}

#[derive(Serialize)]
struct Progress {
    #[serde(flatten)]
    partition: Partition,
    committed_offset: Option<i64>,
    end_offset: Option<i64>,
    lag: Option<i64>,
    member: Option<String>,
}

impl Description {
    pub(super) fn of(cluster: &mut Cluster, name: &str) -> Result<Description> {
        let membership =
            membership(cluster, name)?.ok_or(format!("there is no group {name}; see `chronik group list`"))?;
        let commits = commits::read(cluster, name, Isolation::Uncommitted)?;
        let mut readers = Each::from_iter(commits.keys().map(|it| (it.clone(), None)));
        for member in &membership.members {
            readers.extend(member.partitions.iter().map(|it| (it.clone(), Some(member.id.clone()))));
        }
        let ranges = known_ranges(cluster, &keys(&readers));
        let partitions = Vec::from_iter(readers.into_iter().map(|(partition, member)| {
            let (committed_offset, end_offset) =
                (commits.get(&partition).copied(), ranges.get(&partition).map(|it| it.end));
            let lag = end_offset.zip(committed_offset).map(|(end, committed)| end - committed);
            Progress { partition, committed_offset, end_offset, lag, member }
        }));
        let lag = partitions.iter().filter(|it| it.committed_offset.is_some()).map(|it| Some(it.lag?.max(0)));
        let lag = if commits.is_empty() { None } else { lag.sum() };
        Ok(Description { name: name.to_owned(), membership, lag, partitions })
    }
}

/// `None`: there is no such group. Each protocol has its own API, which does not know the other's groups.
pub(crate) fn membership(cluster: &mut Cluster, group: &str) -> Result<Option<Membership>> {
    cluster.ask_coordinator(Of::Group, group, |coordinator| match classic(coordinator, group)? {
        None if coordinator.supports::<ConsumerGroupDescribeRequest>() => consumer(coordinator, group),
        found => Ok(found),
    })
}

fn classic(coordinator: &mut Client, group: &str) -> Result<Option<Membership>> {
    let found = only(
        coordinator.call_in(0..=5, &DescribeGroupsRequest::default().with_groups(vec![text(group).into()]))?.groups,
    )?;
    check(WHAT, found.error_code, None)?;
    let members = found.members.iter().map(|it| Member {
        id: it.member_id.to_string(),
        client_id: it.client_id.to_string(),
        host: it.client_host.trim_start_matches('/').to_owned(),
        partitions: if &*found.protocol_type == PROTOCOL_TYPE { assigned(&it.member_assignment) } else { Vec::new() },
    });
    let state = found.group_state.to_string();
    Ok((state != "Dead").then(|| Membership { state, protocol: "classic", members: members.collect() }))
}

fn consumer(coordinator: &mut Client, group: &str) -> Result<Option<Membership>> {
    let found = only(
        coordinator.call(&ConsumerGroupDescribeRequest::default().with_group_ids(vec![text(group).into()]))?.groups,
    )?;
    if let Some(ResponseError::GroupIdNotFound | ResponseError::UnsupportedVersion) =
        ResponseError::try_from_code(found.error_code)
    {
        return Ok(None);
    }
    check(WHAT, found.error_code, found.error_message.as_ref())?;
    let members = found.members.iter().map(|it| {
        let topics = it.assignment.topic_partitions.iter();
        Member {
            id: it.member_id.to_string(),
            client_id: it.client_id.to_string(),
            host: it.client_host.trim_start_matches('/').to_owned(),
            partitions: topics.flat_map(|it| Partition::all(&it.topic_name, &it.partitions)).collect(),
        }
    });
    Ok(Some(Membership { state: found.group_state.to_string(), protocol: "consumer", members: members.collect() }))
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Membership { state, members, .. } = &self.membership;
        let lag = match self.lag {
            Some(lag) => format!("a lag of {lag}"),
            None if self.partitions.iter().all(|it| it.committed_offset.is_none()) => "no committed offsets".to_owned(),
            None => "an unknown lag".to_owned(),
        };
        let head = format!("group {} is {state}, with {} and {lag}", self.name, count(members.len(), "member"));
        writeln!(f, "{}\n", printable(&head))?;
        if !members.is_empty() {
            let rows = members
                .iter()
                .map(|it| [it.id.clone(), it.client_id.clone(), it.host.clone(), it.partitions.len().to_string()]);
            table(f, ["MEMBER", "CLIENT ID", "HOST", "PARTITIONS"], rows)?;
            writeln!(f)?;
        }
        let rows = self.partitions.iter().map(|it| {
            let [committed, end, lag] = [it.committed_offset, it.end_offset, it.lag].map(or_dash);
            [
                it.partition.topic.clone(),
                it.partition.index.to_string(),
                committed,
                end,
                lag,
                or_dash(it.member.as_ref()),
            ]
        });
        table(f, ["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"], rows)
    }
}
