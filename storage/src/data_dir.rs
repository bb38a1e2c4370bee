//! A data directory: which broker it belongs to, the lock on it, and the partitions in it.
//!
//! *Which core*: the executor that starts the process opens the directory once; [`DataDir::attach`] gives every shard
//! its own view.
//! *Invariants*: one process uses a directory at a time. A directory always serves the same broker of the same cluster.
//! The process keeps using the directory that it has opened, whatever its path leads to later.
//! Every directory entry that this module creates or changes is durable when the call returns, unless the call says
//! otherwise.
//! *Not here*: the files in a partition's directory (log), which partitions there should be (metadata).
//!
//! ```text
//! <data-dir>/meta.properties                 cluster, broker and directory id, as Kafka writes them
//!            .lock                           held while the process runs
//!            partitions/<topic>-<partition>/ partition.metadata, segments, indexes
//!            partitions/<...>.<unique>-<why> set aside or destroyed: see aside
//!            epochs/, checkpoints/, journal/ see epoch_journal, checkpoints, journal
//!            replica-directories             see places
//! ```

pub mod aside;
pub(crate) mod generations;
pub mod home;
pub mod identity;
pub mod partitions;
pub mod places;
pub(crate) mod supplement;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use model::PartitionId;

use crate::disk::{DirLock, Disk, DiskError, DiskErrorReason};
use crate::epoch_journal;
use crate::staged_file::TEMPORARY_SUFFIX;
use identity::{Identity, Mismatch};

const META: &str = "meta.properties";
/// The free space with which a start has room for all its files.
const START_BYTES: u64 = 1 << 30;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DataDirError {
    /// The disk failed, or the lock is taken.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A relative path would name another directory if the working directory changed.
    #[error("data directory {path} must be given as an absolute path", path = .0.display())]
    Relative(PathBuf),
    #[error("data directory {inner} lies inside data directory {outer}: give each its own place",
        inner = inner.display(), outer = outer.display())]
    Nested { inner: PathBuf, outer: PathBuf },
    /// There are partitions, but no `meta.properties` that says which broker they belong to.
    #[error("{path} holds partitions but no meta.properties: it is damaged, or not a data directory",
        path = .0.display())]
    Unnamed(PathBuf),
    /// The directory belongs to another broker or cluster, or has a format that we cannot read.
    #[error("{path}: {mismatch}", path = path.display())]
    Mismatch { path: PathBuf, mismatch: Mismatch },
    /// The topic's name cannot be part of a directory's name.
    #[error("topic {0:?} has a name that no topic may have")]
    TopicName(String),
    /// The directory holds a partition of another topic with the same name, and must be set aside first.
    #[error("{path} holds a partition of another topic", path = .0.display())]
    Occupied(PathBuf),
}

impl DataDirError {
    pub fn is_shortage(&self) -> bool {
        matches!(self, DataDirError::Disk(error) if error.is_shortage())
    }
}

#[derive(Clone)]
pub struct DataDir {
    disk: Disk,
    path: PathBuf,
    identity: Identity,
    _lock: Option<Rc<DirLock>>,
    /// Partitions whose directories were found at startup and have not been opened yet.
    found: Rc<RefCell<BTreeSet<PartitionId>>>,
}

impl DataDir {
    /// Creates the directory, or checks that it belongs to this broker. Locks it for this process until the last clone
    /// is dropped. `wanted.directory_id` is used only if the directory is new; [`DataDir::identity`] has the id that is
    /// in use.
    pub async fn open(disk: &Disk, path: &Path, wanted: &Identity) -> Result<DataDir, DataDirError> {
        if !path.is_absolute() {
            return Err(DataDirError::Relative(path.to_owned()));
        }
        for outer in path.ancestors().skip(1) {
            if is_data_dir(disk, outer).await? {
                return Err(DataDirError::Nested { inner: path.to_owned(), outer: outer.to_owned() });
            }
        }
        disk.create_dir_all(path).await?;
        disk.pin(path).await?;
        let lock = disk.lock(&path.join(".lock")).await?;
        disk.forbid_defragmentation(path).await;
        // The directory may just have been copied or restored, or a killed broker may have left data and directory
        // entries unflushed. Later flushes cover only new writes, and logs assume that their file names are durable.
        disk.sync_file_system(path).await?;
        let identity = match disk.read_small(&path.join(META)).await {
            Ok(text) => wanted.check(&text).map_err(|mismatch| mismatch_at(path, mismatch))?,
            Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => {
                refuse_if_in_use(disk, path).await?;
                wanted.clone()
            }
            Err(error) => return Err(error.into()),
        };
        let lock = Some(Rc::new(lock));
        let dir = DataDir { disk: disk.clone(), path: path.to_owned(), identity, _lock: lock, found: Rc::default() };
        dir.remove_leftovers().await?;
        dir.write_identity().await?;
        disk.create_dir_all(&dir.partitions_path()).await?;
        Ok(dir)
    }
    /// Creates a view of an open data directory for another executor of this process. The original view holds the lock.
    /// `found` lists partitions whose directories are known to exist, so [`DataDir::partition`] skips the disk lookup
    /// for them.
    pub fn attach(disk: &Disk, path: &Path, identity: &Identity, found: BTreeSet<PartitionId>) -> DataDir {
        let found = Rc::new(RefCell::new(found));
        DataDir { disk: disk.clone(), path: path.to_owned(), identity: identity.clone(), _lock: None, found }
    }
    /// Frees what earlier runs have left, if the disk is nearly full. Call it only at the start, whose next steps may
    /// wait for space. They also report a disk that does not work.
    #[model::boxed(?Send)]
    pub async fn make_room(&self) {
        if self.disk.space(&self.path).await.is_ok_and(|space| space.free_bytes < START_BYTES) {
            let released = epoch_journal::release_space(&self.disk, &self.path).await;
            if let Err(error) = self.remove_destroyed().await.and(released.map_err(DataDirError::from)) {
                tracing::warn!("cannot free space for the start: {error}");
            }
        }
    }
    /// Records durably which cluster this broker has joined. Fails if the directory belongs to another cluster.
    pub async fn join_cluster(&mut self, cluster_id: &str) -> Result<(), DataDirError> {
        match &self.identity.cluster_id {
            Some(known) if known == cluster_id => Ok(()),
            Some(known) => {
                let mismatch = Mismatch::Cluster { found: known.clone(), wanted: cluster_id.to_owned() };
                Err(mismatch_at(&self.path, mismatch))
            }
            None => {
                self.identity.cluster_id = Some(cluster_id.to_owned());
                let written = self.write_identity().await;
                written.inspect_err(|_| self.identity.cluster_id = None)
            }
        }
    }

