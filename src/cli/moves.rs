//! `chronik-server moves`: the reassignments in progress, the balancer's and the operators'.
//!
//! *Why* progress is approximate: it compares the sizes of two logs, which roll and compact on their own.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;

use super::operator::{Common, Outcome, Verdict};
use super::survey::{Partition, Survey};
use super::table::{ids, or_dash, size, table};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Listing {
    moves: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    partition: Partition,
    /// The size of the leader's log.
    bytes: Option<u64>,
    /// The size of the smallest new replica.
    copied_bytes: Option<u64>,
    /// Why the move cannot go on.
    waits_for: Option<String>,
}

pub(super) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let survey = Survey::take(client)?;
    let moving = || survey.partitions.iter().filter(|it| !it.adding.is_empty() || !it.removing.is_empty());
    let involved: BTreeSet<&i32> = moving().flat_map(|it| it.adding.iter().chain(&it.leader)).collect();
    let stored = survey.stored(client, |broker| involved.contains(&broker));
    let row = |partition: &Partition| {
        let bytes_on = |broker: &i32| Some(stored.get(broker)?.replicas.get(&partition.name()).copied().unwrap_or(0));
        Row {
            bytes: partition.leader.as_ref().and_then(bytes_on),
            copied_bytes: partition.adding.iter().map(bytes_on).min().flatten(),
            waits_for: waits_for(partition),
            partition: partition.clone(),
        }
    };
    args.common.print(&Listing { moves: moving().map(row).collect() });
    Ok(Verdict::Fine)
}

pub(super) fn waits_for(partition: &Partition) -> Option<String> {
    match partition.adding.iter().find(|broker| partition.offline.contains(broker)) {
        _ if partition.leader.is_none() => Some("a leader".to_owned()),
        offline => offline.map(|broker| format!("broker {broker}")),
    }
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.moves.is_empty() {
            return writeln!(f, "no replica is being moved");
        }
        let rows = self.moves.iter().map(|Row { partition, bytes, copied_bytes, waits_for }| {
            let percent = copied_bytes.zip(*bytes).map(|(copied, all)| (copied * 100).checked_div(all).unwrap_or(100));
            let copied = or_dash(percent.map(|percent| format!("{} %", percent.min(100))));
            let (to, from) = (ids(&partition.adding), ids(&partition.removing));
            [partition.name(), from, to, or_dash(bytes.map(size)), copied, or_dash(waits_for.as_ref())]
        });
        table(f, ["PARTITION", "FROM", "TO", "SIZE", "COPIED", "WAITS FOR"], rows)
    }
}
