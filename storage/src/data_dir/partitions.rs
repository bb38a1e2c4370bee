//! Lists the directories of partitions, and sets directories aside.
//!
//! *Which core*: the executor that owns the partition; listing happens once, at the start.
//! *Invariants*: a partition is identified by the id in its `partition.metadata`, never by its directory's name. If a
//! partition is missing from the cluster metadata, its directory is renamed first and removed much later, so that a
//! mistake can be undone.
//! *Not here*: creating a directory (home), deciding which are stray.
//! *Why* the new name contains a timestamp: the simulated disk has no file times, and copying a directory resets them.
//! The clock may have been wrong at the time of the rename, so a stray directory is removed only after two checks, a
//! day apart, have both found it old enough.

use std::path::{Path, PathBuf};

use futures_util::{StreamExt, TryStreamExt, stream};
use model::{PartitionId, TopicId};

use super::home::read_topic_id;
use super::{DataDir, DataDirError};
use crate::disk::{DiskError, DiskErrorReason};

/// Maximum number of `partition.metadata` files that are read concurrently.
const READS_AT_ONCE: usize = 64;
/// Time in ms between the first check that finds a stray directory old enough and the directory's removal.
const SECOND_LOOK_MS: i64 = 24 * 3600 * 1000;
/// Marker that replaces the random number in a stray directory's name once the first check has found it old enough.
const LOOKED_AT: u64 = 0;
/// A timestamp in a directory's name that is more than this many ms past the removal cutoff is assumed to come from a
/// wrong clock.
const AHEAD_MS_MAX: i64 = 30 * SECOND_LOOK_MS;
/// Longest name of a file, in bytes.
const NAME_BYTES_MAX: usize = 255;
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
    /// crash while the directory was created; the directory must be set aside.
    pub topic_id: Option<TopicId>,
}

impl PartitionDir {
    /// The partition's id, if the topic id is known.
    pub fn id(&self) -> Option<PartitionId> {
        Some(PartitionId { topic_id: self.topic_id?, partition: self.partition })
    }
}

/// Why a directory is set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetAside {
    Stray,
    /// Its topic was deleted.
    Delete,
}

impl SetAside {
    fn suffix(self) -> &'static str {
        match self {
            SetAside::Stray => "-stray",
            SetAside::Delete => "-delete",
        }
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
    /// Like [`DataDir::set_aside`], but only if the directory belongs to this topic id. A newer topic with the same
    /// name may have created a directory at the same path.
    pub async fn set_partition_aside(
        &self,
        topic: &str,
        id: PartitionId,
        why: SetAside,
        now_wall_ms: i64,
        random: u64,
    ) -> Result<Option<PathBuf>, DataDirError> {
        let path = self.partition_path(topic, id.partition);
        // The replica may come back, and must then not take its directory for granted.
        self.found.borrow_mut().remove(&id);
        match read_topic_id(&self.disk, &path).await? {
            Some(found) if found == id.topic_id => self.set_aside(&path, why, now_wall_ms, random).await,
            Some(_) | None => Ok(None),
        }
    }
    /// Renames a partition's directory durably, so that it is no longer found as a partition, and
    /// [`DataDir::remove_set_aside`] removes it later. `random` makes the name unique. Returns the new path, or `None`
    /// if there was no such directory.
    pub async fn set_aside(
        &self,
        dir: &Path,
        why: SetAside,
        now_wall_ms: i64,
        random: u64,
    ) -> Result<Option<PathBuf>, DataDirError> {
        let name = dir.file_name().expect("a partition's directory has a name").to_string_lossy();
        let unique = aside_suffix(now_wall_ms, random, why);
        let room = NAME_BYTES_MAX - unique.len();
        let cut = name.char_indices().map(|(at, character)| at + character.len_utf8()).take_while(|&end| end <= room);
        let to = self.partitions_path().join(format!("{}{unique}", &name[..cut.last().unwrap_or(0)]));
        match self.disk.rename(dir, &to).await {
            Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => return Ok(None),
            renamed => renamed?,
        }
        self.disk.sync_dir(&self.partitions_path()).await?;
        Ok(Some(to))
    }
    /// Removes for good all directories that were set aside, however recently. Returns how many there were.
    pub async fn remove_all_set_aside(&self) -> Result<usize, DataDirError> {
        let mut entries = self.disk.list(&self.partitions_path()).await?;
        entries.retain(|entry| is_set_aside(&entry.name));
        for entry in &entries {
            self.disk.remove_dir_all(&self.partitions_path().join(&entry.name)).await?;
            self.disk.sync_dir(&self.partitions_path()).await?;
        }
        Ok(entries.len())
    }
    /// Removes for good the directories that were set aside for this reason at or before `until_wall_ms`. Returns how
    /// many directories it removed. A directory that cannot be removed does not stop the removal of the others.
    pub async fn remove_set_aside(&self, why: SetAside, until_wall_ms: i64) -> Result<usize, DataDirError> {
        let (mut removed, mut renamed, mut failure) = (0, 0, None);
        for entry in self.disk.list(&self.partitions_path()).await? {
            let Some(aside) = Aside::parse(&entry.name, why) else { continue };
            let path = self.partitions_path().join(&entry.name);
            let done = if why == SetAside::Stray && aside.needs_second_look(until_wall_ms) {
                let again = aside_suffix(until_wall_ms.saturating_add(SECOND_LOOK_MS), LOOKED_AT, why);
                renamed += 1;
                self.disk.rename(&path, &self.partitions_path().join(format!("{}{again}", aside.name))).await
            } else if aside.at_ms <= until_wall_ms {
                removed += 1;
                self.disk.remove_dir_all(&path).await
            } else {
                continue;
            };
            failure = failure.or(done.err());
        }
        if removed + renamed > 0 {
            self.disk.sync_dir(&self.partitions_path()).await?;
        }
        failure.map_or(Ok(removed), |error| Err(error.into()))
    }
}

