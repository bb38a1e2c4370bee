//! `chronik broker list`: each broker's state, partitions and disk space.

use std::fmt;

use serde::Serialize;
use units::size;

use crate::survey::{self, Broker, Survey};
use crate::table::{or_dash, table};
use crate::{Common, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Listing {
    brokers: Vec<Row>,
}

/// A missing value is not known: the broker has not answered, or there is no controller.
#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    broker: Broker,
    /// Is it fenced, or has it not answered?
    down: bool,
    role: Option<&'static str>,
    draining: Option<bool>,
    demoted: Option<bool>,
    leaders: usize,
    replicas: usize,
    out_of_sync: usize,
    stored_bytes: Option<u64>,
    free_bytes: Option<u64>,
    failed_directories: Vec<String>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let survey = Survey::take(client)?;
    let (voters, stored) = (survey.voters(client)?, survey.stored(client, |_| true));
    let balance = survey.controller.and_then(|_| survey::balance(client).ok());
    let row = |broker: &Broker| {
        let (id, stored) = (broker.id, stored.get(&broker.id));
        let held = || survey.partitions.iter().filter(|partition| partition.replicas.contains(&id));
        Row {
            broker: broker.clone(),
            down: stored.is_none(),
            role: voters.as_ref().map(|voters| match voters.contains(&id) {
                true if survey.controller == Some(id) => "controller",
                true => "voter",
                false => "observer",
            }),
            draining: balance.as_ref().map(|it| it.draining.iter().any(|broker| broker.0 == id)),
            demoted: balance.as_ref().map(|it| it.demoted.iter().any(|broker| broker.0 == id)),
            leaders: held().filter(|partition| partition.leader == Some(id)).count(),
            replicas: held().count(),
            out_of_sync: held().filter(|partition| partition.behind().any(|broker| *broker == id)).count(),
            stored_bytes: stored.map(|stored| stored.replicas.values().sum()),
            free_bytes: stored.and_then(|stored| stored.free_bytes),
            failed_directories: stored.map(|stored| stored.failed_directories()).unwrap_or_default(),
        }
    };
    args.common.print(&Listing { brokers: survey.brokers.iter().map(row).collect() });
    Ok(Verdict::Fine)
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.brokers.iter().map(|row| {
            let Broker { id, address, rack, fenced } = &row.broker;
            let mut state = if *fenced {
                "fenced"
            } else if row.down {
                "silent"
            } else {
                "live"
            }
            .to_owned();
            state.extend((row.draining == Some(true)).then_some(", draining"));
            state.extend((row.demoted == Some(true)).then_some(", demoted"));
            state.extend(row.failed_directories.iter().map(|path| format!(", {path} has failed")));
            let [leaders, replicas, behind] = [row.leaders, row.replicas, row.out_of_sync].map(|it| it.to_string());
            let [stored, free] = [row.stored_bytes, row.free_bytes].map(|bytes| or_dash(bytes.map(size)));
            let (rack, role) = (or_dash(rack.as_ref()), or_dash(row.role));
            [id.to_string(), address.clone(), rack, role, leaders, replicas, behind, stored, free, state]
        });
        table(f, ["ID", "ADDRESS", "RACK", "ROLE", "LEADERS", "REPLICAS", "BEHIND", "STORED", "FREE", "STATE"], rows)
    }
}
