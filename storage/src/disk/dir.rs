//! Directories and small files on the real disk, using plain system calls on the executor's blocking pool.
//!
//! *Which core*: the calling executor's pool, off the core's own thread.
//! *Invariants*: an operation that durably creates or replaces a file flushes the file first and then its directory,
//! both before returning. Every path passes through [`reach`].
//! *Not here*: reads and writes of logs (ring.rs).

use super::fsync::{self, FsyncCovers};
use super::pin::{self, reach};
use super::ring::{blocking, detached};
use super::{Device, DirEntry, DiskError, DiskErrorReason, SMALL_FILE_BYTES_MAX, defragment, shrink, trust};
use crate::staged_file::temporary_path;
use rustix::fs::{StatVfs, statvfs};
use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long a directory flush waits for a free descriptor, and the pause between attempts.
const SHORTAGE_TIME_MAX: Duration = Duration::from_secs(60);
const SHORTAGE_PAUSE: Duration = Duration::from_millis(20);

/// Runs `work` to completion on the blocking pool, even if the caller's future is dropped.
async fn on_pool<T: Send + 'static>(
    operation: &'static str,
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, DiskError> {
    let blocked = blocking(move || work(&path).map_err(|error| DiskError::from_io(operation, &path, &error)));
    detached(blocked).await
}

pub(super) async fn create_dir_all(path: PathBuf) -> Result<(), DiskError> {
    on_pool("create directory", path, |path| {
        let missing: Vec<&Path> = path.ancestors().take_while(|ancestor| !reach(ancestor).is_dir()).collect();
        for dir in missing.iter().rev() {
            match fs::create_dir(reach(dir)) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                Ok(()) | Err(_) => sync_new_dir(dir)?,
            }
        }
        // An existing directory may come from a process that ended before it had made the directory durable.
        if missing.is_empty() { sync(parent(path)) } else { Ok(()) }
    })
    .await
}

