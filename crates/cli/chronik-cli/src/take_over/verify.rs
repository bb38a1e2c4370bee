//! `chronik take-over verify`: reads the offsets that both clusters have, and compares them.
//!
//! *Invariants*: what was not read is never called equal. A partition that cannot be read holds up no other.

mod partition;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::thread;

use kafka_client::cluster::Partition;
use operator::table::printable;
use operator::{Failure, Outcome, Verdict};
use serde::Serialize;
use serde_json::json;
use takeover::topic::TopicState;
use units::count;

use self::partition::{Finding, compare};
use super::plan::some_of;
use super::{Both, Clusters, in_kafka, readiness, topics};
use crate::terminal::{Progress, show, table};

const WORKERS: usize = 4;

#[derive(Default, Serialize)]
struct Row {
    name: String,
    /// Records and markers.
    equal: u64,
    differences: u64,
    /// Kafka's offsets that the copy has yet to get or has deleted, that follow an open transaction, or that cannot be read.
    not_compared: u64,
    findings: Vec<String>,
    first_differences: Vec<FirstDifference>,
    /// False if Kafka does not list the topic, or if it has no copy.
    is_compared: bool,
}

#[derive(Serialize)]
struct FirstDifference {
    partition: i32,
    offset: i64,
}

pub(super) fn run(both: &Both) -> Outcome {
    let clusters = &mut both.connect()?;
    let pairs = topics::some_pairs(both, clusters)?;
    let look = readiness::look(clusters, &pairs);
    let (mut rows, mut partitions) = (BTreeMap::new(), Vec::new());
    for pair in &pairs {
        let mut findings = Vec::from_iter(pair.state.obstacle().or(look.late_records(pair)).or(look.doubt(pair)));
        findings.extend((pair.state == TopicState::New).then(|| "it has no copy".to_owned()));
        let is_compared = pair.kafka.is_some()
            && matches!(pair.state, TopicState::Importing | TopicState::Stopped(_) | TopicState::Promoted { .. });
        partitions.extend(pair.partitions().into_iter().filter(|_| is_compared).map(|it| (pair, it)));
        rows.insert(&pair.name, Row { name: pair.name.clone(), findings, is_compared, ..Row::default() });
    }
    let total = partitions.len();
    let shared = Mutex::new((partitions.into_iter().enumerate(), rows, BTreeMap::new(), Progress::new()));
    let lock = || shared.lock().expect("no worker panics");
    let work = |mut clusters: Clusters| loop {
        let Some((number, (pair, partition))) = lock().0.next() else { return Ok::<_, Failure>(()) };
        let (report, finding) = compare(&mut clusters, pair, &partition);
        if finding.is_some() {
            // Without a cluster, each further partition would wait for the whole timeout.
            clusters.kafka.persist(|kafka| kafka.metadata(Some(&[]))).map_err(in_kafka)?;
            clusters.here.persist(|here| here.metadata(Some(&[])))?;
        }
        let (_, rows, findings, progress) = &mut *lock();
        progress.show(format_args!("compared {} of {total} partitions", number + 1));
        let row = rows.get_mut(&pair.name).expect("each pair has a row");
        (row.equal, row.differences) = (row.equal + report.equal, row.differences + report.differences);
        row.not_compared += report.unchecked;
        findings.extend(finding.map(|finding| (partition, finding)));
    };
    thread::scope(|scope| {
        let workers = Vec::from_iter((0..WORKERS).map(|_| clusters.twin()).map(|twin| scope.spawn(|| work(twin))));
        workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
    })?;
    let (_, mut rows, findings, _) = shared.into_inner().expect("no worker panics");
    for (Partition { topic, index }, Finding { offset, text }) in findings {
        let row = rows.get_mut(&topic).expect("each pair has a row");
        row.findings.push(format!("partition {index}: {text}"));
        row.first_differences.extend(offset.map(|offset| FirstDifference { partition: index, offset }));
    }
    let topics = Vec::from_iter(rows.into_values());
    let cells =
        |it: &Row| [it.name.clone(), it.equal.to_string(), it.differences.to_string(), it.not_compared.to_string()];
    let findings = topics.iter().filter(|it| !it.findings.is_empty()).map(|it| (it.name.clone(), it.findings.clone()));
    let lines = readiness::lines(&findings.collect());
    let unlisted = Vec::from_iter(topics.iter().filter(|it| !it.is_compared).map(|it| &it.name));
    let verdict = match topics.iter().map(|it| it.not_compared).sum() {
        _ if !lines.is_empty() => Vec::from_iter(lines.iter().map(|line| printable(line))).join("\n"),
        _ if total == 0 => "Nothing was compared: Kafka lists none of the copied topics.".to_owned(),
        _ if !unlisted.is_empty() => format!(
            "The offsets that both clusters have are equal. Kafka no longer lists the copied {}.",
            some_of(&unlisted, "topic")
        ),
        0 => "Every offset is equal.".to_owned(),
        rest => format!(
            "The offsets that both clusters have are equal. {} of Kafka could not be compared.",
            count(rest, "offset")
        ),
    };
    let text = table(["TOPIC", "EQUAL", "DIFFERENT", "NOT COMPARED"], topics.iter().map(cells));
    show(&both.common, json!({"topics": topics}), format!("{text}\n{verdict}"))?;
    Ok(Verdict::fine_if(lines.is_empty() && total > 0))
}
