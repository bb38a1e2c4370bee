//! `chronik take-over verify`: reads the offsets that both clusters have, and compares them.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::thread;

use kafka_client::cluster::{Cluster, Partition};
use operator::table::{count, printable};
use operator::{Failure, Outcome, Verdict, note};
use serde::Serialize;
use serde_json::json;
use takeover::compare::{Comparison, Fetched, Report, Side};
use takeover::topic::TopicState;

use super::requests::{self, FETCH_BYTES_MAX, Place};
use super::topics::{self, Pair};
use super::{Both, Clusters, in_kafka, readiness};
use crate::Result;
use crate::consume::fetch::aborts_of;
use crate::position::{Isolation, ranges};
use crate::terminal::{Progress, show, table};

const WORKERS: usize = 4;

#[derive(Default, Serialize)]
struct Row {
    name: String,
    /// Records and markers.
    equal: u64,
    differences: u64,
    /// Kafka's offsets that the copy has yet to get or has deleted, or that follow an open transaction.
    not_compared: u64,
    findings: Vec<String>,
}

pub(super) fn run(both: &Both) -> Outcome {
    let clusters = &mut both.connect()?;
    let pairs = topics::some_pairs(both, clusters)?;
    let look = readiness::look(clusters, &pairs);
    let (mut rows, mut partitions) = (BTreeMap::new(), Vec::new());
    for pair in &pairs {
        let mut findings = Vec::from_iter(pair.state.obstacle().or(look.late_records(pair)));
        match &pair.state {
            TopicState::New => findings.push("it has no copy".to_owned()),
            _ if pair.kafka.is_none() || pair.state == TopicState::Recreated => {
                note(format_args!("topic {} is not compared: Kafka has deleted it", pair.name));
            }
            TopicState::Orphaned | TopicState::Held(_) | TopicState::NameTaken | TopicState::OfOtherSource(_) => {}
            _ => partitions.extend(pair.partitions().into_iter().map(|it| (pair, it))),
        }
        rows.insert(&pair.name, Row { name: pair.name.clone(), findings, ..Row::default() });
    }
    let total = partitions.len();
    let shared = Mutex::new((partitions.into_iter().enumerate(), rows, BTreeMap::new(), Progress::new()));
    let lock = || shared.lock().expect("no worker panics");
    let work = |mut clusters: Clusters| loop {
        let Some((number, (pair, partition))) = lock().0.next() else { return Ok::<_, Failure>(()) };
        let (report, not_compared, finding) = compare(&mut clusters, pair, &partition)?;
        let (_, rows, findings, progress) = &mut *lock();
        progress.show(format_args!("compared {} of {total} partitions", number + 1));
        let row = rows.get_mut(&pair.name).expect("each pair has a row");
        (row.equal, row.differences) = (row.equal + report.equal, row.differences + report.differences);
        row.not_compared += not_compared + report.unchecked;
        let first = report.first_difference.map(|(offset, what)| format!("at offset {offset}, {what}"));
        findings.extend(first.or(finding).map(|finding| (partition, finding)));
    };
    thread::scope(|scope| {
        let workers = Vec::from_iter((0..WORKERS).map(|_| clusters.twin()).map(|twin| scope.spawn(|| work(twin))));
        workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
    })?;
    let (_, mut rows, findings, _) = shared.into_inner().expect("no worker panics");
    for (Partition { topic, index }, finding) in findings {
        rows.get_mut(&topic).expect("each pair has a row").findings.push(format!("partition {index}: {finding}"));
    }
    let topics = Vec::from_iter(rows.into_values());
    let cells =
        |it: &Row| [it.name.clone(), it.equal.to_string(), it.differences.to_string(), it.not_compared.to_string()];
    let findings = topics.iter().filter(|it| !it.findings.is_empty()).map(|it| (it.name.clone(), it.findings.clone()));
    let lines = readiness::lines(&findings.collect());
    let verdict = match topics.iter().map(|it| it.not_compared).sum() {
        _ if !lines.is_empty() => Vec::from_iter(lines.iter().map(|line| printable(line))).join("\n"),
        0 => "Every offset is equal.".to_owned(),
        rest => format!(
            "The offsets that both clusters have are equal. {} of Kafka could not be compared.",
            count(rest as usize, "offset")
        ),
    };
    let text = table(["TOPIC", "EQUAL", "DIFFERENT", "NOT COMPARED"], topics.iter().map(cells));
    show(&both.common, json!({"topics": topics}), format!("{text}\n{verdict}"))?;
    Ok(Verdict::fine_if(lines.is_empty()))
}

