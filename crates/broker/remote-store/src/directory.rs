//! An object store in a directory. Several brokers may share it, as over NFS.
//!
//! *Which core*: none; all calls block.
//! *Invariants*: a file gets its key only after it is flushed. Until then it lies in the root under a hidden name, so
//! one listing finds what crashes have left. A folder goes with its last object. The marker is checked before and after
//! each request, so an empty mount point is never taken for an empty store.
//! *Why* not the library's directory store: it never flushes.

use std::collections::BinaryHeap;
use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use uuid::Uuid;

use crate::progress::RequestProgress;
use crate::{Change, NAMES_MAX, Page, Part, StoreError, sizes, span};

/// The file by which the operator declares a directory to be a store.
pub const MARKER: &str = "chronik-store";
/// The prefix of the names of unfinished files.
const PARTIAL: &str = ".chronik-partial-";
/// Unfinished files are removed at this age. If a clock is wrong, a put in progress fails and nothing is lost.
const PARTIAL_AGE_MAX: Duration = Duration::from_secs(3600);
/// How many times a put tries to create its folders: a concurrent delete removes them while they are empty.
const RENAMES_MAX: usize = 16;
/// More than in S3, because each page scans the whole folder.
const PAGE_NAMES_MAX: usize = 16_000;
/// How much is read, or at first written, between two signs of progress.
const STEP_BYTES: usize = 128 << 10;

pub(crate) struct Directory {
    root: PathBuf,
    needs_marker: bool,
    last_sweep: Mutex<Option<Instant>>,
}

impl Directory {
    pub(crate) fn new(root: PathBuf, needs_marker: bool) -> Directory {
        Directory { root, needs_marker, last_sweep: Mutex::new(None) }
    }

    pub(crate) fn read(&self, key: &str, part: Part, progress: &RequestProgress) -> Result<Vec<Bytes>, StoreError> {
        let path = self.root.join(key);
        let failed = |error| failure("read", &path, &error);
        self.while_marked(|| {
            let (mut file, size) = self.open(key)?;
            let positions = part.within(key, size)?;
            file.seek(SeekFrom::Start(span(&positions).start)).map_err(failed)?;
            let read_piece = |size| {
                let mut piece = Vec::with_capacity(size);
                while piece.len() < size {
                    let step = STEP_BYTES.min(size - piece.len());
                    if (&file).take(step as u64).read_to_end(&mut piece).map_err(failed)? < step {
                        return Err(StoreError::TooShort(key.to_owned()));
                    }
                    progress.note();
                }
                Ok(piece.into())
            };
            sizes(&positions).map(read_piece).collect()
        })
    }

    /// Returns the object's file and its size.
    fn open(&self, key: &str) -> Result<(File, u64), StoreError> {
        let path = self.root.join(key);
        let failed = |error| failure("read", &path, &error);
        let not_found = || StoreError::NotFound(key.to_owned());
        let file = if_present(File::open(&path)).map_err(failed)?.ok_or_else(not_found)?;
        let facts = Some(file.metadata().map_err(failed)?).filter(fs::Metadata::is_file).ok_or_else(not_found)?;
        Ok((file, facts.len()))
    }

    pub(crate) fn list(
        &self,
        folder: &str,
        prefix: &str,
        after: Option<String>,
        progress: &RequestProgress,
    ) -> Result<Page, StoreError> {
        let (path, after) = (self.root.join(folder), after.unwrap_or_default());
        let page = || -> io::Result<Page> {
            let mut lowest = BinaryHeap::new();
            for entry in if_present(fs::read_dir(&path))?.into_iter().flatten() {
                let name = entry?.file_name().to_string_lossy().into_owned();
                progress.note();
                if name.starts_with(prefix) && name > after {
                    lowest.push(name);
                }
                if lowest.len() > PAGE_NAMES_MAX {
                    lowest.pop();
                }
            }
            Ok(Page::of_sorted(lowest.into_sorted_vec(), PAGE_NAMES_MAX))
        };
        self.while_marked(|| page().map_err(|error| failure("list", &path, &error)))
    }

    pub(crate) fn change(&self, key: &str, change: Change, progress: &RequestProgress) -> Result<(), StoreError> {
        let path = self.root.join(key);
        let pruned = |removed| if_present(removed).and_then(|_| self.prune(&path));
        self.while_marked(|| {
            self.remove_abandoned_puts(progress);
            let (verb, done) = match change {
                Change::Put(pieces) => ("write", self.put(&path, &pieces, progress)),
                Change::Delete => ("delete", pruned(fs::remove_file(&path))),
                Change::DeleteFolder => ("delete", pruned(remove_folder(&path, progress))),
            };
            done.map_err(|error| failure(verb, &path, &error))
        })
    }

    fn put(&self, path: &Path, pieces: &[Bytes], progress: &RequestProgress) -> io::Result<()> {
        if !self.needs_marker {
            self.create_root()?;
        }
        let partial = self.root.join(format!("{PARTIAL}{}", Uuid::new_v4().simple()));
        if let Err(error) = write(&partial, pieces, progress).and_then(|()| self.rename(&partial, path)) {
            _ = (fs::remove_file(&partial), self.prune(path));
            return Err(error);
        }
        // Flush the folders that existed too: the put that created them may not have flushed them yet.
        self.folders_above(path).chain([self.root.as_path()]).inspect(|_| progress.note()).try_for_each(flush)
    }