/// The name of a directory that was set aside.
struct Aside<'a> {
    /// The directory's original name, possibly truncated.
    name: &'a str,
    /// When the directory was set aside, wall-clock ms.
    at_ms: i64,
    was_looked_at: bool,
}

impl Aside<'_> {
    fn parse(name: &str, why: SetAside) -> Option<Aside<'_>> {
        let (name, unique) = name.strip_suffix(why.suffix())?.rsplit_once('.')?;
        if unique.len() != 32 || !unique.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        let at_ms = i64::from_str_radix(&unique[..16], 16).ok()?;
        Some(Aside { name, at_ms, was_looked_at: u64::from_str_radix(&unique[16..], 16) == Ok(LOOKED_AT) })
    }
    /// Must a second check confirm the directory's age before it is removed? The clock may have jumped forward since
    /// the directory was set aside, or may have been far ahead at that time.
    fn needs_second_look(&self, until_wall_ms: i64) -> bool {
        let is_far_ahead = self.at_ms > until_wall_ms.saturating_add(AHEAD_MS_MAX);
        is_far_ahead || (self.at_ms <= until_wall_ms && !self.was_looked_at)
    }
}

/// Suffix for the name of a directory that is set aside; `random` makes it unique.
fn aside_suffix(at_wall_ms: i64, random: u64, why: SetAside) -> String {
    format!(".{:016x}{random:016x}{}", at_wall_ms.max(0), why.suffix())
}

/// Is this the name of a partition's directory, or of one that was set aside?
pub(super) fn is_ours(name: &str) -> bool {
    let is_partition = name.rsplit_once('-').is_some_and(|(_, index)| parse_index(index).is_some());
    is_partition || is_set_aside(name)
}

fn is_set_aside(name: &str) -> bool {
    [SetAside::Stray, SetAside::Delete].iter().any(|why| Aside::parse(name, *why).is_some())
}

/// Whether a file system or another tool may have created this entry: `lost+found`, `.snapshot`, `.DS_Store`,
/// `.nfs0001`.
pub(super) fn is_of_other_tools(name: &str) -> bool {
    name == "lost+found" || name.starts_with('.')
}

/// Parses a partition's index as we write it: no sign, no leading zeros.
fn parse_index(text: &str) -> Option<i32> {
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
