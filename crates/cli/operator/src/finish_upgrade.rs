//! `chronik finish-upgrade`: raises the metadata level to the newest that this build supports.

use std::fmt;

use kafka_client::{check, text};
use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use model::level;
use serde::Serialize;

use crate::{Common, Outcome, Verdict};

const TIMEOUT_MS: i32 = 20_000;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Only checks whether the level can be raised
    #[arg(long)]
    dry_run: bool,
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
    let update = FeatureUpdateKey::default().with_feature(text(level::FEATURE)).with_max_version_level(newest);
    let request = UpdateFeaturesRequest::default().with_timeout_ms(TIMEOUT_MS).with_validate_only(args.dry_run);
    let response = args.common.client().call(&request.with_feature_updates(vec![update]))?;
    check("cannot raise the metadata level", response.error_code, response.error_message.as_ref())?;
    args.common.print(&Level { level: level::NEWEST, dry_run: args.dry_run });
    Ok(Verdict::Fine)
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "the metadata {} at level {}", if self.dry_run { "can be" } else { "is" }, self.level)
    }
}
