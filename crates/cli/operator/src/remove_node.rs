//! `chronik remove-node`: drains a broker, and then takes it out of the cluster.
//!
//! *Invariants*: the controller does the draining, so this command may be interrupted and run again. It outlasts
//! elections and restarts, and gives up only when the cluster has not answered for the whole timeout.

use std::fmt;
use std::time::Duration;

use kafka_client::{Client, check};
use kafka_protocol::messages::UnregisterBrokerRequest;
use metadata::image::DRAINING;
use serde::Serialize;

use crate::moves::waits_for;
use crate::survey::{self, Survey};
use crate::table::count;
use crate::units::size;
use crate::{Common, Consent, Failure, Outcome, Verdict, note};

/// The pause between two looks at the drain. Each reads all partitions, so it grows with their number.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(100);
/// Maximum number of stuck partitions that are named at a time.
const STUCK_NAMED_MAX: usize = 10;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The broker's node id
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,
    /// Begins the drain and returns; run the command again to wait for its end and remove the broker
    #[arg(long)]
    no_wait: bool,
    /// Stops the drain, and keeps the broker
    #[arg(long, conflicts_with = "no_wait")]
    cancel: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Done {
    broker: i32,
    state: &'static str,
}

/// How far a drain is.
enum Progress {
    /// Lines for the operator, and when to look again.
    Left(Vec<String>, Duration),
    Empty,
    Removed,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let (client, broker) = (&mut args.common.client(), args.node);
    let goal = (!args.cancel).then_some("true");
    // A wrong address fails at once. The given one may be that of the broker which is about to go.
    let survey = Survey::take(client)?;
    if let Some(found) = survey.brokers.iter().find(|it| it.id == broker && !args.cancel && !args.no_wait) {
        let replicas = survey.partitions.iter().filter(|it| it.replicas.contains(&broker)).count();
        let preview = format!("broker {broker} at {} has {}", found.address, count(replicas, "replica"));
        args.consent.ask(client, &preview, "move its replicas away, and remove the broker for good")?;
    }
    let others = survey.brokers.into_iter().filter(|other| other.id != broker);
    client.also(others.map(|other| other.address));
    client.persist(|client| client.set_broker_config(Some(broker), DRAINING, goal))?;
    let state = match (args.cancel, args.no_wait) {
        (true, _) => "kept",
        (_, true) => "draining",
        _ => finish(client, broker).map(|()| "removed")?,
    };
    args.common.print(&Done { broker, state });
    Ok(Verdict::Fine)
}

fn finish(client: &mut Client, broker: i32) -> Result<(), Failure> {
    let mut shown = Vec::new();
    while let Progress::Left(lines, time) = client.persist(|client| progress(client, broker))? {
        if lines != shown {
            lines.iter().for_each(note);
            shown = lines;
        }
        std::thread::sleep(time);
    }
    client.persist(|client| {
        // An earlier attempt may have succeeded without an answer.
        if let Progress::Removed = progress(client, broker)? {
            return Ok(());
        }
        let response = client.call(&UnregisterBrokerRequest::default().with_broker_id(broker.into()))?;
        check(&format!("cannot remove broker {broker}"), response.error_code, response.error_message.as_ref())
    })
}

fn progress(client: &mut Client, broker: i32) -> Result<Progress, Failure> {
    // The controller's answer comes first: the survey is then at least as new.
    let (report, mut survey) = (survey::balance(client)?, Survey::take(client)?);
    if survey.brokers.iter().all(|other| other.id != broker) {
        return Ok(Progress::Removed);
    }
    if report.draining.iter().all(|draining| draining.0 != broker) {
        return Err(Failure::Final(format!("the drain of broker {broker} was cancelled")));
    }
    survey.find_damage(client);
    let left: Vec<_> = survey.partitions.iter().filter(|partition| partition.replicas.contains(&broker)).collect();
    if left.is_empty() {
        return Ok(Progress::Empty);
    }
    let moving = || left.iter().filter(|partition| partition.removing.contains(&broker));
    let stored = survey.stored(client, |other| other == broker || moving().any(|it| it.adding.contains(&other)));
    let bytes = stored.get(&broker).map_or_else(String::new, |it| format!(" ({})", size(it.replicas.values().sum())));
    let summary = format!("broker {broker}: {} left{bytes}, {} moving", count(left.len(), "replica"), moving().count());
    let unplanned = report.stuck.iter().filter(|stuck| stuck.broker.0 == broker);
    let unplanned = unplanned.map(|stuck| format!("  {}-{} is stuck: {}", stuck.topic, stuck.partition, stuck.why));
    let waiting = moving().filter_map(|it| Some(format!("  {} waits for {}", it.name(), waits_for(it, &stored)?)));
    let mut stuck = unplanned.chain(waiting);
    let mut lines: Vec<String> = [summary].into_iter().chain(stuck.by_ref().take(STUCK_NAMED_MAX)).collect();
    lines.extend(stuck.next().map(|_| "  and more: see the subcommands `plan` and `moves`".to_owned()));
    let partitions = u32::try_from(survey.partitions.len()).unwrap_or(u32::MAX);
    Ok(Progress::Left(lines, PAUSE_MIN + PAUSE_PER_PARTITION * partitions))
}

impl fmt::Display for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "broker {} is {}", self.broker, self.state)
    }
}
