//! What there is to know about one group: its members from the coordinator, and its lag from the leaders.

use std::fmt;

use extensions::lag::{Amount, Facts, Note, Total, Watched};
use kafka_client::cluster::{Cluster, Each, Of, Partition, only};
use kafka_client::group::{PROTOCOL_TYPE, SHARE_PROTOCOL_TYPE};
use kafka_client::{Client, check, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ShareGroupDescribeRequest};
use operator::table::{or_dash, printable, table};
use serde::Serialize;
use units::count;

use super::kind::Kind;
use super::lag::{self, Measured};
use super::{commits, share};
use crate::Result;
use crate::consume::membership::assigned;
use crate::position::Isolation;

const WHAT: &str = "cannot describe the group";
const NEVER_COMMITTED_NOTE: &str =
    "The group has never committed an offset, so its members may have read more, and a stall may go unseen.";

#[derive(Serialize)]
pub(super) struct Description {
    name: String,
    #[serde(flatten)]
    pub membership: Membership,
    #[serde(flatten)]
    pub summary: Summary,
    partitions: Vec<Progress>,
}

/// A group's lag over all its partitions.
#[derive(Default, Serialize)]
pub(super) struct Summary {
    #[serde(serialize_with = "exact")]
    lag: Amount,
    #[serde(serialize_with = "exact")]
    lag_seconds: Amount,
    lag_growth_per_minute: Option<i64>,
    /// `None`: the coordinator does not tell.
    pub stalled_partitions: Option<usize>,
}

impl Summary {
    pub(super) fn new(total: Total, watched: Option<&Watched>) -> Summary {
        Summary {
            lag: total.records,
            lag_seconds: total.seconds,
            lag_growth_per_minute: watched.and_then(|it| it.trend),
            stalled_partitions: watched.map(|_| total.stalled),
        }
    }

    pub(super) fn records(&self) -> Option<String> {
        self.lag.text(|records| records.to_string())
    }

    pub(super) fn behind(&self) -> Option<String> {
        self.lag_seconds.text(time)
    }
}

/// A script must not take a lower bound for the value.
fn exact<S: serde::Serializer>(amount: &Amount, serializer: S) -> Result<S::Ok, S::Error> {
    amount.exact().serialize(serializer)
}

fn time(seconds: u64) -> String {
    units::time(seconds.saturating_mul(1000))
}

#[derive(Serialize)]
pub(crate) struct Membership {
    pub state: String,
    pub protocol: &'static str,
    pub members: Vec<Member>,
}

impl Membership {
    pub(crate) fn kind(&self) -> Kind {
        Kind::with_protocol(self.protocol)
    }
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
    /// Of a share group, the start offset.
    committed_offset: Option<i64>,
    end_offset: Option<i64>,
    lag: Option<i64>,
    #[serde(serialize_with = "exact")]
    lag_seconds: Amount,
    #[serde(skip)]
    is_lag_from_timestamps: bool,
    commit_age_seconds: Option<u64>,
    note: Option<Note>,
    /// In a share group, the first of several.
    member: Option<String>,
    members: usize,
}

impl Member {
    fn new(id: &str, client_id: &str, host: &str, partitions: Vec<Partition>) -> Member {
        Member {
            id: id.to_owned(),
            client_id: client_id.to_owned(),
            host: host.trim_start_matches('/').to_owned(),
            partitions,
        }
    }
}

impl Description {
    pub(super) fn of(cluster: &mut Cluster, name: &str) -> Result<Description> {
        let watched =
            cluster.ask_coordinator(Of::Group, name, |it| Ok(lag::ask_observed_lag(it, Some(name))))?.remove(name);
        Description::with(cluster, name, watched.as_ref(), &mut { lag::AGE_FETCHES_MAX })
    }