    /// Whether the next start would find this directory at its path. If not, it was unmounted, hidden by a mount, renamed
    /// or emptied, although its open files may still work.
    pub async fn is_in_place(&self) -> Result<bool, DataDirError> {
        let is_ours = |found: Identity| found.directory_id == self.identity.directory_id;
        Ok(!self.disk.is_displaced(&self.path).await?
            && identity_of(&self.disk, &self.path).await?.is_some_and(is_ours))
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }
    pub fn path(&self) -> &Path {
        &self.path
    }
    pub fn disk(&self) -> &Disk {
        &self.disk
    }
    pub(crate) fn partitions_path(&self) -> PathBuf {
        self.path.join("partitions")
    }

    /// Writes `meta.properties`, unless it already has the right contents.
    async fn write_identity(&self) -> Result<(), DataDirError> {
        let (path, text) = (self.path.join(META), self.identity.to_properties());
        match self.disk.read_small(&path).await {
            Ok(found) if found == text.as_bytes() => Ok(()),
            Ok(_) | Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => {
                Ok(self.disk.replace_small(&path, text.as_bytes()).await?)
            }
            Err(error) => Err(error.into()),
        }
    }
    /// Cleans up after a killed process: removes the temporary copy of `meta.properties`, and flushes the directory
    /// that holds the partitions. Files of other tools are left alone.
    async fn remove_leftovers(&self) -> Result<(), DataDirError> {
        self.disk.remove_if_there(&self.path.join(format!("{META}{TEMPORARY_SUFFIX}"))).await?;
        match self.disk.sync_dir(&self.partitions_path()).await {
            Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => Ok(()),
            flushed => Ok(flushed?),
        }
    }
}

/// Reads which broker and cluster the directory at `path` belongs to, without opening it. `None`: it is new.
pub async fn identity_of(disk: &Disk, path: &Path) -> Result<Option<Identity>, DataDirError> {
    match disk.read_small(&path.join(META)).await {
        Ok(text) => identity::parse(&text).map(Some).map_err(|mismatch| mismatch_at(path, mismatch)),
        Err(DiskError { reason: DiskErrorReason::NotFound, .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn mismatch_at(dir: &Path, mismatch: Mismatch) -> DataDirError {
    DataDirError::Mismatch { path: dir.join(META), mismatch }
}

async fn is_data_dir(disk: &Disk, path: &Path) -> Result<bool, DataDirError> {
    Ok(disk.exists(&path.join(META)).await?)
}

/// A directory without `meta.properties` is new only if it holds no partitions and no other data directories. This
/// process may not be allowed to read its other entries, such as `lost+found` on a new file system.
async fn refuse_if_in_use(disk: &Disk, path: &Path) -> Result<(), DataDirError> {
    let entries = disk.list(path).await?;
    for entry in entries.into_iter().filter(|entry| entry.is_dir && !partitions::is_of_other_tools(&entry.name)) {
        let child = path.join(&entry.name);
        if entry.name == "partitions" {
            if disk.list(&child).await?.iter().any(|entry| partitions::is_ours(&entry.name)) {
                return Err(DataDirError::Unnamed(path.to_owned()));
            }
            continue;
        }
        match is_data_dir(disk, &child).await {
            Ok(true) => return Err(DataDirError::Nested { inner: child, outer: path.to_owned() }),
            Ok(false) => {}
            Err(error) => tracing::warn!("{} is ignored, it cannot be read: {error}", child.display()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
