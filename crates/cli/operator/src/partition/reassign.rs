//! What `move` and `replicate` share: checks a plan, shows it, begins it, and waits for its end.
//!
//! *Invariants*: the brokers do the moving, so a command may be interrupted and run again. It succeeds only when it has
//! seen the replicas at their targets: a move also ends when an operator cancels it.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use kafka_client::Client;
use metadata::controller::Election;
use metadata::controller::balancer::{BalanceReport, MODE, Mode};
use serde::Serialize;
use units::{count, size};

use super::elect;
use super::file::Target;
use super::moves::Look;
use super::requests::{assign, place};
use super::throttle::{Limit, Throttle, Throttles, parse_limit};
use crate::progress::{Left, Patience};
use crate::survey::{self, Partition, Survey};
use crate::table::{ids, or_dash, table};
use crate::{Common, Consent, Failure, Outcome, Verdict, note};

#[derive(Debug, clap::Args)]
pub(super) struct Manner {
    /// Only shows the plan; with --json, as a file for `partition move --file`
    #[arg(long)]
    dry_run: bool,
    /// Limits all moves between brokers, such as to 50MB/s, until this command has seen its own end
    #[arg(long, value_name = "RATE", value_parser = parse_limit)]
    throttle: Option<Limit>,
    /// Begins the moves and returns
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    patience: Patience,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    pub(super) common: Common,
}

/// The controller pauses the balancer after every reassignment, so that it keeps the brokers that an operator has chosen.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Balancer {
    Pauses,
    /// The operator has chosen no brokers.
    GoesOn,
}

/// Its JSON is a reassignment file.
#[derive(Serialize)]
struct Plan<'a> {
    version: u32,
    state: &'static str,
    partitions: Vec<Step<'a>>,
}

#[derive(Serialize)]
struct Step<'a> {
    #[serde(flatten)]
    target: Target,
    #[serde(skip)]
    before: &'a Partition,
    #[serde(skip)]
    bytes: Option<u64>,
}

impl Manner {
    pub(super) fn reassign(
        &self,
        client: &mut Client,
        look: &Look,
        targets: Vec<Target>,
        balancer: Balancer,
    ) -> Outcome {
        let mut plan = Plan::new(look, targets)?;
        plan.warnings(client, &look.survey)?.iter().for_each(|line| note(format_args!("warning: {line}")));
        if !self.dry_run && !plan.partitions.is_empty() {
            if let fewer @ 1.. = plan.partitions.iter().filter(|it| it.has_fewer_replicas()).count() {
                let deed = format!("delete replicas, and leave {} with fewer copies", count(fewer, "partition"));
                self.consent.ask(client, &plan.to_string(), &deed)?;
            }
            self.execute(client, &look.survey, &plan, balancer)?;
            plan.state = if self.no_wait { "begun" } else { "complete" };
        }
        self.common.print(&plan);
        Ok(Verdict::Fine)
    }

    fn execute(
        &self,
        client: &mut Client,
        survey: &Survey,
        plan: &Plan<'_>,
        balancer: Balancer,
    ) -> Result<(), Failure> {
        let own = self.throttle.map(|limit| Throttle::new(None, limit));
        let earlier = own.map(|_| Throttle::read(client, None)).transpose()?;
        own.map_or(Ok(()), |it| it.set(client))?;
        let outcome = plan.begin(client, survey, balancer).and_then(|()| {
            Throttles::visible(client, survey).reminder().into_iter().for_each(note);
            if self.no_wait {
                return Ok(());
            }
            let afterwards = "the moves go on; see `chronik partition moves` and `chronik partition cancel`";
            self.patience.watch(client, afterwards, |client| plan.left(client, balancer))
        });
        // The throttle stays for moves that go on, and if another command has changed it.
        let restored = earlier.map_or(Ok(()), |earlier| {
            let now = client.persist(Survey::take_current)?;
            let is_over = plan.partitions.iter().filter_map(|it| it.now(&now)).all(|it| !it.is_moving);
            if is_over && own == Some(Throttle::read(client, None)?) {
                earlier.set(client)?;
                // The earlier throttle may be that of an interrupted run.
                if let Some(line) = Throttles::of(vec![earlier]).reminder() {
                    note(format_args!("warning: as before this command, {line}"));
                }
            }
            Ok(())
        });
        outcome.and(restored)
    }
}

