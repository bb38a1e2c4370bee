//! One partition's directory. It is looked for when the log is opened, and created when the log has something to store.
//!
//! *Which core*: that of the log's shard.
//! *Invariants*: `partition.metadata` is durable before any other file is created: a directory without it holds no
//! records.
//! *Why* the directory is not created with the topic: most partitions of a large topic get their first write much
//! later, or never, and a new directory costs four file system commits.

use std::cell::Cell;
use std::ops::Deref;
use std::path::{Path, PathBuf};

use model::kafka_id;
use model::{PartitionId, TopicId};

use super::partitions::{is_of_other_tools, is_topic_name};
use super::{DataDir, DataDirError, TEMPORARY_SUFFIX};
use crate::disk::{Disk, DiskError, DiskErrorReason};
use crate::drive::DriveHandle;

const METADATA: &str = "partition.metadata";

/// The directory of a partition, which may not exist yet; see the module. Dereferences to its path.
#[derive(Debug)]
pub struct Home {
    path: PathBuf,
    /// The topic id to record when the directory is created; `None` if the directory already exists.
    awaits: Cell<Option<TopicId>>,
    /// The drive whose budget limits background reads and writes in this directory.
    pub(crate) drive: DriveHandle,
}

impl Deref for Home {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}

impl Home {
    /// A directory that exists.
    pub fn at(path: &Path) -> Home {
        Home { path: path.to_owned(), awaits: Cell::new(None), drive: DriveHandle::default() }
    }
    /// A directory that does not exist yet, or holds no data. It will belong to this topic.
    pub(crate) fn missing(path: &Path, topic_id: TopicId) -> Home {
        Home { awaits: Cell::new(Some(topic_id)), ..Home::at(path) }
    }
    /// Makes background work on the directory's segments wait for this drive's budget.
    #[must_use]
    pub fn with_drive(self, drive: DriveHandle) -> Home {
        Home { drive, ..self }
    }
    /// Whether the directory exists.
    pub fn is_made(&self) -> bool {
        self.awaits.get().is_none()
    }
    /// Creates the directory durably, unless it exists.
    pub async fn make(&self, disk: &Disk) -> Result<(), DiskError> {
        let Some(topic_id) = self.awaits.get() else { return Ok(()) };
        disk.create_dir_all(&self.path).await?;
        write_topic_id(disk, &self.path, topic_id).await?;
        self.awaits.set(None);
        Ok(())
    }
}

impl DataDir {
    /// The directory of a partition. Fails if the directory holds records that belong, or may belong, to another topic.
    pub async fn partition(&self, topic: &str, id: PartitionId) -> Result<Home, DataDirError> {
        if !is_topic_name(topic) || id.partition < 0 {
            return Err(DataDirError::TopicName(topic.to_owned()));
        }
        let path = self.partition_path(topic, id.partition);
        if self.found.borrow_mut().remove(&id) {
            return Ok(Home::at(&path));
        }
        match read_topic_id(&self.disk, &path).await? {
            // The directory entry is already durable: entries from earlier processes were flushed at startup, and this
            // process flushes each entry that it creates.
            Some(found) if found == id.topic_id => return Ok(Home::at(&path)),
            Some(_) => return Err(DataDirError::Occupied(path)),
            None => {}
        }
        // Without a readable topic id, the directory must not hold records: they could be another topic's.
        let entries = match self.disk.list(&path).await {
            Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => Vec::new(),
            entries => entries?,
        };
        let may_stay = |name: &str| name == METADATA || name.ends_with(TEMPORARY_SUFFIX) || is_of_other_tools(name);
        if !entries.iter().all(|entry| may_stay(&entry.name)) {
            return Err(DataDirError::Occupied(path));
        }
        Ok(Home::missing(&path, id.topic_id))
    }
}

/// The id of the topic that a directory belongs to. `None`: `partition.metadata` is damaged, or missing, as after a
/// crash while the directory was created.
pub(super) async fn read_topic_id(disk: &Disk, dir: &Path) -> Result<Option<TopicId>, DataDirError> {
    match disk.read_small(&dir.join(METADATA)).await {
        Ok(text) => Ok(parse_topic_id(&text)),
        Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn write_topic_id(disk: &Disk, dir: &Path, topic_id: TopicId) -> Result<(), DiskError> {
    let text = format!("version: 0\ntopic_id: {}\n", kafka_id::to_text(topic_id.0));
    disk.replace_small(&dir.join(METADATA), text.as_bytes()).await
}

/// Parses Kafka's PartitionMetadataFile format: a `version: 0` line followed by a `topic_id: <id>` line.
pub fn parse_topic_id(text: &[u8]) -> Option<TopicId> {
    let mut lines = str::from_utf8(text).ok()?.lines();
    if lines.next()? != "version: 0" {
        return None;
    }
    kafka_id::from_text(lines.next()?.strip_prefix("topic_id: ")?).map(TopicId)
}
