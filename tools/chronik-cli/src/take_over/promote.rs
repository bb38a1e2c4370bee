//! `chronik take-over promote`: opens the copies to producers.
//!
//! *Invariants*: without `--force`, no topic is promoted unless all selected ones can be. Kafka's offsets are read last
//! before the promotion, and again after it, because nothing can keep a producer from writing there.

mod force;

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use operator::table::count;
use operator::{Consent, Failure, Outcome, Verdict, note};
use serde_json::json;
use takeover::promotion::Blocker;
use takeover::topic::{self, Standing};

use super::access::Access;
use super::readiness::{self, Blockers, Look};
use super::topics::{self, Pair};
use super::{Both, Clusters, status};
use crate::Result;
use crate::cluster::{Each, Partition};
use crate::configs::alter_topics;
use crate::terminal::done;

const POLL: Duration = Duration::from_millis(100);
/// A partition's last batches are compared once its end has stood still for so long.
const PROBE_AFTER: Duration = Duration::from_millis(300);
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
    /// Promotes the copies as they are, and aborts their open transactions; for a Kafka that is gone, or a copy that has stopped
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    both: Both,
}

pub(super) fn run(args: &Args) -> Outcome {
    if args.force {
        return force::run(&args.both, &args.consent);
    }
    let (both, clusters) = (&args.both, &mut args.both.connect()?);
    let mut pairs = topics::some_pairs(both, clusters)?;
    let names = Vec::from_iter(pairs.iter().filter(|pair| !pair.is_promoted()).map(|pair| pair.name.clone()));
    if !names.is_empty() {
        args.consent.ask(
            &clusters.here.any,
            &names.join("\n"),
            &format!("open {} to producers, and end their copy for good", count(names.len(), "topic")),
        )?;
        let look;
        (pairs, look) = until_ready(args, clusters)?;
        let mut changes = Vec::new();
        for pair in &mut pairs {
            let Some(source) = pair.importing().and_then(|(_, here)| topic::source_of(&here.configs)) else { continue };
            let offsets = look.offsets_of(pair).expect("unknown offsets block");
            changes.push((pair.name.clone(), topic::promotion(source, offsets)));
            pair.standing = Standing::Promoted { offsets };
        }
        alter_topics(&mut clusters.here, &changes)?;
        note(format_args!("producers can write here now; watching Kafka for {} s", args.watch));
    }
    let late = watch(args, clusters, &pairs)?;
    let access = Access::compare(both, clusters).unwrap_or_default();
    status::remarks(clusters, &pairs, access).iter().for_each(note);
    readiness::lines(&late).iter().for_each(note);
    let sentence = match names.len() {
        0 => "all topics are promoted already".to_owned(),
        promoted => format!("promoted {}", count(promoted, "topic")),
    };
    done(&both.common, json!({"promoted": names, "late": late}), sentence)?;
    Ok(Verdict::fine_if(late.is_empty()))
}

/// Where a partition ends in Kafka.
struct End {
    offset: Option<i64>,
    since: Instant,
    /// The copy's last batch has been compared with Kafka's.
    is_probed: bool,
}

/// Returns the topics and offsets as they were a moment ago, when nothing blocked.
fn until_ready(args: &Args, clusters: &mut Clusters) -> Result<(Vec<Pair>, Look)> {
    let (both, quiet) = (&args.both, Duration::from_secs(args.quiet));
    let (started, patience) = (Instant::now(), clusters.here.any.timeout() + quiet);
    let survey =
        |clusters: &mut Clusters| Ok::<_, Failure>((topics::pairs(both, clusters)?, Access::compare(both, clusters)?));
    let ((mut pairs, mut access), mut surveyed_at) = (survey(clusters)?, started);
    let (mut ends, mut has_explained) = (Each::<End>::new(), false);
    loop {
        let (asked_at, look) = (Instant::now(), readiness::look(clusters, &pairs));
        let mut blockers = readiness::blockers(both, &pairs, &access, &look);
        let is_hopeless = pairs.iter().any(|pair| pair.standing.obstacle().is_some());
        let (is_last, mut unprobed) = (is_hopeless || started.elapsed() > patience, BTreeSet::<Partition>::new());
        for partition in pairs.iter().filter(|pair| pair.importing().is_some()).flat_map(Pair::partitions) {
            let facts = &look.facts[&partition];
            let now = End { offset: facts.source.map(|it| it.log_end), since: Instant::now(), is_probed: false };
            let end = ends.remove(&partition).filter(|end| end.offset == now.offset).unwrap_or(now);
            let still = asked_at.saturating_duration_since(end.since);
            if still < quiet && !is_hopeless {
                blockers.entry(partition.topic.clone()).or_insert_with(|| vec![Blocker::Growing.to_string()]);
            }
            // In the end, the reason why a copy does not go on is the one to tell.
            let is_due =
                if is_last { facts.lag().is_some() } else { still >= PROBE_AFTER && facts.blocker().is_none() };
            unprobed.extend((is_due && !end.is_probed).then(|| partition.clone()));
            ends.insert(partition, end);
        }
        let is_fresh = unprobed.is_empty();
        for partition in readiness::probe(clusters, &pairs, unprobed, &mut blockers) {
            ends.entry(partition).and_modify(|end| end.is_probed = true);
        }
        let lines = readiness::lines(&blockers);
        match lines.first() {
            None if is_fresh => return Ok((pairs, look)),
            // A comparison may take long, so the offsets are read once more.
            None => {}
            Some(_) if is_last => {
                let is_behind = look.facts.values().any(|facts| facts.lag() > Some(0));
                let hint = if is_behind { "; is `chronik take-over copy` running?" } else { "" };
                let lines = look.failures.iter().map(Failure::to_string).chain(lines);
                return Err(Vec::from_iter(lines.chain([format!("nothing was promoted{hint}")])).join("\n").into());
            }
            Some(first) => {
                if started.elapsed() > quiet + PAIRS_INTERVAL && !std::mem::replace(&mut has_explained, true) {
                    note(format_args!("waiting for up to {} s: {first}", patience.as_secs()));
                }
                thread::sleep(POLL);
            }
        }
        if surveyed_at.elapsed() > PAIRS_INTERVAL {
            ((pairs, access), surveyed_at) = (survey(clusters)?, Instant::now());
        }
    }
}

fn watch(args: &Args, clusters: &mut Clusters, pairs: &[Pair]) -> Result<Blockers> {
    let until = Instant::now() + Duration::from_secs(args.watch);
    loop {
        let (is_last, look) = (Instant::now() >= until, readiness::look(clusters, pairs));
        let late = look.late(pairs);
        if is_last || !late.is_empty() {
            look.failures.iter().for_each(|failure| note(format_args!("late records may go unnoticed: {failure}")));
            return Ok(late);
        }
        thread::sleep(until.saturating_duration_since(Instant::now()).min(PAIRS_INTERVAL));
    }
}
