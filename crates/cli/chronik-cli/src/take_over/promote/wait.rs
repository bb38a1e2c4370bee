//! Waits until Kafka gets no more records, and nothing blocks the promotion.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use kafka_client::cluster::Each;
use operator::{Failure, note};
use takeover::promotion::Blocker;
use takeover::topic::TopicState;

use crate::Result;
use crate::take_over::access::Access;
use crate::take_over::readiness::{self, Look};
use crate::take_over::topics::{self, Pair};
use crate::take_over::{Both, Clusters, requests};

const POLL: Duration = Duration::from_millis(100);
/// A partition's last batches are compared once its end has stood still for so long.
const PROBE_AFTER: Duration = Duration::from_millis(300);
/// How often the topics and their configs are read again.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);

/// Where a partition ends in Kafka.
struct End {
    offset: Option<i64>,
    since: Instant,
    /// The epoch of the leader whose last batch was found to be the copy's. A later one may have other records.
    probed_in: Option<i32>,
}

/// Returns the topics and offsets as they were a moment ago, when nothing blocked. The user has agreed to `names`.
pub(super) fn until_ready(
    both: &Both,
    clusters: &mut Clusters,
    names: &[String],
    quiet: Duration,
) -> Result<(Vec<Pair>, Look)> {
    let (started, patience) = (Instant::now(), clusters.here.any.timeout() + quiet);
    let ((mut pairs, mut access), mut surveyed_at) = (survey(both, clusters, names)?, started);
    let (mut ends, mut has_explained) = (Each::<End>::new(), false);
    let mut durable_starts = Each::new();
    loop {
        let (asked_at, look) = (Instant::now(), readiness::look(clusters, &pairs));
        let mut blockers = readiness::blockers(both, &pairs, &access, &look);
        let is_hopeless =
            pairs.iter().any(|pair| pair.state != TopicState::Unlisted && pair.state.obstacle().is_some());
        let is_last = is_hopeless || started.elapsed() > patience;
        let (mut unprobed, mut growing) = (Each::new(), BTreeSet::new());
        for partition in pairs.iter().filter(|pair| pair.importing().is_some()).flat_map(Pair::partitions) {
            let (facts, leader_epoch) = (&look.facts[&partition], clusters.kafka.leader_epoch(&partition));
            let now = End { offset: facts.source.map(|it| it.log_end), since: Instant::now(), probed_in: None };
            let end = ends.remove(&partition).filter(|end| end.offset == now.offset).unwrap_or(now);
            let still = asked_at.saturating_duration_since(end.since);
            // An end that is unknown has a blocker of its own.
            if still < quiet && !is_hopeless && end.offset.is_some() && growing.insert(partition.topic.clone()) {
                // It comes first, because it also explains a lag and an open transaction.
                blockers.entry(partition.topic.clone()).or_default().insert(0, Blocker::Growing.to_string());
            }
            // In the end, the reason why a copy does not go on is the one to tell.
            let is_due =
                if is_last { facts.lag().is_some() } else { still >= PROBE_AFTER && facts.blocker().is_none() };
            if is_due && end.probed_in != Some(leader_epoch) {
                unprobed.insert(partition.clone(), leader_epoch);
            }
            ends.insert(partition, end);
        }
        for partition in readiness::probe(clusters, &pairs, unprobed.keys().cloned().collect(), &mut blockers) {
            let leader_epoch = unprobed[&partition];
            ends.entry(partition).and_modify(|end| end.probed_in = Some(leader_epoch));
        }
        let lines = readiness::lines(&blockers);
        match lines.first() {
            None => {
                let has_trimmed = make_starts_durable(clusters, &pairs, &look, &mut durable_starts)?;
                // A comparison or a trim may take long, so the offsets are then read once more.
                if unprobed.is_empty() && !has_trimmed {
                    return Ok((pairs, look));
                }
            }
            Some(_) if is_last => return Err(refusal(&look, &growing, lines)),
            Some(first) => {
                if started.elapsed() > quiet + SURVEY_INTERVAL && !std::mem::replace(&mut has_explained, true) {
                    note(format_args!("waiting for up to {} s: {first}", patience.as_secs()));
                }
                thread::sleep(POLL);
            }
        }
        if surveyed_at.elapsed() > SURVEY_INTERVAL {
            ((pairs, access), surveyed_at) = (survey(both, clusters, names)?, Instant::now());
        }
    }
}

/// A copy shows a new log start before that is durable. After the promotion, no copier would repeat a trim that a crash
/// has undone. Returns whether any start was not known to be durable.
fn make_starts_durable(clusters: &mut Clusters, pairs: &[Pair], look: &Look, durable: &mut Each<i64>) -> Result<bool> {
    let starts = look.facts.iter().filter_map(|(partition, facts)| Some((partition.clone(), facts.copy?.start)));
    let new =
        Each::from_iter(starts.filter(|(partition, start)| *start > durable.get(partition).copied().unwrap_or(0)));
    if new.is_empty() {
        return Ok(false);
    }
    let ids = pairs.iter().filter_map(|pair| Some((pair.name.clone(), pair.importing()?.1.id))).collect();
    let trim = requests::trim(&new, &ids, clusters.here.timeout_ms());
    clusters.here.ask_leaders(&Vec::from_iter(new.keys().cloned()), trim)?;
    durable.extend(new);
    Ok(true)
}

fn survey(both: &Both, clusters: &mut Clusters, names: &[String]) -> Result<(Vec<Pair>, Access)> {
    let (pairs, names) = (topics::pairs(both, clusters)?, BTreeSet::from_iter(names));
    match pairs.iter().find(|pair| !pair.is_promoted() && !names.contains(&pair.name)) {
        Some(Pair { name, .. }) => {
            Err(format!("topic {name} has appeared meanwhile, so nothing was promoted; run this command again").into())
        }
        None => Access::compare(both, clusters, &pairs).map(|access| (pairs, access)),
    }
}

fn refusal(look: &Look, growing: &BTreeSet<String>, blockers: Vec<String>) -> Failure {
    let is_behind = look.facts.iter().any(|(it, facts)| facts.lag() > Some(0) && !growing.contains(&it.topic));
    let hint = if is_behind { "; is `chronik take-over copy` running?" } else { "" };
    let lines = look.failures.iter().map(Failure::to_string).chain(blockers);
    Vec::from_iter(lines.chain([format!("nothing was promoted{hint}")])).join("\n").into()
}
