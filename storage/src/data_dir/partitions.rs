//! Lists the directories of partitions.
//!
//! *Which core*: metadata, at the start.
//! *Invariants*: a partition is identified by the id in its `partition.metadata`, never by its directory's name alone.
//! *Not here*: creating a directory (home), giving one up (aside).

use std::path::PathBuf;

use futures_util::{StreamExt, TryStreamExt, stream};
use model::{PartitionId, TopicId};

use super::aside::parse_name;
use super::home::{read_topic_id, write_topic_id};
use super::{DataDir, DataDirError};

const READS_AT_ONCE: usize = 64;
/// Longest name of a topic, in characters (Kafka's limit).
const TOPIC_CHARS_MAX: usize = 249;

/// A partition's directory, as found on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDir {
    pub path: PathBuf,
    /// The topic's name when the directory was created.
    pub topic: String,
    pub partition: i32,
    /// Id of the topic that the directory belongs to. `None`: `partition.metadata` is damaged, or missing, as after a
    /// crash while the directory was created.
    pub topic_id: Option<TopicId>,
}

impl PartitionDir {
    /// The partition's id, if the topic id is known.
    pub fn id(&self) -> Option<PartitionId> {
        Some(PartitionId { topic_id: self.topic_id?, partition: self.partition })
    }
}

impl DataDir {
    /// Where a partition's directory is, if it has one.
    pub fn partition_path(&self, topic: &str, partition: i32) -> PathBuf {
        self.partitions_path().join(format!("{topic}-{partition}"))
    }
    /// Lists the directories of all partitions. Leaves out those that were set aside, and names that are not
    /// `<topic>-<partition>`.
    pub async fn partition_dirs(&self) -> Result<Vec<PartitionDir>, DataDirError> {
        let entries = self.disk.list(&self.partitions_path()).await?;
        let named = entries.into_iter().filter(|entry| entry.is_dir).filter_map(|entry| {
            let (topic, partition) = entry.name.rsplit_once('-')?;
            Some((self.partitions_path().join(&entry.name), topic.to_owned(), parse_index(partition)?))
        });
        let found = stream::iter(named).map(async |(path, topic, partition)| {
            let topic_id = read_topic_id(&self.disk, &path).await?;
            Ok(PartitionDir { path, topic, partition, topic_id })
        });
        found.buffered(READS_AT_ONCE).try_collect().await
    }
    /// Writes a damaged `partition.metadata` anew.
    pub async fn identify(&self, dir: &PartitionDir, topic_id: TopicId) -> Result<(), DataDirError> {
        Ok(write_topic_id(&self.disk, &dir.path, topic_id).await?)
    }
}

/// Is this the name of a partition's directory, or of one that was set aside?
pub(super) fn is_ours(name: &str) -> bool {
    let is_partition = name.rsplit_once('-').is_some_and(|(_, index)| parse_index(index).is_some());
    is_partition || parse_name(name).is_some()
}

/// Whether a file system or another tool may have created this entry: `lost+found`, `.snapshot`, `.DS_Store`,
/// `.nfs0001`.
pub(super) fn is_of_other_tools(name: &str) -> bool {
    name == "lost+found" || name.starts_with('.')
}

/// Parses a partition's index as we write it: no sign, no leading zeros.
pub(super) fn parse_index(text: &str) -> Option<i32> {
    let digits = text.bytes().all(|byte| byte.is_ascii_digit());
    let plain = digits && (text == "0" || !text.starts_with('0'));
    if plain { text.parse().ok() } else { None }
}

/// Whether `name` is safe to use in a partition's directory name. Accepts all valid Kafka topic names, none of which
/// can escape the parent directory. Also accepts '+', for internal names that must not collide with any topic.
pub(super) fn is_topic_name(name: &str) -> bool {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-' | b'+');
    !name.is_empty() && name.len() <= TOPIC_CHARS_MAX && name != "." && name != ".." && name.bytes().all(legal)
}
