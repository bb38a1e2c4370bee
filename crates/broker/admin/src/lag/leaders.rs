//! Asks the leaders of partitions for the facts about their logs, and answers such questions.
//!
//! They travel as questions for a report.
//! *Invariants*: a silent leader delays a round by one timeout, and its partitions are missing from the result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use extensions::lag::{Ends, Next};
use futures_util::future::join_all;
use metadata::image::Image;
use model::{BrokerId, PartitionId};
use serde::{Deserialize, Serialize};

use super::watch::Search;
use crate::Shared;
use crate::report::{Question, Report};

/// A shard answers for this many partitions without a pause.
const PARTITIONS_PER_QUESTION: usize = 1_000;
const ANSWER_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Asked {
    Ends(Vec<PartitionId>),
    Searches(Vec<Search>),
}

/// In the order of the question.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Told {
    ends: Vec<Option<Ends>>,
    found: Vec<Option<Next>>,
}

pub(crate) async fn answer(shared: &Shared, asked: &Asked) -> Report {
    let mut told = Told::default();
    match asked {
        _ if !shared.has_started() => {}
        Asked::Ends(partitions) => told.ends = shared.link.ends.ask(partitions.clone()).await.unwrap_or_default(),
        Asked::Searches(searches) => told.found = shared.link.searches.ask(searches.clone()).await.unwrap_or_default(),
    }
    Report { logs: Some(told), ..Report::default() }
}

pub(super) async fn ends(shared: &Shared, image: &Image, all: BTreeSet<PartitionId>) -> BTreeMap<PartitionId, Ends> {
    let asked = by_leader(image, all, |id| *id).into_iter().map(|(leader, led)| async move {
        let mut found = Vec::new();
        for some in led.chunks(PARTITIONS_PER_QUESTION) {
            let question = Question { logs: Some(Asked::Ends(some.to_vec())), ..Question::default() };
            let Some(told) = ask(shared, leader, &question).await.and_then(|report| report.logs) else { break };
            found.extend(answered(some, told.ends));
        }
        found
    });
    join_all(asked).await.into_iter().flatten().collect()
}

pub(super) async fn search(shared: &Shared, image: &Image, all: BTreeSet<Search>) -> BTreeMap<Search, Next> {
    let asked = by_leader(image, all, |(id, _)| *id).into_iter().map(|(leader, searches)| async move {
        let question = Question { logs: Some(Asked::Searches(searches.clone())), ..Question::default() };
        Some(answered(&searches, ask(shared, leader, &question).await?.logs?.found))
    });
    join_all(asked).await.into_iter().flatten().flatten().collect()
}

fn answered<P: Copy, A>(parts: &[P], answers: Vec<Option<A>>) -> Vec<(P, A)> {
    parts.iter().zip(answers).filter_map(|(part, answer)| Some((*part, answer?))).collect()
}

fn by_leader<P>(image: &Image, parts: BTreeSet<P>, id: fn(&P) -> PartitionId) -> BTreeMap<BrokerId, Vec<P>> {
    let mut shares = BTreeMap::<_, Vec<P>>::new();
    for part in parts {
        if let Some(leader) = image.partition(id(&part)).and_then(|it| it.leader) {
            shares.entry(leader).or_default().push(part);
        }
    }
    shares
}

async fn ask(shared: &Shared, broker: BrokerId, question: &Question) -> Option<Report> {
    if broker == shared.config.process.node_id {
        return tokio::time::timeout(ANSWER_MAX, shared.answer(question)).await.ok();
    }
    shared.ask(broker, question, ANSWER_MAX).await.ok()
}