    pub(super) fn with(
        cluster: &mut Cluster,
        name: &str,
        watched: Option<&Watched>,
        searches_left: &mut usize,
    ) -> Result<Description> {
        let membership =
            membership(cluster, name)?.ok_or(format!("there is no group {name}; see `chronik group list`"))?;
        let (mut readers, unwatched) = (Each::<Vec<&String>>::new(), Watched::default());
        for member in &membership.members {
            member.partitions.iter().for_each(|it| readers.entry(it.clone()).or_default().push(&member.id));
        }
        let (mut commits, seen) =
            (Each::from_iter(readers.keys().map(|it| (it.clone(), Facts::default()))), watched.unwrap_or(&unwatched));
        // Only the coordinator remembers the assignments from before a rebalance, and those of a member that has left.
        let is_rebalancing = membership.state.ends_with("Rebalance");
        let remembered = seen.partitions.iter().filter(|it| is_rebalancing || it.lag.note == Some(Note::Stalled));
        commits.extend(remembered.map(|it| (Partition::new(&it.topic, it.index), Facts::default())));
        commits.extend(stored(cluster, name, membership.kind())?);
        let measured = lag::measure(cluster, &commits, seen, searches_left);
        let summary = Summary::new(measured.values().map(|it| it.lag).collect(), watched);
        let partitions =
            Vec::from_iter(measured.into_iter().map(|(partition, Measured { facts, lag, commit_age_seconds })| {
                Progress {
                    committed_offset: facts.committed,
                    end_offset: facts.ends.map(|it| it.end),
                    lag: lag.records,
                    lag_seconds: lag.seconds.unwrap_or_default(),
                    is_lag_from_timestamps: lag.is_by_timestamp,
                    commit_age_seconds,
                    note: lag.note,
                    member: readers.get(&partition).map(|ids| ids[0].clone()),
                    members: readers.get(&partition).map_or(0, Vec::len),
                    partition,
                }
            }));
        Ok(Description { name: name.to_owned(), membership, summary, partitions })
    }

    /// The sentences below the first line.
    fn findings(&self) -> impl Iterator<Item = String> {
        let (summary, lags) = (&self.summary, self.summary.lag.value > 0);
        let oldest = self.partitions.iter().max_by_key(|it| it.lag_seconds.value);
        let behind =
            summary.behind().filter(|_| lags).map(|time| match oldest.is_some_and(|it| it.is_lag_from_timestamps) {
                true => format!("The oldest unread record has a timestamp of {time} ago."),
                false => format!("The oldest record has waited for {time}."),
            });
        let trend = summary.lag_growth_per_minute.filter(|_| lags).map(|growth| match growth {
            0 => "The lag is steady.".to_owned(),
            1.. => format!("The lag grows by {growth} a minute."),
            _ => format!("The lag shrinks by {} a minute.", growth.unsigned_abs()),
        });
        let stalled = summary.stalled_partitions.filter(|it| *it > 0);
        let stalled = stalled.map(|it| format!("The group is stalled in {}.", count(it, "partition")));
        let never = (lags
            && self.membership.kind() == Kind::Consumer
            && self.partitions.iter().all(|it| it.committed_offset.is_none()))
        .then(|| NEVER_COMMITTED_NOTE.to_owned());
        [behind, trend, stalled, never].into_iter().flatten()
    }
}

/// Where the group stands in each partition that it has begun to read.
fn stored(cluster: &mut Cluster, group: &str, kind: Kind) -> Result<Each<Facts>> {
    let at = |offset, unfinished| Facts { committed: Some(offset), unfinished, ..Facts::default() };
    Ok(match kind {
        Kind::Consumer => {
            let commits = commits::read(cluster, group, Isolation::Uncommitted)?;
            commits.into_iter().map(|(it, offset)| (it, at(offset, None))).collect()
        }
        Kind::Share => {
            let begun = share::read(cluster, group)?.into_iter().filter(|(_, start)| start.offset >= 0);
            begun.map(|(it, start)| (it, at(start.offset, start.unfinished))).collect()
        }
    })
}

/// `None`: there is no such group. Each protocol has its own API, which does not know the others' groups.
pub(crate) fn membership(cluster: &mut Cluster, group: &str) -> Result<Option<Membership>> {
    cluster.ask_coordinator(Of::Group, group, |coordinator| {
        [classic, consumer, sharing].iter().find_map(|ask| ask(coordinator, group).transpose()).transpose()
    })
}

