//! `chronik take-over copy`: shows the plan, and then keeps the copies up to date while the workers move the records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use extensions::import::{CAUGHT_UP, STOPPED};
use operator::{Consent, Failure, Outcome, Verdict, note};
use takeover::topic::{CaughtUp, TopicState};
use units::{count, parse_rate, size};
use uuid::Uuid;

use super::access::Access;
use super::plan::Plan;
use super::topics::{self, Pair, Template};
use super::workers::{self, Workers};
use super::{Both, Clusters, readiness};
use crate::Result;
use crate::configs::{Change, alter_topics};
use crate::stop::Stop;
use crate::terminal::{self, show};

const TICK: Duration = Duration::from_millis(50);
/// How often topics, partitions and configs are looked up. In a large cluster, that takes at most a tenth of the time.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// How often progress goes to a log.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Failures that pass within this time are those of any change of leader, and get no message.
const PATIENCE: Duration = Duration::from_secs(3);
/// How long a message is not repeated.
const SILENCE: Duration = Duration::from_secs(60);
/// So much of a copy's time may be lost in a restart, and at most a tenth of `delete.retention.ms`.
const NOTE_INTERVAL_MS: i64 = 600_000;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Shows the plan, and changes nothing
    #[arg(long)]
    dry_run: bool,
    /// Ends when all records that Kafka has are copied
    #[arg(long)]
    until_end: bool,
    /// The number of replicas of each copy [default: Chronik's]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Gives new copies this config instead of Kafka's, such as remote.storage.enable=true; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = crate::configs::assignment)]
    set: Vec<(String, String)>,

    /// The most bytes that are copied in a second, such as 100MB
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    rate: Option<u64>,
    /// How many fetches and imports run at the same time; each takes about 16 MiB, or four times a batch above 4 MiB
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=256))]
    workers: u16,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    both: Both,
}

fn rate(text: &str) -> Result<u64, String> {
    Some(parse_rate(text)?).filter(|rate| *rate >= 1024).ok_or_else(|| "give at least 1KiB".to_owned())
}

pub(super) fn run(args: &Args) -> Outcome {
    let (both, clusters) = (&args.both, &mut args.both.connect()?);
    let template = Template::new(clusters, args.replicas, args.set.iter().cloned().collect())?;
    let pairs = topics::some_pairs(both, clusters)?;
    let plan = Plan::new(both, clusters, &template, &pairs, args.dry_run)?;
    show(&both.common, serde_json::json!(plan), &plan)?;
    if args.dry_run {
        return Ok(Verdict::fine_if(plan.is_whole()));
    }
    if let Some(deed) = plan.deed() {
        args.consent.ask(&clusters.here.any, "", &deed)?;
    }

    let (stop, workers) = (Stop::on_signals(), &Workers::new(args.rate));
    thread::scope(|scope| {
        let _heartbeats = super::heartbeat::start(scope, clusters.here.twin(), workers);
        for twin in (0..args.workers).map(|_| clusters.twin()) {
            scope.spawn(move || workers.work(twin));
        }
        let (pairs, promoted, spared, said, failing) = Default::default();
        let mut copier = Copier { args, clusters, template, workers, pairs, promoted, spared, said, failing };
        let outcome = copier.run(&stop);
        workers.end();
        outcome
    })
}

struct Copier<'a> {
    args: &'a Args,
    clusters: &'a mut Clusters,
    template: Template,
    workers: &'a Workers,
    /// As of the last look.
    pairs: Vec<Pair>,
    /// Kafka's ids of the topics that were seen promoted. One that is deleted afterwards must not come back.
    promoted: BTreeSet<(String, Uuid)>,
    /// The same for ACLs, by name, and also of topics that are not selected.
    spared: BTreeSet<String>,
    said: BTreeMap<String, Instant>,
    /// From the first to the last of the passing failures that have come without a long pause.
    failing: Option<Range<Instant>>,
}