pub(super) async fn list(path: PathBuf) -> Result<Vec<DirEntry>, DiskError> {
    on_pool("list", path, |path| {
        let mut entries = Vec::new();
        for entry in fs::read_dir(reach(path))? {
            let entry = entry?;
            // The type comes with the name. Only a size takes a further call.
            let look_up = || -> io::Result<_> {
                let kind = entry.file_type()?;
                Ok((kind.is_dir(), if kind.is_file() { entry.metadata()?.len() } else { 0 }))
            };
            let (is_dir, bytes) = match look_up() {
                // The entry was removed meanwhile.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                found => found?,
            };
            entries.push(DirEntry { name: entry.file_name().to_string_lossy().into_owned(), is_dir, bytes });
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    })
    .await
}

pub(super) async fn exists(path: PathBuf) -> Result<bool, DiskError> {
    on_pool("look up", path, |path| fs::exists(reach(path))).await
}

pub(super) async fn pin(path: PathBuf) -> Result<(), DiskError> {
    on_pool("open", path, pin::pin).await
}

pub(super) async fn is_displaced(path: PathBuf) -> Result<bool, DiskError> {
    on_pool("look up", path, pin::is_displaced).await
}

pub(super) async fn device(path: PathBuf) -> Result<Device, DiskError> {
    on_pool("look up the device of", path, |path| {
        let existing = path.ancestors().find(|ancestor| !matches!(fs::exists(reach(ancestor)), Ok(false)));
        Ok(device_of(&fs::metadata(reach(existing.unwrap_or(path)))?))
    })
    .await
}

pub(super) async fn rename(from: PathBuf, to: PathBuf) -> Result<(), DiskError> {
    on_pool("rename", from, move |from| fs::rename(reach(from), reach(&to))).await
}

pub(super) async fn remove(path: PathBuf) -> Result<(), DiskError> {
    on_pool("remove", path, |path| fs::remove_file(reach(path))).await
}

pub(super) async fn remove_dir_all(path: PathBuf) -> Result<(), DiskError> {
    // If listing or shrinking fails, the removal says why.
    for entry in list(path.clone()).await.unwrap_or_default().iter().filter(|entry| entry.bytes > shrink::STEP_BYTES) {
        while on_pool("shrink", path.join(&entry.name), shrink_by_name).await.is_ok_and(|left| left > 0) {}
    }
    on_pool("remove directory", path, |path| fs::remove_dir_all(reach(path))).await
}

fn shrink_by_name(path: &Path) -> io::Result<u64> {
    shrink::some_steps(&fs::OpenOptions::new().write(true).custom_flags(libc::O_NOFOLLOW).open(reach(path))?, 1)
}

pub(super) async fn birth(path: PathBuf) -> Result<u64, DiskError> {
    on_pool("look up", path, |path| {
        let metadata = fs::metadata(path)?;
        let created = metadata.created().ok().and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
        Ok(created.and_then(|it| u64::try_from(it.as_nanos()).ok()).filter(|ns| *ns > 0).unwrap_or(metadata.ino()))
    })
    .await
}

/// Callers treat an error as a failed flush, which ends the process. A shortage of descriptors or memory is none, so this
/// waits for it to pass. It does not wait on the pool, which closes files.
pub(super) async fn sync_dir(path: PathBuf) -> Result<(), DiskError> {
    const OPERATION: &str = "flush directory";
    let deadline = Instant::now() + SHORTAGE_TIME_MAX;
    loop {
        match on_pool(OPERATION, path.clone(), |path| Ok(prepare_sync(path)?())).await {
            Err(error) if error.is_shortage() && Instant::now() < deadline => reactor::sleep(SHORTAGE_PAUSE).await,
            opened => return opened?.map_err(|error| DiskError::from_io(OPERATION, &path, &error)),
        }
    }
}

pub(super) async fn sync_file_system(path: PathBuf) -> Result<(), DiskError> {
    on_pool("sync the file system of", path, |path| {
        fsync::syncfs(fs::File::open(reach(path))?.as_raw_fd())?;
        // ext4 without a journal writes metadata after syncfs has flushed the device.
        sync(path)
    })
    .await
}

pub(super) async fn forbid_defragmentation(path: PathBuf) {
    detached(blocking(move || defragment::forbid(&reach(&path)))).await;
}

pub(super) async fn read_small(path: PathBuf) -> Result<Vec<u8>, DiskError> {
    on_pool("read", path, |path| {
        let mut contents = Vec::new();
        fs::File::open(reach(path))?.take(SMALL_FILE_BYTES_MAX + 1).read_to_end(&mut contents)?;
        if contents.len() as u64 > SMALL_FILE_BYTES_MAX {
            return Err(io::Error::other(format!("larger than {SMALL_FILE_BYTES_MAX} bytes")));
        }
        Ok(contents)
    })
    .await
}

/// Performs all steps of a [`crate::staged_file::StagedFile`] in a single job on the blocking pool, because startup may
/// do this for thousands of partitions.
pub(super) async fn replace_small(path: PathBuf, contents: Vec<u8>) -> Result<(), DiskError> {
    on_pool("replace", path, move |path| {
        // First, so that a shortage of descriptors changes nothing.
        let sync_parent = prepare_sync(parent(path))?;
        let temporary = reach(&temporary_path(path));
        let mut file = fs::File::create(&temporary)?;
        let written = file.write_all(&contents).and_then(|()| {
            let device = device_of(&file.metadata()?);
            trust::trusted_of_new_file(FsyncCovers::of(&file)?.flush(&file), path, device)
        });
        if let Err(error) = written {
            // Frees the space: if the disk is full, other files need it.
            fs::remove_file(&temporary)?;
            return Err(error);
        }
        fs::rename(&temporary, reach(path))?;
        sync_parent()
    })
    .await
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub total_bytes: u64,
    /// Space that this process may still use.
    pub free_bytes: u64,
}

impl Space {
    pub(super) fn of(found: &StatVfs) -> Space {
        Space { total_bytes: found.f_blocks * found.f_frsize, free_bytes: found.f_bavail * found.f_frsize }
    }
}

pub(super) async fn space(path: PathBuf) -> Result<Space, DiskError> {
    on_pool("look up the space of", path, |path| Ok(Space::of(&statvfs(reach(path).as_os_str())?))).await
}

/// The lock belongs to the open file, so a second attempt fails even in the same process.
pub(super) async fn lock(path: PathBuf) -> Result<fs::File, DiskError> {
    let take = move || {
        let failed = |error: &io::Error| DiskError::from_io("lock", &path, error);
        let mut options = fs::OpenOptions::new();
        let opened = options.read(true).write(true).create(true).truncate(false).open(reach(&path));
        let file = opened.map_err(|error| failed(&error))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => {
                let mut holder = String::new();
                // The lock's holder wrote its process id into the file. The id only improves the message, so ignore
                // read errors.
                let known = file.take(20).read_to_string(&mut holder).is_ok() && !holder.is_empty();
                let who = if known { format!("process {}", holder.trim()) } else { "another process".to_owned() };
                let reason = format!("held by {who}: only one broker may use a data directory");
                return Err(DiskError::new("lock", &path, DiskErrorReason::Io(reason)));
            }
            Err(fs::TryLockError::Error(error)) => return Err(failed(&error)),
        }
        // Overwrites in place, which needs no space on a full disk.
        match file.write_all_at(format!("{:<19}\n", std::process::id()).as_bytes(), 0) {
            Err(error) if error.kind() != ErrorKind::StorageFull => Err(failed(&error)),
            Ok(()) | Err(_) => Ok(file),
        }
    };
    detached(blocking(take)).await
}

fn sync(directory: &Path) -> io::Result<()> {
    prepare_sync(directory)?()
}

/// Opens a directory, and returns its flush. That is an fsync, because fdatasync may leave out a new name on some file
/// systems.
fn prepare_sync(directory: &Path) -> io::Result<impl FnOnce() -> io::Result<()>> {
    let file = fs::File::open(reach(directory))?;
    let (device, covers) = (device_of(&file.metadata()?), FsyncCovers::of(&file)?);
    Ok(move || trust::trusted(covers.flush(&file), directory, device))
}

fn device_of(metadata: &fs::Metadata) -> Device {
    (libc::major(metadata.dev()), libc::minor(metadata.dev()))
}

fn sync_new_dir(directory: &Path) -> io::Result<()> {
    if FsyncCovers::of(&fs::File::open(reach(directory))?)? == FsyncCovers::Itself {
        sync(directory)?;
    }
    sync(parent(directory))
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}
