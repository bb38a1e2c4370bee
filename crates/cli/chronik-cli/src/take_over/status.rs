//! `chronik take-over status`: shows how far the copy has come. It asks both clusters, so it needs no running copier.

use std::collections::BTreeSet;
use std::fmt::Write;

use operator::table::printable;
use operator::{Outcome, Verdict, note};
use serde::Serialize;
use serde_json::json;
use takeover::topic::TopicState;
use units::count;

use super::access::{self, Access};
use super::plan::some_of;
use super::topics::{self, Pair};
use super::{Both, Clusters, group, readiness, survey};

use crate::terminal::{show, table};

#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    state: &'static str,
    partitions: usize,
    /// In offsets. `None` unless the topic is being copied, and all its ends are known.
    lag: Option<i64>,
    blockers: &'a [String],
}

pub(super) fn run(both: &Both) -> Outcome {
    let clusters = &mut both.connect()?;
    let pairs = topics::some_pairs(both, clusters)?;
    let look = readiness::look(clusters, &pairs);
    look.failures.iter().for_each(note);
    let access = Access::compare(both, clusters, &pairs)?;
    let mut blockers = readiness::blockers(both, &pairs, &access, &look);
    readiness::probe(clusters, &pairs, look.known(), &mut blockers);
    blockers.extend(look.late(&pairs));
    blockers.extend(pairs.iter().filter_map(|pair| Some((pair.name.clone(), vec![look.doubt(pair)?]))));
    let topics = Vec::from_iter(pairs.iter().map(|pair| Row {
        name: &pair.name,
        state: pair.state.word(),
        partitions: pair.partitions().len().max(pair.here.as_ref().map_or(0, |it| it.partitions as usize)),
        lag: pair.importing().and_then(|_| pair.partitions().iter().map(|it| look.facts[it].lag()).sum()),
        blockers: blockers.get(&pair.name).map_or(&[], Vec::as_slice),
    }));
    let rows = topics.iter().zip(&pairs).map(|(it, pair)| {
        let unknown = if pair.importing().is_some() { "unknown" } else { "-" };
        let lag = it.lag.map_or(unknown.to_owned(), |lag| lag.to_string());
        [it.name.to_owned(), it.state.to_owned(), it.partitions.to_string(), lag]
    });
    let mut text = table(["TOPIC", "STATE", "PARTITIONS", "LAG"], rows);
    let exposure = access.exposure.clone().filter(|_| pairs.iter().all(Pair::is_promoted));
    let remarks =
        Vec::from_iter(exposure.into_iter().chain(access.differences()).chain(remarks(both, clusters, &pairs)));
    let waiting = pairs.iter().filter(|pair| !pair.is_promoted()).count();
    let verdict = match (waiting, blockers.is_empty()) {
        (0, true) => "All topics are promoted.".to_owned(),
        (0, false) => "The promotion is incomplete:".to_owned(),
        (_, true) => format!("{} can be promoted once the producers have stopped.", count(waiting, "topic")),
        (_, false) => "A promotion is blocked:".to_owned(),
    };
    let sections = [(verdict, readiness::lines(&blockers)), ("Also:".to_owned(), remarks.clone())];
    for (title, lines) in sections.iter().take(if remarks.is_empty() { 1 } else { 2 }) {
        let _ = writeln!(text, "\n{title}");
        lines.iter().for_each(|line| _ = writeln!(text, "  {}", printable(line)));
    }
    show(&both.common, json!({"topics": topics, "remarks": remarks}), text)?;
    Ok(Verdict::fine_if(blockers.is_empty()))
}

/// What applications may miss here, although it endangers no record.
pub(super) fn remarks(both: &Both, clusters: &mut Clusters, pairs: &[Pair]) -> Vec<String> {
    let promoted = pairs.iter().filter(|pair| matches!(pair.state, TopicState::Promoted { .. }));
    let mut remarks = Vec::from_iter(promoted.filter_map(|pair| {
        let (name, theirs, ours) = (&pair.name, pair.kafka.as_ref()?.partitions, pair.here.as_ref()?.partitions);
        (theirs > ours).then(|| format!("topic {name} has {theirs} partitions in Kafka, but only {ours} here"))
    }));
    remarks.extend(access::missing_users(clusters));
    let unlisted = Vec::from_iter(pairs.iter().filter(|it| it.is_promoted() && it.kafka.is_none()).map(|it| &it.name));
    remarks.extend(
        (!unlisted.is_empty())
            .then(|| format!("Kafka does not list {}, so no late records can be found", some_of(&unlisted, "topic"))),
    );
    remarks.extend(survey::hanging_transactions(&mut clusters.kafka, pairs));
    remarks
        .extend(survey::left_behind(both, &mut clusters.kafka, pairs).iter().map(|left| format!("not taken: {left}")));
    match group::unmoved(clusters, &BTreeSet::from_iter(pairs.iter().map(|pair| pair.name.as_str()))) {
        Ok(groups) if groups.is_empty() => {}
        Ok(groups) => remarks.push(format!(
            "not moved yet: {}; deleting a topic in Kafka also deletes its offsets",
            some_of(&groups, "group")
        )),
        Err(failure) => remarks.push(format!("groups are not compared: {failure}")),
    }
    remarks
}
