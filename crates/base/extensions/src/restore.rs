//! The messages with which `chronik topic restore` asks a broker which topics are in the remote store. Ids are written
//! as Kafka's tools write them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How long the command waits for a search. The broker ends one as soon as the store stops making progress.
pub const SEARCH_TIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// Names the records that a restore takes. Its text is `ID[@WRITER][?]`, where `?` allows missing objects.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub id: &'a str,
    /// The id of a [`Writer`], or of its cluster.
    pub writer: Option<&'a str>,
    pub allows_missing: bool,
}

impl Source<'_> {
    pub fn parse(text: &str) -> Source<'_> {
        let (text, allows_missing) = text.strip_suffix('?').map_or((text, false), |rest| (rest, true));
        let (id, writer) = text.split_once('@').map_or((text, None), |(id, writer)| (id, Some(writer)));
        Source { id, writer, allows_missing }
    }

    pub fn to_text(self) -> String {
        let writer = self.writer.map(|writer| format!("@{writer}")).unwrap_or_default();
        format!("{}{writer}{}", self.id, if self.allows_missing { "?" } else { "" })
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// Answered by a [`Page`].
    Topics { after: Option<String> },
    /// Has a [`Source`], and is answered by a [`Plan`].
    Plan { id: String },
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Page {
    pub topics: Vec<StoredTopic>,
    /// Why folders cannot be read, by their ids.
    pub unreadable: BTreeMap<String, String>,
    /// The id after which the next page begins.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct StoredTopic {
    pub name: String,
    /// The id of its folder.
    pub id: String,
    pub cluster_id: String,
    pub partitions: i32,
    /// When the manifest that says this was written.
    pub written_ms: i64,
    /// The topic of the answering cluster that has these records.
    pub used_by: Option<String>,
    /// All clusters that have written to the folder. Ancestors come before their copies.
    #[serde(default)]
    pub writers: Vec<Writer>,
}

/// A cluster that has written to a topic's folder. A copy of a cluster has the same cluster id, but is another writer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Writer {
    pub id: String,
    pub cluster_id: String,
    /// The name that the topic has there.
    pub topic: String,
    pub written_ms: i64,
    /// The id of the writer from which it has inherited the topic.
    pub copy_of: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Plan {
    pub topic: StoredTopic,
    /// Only those with records in the store.
    pub partitions: Vec<StoredPartition>,
    pub configs: BTreeMap<String, String>,
    pub old_configs: BTreeMap<String, String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct StoredPartition {
    pub partition: i32,
    pub start_offset: i64,
    pub end_offset: i64,
    pub bytes: u64,
    pub newest_ms: i64,
    /// Whether objects of its newest uploads are missing.
    #[serde(default)]
    pub lacks_objects: bool,
}
