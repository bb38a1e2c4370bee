//! `chronik take-over promote`: opens the copies to producers.
//!
//! *Invariants*: without `--force`, no topic is promoted unless all selected ones can be. Kafka's offsets are read last
//! before the promotion, and again after it, because nothing can keep a producer from writing there.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use extensions::import::SOURCE;
use kafka_protocol::messages::WriteTxnMarkersRequest;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use model::ProducerId;
use operator::client::{check, text};
use operator::table::count;
use operator::{Consent, Failure, Outcome, Verdict, note};
use serde_json::json;
use takeover::promotion::Blocker;
use takeover::topic::{self, Standing};

use super::readiness::{self, Blockers, Look};
use super::topics::{self, Pair};
use super::{Both, Clusters, status};
use crate::Result;
use crate::cluster::{Cluster, Each, Partition};
use crate::configs::alter_topics;
use crate::terminal::done;
use crate::transaction::active_producers;

const POLL: Duration = Duration::from_millis(100);
/// How often the topics and their configs are read again during the wait.
const PAIRS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// How long Kafka must have got no record. The command waits for that, and for the copy, up to --timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=3600))]
    quiet: u64,
    /// How long to watch Kafka afterwards for late records
    #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = clap::value_parser!(u64).range(..=86_400))]
    watch: u64,
    /// Promotes the copies as they are, and aborts their open transactions; for a Kafka that is gone
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    both: Both,
}

pub(super) fn run(args: &Args) -> Outcome {
    if args.force {
        return force(args);
    }
    let (both, clusters) = (&args.both, &mut args.both.connect()?);
    let mut pairs = topics::some_pairs(both, clusters)?;
    let names = Vec::from_iter(pairs.iter().filter(|pair| !pair.is_promoted()).map(|pair| pair.name.clone()));
    if !names.is_empty() {
        args.consent.ask(
            &clusters.here.any,
            &names.join("\n"),
            &format!("end the copy of {}", count(names.len(), "topic")),
        )?;
        let look;
        (pairs, look) = until_ready(args, clusters)?;
        let mut changes = Vec::new();
        for pair in &mut pairs {
            let Some(source) = pair.importing().and_then(|(_, here)| topic::source_of(&here.configs)) else { continue };
            let offsets = look.offsets_of(pair);
            changes.push((pair.name.clone(), topic::promotion(source, offsets)));
            pair.standing = Standing::Promoted { offsets };
        }
        alter_topics(&mut clusters.here, &changes)?;
        note(format_args!("producers can write here now; watching Kafka for {} s", args.watch));
    }
    let late = watch(args, clusters, &pairs)?;
    status::remarks(clusters, &pairs).iter().for_each(note);
    readiness::lines(&late).iter().for_each(note);
    let sentence = match names.len() {
        0 => "all topics are promoted already".to_owned(),
        promoted => format!("promoted {}", count(promoted, "topic")),
    };
    done(&both.common, json!({"promoted": names, "late": late}), sentence)?;
    Ok(Verdict::fine_if(late.is_empty()))
}

/// Returns the topics and offsets as they were a moment ago, when nothing blocked.
fn until_ready(args: &Args, clusters: &mut Clusters) -> Result<(Vec<Pair>, Look)> {
    let (both, quiet) = (&args.both, Duration::from_secs(args.quiet));
    let (started, patience) = (Instant::now(), clusters.here.any.timeout() + quiet);
    let (mut pairs, mut paired_at) = (topics::pairs(both, clusters)?, started);
    // Each partition's end in Kafka, and since when it has been there.
    let mut ends = Each::<(Option<i64>, Instant)>::new();
    // The offsets at which the last batches were compared.
    let (mut probed, mut has_explained) = (None, false);
    loop {
        let (asked_at, look) = (Instant::now(), readiness::look(clusters, &pairs));
        let mut blockers = readiness::blockers(both, &pairs, &look);
        let now = Each::from_iter(look.facts.iter().map(|(it, facts)| (it.clone(), facts.source.map(|it| it.log_end))));
        if blockers.is_empty() && probed.as_ref() != Some(&now) {
            readiness::probe(clusters, &pairs, &look, &mut blockers);
            probed = blockers.is_empty().then(|| now.clone());
        }
        let looked_at = Instant::now();
        for partition in pairs.iter().filter(|pair| pair.importing().is_some()).flat_map(Pair::partitions) {
            let (end, since) = ends.entry(partition.clone()).or_insert((now[&partition], looked_at));
            if *end != now[&partition] {
                (*end, *since, probed) = (now[&partition], looked_at, None);
            }
            if asked_at.saturating_duration_since(*since) < quiet {
                blockers.entry(partition.topic).or_insert_with(|| vec![Blocker::Growing.to_string()]);
            }
        }
        if blockers.is_empty() {
            return Ok((pairs, look));
        }
        let is_hopeless = pairs.iter().any(|pair| pair.standing.obstacle().is_some());
        if is_hopeless || started.elapsed() > patience {
            let lines = look.failures.iter().map(Failure::to_string).chain(readiness::lines(&blockers));
            return Err(Vec::from_iter(lines.chain(["nothing was promoted".to_owned()])).join("\n").into());
        }
        if started.elapsed() > quiet + PAIRS_INTERVAL && !std::mem::replace(&mut has_explained, true) {
            note(format_args!("waiting for up to {} s: {}", patience.as_secs(), readiness::lines(&blockers)[0]));
        }
        thread::sleep(POLL);
        if paired_at.elapsed() > PAIRS_INTERVAL {
            (pairs, paired_at) = (topics::pairs(both, clusters)?, Instant::now());
        }
    }
}

