//! `chronik balance plan`: what the balancer will move, what it advises, and what is stuck.

use std::fmt;
use std::time::Duration;

use metadata::controller::balancer::{BalanceReport, PlannedMove, StuckReplica};
use model::BrokerId;
use serde::Serialize;
use units::{count, size};

use crate::survey;
use crate::table::{ids, printable, table};
use crate::{Common, Outcome, Verdict};

/// A change of brokers or settings voids the plan. The next one is waited for, but not for long.
const ATTEMPTS_MAX: u32 = 25;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Shown(BalanceReport);

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let mut report = survey::balance(client)?;
    for _ in 0..ATTEMPTS_MAX {
        if !report.is_planning {
            break;
        }
        std::thread::sleep(ATTEMPT_PAUSE);
        report = survey::balance(client)?;
    }
    args.common.print(&Shown(report));
    Ok(Verdict::Fine)
}

fn list(brokers: &[BrokerId]) -> String {
    ids(&brokers.iter().map(|broker| broker.0).collect::<Vec<_>>())
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let report = &self.0;
        writeln!(f, "mode: {}", report.mode.name())?;
        report.restrained.iter().try_for_each(|why| writeln!(f, "{}", printable(why)))?;
        if !report.draining.is_empty() {
            writeln!(f, "draining: {}", list(&report.draining))?;
        }
        if !report.pinned.is_empty() {
            writeln!(f, "pinned: {}", printable(&report.pinned.join(", ")))?;
        }
        if report.is_planning {
            return writeln!(f, "the plan is not ready yet");
        }
        let sum = |moves: u64, bytes| format!("{} ({})", count(moves, "move"), size(bytes));
        let (planned, advised) =
            (sum(report.move_count, report.move_bytes), sum(report.advised_count, report.advised_bytes));
        writeln!(f, "{planned} to begin, {advised} advised, {} stuck", count(report.stuck_count, "replica"))?;
        if !report.moves.is_empty() {
            let rows = report.moves.iter().map(|PlannedMove { topic, partition, from, to, bytes, goal, is_advice }| {
                let (goal, state) = (goal.name().to_owned(), if *is_advice { "advised" } else { "planned" }.to_owned());
                [format!("{topic}-{partition}"), list(from), list(to), size(*bytes), goal, state]
            });
            table(f, ["PARTITION", "FROM", "TO", "COPIES", "GOAL", "STATE"], rows)?;
        }
        if !report.stuck.is_empty() {
            let rows = report.stuck.iter().map(|StuckReplica { topic, partition, broker, why }| {
                [format!("{topic}-{partition}"), broker.0.to_string(), why.clone()]
            });
            table(f, ["PARTITION", "STUCK ON", "BECAUSE"], rows)?;
        }
        Ok(())
    }
}
