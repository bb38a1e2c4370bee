//! `chronik topic list --deleted`, `topic undelete` and `topic purge`: the topics whose deletion can still be undone.
//!
//! *Invariants*: a name that several deleted topics have had is never guessed at: the operator gives the id.

use std::fmt;

use bytes::Bytes;
use extensions::DELETED_TAG;
use extensions::deleted::DeletedTopic;
use kafka_client::{Client, check, requests};
use kafka_protocol::ResponseError;
use model::kafka_id;
use serde::Serialize;
use units::{count, time};
use uuid::Uuid;

use crate::survey;
use crate::table::{printable, table};
use crate::{Common, Consent, Failure, Outcome, Verdict};

const TIMEOUT_MS: i32 = 20_000;

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub common: Common,
}

#[derive(Debug, clap::Args)]
pub struct UndeleteArgs {
    /// The deleted topic's name, or its id as `deleted` lists it
    #[arg(allow_hyphen_values = true)]
    topic: String,
    /// Another name for it, if a new topic has the old one
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, clap::Args)]
pub struct PurgeArgs {
    /// The deleted topic's name, or its id as `deleted` lists it
    #[arg(allow_hyphen_values = true)]
    topic: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    common: Common,
}

#[derive(Serialize)]
struct Listed {
    topics: Vec<DeletedTopic>,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Done {
    Undeleted { name: String, id: String, partitions: usize },
    Purged { name: String, id: String },
}

pub fn list(args: &ListArgs) -> Outcome {
    args.common.print(&Listed { topics: args.common.client().persist(ask)? });
    Ok(Verdict::Fine)
}

pub fn undelete(args: &UndeleteArgs) -> Outcome {
    let client = &mut args.common.client();
    let (id, topic) = find(client, &args.topic)?;
    let name = args.name.clone().unwrap_or(topic.name);
    let request =
        requests::create_topic_from(&name, 0, DELETED_TAG, id.as_bytes().to_vec()).with_timeout_ms(TIMEOUT_MS);
    let id = client.persist(|client| {
        client.call(&request)?.topics.iter().try_fold(id, |_, it| {
            if it.error_code == ResponseError::TopicAlreadyExists.code() {
                let remedy = "choose a free name with --as, or stop its producers and delete it first";
                return Err(Failure::Final(format!("another topic has the name {name}: {remedy}")));
            }
            check("cannot undelete the topic", it.error_code, it.error_message.as_ref()).map(|()| it.topic_id)
        })
    })?;
    args.common.print(&Done::Undeleted { name, id: kafka_id::to_text(id), partitions: topic.partitions });
    Ok(Verdict::Fine)
}

pub fn purge(args: &PurgeArgs) -> Outcome {
    let client = &mut args.common.client();
    let (id, topic) = find(client, &args.topic)?;
    let preview = Listed { topics: vec![topic.clone()] }.to_string();
    args.consent.ask(client, &preview, "destroy the records of this topic for good")?;
    let request = requests::delete_topic_by_id(id)
        .with_timeout_ms(TIMEOUT_MS)
        .with_unknown_tagged_field(DELETED_TAG, Bytes::new());
    for it in client.call(&request)?.responses {
        check("cannot purge the topic", it.error_code, it.error_message.as_ref())?;
    }
    args.common.print(&Done::Purged { name: topic.name, id: topic.id });
    Ok(Verdict::Fine)
}

pub fn ask(client: &mut Client) -> Result<Vec<DeletedTopic>, Failure> {
    let topics = survey::tagged(client, DELETED_TAG, "the deleted topics")?;
    topics.ok_or_else(|| Failure::Final("the broker's build keeps no deleted topics".to_owned()))
}

/// The one deleted topic with this name or id.
fn find(client: &mut Client, wanted: &str) -> Result<(Uuid, DeletedTopic), Failure> {
    let mut topics = client.persist(ask)?;
    topics.retain(|topic| topic.name == wanted || topic.id == wanted);
    let why = match &topics[..] {
        [topic] => match kafka_id::from_text(&topic.id) {
            Some(id) => return Ok((id, topic.clone())),
            None => format!("the broker names a topic with the malformed id {}", topic.id),
        },
        [] => format!("no deleted topic {wanted} is kept; `chronik topic list --deleted` shows those that are"),
        _ => {
            format!("{} deleted topics had the name {wanted}; give the id of one:\n{}", topics.len(), Listed { topics })
        }
    };
    Err(Failure::Final(why))
}

impl fmt::Display for Listed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.topics.is_empty() {
            return writeln!(f, "no deleted topic is kept");
        }
        let rows = self.topics.iter().map(|it| {
            let deleted = format!("{} ago", time(it.deleted_ms_ago));
            [it.name.clone(), it.id.clone(), it.partitions.to_string(), deleted, time(it.left_ms)]
        });
        table(f, ["TOPIC", "ID", "PARTITIONS", "DELETED", "PURGED IN"], rows)
    }
}

impl fmt::Display for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Done::Undeleted { name, partitions, .. } => {
                writeln!(f, "topic {} is back, with {}", printable(name), count(*partitions, "partition"))?;
                writeln!(f, "`chronik group describe GROUP` shows where a group goes on reading it")
            }
            Done::Purged { name, .. } => {
                writeln!(f, "topic {} is purged; its space is free within a minute", printable(name))
            }
        }
    }
}
