//! Directories that are set aside: records that the broker no longer serves, and has no reason to destroy.
//!
//! *Which core*: a shard sets aside what it owns; the metadata core lists it and brings it back.
//! *Invariants*: such a directory is a log like any other, under a name that no partition has. Setting a whole directory
//! aside needs no space.
//! *Not here*: what is set aside, and for how long (the server); destroying it (`destroy`).
//! *Why* time and cause are in the name: a full disk has no room for a file, and copying a directory resets its times.
//!
//! ```text
//! partitions/<topic>-<partition>.<time in ms: 16 hex digits><random: 16 hex digits>-<cause>
//! ```

use std::path::{Path, PathBuf};

use model::{PartitionId, TopicId};

use super::home::{Home, read_topic_id, write_topic_id};
use super::partitions::parse_index;
use super::{DataDir, DataDirError};
use crate::destroy::{DESTROYED, DeleteReason};
use crate::disk::{DiskError, DiskErrorReason};
use crate::log::{detached, reuse};

const NAME_BYTES_MAX: usize = 255;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("the metadata lacks its partition, and knows of no deletion")]
    Absent,
    #[error("its partition.metadata is damaged, and nothing else says which topic it belongs to")]
    Unidentified,
    #[error("the partition has gone on from a log without these records, which may have been acknowledged")]
    Overruled,
    #[error(
        "the leader lacks these records. They were never committed, unless a broker runs on an older copy of its disk"
    )]
    Divergent,
    #[error("the replica is being copied to another data directory")]
    Moving,
    /// The only cause that earlier builds know. They use it for all of the others, and ignore their names.
    #[error("the replica has moved, or is copied anew")]
    Stray,
}

impl Cause {
    const ALL: [Cause; 6] =
        [Cause::Absent, Cause::Unidentified, Cause::Overruled, Cause::Divergent, Cause::Moving, Cause::Stray];

    pub fn name(self) -> &'static str {
        match self {
            Cause::Absent => "absent",
            Cause::Unidentified => "unidentified",
            Cause::Overruled => "overruled",
            Cause::Divergent => "divergent",
            Cause::Moving => "moving",
            Cause::Stray => "stray",
        }
    }

    fn named(name: &str) -> Option<Cause> {
        Cause::ALL.into_iter().find(|cause| cause.name() == name)
    }
}

/// What becomes of a directory that the broker no longer uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposal {
    Destroy(DeleteReason),
    SetAside(Cause),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Aside {
    pub name: String,
    pub path: PathBuf,
    pub cause: Cause,
    /// When it was set aside, wall-clock ms.
    pub at_ms: i64,
    pub topic_id: Option<TopicId>,
    /// `None`: the name was too long to keep it.
    pub partition: Option<i32>,
    /// `None`: the directory cannot be read.
    pub bytes: Option<u64>,
}

impl DataDir {
    /// Durably renames a partition's directory, so that it is no longer found as a partition. `unique` is the wall-clock
    /// time in ms and a random number. Returns false if there is no such directory.
    pub async fn retire(&self, dir: &Path, disposal: Disposal, unique: (i64, u64)) -> Result<bool, DataDirError> {
        let was_there = self.retire_unflushed(dir, disposal, unique).await?;
        if was_there {
            self.flush_retired().await?;
        }
        Ok(was_there)
    }

    /// Makes the new names of all directories durable.
    pub async fn flush_retired(&self) -> Result<(), DataDirError> {
        Ok(self.disk.sync_dir(&self.partitions_path()).await?)
    }

    /// Like [`DataDir::retire`], but durable only after [`DataDir::flush_retired`], which many directories can share.
    pub async fn retire_unflushed(
        &self,
        dir: &Path,
        disposal: Disposal,
        unique: (i64, u64),
    ) -> Result<bool, DataDirError> {
        let cause = match disposal {
            Disposal::Destroy(reason) => return self.destroy(dir, reason, unique).await,
            Disposal::SetAside(cause) => cause,
        };
        // If this fails, the next start or the next reader does it.
        let _ = reuse::cut_left(&self.disk, dir, &reuse::Durable::ALL).await;
        let to = name_for(dir, unique, cause.name());
        let is_there = self.rename_if_there(dir, &to).await?;
        if is_there {
            warn_of(&to, cause);
        }
        Ok(is_there)
    }

