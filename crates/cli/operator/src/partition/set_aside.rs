//! `chronik partition set-aside`: lists the directories that brokers have set aside, brings one back as a new topic, or
//! discards some.
//!
//! *Invariants*: nothing is changed unless every name is found.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use extensions::SET_ASIDE_TAG;
use extensions::set_aside::{AsideCommand, SetAside};
use kafka_client::{Client, check_allowed, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::AlterReplicaLogDirsRequest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use units::size;

use crate::survey::Survey;
use crate::table::{or_dash, printable, table};
use crate::{Common, Consent, Failure, Outcome, Verdict, note};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Makes this directory the only partition of a new topic, with its offsets
    #[arg(long, value_name = "NAME", requires = "topic", conflicts_with = "discard")]
    restore: Option<String>,
    /// The name of that topic
    #[arg(long, requires = "restore")]
    topic: Option<String>,
    /// Destroys these directories for good
    #[arg(long, value_name = "NAME", num_args = 1..)]
    discard: Vec<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Listing {
    directories: Vec<SetAside>,
    /// The brokers whose directories are missing from the list.
    silent_brokers: Vec<i32>,
}

#[derive(Serialize)]
struct Done {
    directories: Vec<SetAside>,
    /// `None`: they were discarded.
    restored_as: Option<String>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let client = &mut args.common.client();
    let survey = Survey::take(client)?;
    let listing = list(client, &survey)?;
    let names = BTreeSet::from_iter(args.restore.iter().chain(&args.discard));
    let directories: Vec<SetAside> = names.into_iter().map(|name| listing.find(name)).collect::<Result<_, _>>()?;
    if directories.is_empty() {
        args.common.print(&listing);
        return Ok(Verdict::Fine);
    }
    if !args.discard.is_empty() {
        let preview = Listing { directories: directories.clone(), silent_brokers: Vec::new() }.to_string();
        args.consent.ask(client, &preview, "destroy these records for good")?;
    }
    for directory in &directories {
        let name = directory.name.clone();
        let command = match args.topic.clone() {
            Some(topic) => AsideCommand::Restore { name, topic },
            None => AsideCommand::Discard { name },
        };
        let broker = survey.broker(directory.broker).ok_or_else(|| Failure::Final("the broker is unknown".into()))?;
        execute(&mut client.to(&broker.address), &command)?;
    }
    args.common.print(&Done { directories, restored_as: args.topic.clone() });
    Ok(Verdict::Fine)
}

fn list(client: &Client, survey: &Survey) -> Result<Listing, Failure> {
    let request = requests::describe_log_dirs_without_replicas().with_unknown_tagged_field(SET_ASIDE_TAG, Bytes::new());
    let mut listing = Listing { directories: Vec::new(), silent_brokers: Vec::new() };
    for broker in &survey.brokers {
        let response = match broker.fenced {
            true => Err(Failure::Transient("it is down or cut off".into())),
            false => client.to(&broker.address).call(&request),
        };
        if let Ok(response) = &response {
            check_allowed("cannot describe the data directories", response.error_code)?;
        }
        let too_old = || Err(Failure::Final("its build cannot list them".into()));
        match response.and_then(|it| outcome::<Vec<SetAside>>(&it.unknown_tagged_fields).unwrap_or_else(too_old)) {
            Ok(directories) => listing.directories.extend(directories),
            Err(failure) => {
                note(format_args!("the directories of broker {} are not listed: {failure}", broker.id));
                listing.silent_brokers.push(broker.id);
            }
        }
    }
    Ok(listing)
}

fn execute(client: &mut Client, command: &AsideCommand) -> Result<(), Failure> {
    let json = serde_json::to_vec(command).expect("plain data can be written");
    let request = AlterReplicaLogDirsRequest::default().with_unknown_tagged_field(SET_ASIDE_TAG, json.into());
    // A refusal of this API has an error only for each partition that the request names.
    outcome(&client.call(&request)?.unknown_tagged_fields)
        .unwrap_or_else(|| check_allowed("refused", ResponseError::ClusterAuthorizationFailed.code()))
}

/// `None`: the response lacks the field.
fn outcome<T: DeserializeOwned>(fields: &BTreeMap<i32, Bytes>) -> Option<Result<T, Failure>> {
    let outcome = serde_json::from_slice::<Result<T, String>>(fields.get(&SET_ASIDE_TAG)?);
    Some(outcome.unwrap_or_else(|error| Err(error.to_string())).map_err(Failure::Final))
}

impl Listing {
    fn find(&self, name: &str) -> Result<SetAside, Failure> {
        let found = self.directories.iter().find(|it| it.name == name);
        found.cloned().ok_or_else(|| Failure::Final(format!("no broker that answers has set {name} aside")))
    }
}

fn offsets(directory: &SetAside) -> String {
    or_dash(directory.offsets.map(|(first, last)| format!("{first}-{last}")))
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.directories.is_empty() {
            let limit = if self.silent_brokers.is_empty() { "" } else { " on the brokers that answer" };
            return writeln!(f, "nothing is set aside{limit}");
        }
        let rows = self.directories.iter().map(|it| {
            let copy = if it.spare { "spare" } else { "maybe-only" };
            [it.broker.to_string(), offsets(it), size(it.bytes), copy.to_owned(), it.name.clone()]
        });
        table(f, ["BROKER", "OFFSETS", "SIZE", "COPY", "NAME"], rows)
    }
}

impl fmt::Display for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.directories.iter().try_for_each(|it| {
            let (name, offsets, broker) = (printable(&it.name), offsets(it), it.broker);
            match &self.restored_as {
                Some(topic) => writeln!(f, "{name} is now {topic}-0 on broker {broker}, with the offsets {offsets}"),
                None => writeln!(f, "{name} is discarded"),
            }
        })
    }
}