pub(super) fn note_pause(report: &BalanceReport) {
    if report.mode == Mode::On && report.is_held != Some(false) {
        note("the balancer is paused, so that it keeps your choice; `chronik balance mode on` resumes it");
    }
}

impl<'a> Plan<'a> {
    /// Leaves out the targets that are met.
    fn new(look: &'a Look, targets: Vec<Target>) -> Result<Plan<'a>, Failure> {
        let (mut partitions, mut names) = (Vec::new(), BTreeSet::new());
        for target in targets {
            let name = target.name();
            let before = look.survey.partition(&target.topic, target.partition);
            let before =
                before.ok_or_else(|| format!("there is no partition {name:?}; see `chronik partition list --all`"))?;
            let step = Step { target, before, bytes: look.bytes(before) };
            step.check(look).map_err(|why| format!("{name}: {why}"))?;
            if let Some(name) = names.replace(name) {
                return Err(format!("the plan names {name} twice").into());
            } else if before.is_moving || step.changes_brokers() || !step.is_in_its_directories(look)? {
                partitions.push(step);
            }
        }
        Ok(Plan { version: 1, state: "planned", partitions })
    }

    fn warnings(&self, client: &mut Client, survey: &Survey) -> Result<BTreeSet<String>, Failure> {
        let resized = self.partitions.iter().filter(|it| it.target.replicas.len() != it.before.target().len());
        let (minimums, mut lines) = (survey::minimums(client, resized.map(|it| it.before))?, BTreeSet::new());
        let racks =
            |ids: &[i32]| BTreeSet::from_iter(ids.iter().filter_map(|id| survey.broker(*id)?.rack.as_ref())).len();
        for Step { target: Target { topic, replicas, .. }, before, .. } in &self.partitions {
            if let Some(min) = minimums.get(topic).filter(|min| replicas.len() <= **min) {
                let weaker =
                    if replicas.len() < *min { ", and acknowledges records with fewer copies than that" } else { "" };
                lines.insert(format!(
                    "with {} and min.insync.replicas={min}, {topic} refuses acks=-1 whenever one of its brokers stops{weaker}",
                    count(replicas.len(), "replica")
                ));
            }
            if racks(replicas) < racks(&before.target()).min(replicas.len()) {
                lines.insert(format!("partitions of {topic} will span fewer racks"));
            }
        }
        Ok(lines)
    }

    fn begin(&self, client: &mut Client, survey: &Survey, balancer: Balancer) -> Result<(), Failure> {
        // A broker learns the directory of a new replica first, so that it copies the replica only once.
        let mut early = Vec::new();
        for step in &self.partitions {
            for (id, path) in step.target.directories() {
                let address = &survey.member(id)?.address;
                match place(&mut client.to(address), step.before, path) {
                    Err(Failure::Transient(_)) => early.push((address, step.before, path)),
                    outcome => outcome?,
                }
            }
        }
        let changing = self.partitions.iter().filter(|it| it.changes_brokers());
        let changes = Vec::from_iter(changing.map(|it| (it.before, Some(&it.target.replicas[..]))));
        let (report, refusals) = (client.persist(survey::balance)?, assign(client, &changes)?);
        let begun = changes.len().saturating_sub(refusals.len());
        let was_paused = report.is_held.unwrap_or(report.restrained.is_some());
        let resumes = balancer == Balancer::GoesOn && report.mode == Mode::On && !was_paused;
        // Setting the mode ends the pause, even if the value stays.
        let resume = |client: &mut Client| {
            let settings = survey::changed_settings(client, None)?;
            client.set_broker_config(None, MODE, settings.get(MODE).map(String::as_str))
        };
        // A move of a pinned topic pauses nothing.
        let after =
            (begun > 0).then(|| client.persist(survey::balance).unwrap_or(BalanceReport { is_held: None, ..report }));
        if let Some(after) = after.filter(|it| it.is_held != Some(false))
            && !(resumes && client.persist(resume).is_ok())
        {
            note_pause(&after);
        }
        if !refusals.is_empty() {
            return Err(format!("{}\n{} begun", refusals.join("\n"), count(begun, "other move")).into());
        }
        early
            .into_iter()
            .try_for_each(|(address, of, path)| client.to(address).persist(|broker| place(broker, of, path)))
    }

    fn left(&self, client: &mut Client, balancer: Balancer) -> Result<Option<Left>, Failure> {
        let look = Look::take(client)?;
        if let Some(left) = look.left(self.partitions.iter().filter_map(|it| it.now(&look.survey))) {
            return Ok(Some(left));
        }
        let mut reordered = Vec::new();
        for step in &self.partitions {
            let (name, wanted) = (step.target.name(), &step.target.replicas);
            let now = step.now(&look.survey).ok_or_else(|| format!("{name} was deleted meanwhile"))?;
            let is_met = match balancer {
                Balancer::Pauses => now.replicas == *wanted,
                Balancer::GoesOn => now.replicas.len() == wanted.len(),
            };
            if !is_met {
                return Err(
                    format!("the move of {name} was cancelled or replaced: it is on {}", ids(&now.replicas)).into()
                );
            } else if !step.is_in_its_directories(&look)? {
                let why = "was cancelled, or its broker has restarted: run the command again";
                return Err(format!("the move of {name} to another directory {why}").into());
            }
            reordered.extend((wanted.first() != step.before.replicas.first()).then_some(now));
        }
        for (name, why) in elect::hold(client, reordered, Election::Preferred)? {
            note(format_args!("the election for {name} has {why}"));
        }
        Ok(None)
    }
}

impl Step<'_> {
    /// The controller checks each partition by itself, so a typing error would leave a plan half done.
    fn check(&self, look: &Look) -> Result<(), Failure> {
        let Target { replicas, log_dirs, .. } = &self.target;
        if replicas.is_empty() || BTreeSet::from_iter(replicas).len() < replicas.len() {
            return Err("name one or more brokers, each only once".to_owned().into());
        } else if log_dirs.as_ref().is_some_and(|paths| paths.len() != replicas.len()) {
            return Err("log_dirs needs a path or \"any\" for each replica".to_owned().into());
        }
        for id in replicas {
            if look.survey.member(*id)?.fenced && !self.before.replicas.contains(id) {
                return Err(format!("broker {id} is down: start it, or choose another").into());
            }
        }
        for (id, path) in self.target.directories() {
            let known = Vec::from_iter(look.stored_on(id)?.directories.iter().map(|it| it.path.as_str()));
            if known.iter().all(|it| Path::new(it) != Path::new(path)) {
                return Err(format!("broker {id} has no data directory {path}, only {}", known.join(", ")).into());
            }
        }
        Ok(())
    }