impl Copier<'_> {
    fn run(&mut self, stop: &Stop) -> Outcome {
        let (started, mut terminal) = (Instant::now(), terminal::Progress::new());
        let (mut look_at, mut reported, mut is_current) = (started, (started, 0), false);
        // A look that has waited for a broker says nothing about the cost of the next.
        let mut last_look = Duration::ZERO;
        // With --until-end, a refusal of some partitions fails the command only when the others are copied.
        let mut refusal = None;
        let mut unlisted_since = None::<Instant>;
        while !stop.is_asked() {
            if Instant::now() >= look_at {
                let began = Instant::now();
                let looked = stop.at_once_during(|| self.look());
                is_current = matches!(looked, Ok(true));
                let took = if looked.is_ok() { began.elapsed() } else { Duration::ZERO };
                let cost = std::mem::replace(&mut last_look, took).min(took);
                look_at = Instant::now() + if let Ok(false) = looked { TICK } else { LOOK_INTERVAL.max(9 * cost) };
                looked.map(drop).or_else(|failure| self.on_failure(failure))?;
            }
            let (notices, failures, summary) = {
                let state = &mut *self.workers.state();
                (std::mem::take(&mut state.notices), std::mem::take(&mut state.failures), Summary::of(state))
            };
            notices.into_iter().for_each(|notice| self.say(notice));
            for failure in failures {
                refusal = self.on_failure(failure).err().or(refusal);
            }
            let line = summary.line(reported);
            terminal.show(&line);
            if reported.0.elapsed() > REPORT_INTERVAL {
                reported = (Instant::now(), summary.bytes);
                if !terminal.is_watched() {
                    note(line);
                }
            }
            let is_over =
                !self.pairs.iter().any(|pair| pair.state.is_awaited()) || (self.args.until_end && summary.is_at_end);
            // A broker that has just started lists no topics, so the copy does not end at once on such a list.
            let is_listed = self.pairs.iter().any(|pair| pair.kafka.is_some())
                && self.pairs.iter().all(|pair| pair.state != TopicState::Unlisted);
            unlisted_since = (!is_listed).then(|| unlisted_since.unwrap_or_else(Instant::now));
            let is_in_doubt = unlisted_since.is_some_and(|since| since.elapsed() < self.clusters.kafka.any.timeout());
            if is_current && is_over && !is_in_doubt {
                drop(terminal);
                return match refusal.filter(|_| summary.has_refusals) {
                    Some(refusal) => self.write_notes().and(Err(refusal)),
                    None => self.conclude(&summary, started),
                };
            }
            thread::sleep(TICK);
        }
        stop.at_once_during(|| self.write_notes())?;
        note("the copy is interrupted; run this command again to go on");
        Ok(Verdict::Fine)
    }

    fn conclude(&mut self, summary: &Summary, started: Instant) -> Outcome {
        self.write_notes()?;
        let is_fine = |pair: &&Pair| pair.is_promoted() || pair.state == TopicState::Importing;
        note(summary.line((started, 0)));
        let look = readiness::look(self.clusters, &self.pairs);
        for pair in &self.pairs {
            look.doubt(pair).inspect(|doubt| note(format_args!("topic {}: {doubt}", pair.name)));
        }
        let late = readiness::lines(&look.late(&self.pairs));
        if !late.is_empty() {
            late.iter().for_each(note);
            return Ok(Verdict::Trouble);
        }
        match self.pairs.len() - self.pairs.iter().filter(is_fine).count() + summary.stopped_topics {
            0 if self.pairs.is_empty() && self.promoted.is_empty() => {
                return Err("Kafka no longer lists any of the topics".to_owned().into());
            }
            0 if self.pairs.iter().all(Pair::is_promoted) => note("all topics are promoted"),
            0 => note("all records are copied"),
            topics => {
                note(format_args!("{} cannot be copied; see `chronik take-over status`", count(topics, "topic")));
                return Ok(Verdict::Trouble);
            }
        }
        Ok(Verdict::Fine)
    }

    /// Brings topics, partitions and configs up to date. Returns false if the next look will find new partitions.
    fn look(&mut self) -> Result<bool> {
        // A stop must be stored before Kafka's compaction can remove its evidence, also while Kafka does not answer.
        let noted = self.write_notes();
        let both = &self.args.both;
        self.pairs = topics::pairs(both, self.clusters)?;
        let key = |pair: &Pair| Some((pair.name.clone(), pair.kafka.as_ref()?.id));
        self.promoted.extend(self.pairs.iter().filter(|pair| pair.is_promoted()).filter_map(key));
        self.pairs
            .retain(|pair| pair.state != TopicState::New || key(pair).is_none_or(|it| !self.promoted.contains(&it)));
        // The ACLs are read after the topics, and added before them: no record may be here without its protection.
        let access = self.follow_access();
        let hold = access.as_ref().map_or(Some("its ACLs cannot be copied".to_owned()), |it| it.exposure.clone());
        for pair in self.pairs.iter_mut().filter(|pair| pair.state == TopicState::Importing) {
            pair.state = hold.clone().map_or(TopicState::Importing, TopicState::Held);
        }
        for pair in self.pairs.iter_mut().filter(|pair| matches!(pair.state, TopicState::New | TopicState::Importing)) {
            if let Some(why) = access.as_ref().ok().and_then(|access| access.obstacle(&pair.name)) {
                pair.state = TopicState::Held(why);
            }
        }
        self.workers.assign(&self.pairs);
        let (created, followed) = (access.and_then(|access| self.create_topics(&access)), self.follow_topics());
        noted?;
        Ok(created? & followed?)
    }

    fn follow_access(&mut self) -> Result<Access> {
        let mut access = Access::compare_again(&self.args.both, self.clusters, &self.pairs, &mut self.spared)?;
        if access.is_enforced && access.missing().is_none() && self.spared.is_empty() {
            // A promoted topic may be deleted before the next rule comes. No rule waits for this answer, so a topic that
            // this user may not describe must not stop the copy.
            self.spared.extend(topics::stages(self.clusters, &self.pairs).into_iter().flat_map(|it| it.promoted));
        }
        access.add(&mut self.clusters.here)?.into_iter().for_each(|refusal| self.say(refusal));
        access.missing().inspect(|missing| note(format_args!("added {missing} from Kafka")));
        Ok(access)
    }

    /// Returns false if it has created a topic.
    fn create_topics(&mut self, access: &Access) -> Result<bool> {
        let refused = self.template.create(&self.args.both, &mut self.clusters.here, &self.pairs, access, false)?;
        refused.iter().for_each(|(name, why)| self.say(format_args!("topic {name}: {why}")));
        if self.args.until_end && !refused.is_empty() && refused.len() == self.pairs.len() {
            return Err(format!("{} cannot be created", count(refused.len(), "topic")).into());
        }
        Ok(self.pairs.iter().all(|pair| pair.state != TopicState::New || refused.contains_key(&pair.name)))
    }

    /// Gives the copies Kafka's partitions and configs. Returns false if it has added a partition.
    fn follow_topics(&mut self) -> Result<bool> {
        let (both, here) = (&self.args.both, &mut self.clusters.here);
        let (mut lines, mut changes, mut is_current) = (Vec::new(), Vec::new(), true);
        for pair in &self.pairs {
            let name = &pair.name;
            lines.extend(pair.state.obstacle().map(|why| format!("topic {name} is not copied: {why}")));
            let Some((kafka, ours)) = pair.importing() else { continue };
            if ours.partitions < kafka.partitions {
                let grown = topics::grow(here, name, kafka.partitions);
                is_current &= grown.is_err();
                lines.extend(grown.err().map(|failure| failure.to_string()));
            }
            let set = self.template.configs_for(both, pair).set;
            lines.extend(set.iter().map(|(config, value)| format!("topic {name} gets Kafka's {config}={value}")));
            changes.push((name.clone(), set.into_iter().map(|(name, value)| (name, Some(value))).collect()));
        }
        let altered = alter_topics(here, &changes);
        lines.into_iter().for_each(|line| self.say(line));
        altered.map(|()| is_current)
    }

    /// Stores what a later copier must know, and tells why partitions have stopped.
    fn write_notes(&mut self) -> Result<()> {
        let (mut changes, mut lines) = (Vec::new(), Vec::new());
        let state = self.workers.state();
        for (pair, here) in self.pairs.iter().filter_map(|pair| Some((pair, pair.importing()?.1))) {
            let Some(topic) = state.topics.get(&here.id) else { continue };
            let mut notes = Vec::<Change>::new();
            for (index, stop) in
                topic.partitions.iter().enumerate().filter_map(|(at, it)| Some((at, it.stop.as_ref()?)))
            {
                lines.push(format!("{}-{index} is not copied: {stop}", pair.name));
                if stop.is_final() && notes.is_empty() {
                    notes.push((STOPPED.to_owned(), Some(format!("in partition {index}, {stop}"))));
                }
            }
            let shorter = topic.partitions.iter().enumerate().filter_map(|(at, it)| Some((at, it.shorter_source?)));
            lines.extend(shorter.map(|(index, end)| {
                format!(
                    "{}-{index} is not copied: Kafka ends at offset {end}, before the copy, so it has lost records",
                    pair.name
                )
            }));
            let noted = CaughtUp::of(&here.configs);
            let is_news = |now: &CaughtUp| {
                now.stale_from_ms() < noted.stale_from_ms()
                    || now.at_ms - noted.at_ms > NOTE_INTERVAL_MS.min(noted.retention_ms / 10)
            };
            let now = topic.partitions.iter().map(|it| it.caught_up).reduce(CaughtUp::min);
            let now = now.filter(|now| pair.delete_retention_ms().is_some() && is_news(now));
            notes.extend(now.map(|now| (CAUGHT_UP.to_owned(), Some(now.to_string()))));
            changes.push((pair.name.clone(), notes));
        }
        drop(state);
        lines.into_iter().for_each(|line| self.say(line));
        alter_topics(&mut self.clusters.here, &changes)
    }

    /// A copy that runs for days outlasts every failure: a missing ACL can be added meanwhile.
    fn on_failure(&mut self, failure: Failure) -> Result<()> {
        let now = Instant::now();
        let since = self.failing.take().filter(|it| now - it.end < 5 * PATIENCE).map_or(now, |it| it.start);
        self.failing = Some(since..now);
        match failure {
            Failure::Final(_) if self.args.until_end => return Err(failure),
            Failure::Transient(_) if now - since < PATIENCE => {}
            failure => self.say(format_args!("{failure}; trying again")),
        }
        Ok(())
    }

    fn say(&mut self, line: impl Display) {
        self.said.retain(|_, said_at| said_at.elapsed() < SILENCE);
        self.said.entry(line.to_string()).or_insert_with_key(|line| {
            note(line);
            Instant::now()
        });
    }
}

