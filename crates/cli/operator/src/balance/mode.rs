//! `chronik balance mode`: sets the balancer's mode for the whole cluster.

use std::fmt;

use clap::builder::PossibleValuesParser;
use metadata::controller::balancer::{MODE, Mode};
use serde::Serialize;

use crate::{Common, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// off: only drains and enforces placements; advise: also plans other moves, and begins none; on: begins them
    #[arg(value_parser = PossibleValuesParser::new(Mode::NAMES))]
    mode: String,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Set<'a> {
    mode: &'a str,
}

pub(crate) fn run(args: &Args) -> Outcome {
    args.common.client().set_broker_config(None, MODE, Some(&args.mode))?;
    args.common.print(&Set { mode: &args.mode });
    Ok(Verdict::Fine)
}

impl fmt::Display for Set<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "mode: {}", self.mode)
    }
}