fn classic(coordinator: &mut Client, group: &str) -> Result<Option<Membership>> {
    let found = only(coordinator.call_in(0..=5, &requests::describe_group(group))?.groups)?;
    check(WHAT, found.error_code, None)?;
    let members = found.members.iter().map(|it| {
        let partitions =
            if &*found.protocol_type == PROTOCOL_TYPE { assigned(&it.member_assignment) } else { Vec::new() };
        Member::new(&it.member_id, &it.client_id, &it.client_host, partitions)
    });
    let state = found.group_state.to_string();
    Ok((state != "Dead").then(|| Membership { state, protocol: "classic", members: members.collect() }))
}

fn consumer(coordinator: &mut Client, group: &str) -> Result<Option<Membership>> {
    if !coordinator.supports::<ConsumerGroupDescribeRequest>() {
        return Ok(None);
    }
    let found = only(coordinator.call(&requests::describe_consumer_group(group))?.groups)?;
    if is_absent(found.error_code) {
        return Ok(None);
    }
    check(WHAT, found.error_code, found.error_message.as_ref())?;
    let members = found.members.iter().map(|it| {
        let topics = it.assignment.topic_partitions.iter();
        let partitions = topics.flat_map(|it| Partition::all(&it.topic_name, &it.partitions));
        Member::new(&it.member_id, &it.client_id, &it.client_host, partitions.collect())
    });
    Ok(Some(Membership { state: found.group_state.to_string(), protocol: "consumer", members: members.collect() }))
}

fn sharing(coordinator: &mut Client, group: &str) -> Result<Option<Membership>> {
    if !coordinator.supports_version::<ShareGroupDescribeRequest>(1) {
        return Ok(None);
    }
    let request = requests::describe_share_group(group);
    let found = only(coordinator.call(&request)?.groups)?;
    if is_absent(found.error_code) {
        return Ok(None);
    }
    check(WHAT, found.error_code, found.error_message.as_ref())?;
    let members = found.members.iter().map(|it| {
        let topics = it.assignment.topic_partitions.iter();
        let partitions = topics.flat_map(|it| Partition::all(&it.topic_name, &it.partitions));
        Member::new(&it.member_id, &it.client_id, &it.client_host, partitions.collect())
    });
    Ok(Some(Membership {
        state: found.group_state.to_string(),
        protocol: SHARE_PROTOCOL_TYPE,
        members: members.collect(),
    }))
}

fn is_absent(code: i16) -> bool {
    matches!(
        ResponseError::try_from_code(code),
        Some(ResponseError::GroupIdNotFound | ResponseError::UnsupportedVersion)
    )
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Membership { state, members, .. } = &self.membership;
        let lag = match self.summary.records() {
            Some(lag) => format!("a lag of {lag}"),
            None if self.partitions.is_empty() => "no committed offsets".to_owned(),
            None => "an unknown lag".to_owned(),
        };
        let is_share = self.membership.kind() == Kind::Share;
        let noun = if is_share { "share group" } else { "group" };
        let head = format!("{noun} {} is {state}, with {} and {lag}", self.name, count(members.len(), "member"));
        writeln!(f, "{}", printable(&head))?;
        self.findings().try_for_each(|sentence| writeln!(f, "{sentence}"))?;
        writeln!(f)?;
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
                or_dash(it.lag_seconds.text(time)),
                or_dash(it.commit_age_seconds.map(|seconds| time(seconds) + " ago")),
                or_dash(it.note.map(Note::text)),
                match &it.member {
                    Some(first) if it.members > 1 => format!("{first} and {} more", it.members - 1),
                    only => or_dash(only.as_ref()),
                },
            ]
        });
        if is_share {
            let rows = rows.map(|[topic, index, start, end, lag, behind, _, note, members]| {
                [topic, index, start, end, lag, behind, note, members]
            });
            return table(f, ["TOPIC", "PARTITION", "START", "END", "LAG", "BEHIND", "NOTE", "MEMBERS"], rows);
        }
        table(f, ["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "BEHIND", "LAST COMMIT", "NOTE", "MEMBER"], rows)
    }
}