/// Also returns how many of Kafka's offsets lie outside the copy's, and what is wrong with the copy's ends.
fn compare(clusters: &mut Clusters, pair: &Pair, partition: &Partition) -> Result<(Report, u64, Option<String>)> {
    let (Some(kafka), Some(here)) = (&pair.kafka, pair.here.as_ref().filter(|it| partition.index < it.partitions))
    else {
        return Ok((Report::default(), 0, Some("the copy lacks this partition".to_owned())));
    };
    let one = std::slice::from_ref(partition);
    let range =
        |cluster: &mut Cluster, isolation| Ok::<_, Failure>(ranges(cluster, one, isolation)?[partition].clone());
    let copy = range(&mut clusters.here, Isolation::Committed)?;
    let source = range(&mut clusters.kafka, Isolation::Committed).map_err(in_kafka)?;
    let end = range(&mut clusters.kafka, Isolation::Uncommitted).map_err(in_kafka)?.end;
    let compared = source.end.min(copy.end) - source.start.max(copy.start);
    let not_compared = (end - source.start - compared.max(0)).max(0) as u64;
    let finding = match pair.is_promoted() {
        true => (copy.end < source.end).then(|| format!("the copy ends at offset {}, and Kafka at {end}", copy.end)),
        false => (copy.end > end).then(|| format!("Kafka ends at offset {end}, before the copy's {}", copy.end)),
    };
    let is_compacted_here = here.configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
    let is_compacted = is_compacted_here || pair.delete_retention_ms().is_some();
    let mut comparison = Comparison::new(source, copy, is_compacted);
    while let Some((side, offset)) = comparison.wanted() {
        let (cluster, id) =
            if side == Side::Source { (&mut clusters.kafka, kafka.id) } else { (&mut clusters.here, here.id) };
        let (place, ids) = (
            [(partition.clone(), Place { offset, leader_epoch: -1, bytes_max: FETCH_BYTES_MAX })].into(),
            [(pair.name.clone(), id)].into(),
        );
        let read = cluster.persist(|cluster| {
            let fetched = cluster
                .ask_leaders(one, requests::fetch(&place, &ids, Isolation::Committed, FETCH_BYTES_MAX))?
                .remove(partition);
            let fetched = fetched.expect("all partitions have an answer");
            let Some(data) = &fetched.data else {
                let start = Some(range(cluster, Isolation::Uncommitted)?.start).filter(|start| *start > offset);
                return start.map(|start| comparison.on_deleted(start)).ok_or_else(|| stuck(partition, offset));
            };
            let (batches, aborts, last_stable_offset) = (fetched.batches(), aborts_of(data), data.last_stable_offset);
            let has_moved = comparison.on_fetched(side, Fetched { batches, aborts, last_stable_offset });
            match has_moved.map_err(|why| format!("cannot read {partition} at {why}"))? {
                true => {}
                false if is_compacted && fetched.had_room && offset < last_stable_offset => {
                    comparison.on_exhausted(side)
                }
                false => return Err(stuck(partition, offset)),
            }
            Ok(())
        });
        read.map_err(|failure| if side == Side::Source { in_kafka(failure) } else { failure })?;
    }
    Ok((comparison.finish(), not_compared, finding))
}

fn stuck(partition: &Partition, offset: i64) -> Failure {
    Failure::Transient(format!("{partition} has no records at offset {offset}"))
}
