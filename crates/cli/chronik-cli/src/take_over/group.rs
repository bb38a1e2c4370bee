//! `chronik take-over group`: moves the commits of consumer groups, and the start offsets and configs of share groups.
//!
//! *Invariants*: a group moves only when the copies have reached its offsets. A second run completes an interrupted move.

use std::collections::{BTreeMap, BTreeSet};

use kafka_client::cluster::{Cluster, Each, Of, Partition, keys};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use metadata::controller::CONSUMER_OFFSETS;
use operator::{Failure, Outcome, Verdict, note};
use serde::Serialize;
use serde_json::json;
use takeover::group::{self, Group};
use takeover::topic::TopicState;
use units::count;

use super::plan::some_of;
use super::topics::{self, Pair};
use super::{Both, Clusters, in_kafka, readiness};
use crate::Result;
use crate::configs::Resource;
use crate::group::commits::{self, Commit};
use crate::group::description::membership;
use crate::group::kind::Kind;
use crate::group::list_groups;
use crate::position::{Isolation, high_watermarks};
use crate::terminal::{show, table};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The groups; their members must have stopped
    #[arg(value_name = "GROUP", required_unless_present = "all")]
    groups: Vec<String>,
    /// All groups whose offsets in the selected topics are missing or lower in Chronik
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
    let unsafe_topics = unsafe_topics(clusters, &pairs);
    let pairs = BTreeMap::from_iter(pairs.iter().map(|pair| (pair.name.as_str(), pair)));
    let names = if args.all { unmoved(clusters, &pairs.keys().copied().collect())? } else { args.groups.clone() };
    // Such a group has never had a member.
    let unwatched =
        if args.all { list(&mut clusters.kafka, str::is_empty).map_err(in_kafka)? } else { BTreeMap::new() };
    let groups = Vec::from_iter(names.into_iter().map(|name| {
        let outcome = move_group(args, clusters, &pairs, &unsafe_topics, &name).map(|done| match unwatched.contains_key(&name) {
            true => format!(
                "{done}; Kafka cannot tell whether its consumers still run. If so, stop them, and move it again by name"
            ),
            false => done,
        });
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

/// Why Kafka's offsets in some topics may belong to other records here.
fn unsafe_topics(clusters: &mut Clusters, pairs: &[Pair]) -> BTreeMap<String, String> {
    const LATE: &str = "it has late records in Kafka, whose offsets belong to other records in Chronik; set Kafka's offsets \
                        with `chronik group seek`, but at most those that `verify` names";
    let look = readiness::look(clusters, pairs);
    let why = |pair| look.late_records(pair).map(|_| LATE.to_owned()).or(look.doubt(pair));
    pairs.iter().filter_map(|pair| Some((pair.name.clone(), why(pair)?))).collect()
}

/// The groups whose offsets in these topics are missing or lower here.
pub(super) fn unmoved(Clusters { kafka, here }: &mut Clusters, topics: &BTreeSet<&str>) -> Result<Vec<String>> {
    check_coordinators(kafka).map_err(in_kafka)?;
    let (ours, mut unmoved) = (list(here, |_| true)?, Vec::new());
    for (name, kind) in list(kafka, |_| true).map_err(in_kafka)? {
        let mut offsets = match kind.read(kafka, &name, Isolation::Uncommitted) {
            // The attempt to move it tells why, and the other groups go on.
            Err(Failure::Final(_)) => {
                unmoved.push(name);
                continue;
            }
            read => read.map_err(in_kafka)?,
        };
        offsets.retain(|it, _| topics.contains(&*it.topic));
        let moved =
            if ours.get(&name) == Some(&kind) { kind.read(here, &name, Isolation::Uncommitted)? } else { Each::new() };
        // Each group would otherwise keep two connections.
        [&mut *kafka, &mut *here].into_iter().for_each(Cluster::forget_coordinators);
        unmoved.extend(group::is_unmoved(&offsets, &moved).then_some(name));
    }
    Ok(unmoved)
}

/// No broker lists the groups of a partition without a leader, so they would pass for moved.
fn check_coordinators(cluster: &mut Cluster) -> Result<()> {
    let topics = cluster.metadata(Some(&[CONSUMER_OFFSETS.to_owned()]))?;
    match topics.values().flat_map(|topic| &topic.partitions).find(|partition| *partition.leader_id < 0) {
        Some(partition) => Err(Failure::Transient(format!(
            "{CONSUMER_OFFSETS}-{} has no leader, so not all groups can be listed; start its broker, or move groups by name",
            partition.partition_index
        ))),
        None => Ok(()),
    }
}

pub(super) fn share_groups(kafka: &mut Cluster) -> Result<Vec<String>> {
    Ok(list(kafka, |protocol| Kind::with_protocol(protocol) == Kind::Share)?.into_keys().collect())
}

/// The groups whose protocol type is wanted.
fn list(cluster: &mut Cluster, is_wanted: fn(&str) -> bool) -> Result<BTreeMap<String, Kind>> {
    let groups = cluster.ask_brokers(|_, broker| list_groups(broker))?;
    let wanted = groups.iter().filter(|it| is_wanted(&it.protocol_type));
    Ok(wanted.map(|it| (it.group_id.to_string(), Kind::with_protocol(&it.protocol_type))).collect())
}

/// Returns what it has done.
fn move_group(
    args: &Args,
    clusters: &mut Clusters,
    pairs: &BTreeMap<&str, &Pair>,
    unsafe_topics: &BTreeMap<String, String>,
    name: &str,
) -> Result<String> {
    [&mut clusters.kafka, &mut clusters.here].into_iter().for_each(Cluster::forget_coordinators);
    let Some(Due { kind, commits, left }) = due_commits(args, clusters, pairs, name)? else {
        return Ok("moved already".to_owned());
    };
    for partition in commits.keys() {
        let (topic, state) = (&partition.topic, pairs.get(&*partition.topic).map(|pair| &pair.state));
        match state {
            Some(_) if unsafe_topics.contains_key(topic) => {
                return Err(format!("topic {topic}: {}", unsafe_topics[topic]).into());
            }
            Some(TopicState::Importing | TopicState::Promoted { .. }) => {}
            Some(_) => return Err(format!("it reads topic {topic}, which is not being copied").into()),
            // Its members would begin that topic anywhere.
            None => {
                return Err(
                    format!("it also reads topic {topic}, which --topics leaves out; if it no longer needs that topic, name the topic in --exclude-topics").into()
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
            Err(Failure::Transient(format!(
                "the copy of {it} ends at {}, before offset {}; is `take-over copy` running?",
                copied[it], commit.offset
            )))
        })
    })?;
    for (partition, commit) in commits.iter().filter(|(it, commit)| commit.offset > ends[it]) {
        note(format_args!("group {name}: its offset {} in {partition} lies beyond Kafka's end", commit.offset));
    }
    // These come first, because a group that has its offsets counts as moved.
    let configs = if kind == Kind::Share { move_configs(clusters, name)? } else { String::new() };
    // The wait may have been long.
    let is_unchanged = |now: Option<Due>| now.is_none_or(|now| now.commits == commits);
    if !is_unchanged(due_commits(args, clusters, pairs, name)?) || !kind.write(&mut clusters.here, name, &commits)? {
        return Err("it has been used meanwhile; stop it, and try again".to_owned().into());
    }
    let kept = kind.read(&mut clusters.here, name, Isolation::Uncommitted)?.len().saturating_sub(commits.len());
    let kept = (kept > 0).then(|| format!("; it has kept {} that it had in Chronik", count(kept, "other")));
    let left = (!left.is_empty()).then(|| format!("; its offsets in {} stay in Kafka", some_of(&left, "topic")));
    Ok(format!(
        "moved with {}{configs}{}{}",
        count(commits.len(), "offset"),
        kept.unwrap_or_default(),
        left.unwrap_or_default()
    ))
}

/// A value that the group has in Chronik stays. Returns the words for the result.
fn move_configs(Clusters { kafka, here }: &mut Clusters, name: &str) -> Result<String> {
    let resource = Resource::Group(name);
    let (theirs, ours) = (resource.describe(kafka).map_err(in_kafka)?, resource.describe(here)?);
    let (mut changes, mut left) = (Vec::new(), Vec::new());
    for config in theirs.into_iter().filter(|it| it.source == resource.source()) {
        match ours.iter().find(|it| it.name == config.name) {
            Some(own) if own.source != config.source || own.value == config.value => {
                changes.push((config.name, config.value))
            }
            _ => left.push(config.name),
        }
    }
    if !changes.is_empty() {
        let remedy =
            |why| format!("{why}; a value that you set with `chronik group config` takes the place of Kafka's");
        resource.alter(here, &changes).map_err(|failure| failure.reworded(remedy))?;
    }
    let left = (!left.is_empty()).then(|| format!(", but without Kafka's {}", some_of(&left, "config")));
    Ok(format!(" and {}{}", count(changes.len(), "config"), left.unwrap_or_default()))
}

struct Due {
    kind: Kind,
    /// Those of Kafka that the group lacks here.
    commits: Each<Commit>,
    /// The topics whose offsets do not move.
    left: Vec<String>,
}

/// Fails unless the group may move. `None`: it has moved.
fn due_commits(args: &Args, clusters: &mut Clusters, pairs: &BTreeMap<&str, &Pair>, name: &str) -> Result<Option<Due>> {
    let kind = Kind::of(&mut clusters.kafka, name).map_err(in_kafka)?.unwrap_or(Kind::Consumer);
    let (mut theirs, mut commits) = describe(&mut clusters.kafka, name, kind).map_err(in_kafka)?;
    let mut left = Vec::from_iter(commits.keys().map(|it| it.topic.clone()).filter(|it| !pairs.contains_key(&**it)));
    left.dedup();
    if !left.is_empty() {
        // Kafka may keep the offsets of a deleted topic for a while.
        let found = clusters.kafka.metadata(Some(&left)).map_err(in_kafka)?;
        let unknown = kafka_protocol::ResponseError::UnknownTopicOrPartition.code();
        left.retain(|it| args.both.excludes(it) || found.get(it).is_some_and(|topic| topic.error_code == unknown));
        commits.retain(|it, _| left.binary_search(&it.topic).is_err());
        theirs.offsets.retain(|it, _| commits.contains_key(it));
    }
    let (ours, _) = describe(&mut clusters.here, name, kind)?;
    let why = match group::judge(&theirs, &ours) {
        group::Verdict::MembersInSource => "it still has members in Kafka; stop them".to_owned(),
        _ if commits.is_empty() => "it has no committed offsets in Kafka for these topics".to_owned(),
        group::Verdict::Commit => {
            commits.retain(|partition, _| !ours.offsets.contains_key(partition));
            return Ok(Some(Due { kind, commits, left }));
        }
        // Its members had stopped when it moved, so it has most likely been rewound here.
        group::Verdict::Raise if has_had_members(&mut clusters.kafka, name).map_err(in_kafka)? => {
            "it has lower offsets in Chronik, which stay. That is right if you have rewound it there. To get Kafka's, run \
             `chronik group delete` first"
                .to_owned()
        }
        group::Verdict::Raise if args.all => {
            "it has lower offsets in Chronik. Unless you have rewound it there, move it by name to raise them".to_owned()
        }
        group::Verdict::Raise => return Ok(Some(Due { kind, commits, left })),
        group::Verdict::Moved => return Ok(None),
        group::Verdict::MembersHere => "it has members in Chronik; stop them".to_owned(),
        group::Verdict::HasOffsets => {
            "it has other offsets in Chronik, which stay. That is right if it has moved before. If it was started there \
             too early, run `chronik group delete` first"
                .to_owned()
        }
    };
    Err(why.into())
}

fn has_had_members(cluster: &mut Cluster, name: &str) -> Result<bool> {
    cluster.ask_coordinator(Of::Group, name, |coordinator| {
        Ok(!list_groups(coordinator)?.iter().any(|it| it.group_id.as_str() == name && it.protocol_type.is_empty()))
    })
}

fn describe(cluster: &mut Cluster, name: &str, kind: Kind) -> Result<(Group<Partition>, Each<Commit>)> {
    let members = match membership(cluster, name)? {
        Some(found) if found.kind() != kind => {
            return Err("another kind of group has its name; see `chronik group list`".to_owned().into());
        }
        Some(found) => found.members.len(),
        // Only the list has the groups of other protocols, such as that of Kafka Streams (KIP-1071).
        None => cluster.ask_coordinator(Of::Group, name, |coordinator| {
            let is_active =
                |it: &ListedGroup| it.group_id.as_str() == name && !["Empty", "Dead"].contains(&&*it.group_state);
            Ok(list_groups(coordinator)?.into_iter().filter(is_active).count())
        })?,
    };
    let commits = kind.read_whole(cluster, name, Isolation::Committed)?;
    let offsets = commits::offsets(&commits);
    Ok((Group { members, offsets }, commits))
}
