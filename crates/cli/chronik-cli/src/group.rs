//! `chronik group`: consumer groups of both protocols.

pub(crate) mod commits;
pub(crate) mod description;

use kafka_client::cluster::{Cluster, Of, keys, only};
use kafka_client::group::Member;
use kafka_client::{Client, check, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{DeleteGroupsRequest, ListGroupsRequest};
use operator::table::{count, or_dash};
use operator::{Common, Consent, Outcome, note};
use serde::Serialize;
use serde_json::json;

use crate::Result;
use crate::position::{self, FORMS, Isolation, Position};
use crate::terminal::{done, show, table};
use description::Description;

#[derive(clap::Subcommand)]
pub(crate) enum Task {
    /// Lists the groups
    List(Common),
    /// Shows a group's members, and its lag in each partition
    Describe {
        /// The group
        group: String,
        #[command(flatten)]
        common: Common,
    },
    /// Sets the offsets from which a group reads next; its consumers must be stopped
    Seek(Seek),
    /// Deletes a group with its committed offsets; its consumers must be stopped
    Delete {
        /// The group
        group: String,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        common: Common,
    },
}

impl Task {
    pub(crate) fn run(self) -> Outcome {
        match self {
            Task::List(common) => list(&common),
            Task::Describe { group, common } => {
                let description = Description::of(&mut common.cluster()?, &group)?;
                show(&common, json!(description), description)
            }
            Task::Seek(args) => args.run(),
            Task::Delete { group, consent, common } => delete(&group, &consent, &common),
        }
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Listed {
    name: String,
    state: String,
    protocol: String,
    coordinator: i32,
}

pub(crate) fn listed(broker: &mut Client) -> Result<Vec<ListedGroup>> {
    let listed = broker.call(&ListGroupsRequest::default())?;
    check("cannot list the groups", listed.error_code, None).map(|()| listed.groups)
}

fn list(common: &Common) -> Outcome {
    let mut groups = common.cluster()?.ask_brokers(|coordinator, broker| {
        let groups = listed(broker)?.into_iter().map(|it| Listed {
            name: it.group_id.to_string(),
            state: it.group_state.to_string(),
            protocol: if it.group_type.is_empty() { "classic".to_owned() } else { it.group_type.to_lowercase() },
            coordinator,
        });
        Ok(groups.collect())
    })?;
    groups.sort();
    let rows =
        groups.iter().map(|it| [it.name.clone(), it.state.clone(), it.protocol.clone(), it.coordinator.to_string()]);
    show(common, json!({"groups": groups}), table(["GROUP", "STATE", "PROTOCOL", "COORDINATOR"], rows))
}

fn delete(group: &str, consent: &Consent, common: &Common) -> Outcome {
    let cluster = &mut common.cluster()?;
    check_stopped(cluster, group)?;
    let preview = Description::of(cluster, group)?.to_string();
    consent.ask(&cluster.any, &preview, "delete this group and its committed offsets for good")?;
    let request = DeleteGroupsRequest::default().with_groups_names(vec![text(group).into()]);
    cluster.ask_coordinator(Of::Group, group, |coordinator| {
        match only(coordinator.call(&request)?.results)?.error_code {
            // An earlier attempt has deleted it.
            code if code == ResponseError::GroupIdNotFound.code() => Ok(()),
            code => check("cannot delete the group", code, None),
        }
    })?;
    done(common, json!({"deleted": group}), format!("deleted group {group}"))
}

#[derive(clap::Args)]
pub(crate) struct Seek {
    /// The group
    group: String,
    #[arg(long, value_name = "POSITION", allow_negative_numbers = true, help = format!("The next record to read: {FORMS}"))]
    to: Position,
    /// Only these topics, which the group need not have read yet [default: all that it has offsets for]
    #[arg(short, long, value_name = "TOPIC,..", value_delimiter = ',')]
    topic: Vec<String>,
    /// Only these partitions [default: all]
    #[arg(short, long, value_name = "N,..", value_delimiter = ',')]
    partition: Vec<i32>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

impl Seek {
    fn run(&self) -> Outcome {
        let (cluster, group) = (&mut self.common.cluster()?, &self.group);
        check_stopped(cluster, group)?;
        let old = commits::read(cluster, group, Isolation::Committed)?;
        let topics = if self.topic.is_empty() {
            keys(&old).into_iter().map(|it| it.topic).collect()
        } else {
            self.topic.clone()
        };
        if topics.is_empty() {
            return Err(format!("group {group} has no committed offsets: check its name, or give --topic").into());
        }
        if old.is_empty() {
            note(format_args!("group {group} is new, or has no committed offsets"));
        }
        let partitions = cluster.partitions(&topics, &self.partition)?;
        let ranges = position::ranges(cluster, &partitions, Isolation::Uncommitted)?;
        self.to.check_reached(&ranges)?;
        let new = self.to.within(cluster, &ranges)?;
        let rows =
            new.iter().map(|(it, to)| [it.topic.clone(), it.index.to_string(), or_dash(old.get(it)), to.to_string()]);
        let plan = table(["TOPIC", "PARTITION", "OLD OFFSET", "NEW OFFSET"], rows);
        self.consent.ask(&cluster.any, &plan, &format!("replace these offsets of group {group}"))?;
        if !commits::write(cluster, &Member::new(group), &new)? {
            return Err(format!("a consumer has joined group {group}: stop it first").into());
        }
        let moves =
            new.iter().map(|(it, to)| json!({"topic": it.topic, "partition": it.index, "from": old.get(it), "to": to}));
        show(&self.common, json!({"name": group, "partitions": Vec::from_iter(moves)}), plan)
    }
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
