//! `chronik take-over promote`: opens the copies to producers.
//!
//! *Invariants*: without `--force`, no topic is promoted unless all selected ones can be. Kafka's offsets are read last
//! before the promotion, and again after it, because nothing can keep a producer from writing there.

mod force;
mod wait;

use std::thread;
use std::time::{Duration, Instant};

use operator::{Consent, Outcome, Verdict, note};
use serde_json::json;
use takeover::topic::{self, TopicState};
use units::{count, duration_within};

use super::access::Access;
use super::readiness::{self, Blockers};
use super::topics::{self, Pair};
use super::{Both, Clusters, status};
use crate::configs::alter_topics;
use crate::terminal::done;

const WATCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// How long Kafka must have got no record. The command waits for that, and for the copy, up to --timeout
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration_within(1..=3600))]
    quiet: Duration,
    /// How long to watch Kafka afterwards for late records
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration_within(0..=86_400))]
    watch: Duration,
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
        Access::compare(both, clusters, &pairs)?.differences().iter().for_each(note);
        args.consent.ask(
            &clusters.here.any,
            &names.join("\n"),
            &format!("open {} to producers, and end their copy for good", count(names.len(), "topic")),
        )?;
        let look;
        (pairs, look) = wait::until_ready(both, clusters, &names, args.quiet)?;
        let mut changes = Vec::new();
        for pair in &mut pairs {
            let Some(source) = pair.importing().and_then(|(_, here)| topic::source_of(&here.configs)) else { continue };
            let offsets = look.offsets_of(pair).expect("unknown offsets block");
            changes.push((pair.name.clone(), topic::promotion(source, offsets)));
            pair.state = TopicState::Promoted { offsets };
        }
        alter_topics(&mut clusters.here, &changes)?;
        note(format_args!("producers can write here now; watching Kafka for {} s", args.watch.as_secs()));
    }
    let late = watch(args, clusters, &mut pairs);
    status::remarks(both, clusters, &pairs).iter().for_each(note);
    readiness::lines(&late).iter().for_each(note);
    let sentence = match names.len() {
        0 => "all topics are promoted already".to_owned(),
        promoted => format!("promoted {}", count(promoted, "topic")),
    };
    done(&both.common, json!({"promoted": names, "late": late}), sentence)?;
    Ok(Verdict::fine_if(late.is_empty()))
}

fn watch(args: &Args, clusters: &mut Clusters, pairs: &mut [Pair]) -> Blockers {
    let until = Instant::now() + args.watch;
    loop {
        let is_last = Instant::now() >= until;
        let renewed = topics::pairs(&args.both, clusters).map(|now| renew(pairs, now));
        let mut look = readiness::look(clusters, pairs);
        look.failures.extend(renewed.err());
        let late = look.late(pairs);
        if is_last || !late.is_empty() {
            look.failures.iter().for_each(|failure| note(format_args!("late records may go unnoticed: {failure}")));
            return late;
        }
        thread::sleep(until.saturating_duration_since(Instant::now()).min(WATCH_INTERVAL));
    }
}

/// Kafka may add partitions or recreate a topic meanwhile. The broker that was asked may not know of the promotion yet.
fn renew(pairs: &mut [Pair], now: Vec<Pair>) {
    for pair in now.into_iter().filter(Pair::is_promoted) {
        if let Ok(at) = pairs.binary_search_by(|it| it.name.cmp(&pair.name)) {
            pairs[at] = pair;
        }
    }
}
