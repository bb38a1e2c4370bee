//! `chronik balance unpin`: lets the balancer move a topic whose replicas a client has chosen.

use std::fmt;

use kafka_client::{check, requests};
use metadata::controller::balancer::PINNED;
use serde::Serialize;

use crate::survey::TOPIC_RESOURCE;
use crate::table::printable;
use crate::{Common, Outcome, Verdict};

/// The operation of IncrementalAlterConfigs.
const DELETE: i8 = 1;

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
    let response = common.client().call(&requests::alter_config((TOPIC_RESOURCE, topic), DELETE, PINNED, None))?;
    response.responses.iter().try_for_each(|it| check("refused", it.error_code, it.error_message.as_ref()))?;
    common.print(&Unpinned { topic });
    Ok(Verdict::Fine)
}

impl fmt::Display for Unpinned<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} is not pinned", printable(self.topic))
    }
}
