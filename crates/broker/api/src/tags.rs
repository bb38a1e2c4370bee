//! Chronik's own tagged fields in Kafka's requests: which API takes each, who may send it, and what serves it.
//!
//! *Invariants*: handlers and rules of authorization look at a request's fields only through this table.
//! *Not here*: the numbers of the tags, the formats of the fields, and the fields that only responses have (`extensions`).

use std::collections::BTreeMap;

use auth::acl::Operation::{self, Alter, AlterConfigs, Describe};
use bytes::Bytes;
use extensions::{
    BALANCE_TAG, DELETED_TAG, IMPORT_TAG, LAG_TAG, LOAD_TAG, LOSSES_TAG, RESTORE_TAG, SET_ASIDE_TAG, STORED_KEYS_TAG,
    TROUBLES_TAG,
};
use kafka_protocol::messages::ApiKey;
use serde::Serialize;

use crate::RequestContext;
use crate::cluster::{describe_cluster, set_aside};
use crate::topics::{deleted_topics, restore};
use crate::wire::error::{Code, KafkaCode};

/// The tagged fields of a message, or of one of its parts.
pub(crate) type Fields = BTreeMap<i32, Bytes>;

/// The use of a tag in one API.
#[derive(Clone, Copy)]
pub(crate) struct Tag {
    api: ApiKey,
    number: i32,
    /// What its sender must be allowed to do on the cluster, beyond what the API needs anyway.
    needs: Option<Operation>,
}

macro_rules! tags {
    (
        questions { $($asked:ident $question:ident, $to_ask:expr => $answer:path;)* }
        variants { $($(#[$doc:meta])* $api:ident $number:ident, $needs:expr => $name:ident;)* }
    ) => {
        $($(#[$doc])* pub(crate) const $name: Tag = Tag { api: ApiKey::$api, number: $number, needs: $needs };)*

        const ALL: &[Tag] = &[$(Tag { api: ApiKey::$asked, number: $question, needs: $to_ask },)* $($name,)*];

        /// Answers the questions among a request's fields, each in the field of the response that has the same tag.
        pub(crate) async fn answer(context: &RequestContext, fields: &Fields) -> Result<Fields, Refusal> {
            let mut answers = Fields::new();
            $(if let Some(question) = fields.get(&$question).filter(|_| context.header.key == ApiKey::$asked) {
                answers.insert($question, $answer(context, question).await?);
            })*
            Ok(answers)
        }
    };
}

tags! {
    // These ask for something more in the response.
    questions {
        // The answers name topics, groups, users and paths, which not every client may know.
        DescribeCluster BALANCE_TAG, Some(Describe) => describe_cluster::balance;
        DescribeCluster TROUBLES_TAG, Some(Describe) => describe_cluster::troubles;
        DescribeCluster LOSSES_TAG, Some(Describe) => describe_cluster::losses;
        DescribeCluster LAG_TAG, Some(Describe) => describe_cluster::lags;
        DescribeCluster LOAD_TAG, Some(Describe) => describe_cluster::broker_load;
        DescribeCluster DELETED_TAG, Some(Describe) => deleted_topics::list;
        // The store has the names and configs of all topics, even of other clusters.
        DescribeCluster RESTORE_TAG, Some(Alter) => restore::answer;
        DescribeLogDirs SET_ASIDE_TAG, None => set_aside::list;
        AlterReplicaLogDirs SET_ASIDE_TAG, None => set_aside::execute;
    }
    // These change what the request does. The API's handler looks for them by name.
    variants {
        /// It gives another topic's records this name, and so to the clients that may read that name.
        CreateTopics DELETED_TAG, Some(Alter) => UNDELETE;
        /// So does this.
        CreateTopics RESTORE_TAG, Some(Alter) => RESTORE;
        DeleteTopics DELETED_TAG, None => PURGE;
        /// An import forges producers and markers.
        Produce IMPORT_TAG, Some(IMPORTING) => IMPORT;
        DeleteRecords IMPORT_TAG, Some(IMPORTING) => DELETE_IMPORTED;
        DescribeLogDirs IMPORT_TAG, None => LIST_FLUSHED;
        /// It sets keys that no broker has derived, and whose password its sender need not know. A service that only
        /// manages users must not do that.
        AlterUserScramCredentials STORED_KEYS_TAG, Some(AlterConfigs) => STORED_KEYS;
    }
}

/// Imports are authorized for each topic, so that a connection can remember the decision.
pub(crate) const IMPORTING: Operation = Alter;

impl Tag {
    pub(crate) fn value(self, fields: &Fields) -> Option<&Bytes> {
        fields.get(&self.number)
    }

    pub(crate) fn is_in(self, fields: &Fields) -> bool {
        self.value(fields).is_some()
    }
}

/// What the sender of these fields must be allowed to do on the cluster.
pub(crate) fn needs(api: ApiKey, fields: &Fields) -> impl Iterator<Item = Operation> {
    ALL.iter().filter(move |tag| tag.api == api && tag.is_in(fields)).filter_map(|tag| tag.needs)
}

pub(crate) fn json(answer: &impl Serialize) -> Bytes {
    serde_json::to_vec(answer).expect("plain data can be written").into()
}

pub(crate) struct Refusal {
    pub(crate) code: Code,
    pub(crate) message: Option<String>,
}

impl Refusal {
    pub(crate) fn of(error: impl KafkaCode + ToString) -> Refusal {
        Refusal { code: error.code(), message: Some(error.to_string()) }
    }
}
