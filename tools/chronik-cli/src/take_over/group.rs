//! `chronik take-over group`: moves the committed offsets of consumer groups.
//!
//! *Invariants*: a group moves with all its offsets in one commit, and only when the copies have reached them.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::ListGroupsRequest;
use operator::client::check;
use operator::table::count;
use operator::{Failure, Outcome, Verdict, note};
use serde::Serialize;
use serde_json::json;
use takeover::group::{self, Group};
use takeover::topic::Standing;

use super::topics::{self, Pair};
use super::{Both, Clusters, in_kafka};
use crate::Result;
use crate::cluster::{Cluster, Each, Partition, keys};
use crate::group::commits::{self, Commit};
use crate::group::description::membership;
use crate::position::{Isolation, high_watermarks};
use crate::terminal::{show, table};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The groups; their members must have stopped
    #[arg(value_name = "GROUP", required_unless_present = "all")]
    groups: Vec<String>,
    /// All groups that have offsets in the selected topics in Kafka, and none here
    #[arg(long, conflicts_with = "groups")]
    all: bool,
    #[command(flatten)]
    both: Both,
}

#[derive(Serialize)]
struct Row {
    name: String,
    is_moved: bool,
    result: String,
}

pub(super) fn run(args: &Args) -> Outcome {
    let (both, clusters) = (&args.both, &mut args.both.connect()?);
    let pairs = topics::some_pairs(both, clusters)?;
    let pairs = BTreeMap::from_iter(pairs.iter().map(|pair| (pair.name.as_str(), pair)));
    let names = if args.all { unmoved(clusters, &pairs.keys().copied().collect())? } else { args.groups.clone() };
    let groups = Vec::from_iter(names.into_iter().map(|name| {
        let outcome = move_group(clusters, &pairs, &name);
        Row { name, is_moved: outcome.is_ok(), result: outcome.unwrap_or_else(|why| format!("not moved: {why}")) }
    }));
    let text = match &groups[..] {
        [] => "no group is left to move".to_owned(),
        groups => table(["GROUP", "RESULT"], groups.iter().map(|it| [it.name.clone(), it.result.clone()])),
    };
    show(&both.common, json!({"groups": groups}), text)?;
    match groups.iter().filter(|it| !it.is_moved).count() {
        0 => Ok(Verdict::Fine),
        left => Err(format!("{} did not move", count(left, "group")).into()),
    }
}

/// The groups that have offsets in these topics in Kafka, and none here.
pub(super) fn unmoved(Clusters { kafka, here }: &mut Clusters, topics: &BTreeSet<&str>) -> Result<Vec<String>> {
    let (ours, mut unmoved) = (list(here)?, Vec::new());
    for name in list(kafka).map_err(in_kafka)? {
        let offsets = commits::read(kafka, &name, Isolation::Uncommitted).map_err(in_kafka)?;
        let is_moved = ours.contains(&name) && !commits::read(here, &name, Isolation::Uncommitted)?.is_empty();
        // Each group would otherwise keep two connections.
        [&mut *kafka, &mut *here].into_iter().for_each(Cluster::forget_coordinators);
        unmoved.extend((!is_moved && offsets.keys().any(|it| topics.contains(&*it.topic))).then_some(name));
    }
    Ok(unmoved)
}

fn list(cluster: &mut Cluster) -> Result<BTreeSet<String>> {
    let names = cluster.ask_brokers(|_, broker| {
        let listed = broker.call(&ListGroupsRequest::default())?;
        check("cannot list the groups", listed.error_code, None)?;
        let has_offsets = |protocol_type: &str| protocol_type != "share";
        Ok(listed.groups.iter().filter(|it| has_offsets(&it.protocol_type)).map(|it| it.group_id.to_string()).collect())
    });
    Ok(names?.into_iter().collect())
}

