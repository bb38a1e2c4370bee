//! `chronik broker dirs`: the data directories, and the replicas in them.

use std::fmt;

use serde::Serialize;
use units::size;

use crate::survey::{Directory, Survey};
use crate::table::{or_dash, table};
use crate::{Common, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Only this broker
    id: Option<i32>,
    /// Lists each replica with its directory and size
    #[arg(long)]
    replicas: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Listing {
    directories: Vec<Row>,
    /// The brokers whose directories are missing from the list.
    silent_brokers: Vec<i32>,
    #[serde(skip)]
    by_replica: bool,
}

#[derive(Serialize)]
struct Row {
    broker: i32,
    #[serde(flatten)]
    directory: Directory,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let survey = Survey::take(client)?;
    args.id.map(|id| survey.member(id)).transpose()?;
    let is_wanted = |id| args.id.is_none_or(|wanted| wanted == id);
    let mut stored = survey.stored(client, is_wanted);
    let (mut directories, mut silent_brokers) = (Vec::new(), Vec::new());
    for broker in survey.brokers.iter().map(|it| it.id).filter(|id| is_wanted(*id)) {
        match stored.remove(&broker) {
            Some(it) => directories.extend(it.directories.into_iter().map(|directory| Row { broker, directory })),
            None => silent_brokers.push(broker),
        }
    }
    let is_fine = silent_brokers.is_empty() && directories.iter().all(|it| !it.directory.failed && !it.directory.full);
    args.common.print(&Listing { directories, silent_brokers, by_replica: args.replicas });
    Ok(Verdict::fine_if(is_fine))
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.by_replica {
            let rows = self.directories.iter().flat_map(|Row { broker, directory: it }| {
                let arriving = it.arriving.iter().map(|(name, bytes)| (format!("{name} (arriving)"), *bytes));
                let all = it.replicas.clone().into_iter().chain(arriving);
                all.map(|(name, bytes)| [broker.to_string(), it.path.clone(), name, size(bytes)])
            });
            table(f, ["BROKER", "DIRECTORY", "PARTITION", "SIZE"], rows)?;
        } else {
            let rows = self.directories.iter().map(|Row { broker, directory: it }| {
                let state = match (it.failed, it.full) {
                    (true, _) => "failed",
                    (_, true) => "full",
                    _ => "ok",
                };
                let stored = size(it.replicas.values().chain(it.arriving.values()).sum());
                let [free, total] = [it.free_bytes, it.total_bytes].map(|bytes| or_dash(bytes.map(size)));
                [broker.to_string(), it.path.clone(), it.replicas.len().to_string(), stored, free, total, state.into()]
            });
            table(f, ["BROKER", "DIRECTORY", "REPLICAS", "STORED", "FREE", "DISK", "STATE"], rows)?;
        }
        self.silent_brokers.iter().try_for_each(|id| writeln!(f, "broker {id} has not listed its directories"))
    }
}
