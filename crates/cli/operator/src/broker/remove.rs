//! `chronik broker remove`: drains a broker, and then takes it out of the cluster.
//!
//! *Invariants*: the controller does the draining, so this command may be interrupted and run again. It outlasts
//! elections and restarts.

use std::fmt;

use kafka_client::{Client, check, requests};
use metadata::image::DRAINING;
use serde::Serialize;
use units::count;

use crate::partition::moves::Look;
use crate::partition::throttle::Throttles;
use crate::progress::{Copying, Left, Patience};
use crate::survey::{self, Survey};
use crate::{Common, Consent, Failure, Outcome, Verdict, note};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The broker's node id
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,
    /// Begins the drain and returns; run the command again to wait for its end and remove the broker
    #[arg(long)]
    no_wait: bool,
    /// Stops the drain, and keeps the broker
    #[arg(long, conflicts_with = "no_wait")]
    cancel: bool,
    #[command(flatten)]
    patience: Patience,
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
    Throttles::visible(client, &survey).reminder().into_iter().for_each(note);
    let others = survey.brokers.into_iter().filter(|other| other.id != broker);
    client.also(others.map(|other| other.address));
    client.persist(|client| client.set_broker_config(Some(broker), DRAINING, goal))?;
    let state = match (args.cancel, args.no_wait) {
        (true, _) => "kept",
        (_, true) => "draining",
        _ => finish(client, broker, &args.patience).map(|()| "removed")?,
    };
    args.common.print(&Done { broker, state });
    Ok(Verdict::Fine)
}

fn finish(client: &mut Client, broker: i32, patience: &Patience) -> Result<(), Failure> {
    patience.watch(client, "the drain goes on; run the command again to finish it", |client| left(client, broker))?;
    client.persist(|client| {
        // An earlier attempt may have succeeded without an answer.
        if Survey::take_current(client)?.broker(broker).is_none() {
            return Ok(());
        }
        let response = client.call(&requests::unregister_broker(broker))?;
        check(&format!("cannot remove broker {broker}"), response.error_code, response.error_message.as_ref())
    })
}

fn left(client: &mut Client, broker: i32) -> Result<Option<Left>, Failure> {
    let (report, look) = (survey::balance(client)?, Look::take(client)?);
    if look.survey.broker(broker).is_some() && report.draining.iter().all(|draining| draining.0 != broker) {
        return Err(Failure::Final(format!("the drain of broker {broker} was cancelled")));
    }
    let held = || look.survey.partitions.iter().filter(|it| it.replicas.contains(&broker));
    let (steps, moving) = (held().count(), held().filter(|it| it.removing.contains(&broker)).count());
    let Left { reasons, mut copies, .. } = look.left(held()).unwrap_or_default();
    let queued = held().filter(|it| !it.is_moving);
    copies.extend(queued.filter_map(|it| Some((it.name(), Copying { done_bytes: 0, left_bytes: look.bytes(it)? }))));
    let stuck = report.stuck.iter().filter(|stuck| stuck.broker.0 == broker);
    let reasons =
        stuck.map(|it| format!("{}-{} is stuck: {}", it.topic, it.partition, it.why)).chain(reasons).collect();
    let summary = format!("broker {broker}: {} left, {moving} moving", count(steps, "replica"));
    Ok((steps > 0).then_some(Left { summary, steps, reasons, copies }))
}

impl fmt::Display for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "broker {} is {}", self.broker, self.state)
    }
}