/// Returns what it has done.
fn move_group(clusters: &mut Clusters, pairs: &BTreeMap<&str, &Pair>, name: &str) -> Result<String> {
    [&mut clusters.kafka, &mut clusters.here].into_iter().for_each(Cluster::forget_coordinators);
    let Some(commits) = due_commits(clusters, pairs, name)? else { return Ok("moved already".to_owned()) };
    for partition in commits.keys() {
        let (topic, standing) = (&partition.topic, pairs.get(&*partition.topic).map(|pair| &pair.standing));
        match standing {
            Some(Standing::Importing | Standing::Promoted { .. }) => {}
            Some(_) => return Err(format!("it reads topic {topic}, which is not being copied").into()),
            // The rest could never follow, because a group moves only once.
            None => {
                return Err(
                    format!("it also reads topic {topic}, which --topics or --exclude-topics leaves out").into()
                );
            }
        }
    }
    let (Clusters { kafka, here }, partitions) = (&mut *clusters, keys(&commits));
    let ends = kafka.ask_leaders(&partitions, high_watermarks).map_err(in_kafka)?;
    here.persist(|here| {
        let copied = here.ask_leaders(&partitions, high_watermarks)?;
        let behind = commits.iter().find(|(it, commit)| !group::is_reached(commit.offset, ends[it], copied[it]));
        behind.map_or(Ok(()), |(it, commit)| {
            Err(Failure::Transient(format!("the copy of {it} ends at {}, before offset {}", copied[it], commit.offset)))
        })
    })?;
    for (partition, commit) in commits.iter().filter(|(it, commit)| commit.offset > ends[it]) {
        note(format_args!("group {name}: its offset {} in {partition} lies beyond Kafka's end", commit.offset));
    }
    // The wait may have been long.
    let is_unchanged = |now: Option<Each<Commit>>| now.is_none_or(|now| now == commits);
    if !is_unchanged(due_commits(clusters, pairs, name)?)
        || !commits::write_whole(&mut clusters.here, name, None, &commits)?
    {
        return Err("it has been used meanwhile; stop it, and try again".to_owned().into());
    }
    Ok(format!("moved with {}", count(commits.len(), "offset")))
}

/// Kafka's commits, if the group may move. `None`: it has moved.
fn due_commits(clusters: &mut Clusters, pairs: &BTreeMap<&str, &Pair>, name: &str) -> Result<Option<Each<Commit>>> {
    let (mut theirs, mut commits) = describe(&mut clusters.kafka, name).map_err(in_kafka)?;
    // Kafka may keep the offsets of a deleted topic for a while.
    let deleted = Vec::from_iter(commits.keys().map(|it| it.topic.clone()).filter(|it| !pairs.contains_key(&**it)));
    if !deleted.is_empty() {
        let found = clusters.kafka.metadata(Some(&deleted)).map_err(in_kafka)?;
        let unknown = kafka_protocol::ResponseError::UnknownTopicOrPartition.code();
        commits.retain(|it, _| found.get(&it.topic).is_none_or(|topic| topic.error_code != unknown));
        theirs.offsets.retain(|it, _| commits.contains_key(it));
    }
    let why = match group::judge(&theirs, &describe(&mut clusters.here, name)?.0) {
        group::Verdict::MembersInSource => format!("it has {} in Kafka; stop them", count(theirs.members, "member")),
        _ if commits.is_empty() => "it has no committed offsets in Kafka".to_owned(),
        group::Verdict::Commit => return Ok(Some(commits)),
        group::Verdict::Moved => return Ok(None),
        group::Verdict::MembersHere => "it has members here; stop them".to_owned(),
        group::Verdict::HasOffsets => {
            "it has other offsets here, which stay. To replace them, run `chronik group delete` first".to_owned()
        }
    };
    Err(why.into())
}

fn describe(cluster: &mut Cluster, name: &str) -> Result<(Group<Partition>, Each<Commit>)> {
    let members = membership(cluster, name)?.map_or(0, |it| it.members.len());
    let commits = commits::read_whole(cluster, name, Isolation::Committed)?;
    let offsets = commits.iter().map(|(partition, commit)| (partition.clone(), commit.offset)).collect();
    Ok((Group { members, offsets }, commits))
}
