//! `chronik broker finish-upgrade`: raises the metadata level to the newest that this build supports.

use std::fmt;

use kafka_client::{Client, check, requests};
use model::level;
use serde::Serialize;

use super::quorum::levels;
use crate::{Common, Consent, Outcome, Verdict};

const TIMEOUT_MS: i32 = 20_000;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Only checks whether the level can be raised
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Level {
    level: u32,
    dry_run: bool,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let newest = i16::try_from(level::NEWEST).unwrap_or(i16::MAX);
    let request = requests::update_feature(level::FEATURE, newest).with_timeout_ms(TIMEOUT_MS);
    let raise = |client: &mut Client, only_check| {
        let response = client.call(&request.clone().with_validate_only(only_check))?;
        check("cannot raise the metadata level", response.error_code, response.error_message.as_ref())
    };
    let client = &mut args.common.client();
    raise(client, true)?;
    if !args.dry_run {
        if let Some(now) = levels(client)?.in_force.filter(|now| *now < newest) {
            let deed =
                format!("raise the metadata level to {newest}, so that no broker can run an earlier release again");
            args.consent.ask_on_terminal(client, &format!("the metadata is at level {now}"), &deed)?;
        }
        raise(client, false)?;
    }
    args.common.print(&Level { level: level::NEWEST, dry_run: args.dry_run });
    Ok(Verdict::Fine)
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "the metadata {} at level {}", if self.dry_run { "can be" } else { "is" }, self.level)
    }
}