    fn create_root(&self) -> io::Result<()> {
        let missing = Vec::from_iter(self.root.ancestors().take_while(|folder| !folder.exists()));
        fs::create_dir_all(&self.root)?;
        missing.into_iter().filter_map(Path::parent).try_for_each(flush)
    }

    fn rename(&self, partial: &Path, path: &Path) -> io::Result<()> {
        let attempt = || {
            self.folders_above(path).take(1).try_for_each(fs::create_dir_all)?;
            fs::rename(partial, path)
        };
        let lost_folder = [ErrorKind::NotFound, ErrorKind::AlreadyExists, ErrorKind::StaleNetworkFileHandle];
        for _ in 1..RENAMES_MAX {
            match attempt() {
                Err(error) if lost_folder.contains(&error.kind()) => {}
                done => return done,
            }
        }
        attempt()
    }

    /// Removes the empty folders above a removed path, and flushes the removal.
    fn prune(&self, path: &Path) -> io::Result<()> {
        let kept = self.folders_above(path).find(|folder| if_present(fs::remove_dir(folder)).is_err());
        if_present(flush(kept.unwrap_or(&self.root))).map(drop)
    }

    /// The folders that contain `path`, innermost first, without the root.
    fn folders_above<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Path> {
        path.ancestors().skip(1).take_while(|folder| *folder != self.root)
    }

    /// Now and then removes what crashed puts have left. After a failure, the next sweep tries again.
    fn remove_abandoned_puts(&self, progress: &RequestProgress) {
        {
            let mut last = self.last_sweep.lock().unwrap_or_else(PoisonError::into_inner);
            if last.is_some_and(|last| last.elapsed() < PARTIAL_AGE_MAX) {
                return;
            }
            *last = Some(Instant::now());
        }
        for entry in fs::read_dir(&self.root).into_iter().flatten().map_while(Result::ok).take(NAMES_MAX) {
            progress.note();
            let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
            if entry.file_name().to_string_lossy().starts_with(PARTIAL) && age() > Some(PARTIAL_AGE_MAX) {
                _ = fs::remove_file(entry.path());
            }
        }
    }

    fn while_marked<T>(&self, work: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
        self.check_marker()?;
        let done = work();
        self.check_marker().and(done)
    }

    fn check_marker(&self) -> Result<(), StoreError> {
        let marker = self.root.join(MARKER);
        if !self.needs_marker || marker.try_exists().map_err(|error| failure("read", &marker, &error))? {
            return Ok(());
        }
        Err(StoreError::failed(
            format!("the store's directory {} has no file {MARKER}", self.root.display()),
            format!("mount it, or for a new store run `touch {}` once", marker.display()),
        ))
    }
}

/// Flushes in steps, because the page cache takes everything at once, and one long flush would show no progress. On a
/// fast file system the steps grow quickly.
fn write(path: &Path, pieces: &[Bytes], progress: &RequestProgress) -> io::Result<()> {
    // Large chunks bypass the buffer.
    let mut file = BufWriter::with_capacity(64 << 10, File::create_new(path)?);
    let (mut step, mut unflushed, mut began) = (STEP_BYTES, 0, Instant::now());
    for chunk in pieces.iter().flat_map(|piece| piece.chunks(STEP_BYTES)) {
        if unflushed >= step {
            file.flush()?;
            file.get_ref().sync_data()?;
            progress.note();
            step = if began.elapsed() < progress.limit() / 200 { step * 16 } else { STEP_BYTES.max(step / 2) };
            (unflushed, began) = (0, Instant::now());
        }
        file.write_all(chunk)?;
        unflushed += chunk.len();
    }
    file.into_inner()?.sync_all()
}

/// As [`fs::remove_dir_all`], which shows no progress. It follows no symbolic link either.
fn remove_folder(path: &Path, progress: &RequestProgress) -> io::Result<()> {
    if path.is_symlink() {
        return fs::remove_file(path);
    }
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let remove = |kind: fs::FileType| {
            if kind.is_dir() { remove_folder(&entry.path(), progress) } else { fs::remove_file(entry.path()) }
        };
        if_present(entry.file_type().and_then(remove))?;
        progress.note();
    }
    fs::remove_dir(path)
}

fn flush(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Maps a missing path to `None`. As in S3, a folder does not count as an object of the same name, or the reverse.
fn if_present<T>(done: io::Result<T>) -> io::Result<Option<T>> {
    let absent = [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::IsADirectory];
    done.map(Some).or_else(|error| if absent.contains(&error.kind()) { Ok(None) } else { Err(error) })
}

fn failure(verb: &str, path: &Path, error: &io::Error) -> StoreError {
    let remedy = match error.kind() {
        ErrorKind::PermissionDenied => "let the user of each broker read and write the store's directory",
        ErrorKind::ReadOnlyFilesystem => "mount it for writing, and under systemd add it to ReadWritePaths",
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "add space to the store, or lower the topics' retention",
        _ => "check the store's file system",
    };
    StoreError::failed(format!("cannot {verb} {}: {error}", path.display()), remedy)
}
