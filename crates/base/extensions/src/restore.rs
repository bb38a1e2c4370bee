//! The messages with which `chronik topic restore` asks a broker which topics are in the remote store. Ids are written
//! as Kafka's tools write them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How long a broker searches its store for one request.
pub const SEARCH_TIME_MAX: Duration = Duration::from_secs(120);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// Answered by a [`Page`].
    Topics { after: Option<String> },
    /// Answered by a [`Plan`].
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
}