fn watch(args: &Args, clusters: &mut Clusters, pairs: &[Pair]) -> Result<Blockers> {
    let until = Instant::now() + Duration::from_secs(args.watch);
    loop {
        let (is_last, look) = (Instant::now() >= until, readiness::look(clusters, pairs));
        let late = pairs.iter().filter_map(|pair| Some((pair.name.clone(), vec![look.late_records(pair)?])));
        let late = Blockers::from_iter(late);
        if is_last || !late.is_empty() {
            look.failures.iter().for_each(|failure| note(format_args!("late records may go unnoticed: {failure}")));
            return Ok(late);
        }
        thread::sleep(until.saturating_duration_since(Instant::now()).min(PAIRS_INTERVAL));
    }
}

/// The aborts follow the promotion: until then a copier could still import the outcome, or open another transaction.
fn force(args: &Args) -> Outcome {
    let (both, mut here) = (&args.both, Cluster::connect(&args.both.common)?);
    let mut copies = topics::ours(both, &mut here)?;
    copies.retain(|_, it| topic::source_of(&it.configs).is_some());
    let mut preview = match both.connect_to_kafka(&here) {
        Ok(kafka) => {
            let clusters = &mut Clusters { kafka, here: here.twin() };
            let mut pairs = topics::pairs(both, clusters)?;
            pairs.retain(|pair| pair.here.is_some() && pair.standing != Standing::NameTaken);
            copies.retain(|name, _| pairs.iter().any(|pair| pair.name == *name));
            readiness::lines(&readiness::blockers(both, &pairs, &readiness::look(clusters, &pairs)))
        }
        Err(Failure::Transient(why)) => vec![format!("{why}; the records that are not copied yet are given up")],
        Err(failure) => return Err(failure),
    };
    if copies.is_empty() {
        return Err("no copy matches --topics and --exclude-topics".to_owned().into());
    }
    let partitions = Vec::from_iter(copies.iter().flat_map(|(name, it)| it.partitions_as(name)));
    let importing = BTreeMap::from_iter(copies.iter().filter_map(|(name, it)| Some((name, it.configs.get(SOURCE)?))));
    preview.extend(importing.keys().map(|name| format!("topic {name} is promoted as it is")));
    preview.extend(open_transactions(&mut here, &partitions)?.iter().map(|open| format!("{open} is aborted")));
    args.consent.ask(&here.any, &preview.join("\n"), "end the copy for good, and discard the open transactions")?;
    let changes = importing.iter().map(|(name, source)| ((*name).clone(), topic::promotion(source, None)));
    alter_topics(&mut here, &Vec::from_iter(changes))?;
    let mut aborted = Vec::new();
    // A leader may take imports until it has learnt of the promotion, and refuses aborts as long.
    here.await_spread(|broker| {
        let still = topics::ours(both, &mut Cluster::connect_over(broker.to(broker.address()))?)?;
        Ok(importing.keys().all(|name| still.get(*name).is_none_or(|it| !it.configs.contains_key(SOURCE))))
    });
    for open in open_transactions(&mut here, &partitions)? {
        open.abort(&mut here).map_err(|failure| failure.reworded(|text| format!("{text}; run this command again")))?;
        note(format_args!("aborted {open}"));
        aborted.push(open);
    }
    let sentence =
        format!("promoted {}, and aborted {}", count(importing.len(), "topic"), count(aborted.len(), "transaction"));
    done(&both.common, json!({"promoted": Vec::from_iter(importing.keys()), "aborted": aborted}), sentence)
}

/// A transaction of Kafka's that has no outcome in a copy.
#[derive(serde::Serialize)]
struct Open {
    #[serde(flatten)]
    partition: Partition,
    producer_id: i64,
    producer_epoch: i16,
    first_offset: i64,
}

fn open_transactions(here: &mut Cluster, partitions: &[Partition]) -> Result<Vec<Open>> {
    let all = active_producers(here, partitions)?.into_iter().flat_map(|(partition, producers)| {
        let open = producers.into_iter().filter(|it| *it.producer_id >= ProducerId::IMPORTED);
        open.filter(|it| it.current_txn_start_offset >= 0).map(move |it| Open {
            partition: partition.clone(),
            producer_id: *it.producer_id,
            producer_epoch: it.producer_epoch as i16,
            first_offset: it.current_txn_start_offset,
        })
    });
    Ok(all.collect())
}

impl Open {
    fn abort(&self, here: &mut Cluster) -> Result<()> {
        let topic = WritableTxnMarkerTopic::default()
            .with_name(text(&self.partition.topic).into())
            .with_partition_indexes(vec![self.partition.index]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.producer_epoch)
            .with_coordinator_epoch(i32::MAX)
            .with_topics(vec![topic]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let aborted = here.ask_leaders(std::slice::from_ref(&self.partition), |leader, _| {
            let results =
                leader.call(&request)?.markers.into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions);
            let what = format!("cannot abort {self}");
            Ok(results.map(|it| (self.partition.clone(), check(&what, it.error_code, None))).collect())
        });
        aborted.map(drop)
    }
}

impl std::fmt::Display for Open {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (id, Open { partition, first_offset, .. }) = (self.producer_id - ProducerId::IMPORTED, self);
        write!(f, "the transaction of Kafka's producer {id} in {partition}, from offset {first_offset} on")
    }
}
