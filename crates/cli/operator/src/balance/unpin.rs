//! `chronik balance unpin`: lets the balancer move a topic whose replicas a client has chosen.

use std::fmt;

use metadata::controller::balancer::PINNED;
use serde::Serialize;

use crate::survey::TOPIC_RESOURCE;
use crate::table::printable;
use crate::{Common, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The topic
    topic: String,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Unpinned<'a> {
    topic: &'a str,
}

pub(crate) fn run(Args { topic, common }: &Args) -> Outcome {
    common.client().set_config((TOPIC_RESOURCE, topic), PINNED, None)?;
    common.print(&Unpinned { topic });
    Ok(Verdict::Fine)
}

impl fmt::Display for Unpinned<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} is not pinned", printable(self.topic))
    }
}
