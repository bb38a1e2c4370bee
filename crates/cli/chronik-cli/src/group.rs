//! `chronik group`: consumer groups of both protocols, and share groups.

pub(crate) mod commits;
mod delete_offsets;
pub(crate) mod description;
pub(crate) mod kind;
mod lag;
mod list;
mod offsets_file;
mod seek;
pub(crate) mod share;

use kafka_client::cluster::{Cluster, Of, only};
use kafka_client::{Client, check, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use operator::table::printable;
use operator::{Common, Consent, Outcome, note};
use serde_json::json;
use units::count;

use crate::Result;
use crate::configs::{self, Change, Resource};
use crate::terminal::{done, show};
use description::Description;

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Lists the groups with their members and their lag
    List(Common),
    /// Shows a group's members, and its lag in each partition, in records and in time
    Describe {
        /// The group
        group: String,
        #[command(flatten)]
        common: Common,
    },
    /// Sets the offsets from which a group reads next; its consumers must be stopped
    Seek(seek::Seek),
    /// Deletes a group with its offsets; its consumers must be stopped
    Delete {
        /// The group
        group: String,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        common: Common,
    },
    /// Deletes a group's offsets in topics that it no longer reads
    DeleteOffsets(delete_offsets::DeleteOffsets),
    /// Shows or changes the configs of a group
    Config {
        /// The group
        group: String,
        /// Sets a config, such as consumer.session.timeout.ms=50s or share.delivery.count.limit=3
        #[arg(long, value_name = "NAME=VALUE", value_parser = configs::assignment)]
        set: Vec<(String, String)>,
        /// Gives a config its default again
        #[arg(long, value_name = "NAME")]
        unset: Vec<String>,
        #[command(flatten)]
        common: Common,
    },
}

impl Task {
    pub(crate) fn run(self) -> Outcome {
        match self {
            Task::List(common) => list::run(&common),
            Task::Describe { group, common } => {
                let description = Description::of(&mut common.cluster()?, &group)?;
                show(&common, json!(description), description)
            }
            Task::Seek(args) => args.run(),
            Task::Delete { group, consent, common } => delete(&group, &consent, &common),
            Task::DeleteOffsets(args) => args.run(),
            Task::Config { group, set, unset, common } => config(&group, &configs::changes(&set, &unset), &common),
        }
    }
}

pub(crate) fn list_groups(broker: &mut Client) -> Result<Vec<ListedGroup>> {
    let listed = broker.call(&ListGroupsRequest::default())?;
    check("cannot list the groups", listed.error_code, None).map(|()| listed.groups)
}

fn config(group: &str, changes: &[Change], common: &Common) -> Outcome {
    let (cluster, resource) = (&mut common.cluster()?, Resource::Group(group));
    let concerns_consumers = changes.is_empty() || changes.iter().any(|(name, _)| name.starts_with("consumer."));
    match description::membership(cluster, group) {
        Ok(None) => note(format_args!("there is no group {group} yet: its configs will apply when it begins")),
        Ok(Some(it)) if it.protocol == "classic" && concerns_consumers => {
            note("the configs consumer.* apply only to members with group.protocol=consumer")
        }
        // The right to a group's configs does not include the right to describe the group.
        Ok(Some(_)) | Err(_) => {}
    }
    if changes.is_empty() {
        let configs = resource.describe(cluster)?;
        return show(common, json!({"name": group, "configs": configs}), configs::listing(&configs));
    }
    let changed = resource.alter_and_compare(cluster, changes)?;
    let text = format!("changed the configs of group {}\n{}", printable(group), changed.listing());
    show(common, json!({"name": group, "before": changed.before, "after": changed.after}), text)
}

fn delete(group: &str, consent: &Consent, common: &Common) -> Outcome {
    let cluster = &mut common.cluster()?;
    check_stopped(cluster, group)?;
    let preview = Description::of(cluster, group)?.to_string();
    consent.ask(&cluster.any, &preview, "delete this group and its committed offsets for good")?;
    let request = requests::delete_group(group);
    cluster.ask_coordinator(Of::Group, group, |coordinator| {
        match only(coordinator.call(&request)?.results)?.error_code {
            // An earlier attempt has deleted it.
            code if code == ResponseError::GroupIdNotFound.code() => Ok(()),
            code => check("cannot delete the group", code, None),
        }
    })?;
    done(common, json!({"deleted": group}), format!("deleted group {group}"))
}

/// The coordinator would refuse too, but only after the user has confirmed.
fn check_stopped(cluster: &mut Cluster, group: &str) -> Result<()> {
    match description::membership(cluster, group)?.map_or(0, |it| it.members.len()) {
        0 => Ok(()),
        members => Err(format!("group {group} has {}: stop its consumers first", count(members, "member")).into()),
    }
}

/// Whether every member has the partitions that it is meant to have.
pub(crate) fn is_stable(cluster: &mut Cluster, group: &str) -> Result<bool> {
    Ok(description::membership(cluster, group)?.is_none_or(|it| it.state == "Stable"))
}
