//! Moves the modification times of files on by a second when the broker has stopped.
//!
//! *Which core*: a thread of its own, after the executors have ended.
//! *Why*: `rsync` skips a file whose size and second are those of its copy, and most of the broker's files change without
//! growing. If a first pass has copied such a file in the second of its last write, the pass after the stop would keep
//! the outdated copy.
//! *Why* not the files of older segments: they have changed their size when they were sealed, and a second pass would
//! have to copy all records again.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, io};

/// The folders of a data directory, beside those of partitions, whose files change.
const FOLDERS: [&str; 5] = ["metadata", "journal", "ends", "epochs", "checkpoints"];
const FILES: [&str; 2] = ["replica-directories", "replica-directories.added"];

/// Waits for at most `time_max`, because a disk may hang.
pub(super) fn advance(data_dirs: Vec<PathBuf>, time_max: Duration) {
    let (sender, done) = mpsc::channel();
    let work = move || sender.send(Vec::from_iter(data_dirs.iter().filter_map(|dir| in_data_dir(dir).err())));
    let started = std::thread::Builder::new().spawn(work);
    let errors = started.and_then(|_| done.recv_timeout(time_max).map_err(|_| io::ErrorKind::TimedOut.into()));
    for error in errors.unwrap_or_else(|error| vec![error]) {
        tracing::warn!(
            "cannot update the times of the files ({error}): update a copy of them only with rsync --checksum"
        );
    }
}

fn in_data_dir(dir: &Path) -> io::Result<()> {
    FILES.iter().try_for_each(|name| of_file(&dir.join(name)))?;
    FOLDERS.iter().try_for_each(|name| list(&dir.join(name))?.iter().try_for_each(|path| of_file(path)))?;
    list(&dir.join("partitions"))?.iter().try_for_each(|partition| in_partition(partition))
}

fn in_partition(dir: &Path) -> io::Result<()> {
    let base_offset = |path: &Path| path.file_stem()?.to_str()?.parse::<u64>().ok();
    let files = list(dir)?;
    let newest_with = |extension| {
        files
            .iter()
            .filter(|path| path.extension().is_some_and(|it| it == extension))
            .filter_map(|it| base_offset(it))
            .max()
    };
    // A segment without an index is not sealed yet.
    let first = newest_with("log").min(newest_with("index").map(|sealed| sealed + 1)).unwrap_or(0);
    files.iter().filter(|path| base_offset(path).is_none_or(|base| base >= first)).try_for_each(|path| of_file(path))
}

fn of_file(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_file() && found.len() > 0 => {
            fs::File::open(path)?.set_modified(found.modified()? + Duration::from_secs(1))
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

fn list(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(dir) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_brokers_files_that_change_in_place_get_a_later_second() {
        let changing = ["metadata/raft.log", "journal/0", "partitions/t-0/07.log", "partitions/t-0/09.log"];
        let others = ["partitions/t-0/00.log", "partitions/t-0/00.index", "notes"];
        let folder = tempfile::tempdir().unwrap();
        let modified = |name| fs::metadata(folder.path().join(name)).unwrap().modified().unwrap();
        let created = Vec::from_iter(changing.into_iter().chain(others).map(|name| {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "data").unwrap();
            (name, modified(name))
        }));
        in_data_dir(folder.path()).unwrap();
        for (name, before) in created {
            assert_eq!(modified(name), before + Duration::from_secs(changing.contains(&name).into()), "{name}");
        }
    }
}
