//! `chronik partition cancel`: cancels moves between brokers and between data directories.
//!
//! *Why* a copy to another directory goes on: the replica has given up its old files, and is out of sync until a copy ends.

use std::fmt;

use serde::Serialize;
use units::count;

use super::moves::Look;
use super::reassign::note_pause;
use super::requests::{assign, place};
use super::selection::Selection;
use super::throttle::Throttles;
use crate::{Common, Outcome, Verdict, note, survey};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Done {
    cancelled: Vec<String>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let (look, report) = (Look::take(client)?, survey::balance(client)?);
    let mut chosen = args.selection.of(client, &look.survey)?;
    chosen.retain(|it| it.is_moving || !look.directory_moves(it).is_empty());
    let changes = Vec::from_iter(chosen.iter().filter(|it| it.is_moving).map(|it| (*it, None)));
    let mut refusals = assign(client, &changes)?;
    if refusals.len() < changes.len()
        && let Ok(after) = survey::balance(client)
    {
        note_pause(&after);
    }
    for it in &chosen {
        for local in look.directory_moves(it).iter().filter(|local| !it.adding.contains(&local.broker)) {
            if local.copied_bytes > 0 {
                refusals.push(format!(
                    "{} goes on moving on broker {}: the copy has begun, and going back to {} would copy all of it \
                     again. `chronik partition move --dir` does that",
                    it.name(),
                    local.broker,
                    local.from
                ));
                continue;
            }
            let broker = &mut client.to(&look.survey.member(local.broker)?.address);
            refusals.extend(place(broker, it, &local.from).err().map(|why| why.to_string()));
        }
    }
    for id in report.draining.iter().map(|it| it.0).filter(|id| chosen.iter().any(|it| it.removing.contains(id))) {
        note(format_args!(
            "the drain of broker {id} begins its moves again; `chronik broker remove {id} --cancel` ends it"
        ));
    }
    Throttles::visible(client, &look.survey).reminder().into_iter().for_each(note);
    if !refusals.is_empty() {
        return Err(format!("{}\nall other moves of these partitions are cancelled", refusals.join("\n")).into());
    }
    args.common.print(&Done { cancelled: chosen.iter().map(|it| it.name()).collect() });
    Ok(Verdict::Fine)
}

impl fmt::Display for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cancelled.len() {
            0 => writeln!(f, "none of these partitions is being moved"),
            number => writeln!(f, "cancelled the moves of {}", count(number, "partition")),
        }
    }
}