    fn now<'s>(&self, survey: &'s Survey) -> Option<&'s Partition> {
        survey.partition(&self.target.topic, self.target.partition)
    }

    fn changes_brokers(&self) -> bool {
        self.target.replicas != self.before.target()
    }

    fn has_fewer_replicas(&self) -> bool {
        self.changes_brokers() && self.target.replicas.len() + self.before.adding.len() < self.before.replicas.len()
    }

    fn is_in_its_directories(&self, look: &Look) -> Result<bool, Failure> {
        let name = self.target.name();
        self.target.directories().try_fold(true, |so_far, (id, path)| {
            let stored = look.stored_on(id)?;
            let is_there = stored.home_of(&name).is_some_and(|it| Path::new(&it.path) == Path::new(path));
            Ok(so_far && is_there && stored.next_home_of(&name).is_none())
        })
    }
}

impl fmt::Display for Plan<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.partitions.is_empty() {
            return writeln!(f, "nothing needs to move");
        }
        let rows = self.partitions.iter().map(|Step { target, before, bytes }| {
            let from = Vec::from_iter(before.replicas.iter().copied().filter(|id| !before.adding.contains(id)));
            let paths = String::from_iter(target.directories().map(|(id, path)| format!(" {id}:{path}")));
            [target.name(), ids(&from), ids(&target.replicas) + &paths, or_dash(bytes.map(size))]
        });
        table(f, ["PARTITION", "FROM", "TO", "SIZE"], rows)?;
        writeln!(f, "{} {}", count(self.partitions.len(), "move"), self.state)
    }
}