    /// Like [`DataDir::retire_unflushed`], but only if the directory belongs to this topic id. A newer topic with the
    /// same name may have created a directory at the same path.
    pub async fn retire_partition(
        &self,
        topic: &str,
        id: PartitionId,
        disposal: Disposal,
        unique: (i64, u64),
    ) -> Result<bool, DataDirError> {
        let path = self.partition_path(topic, id.partition);
        // The replica may come back, and must then not take its directory for granted.
        self.found.borrow_mut().remove(&id);
        match read_topic_id(&self.disk, &path).await? {
            Some(found) if found == id.topic_id => self.retire_unflushed(&path, disposal, unique).await,
            Some(_) | None => Ok(false),
        }
    }

    pub async fn list_aside(&self) -> Result<Vec<Aside>, DataDirError> {
        let mut all = Vec::new();
        for entry in self.disk.list(&self.partitions_path()).await?.into_iter().filter(|entry| entry.is_dir) {
            let Some(Name { original, at_ms, suffix }) = parse_name(&entry.name) else { continue };
            let Some(cause) = Cause::named(suffix) else { continue };
            let index = original.rsplit_once('-').filter(|_| entry.name.len() < NAME_BYTES_MAX);
            let partition = index.and_then(|(_, index)| parse_index(index));
            let path = self.partitions_path().join(&entry.name);
            let topic_id = read_topic_id(&self.disk, &path).await.ok().flatten();
            let bytes = self.disk.list(&path).await.ok().map(|files| files.iter().map(|file| file.bytes).sum());
            all.push(Aside { name: entry.name, path, cause, at_ms, topic_id, partition, bytes });
        }
        Ok(all)
    }

    /// Makes a directory that is set aside the directory of a new topic's partition.
    pub async fn bring_back(&self, aside: &Aside, topic: &str, id: PartitionId) -> Result<(), DataDirError> {
        let home = self.partition(topic, id).await?;
        detached::prepare(&self.disk, &aside.path).await?;
        write_topic_id(&self.disk, &aside.path, id.topic_id).await?;
        self.disk.rename(&aside.path, &home).await?;
        Ok(self.disk.sync_dir(&self.partitions_path()).await?)
    }

    /// Undoes [`DataDir::bring_back`], because the topic was not created.
    pub async fn put_back(&self, aside: &Aside, topic: &str, id: PartitionId) -> Result<(), DataDirError> {
        self.rename_if_there(&self.partition_path(topic, id.partition), &aside.path).await?;
        self.flush_retired().await?;
        let Some(topic_id) = aside.topic_id else { return Ok(()) };
        Ok(write_topic_id(&self.disk, &aside.path, topic_id).await?)
    }

    /// Returns false if `from` does not exist.
    pub(crate) async fn rename_if_there(&self, from: &Path, to: &Path) -> Result<bool, DataDirError> {
        match self.disk.rename(from, to).await {
            Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => Ok(false),
            renamed => Ok(renamed.map(|()| true)?),
        }
    }
}

/// A directory, yet to be created, for the tail of the log in `dir`.
pub fn home_of_tail(dir: &Path, topic_id: TopicId, cause: Cause, unique: (i64, u64)) -> Home {
    Home::missing(&name_for(dir, unique, cause.name()), topic_id)
}

pub(crate) fn warn_of(path: &Path, cause: Cause) {
    if cause == Cause::Moving {
        return tracing::info!("{} is set aside: {cause}", path.display());
    }
    tracing::warn!(
        "{} is set aside: {cause}. `chronik partition set-aside` lists it; see docs/operate/recovery.md",
        path.display()
    );
}

/// The parts of the name of a directory that is set aside or destroyed.
pub(crate) struct Name<'a> {
    /// The directory's earlier name, possibly cut short.
    original: &'a str,
    at_ms: i64,
    pub(crate) suffix: &'a str,
}

pub(crate) fn name_for(dir: &Path, (at_ms, random): (i64, u64), suffix: &str) -> PathBuf {
    let name = dir.file_name().expect("a partition's directory has a name").to_string_lossy();
    let unique = format!(".{:016x}{random:016x}-{suffix}", at_ms.max(0));
    let room = NAME_BYTES_MAX - unique.len();
    let cut = name.char_indices().map(|(at, character)| at + character.len_utf8()).take_while(|&end| end <= room);
    dir.with_file_name(format!("{}{unique}", &name[..cut.last().unwrap_or(0)]))
}

pub(crate) fn parse_name(name: &str) -> Option<Name<'_>> {
    let (rest, suffix) = name.rsplit_once('-')?;
    let (original, unique) = rest.rsplit_once('.')?;
    let is_unique = unique.len() == 32 && unique.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_unique || (suffix != DESTROYED && Cause::named(suffix).is_none()) {
        return None;
    }
    Some(Name { original, at_ms: i64::from_str_radix(&unique[..16], 16).ok()?, suffix })
}
