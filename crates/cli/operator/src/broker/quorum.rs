//! `chronik broker voters`: the members of the metadata group, and the metadata level.

use std::fmt;

use kafka_client::{Client, check, text};
use kafka_protocol::messages::ApiVersionsRequest;
use model::level::FEATURE;
use serde::Serialize;

use crate::survey::{Survey, quorum};
use crate::table::{or_dash, table};
use crate::{Common, Failure, Outcome, Verdict};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Listing {
    level: Option<i16>,
    term: i32,
    members: Vec<Member>,
}

#[derive(Serialize)]
struct Member {
    id: i32,
    role: &'static str,
    down: bool,
    /// The committed changes that it lacks.
    lag: i64,
    newest_level: Option<i16>,
    directory_id: String,
}

/// The metadata levels that a broker names.
pub(super) struct Levels {
    pub(super) in_force: Option<i16>,
    newest: Option<i16>,
}

pub(super) fn levels(client: &mut Client) -> Result<Levels, Failure> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("chronik"))
        .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
    let response = client.call(&request)?;
    check("cannot read the metadata level", response.error_code, None)?;
    Ok(Levels {
        in_force: response.finalized_features.iter().find(|it| &*it.name == FEATURE).map(|it| it.max_version_level),
        newest: response.supported_features.iter().find(|it| &*it.name == FEATURE).map(|it| it.max_version),
    })
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let group = quorum(client)?;
    let answers = Survey::take(client)?.ask_each(client, |_| true, |_, broker| levels(broker));
    let voters = group.current_voters.iter().map(|it| (it, "voter"));
    let all = voters.chain(group.observers.iter().map(|it| (it, "observer")));
    let mut members = Vec::from_iter(all.map(|(it, role)| Member {
        id: it.replica_id.0,
        role: if it.replica_id == group.leader_id { "controller" } else { role },
        down: !answers.contains_key(&it.replica_id.0),
        lag: (group.high_watermark - it.log_end_offset).max(0),
        newest_level: answers.get(&it.replica_id.0).and_then(|levels| levels.newest),
        directory_id: it.replica_directory_id.to_string(),
    }));
    members.sort_by_key(|it| it.id);
    args.common.print(&Listing { level: levels(client)?.in_force, term: group.leader_epoch, members });
    Ok(Verdict::Fine)
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.members.iter().map(|it| {
            let state = if it.down { "down" } else { "live" };
            [it.id.to_string(), it.role.to_owned(), state.to_owned(), it.lag.to_string(), or_dash(it.newest_level)]
        });
        table(f, ["ID", "ROLE", "STATE", "CHANGES BEHIND", "NEWEST LEVEL"], rows)?;
        let can_rise = self.members.iter().all(|it| it.newest_level > self.level);
        let advice = if can_rise { "; `chronik broker finish-upgrade` raises it" } else { "" };
        writeln!(f, "the metadata is at level {}{advice}", or_dash(self.level))
    }
}