struct Summary {
    bytes: u64,
    partitions: usize,
    lag: i64,
    /// The partitions whose lag is not known.
    unknown: usize,
    stopped_topics: usize,
    has_refusals: bool,
    is_at_end: bool,
}

impl Summary {
    fn of(state: &workers::State) -> Summary {
        let all = || state.topics.values().flat_map(|topic| &topic.partitions);
        let is_stopped = |topic: &&workers::Topic| topic.partitions.iter().any(workers::Progress::is_stopped);
        Summary {
            bytes: state.imported_bytes,
            partitions: all().count(),
            lag: all().filter_map(|it| it.lag).fold(0, i64::saturating_add),
            unknown: all().filter(|it| it.lag.is_none()).count(),
            stopped_topics: state.topics.values().filter(is_stopped).count(),
            has_refusals: all().any(|it| it.is_refused),
            is_at_end: all().all(|it| it.is_complete || it.is_refused || it.is_stopped()),
        }
    }

    /// The rate is that since an earlier time and count of bytes.
    fn line(&self, (since, bytes_then): (Instant, u64)) -> String {
        let rate = (self.bytes - bytes_then) as f64 / since.elapsed().as_secs_f64().max(0.001);
        let copied = format!("copied {} at {}/s", size(self.bytes), size(rate as u64));
        match (self.partitions, self.unknown) {
            (0, _) => copied,
            (all, 0) => format!("{copied}; the lag is {} in {}", self.lag, count(all, "partition")),
            (all, unknown) => format!("{copied}; the lag is unknown in {unknown} of {}", count(all, "partition")),
        }
    }
}
