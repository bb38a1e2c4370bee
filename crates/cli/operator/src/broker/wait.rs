//! `chronik broker wait`: what `/stoppable` and `/ready` say, over Kafka's port.
//!
//! *Invariants*: a yes rests on metadata that the controller has confirmed, with all topics. A broker counts only if it
//! has answered this command: the metadata takes a moment to show that one has died.
//! *Why* no request of its own: an upgrade begins with brokers of an earlier build.

use std::fmt;

use extensions::stoppable::{lost_majority, refused_writes};
use extensions::trouble::{Kind, Trouble};
use kafka_client::Client;
use serde::Serialize;

use super::voters;
use crate::partition::moves::Look;
use crate::progress::{Copies, Left, Patience};
use crate::survey::{self, Partition};
use crate::{Common, Failure, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The broker's id
    id: i32,
    /// What to wait for
    #[arg(long, value_name = "STATE")]
    until: State,
    #[command(flatten)]
    patience: Patience,
    #[command(flatten)]
    common: Common,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum State {
    /// The other brokers have a majority of the voters, and enough in-sync replicas for acks=-1
    Stoppable,
    /// The broker serves clients, and its replicas are in sync
    Ready,
}

#[derive(Serialize)]
struct Reached {
    broker: i32,
    state: &'static str,
}

/// What stands in the way, and the replicas that must catch up.
type Obstacles = (Vec<String>, Copies);

pub(crate) fn run(args: &Args) -> Outcome {
    let (state, obstacles) = match args.until {
        State::Stoppable => ("stoppable", against_stopping as fn(&mut Client, i32) -> Result<Obstacles, Failure>),
        State::Ready => ("ready", against_readiness as _),
    };
    let not_yet = format!("broker {} is not {state}", args.id);
    args.patience.watch(&mut args.common.client(), &not_yet, |client| {
        let (reasons, copies) = obstacles(client, args.id)?;
        Ok((!reasons.is_empty()).then(|| Left { summary: not_yet.clone(), steps: reasons.len(), reasons, copies }))
    })?;
    args.common.print(&Reached { broker: args.id, state });
    Ok(Verdict::Fine)
}

fn against_stopping(client: &mut Client, id: i32) -> Result<Obstacles, Failure> {
    let troubles = survey::troubles(client)?.unwrap_or_default();
    let (voters, look) = (voters::current(client)?, Look::take(client)?);
    look.survey.member(id)?;
    look.survey.check_whole(client)?;
    let is_up = |other: i32| about(other, &troubles, &[Kind::BrokerDown, Kind::BrokerSilent]).is_none();
    let staying = Vec::from_iter(look.stored.keys().filter(|other| **other != id && is_up(**other)));
    let left = |brokers: &[i32]| brokers.iter().filter(|it| staying.contains(it)).count();
    let held = || look.survey.partitions.iter().filter(|it| it.established().contains(&id) || it.isr.contains(&id));
    let (minimums, mut copies) = (survey::minimums(client, held())?, Copies::new());
    let running = look.survey.brokers.iter().filter(|it| it.id == id || !it.fenced).count();
    let mut reasons = Vec::from_iter(lost_majority(running, voters.len(), left(&voters)));
    for it in held() {
        let unknown = || Failure::Transient(format!("min.insync.replicas of {} is not known", it.topic));
        let min = *minimums.get(&it.topic).ok_or_else(unknown)?;
        if let Some(reason) = refused_writes(it.name(), it.established().len(), left(&it.isr), min) {
            reasons.push(reason);
            let behind = Vec::from_iter(it.behind().filter(|it| staying.contains(it)).copied());
            copies.extend(look.copying(it, &behind).filter(|_| !behind.is_empty()));
        }
    }
    if !reasons.is_empty() {
        let absent = look.survey.brokers.iter().filter(|it| it.id != id && !staying.contains(&&it.id));
        reasons = absent.map(|it| format!("broker {} is down, or does not answer", it.id)).chain(reasons).collect();
    }
    Ok((reasons, copies))
}

fn against_readiness(client: &mut Client, id: i32) -> Result<Obstacles, Failure> {
    let look = Look::take(client)?;
    look.survey.check_whole(client)?;
    let broker = look.survey.broker(id).ok_or_else(|| Failure::Transient(format!("broker {id} has not joined")))?;
    look.stored_on(id)?;
    // Only the broker itself knows whether it is starting or stopping, and whether it waits for an offline replica.
    let itself = &mut client.to(&broker.address);
    survey::quorum(itself)?;
    let troubles = survey::troubles(itself)?.unwrap_or_default();
    let state = about(id, &troubles, &[Kind::BrokerDown, Kind::BrokerCatchingUp, Kind::NoController]);
    let follows = |it: &&Partition| it.leader.is_some() && it.established().contains(&id) && !it.offline.contains(&id);
    let behind = || look.survey.partitions.iter().filter(follows).filter(|it| !it.isr.contains(&id));
    let reasons = state.into_iter().chain(behind().map(|it| format!("{} is not in sync", it.name())));
    Ok((reasons.collect(), behind().filter_map(|it| look.copying(it, &[id])).collect()))
}

/// The sentence about a broker's state. Released builds name the broker only there.
fn about(broker: i32, troubles: &[Trouble], kinds: &[Kind]) -> Option<String> {
    let is_of_kind = |it: &&Trouble| kinds.iter().any(|kind| kind.trouble(String::new(), "").kind == it.kind);
    troubles.iter().filter(is_of_kind).map(|it| it.what.clone()).find(|it| it.starts_with(&format!("Broker {broker} ")))
}

impl fmt::Display for Reached {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "broker {} is {}", self.broker, self.state)
    }
}
