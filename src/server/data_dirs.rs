//! Makes the paths of the data directories absolute, and finds the one with the metadata if only `log.dirs` is set.
//!
//! *Which core*: the main thread, before the executors start.
//! *Invariants*: the order of `log.dirs` matters only at the first start. The broker never begins new metadata while a
//! directory that it cannot read may hold the old.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use config::process::ProcessConfig;

/// What a directory holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Contents {
    Metadata,
    /// It is a data directory without metadata.
    Replicas,
    /// It exists, but has not been used.
    Nothing,
    Missing,
}

pub fn resolve(process: &mut ProcessConfig) -> Result<(), String> {
    for path in std::iter::once(&mut process.data_dir).chain(&mut process.log_dirs) {
        *path = std::path::absolute(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    let paths = &process.log_dirs;
    if let Some((_, path)) = paths.iter().enumerate().find(|(index, path)| paths[..*index].contains(path)) {
        return Err(format!("log.dirs names {} twice", path.display()));
    }
    if process.seeks_data_dir && paths.len() > 1 {
        process.data_dir = find_metadata(paths)?.clone();
    }
    Ok(())
}

/// Keeps the machine's other users out of all files that the process creates from now on, and out of the metadata that
/// earlier builds have left open: it holds credentials. A umask also covers what libraries write, such as the archive.
pub(super) fn keep_private(process: &ProcessConfig) {
    const OTHERS: u32 = 0o007;
    // SAFETY: `umask` takes no pointer, and cannot fail.
    unsafe { libc::umask(libc::umask(0o077) | OTHERS) };
    let path = process.data_dir.join("metadata");
    if let Ok(mode) = fs::metadata(&path).map(|found| found.permissions().mode())
        && mode & OTHERS != 0
        && let Err(error) = fs::set_permissions(&path, fs::Permissions::from_mode(mode & !OTHERS))
    {
        tracing::warn!(
            "every user may read {}, and the broker cannot change that ({error}): use chmod o=",
            path.display()
        );
    }
}

fn find_metadata(paths: &[PathBuf]) -> Result<&PathBuf, String> {
    let found: Vec<(&PathBuf, io::Result<Contents>)> = paths.iter().map(|path| (path, contents(path))).collect();
    let with = |wanted| found.iter().filter(move |(_, it)| it.as_ref().ok() == Some(&wanted)).map(|(path, _)| *path);
    if let Some(path) = with(Contents::Metadata).next() {
        return with(Contents::Metadata).nth(1).map_or(Ok(path), |other| {
            let (path, other) = (path.display(), other.display());
            Err(format!("both {path} and {other} hold metadata: name the one to use with --data-dir"))
        });
    }
    if let Some((path, Err(error))) = found.iter().find(|(_, contents)| contents.is_err()) {
        return Err(format!("{} cannot be read, and no other directory holds the metadata: {error}", path.display()));
    }
    if with(Contents::Replicas).next().is_none() {
        return Ok(&paths[0]);
    }
    let advice = "no directory of log.dirs holds the metadata: mount its disk, or name it with --data-dir. If that \
                  disk is lost, create an empty directory in its place";
    with(Contents::Nothing).next().filter(|_| with(Contents::Missing).next().is_none()).ok_or_else(|| advice.into())
}

fn contents(path: &Path) -> io::Result<Contents> {
    if fs::exists(path.join("metadata"))? {
        return Ok(Contents::Metadata);
    }
    // Only a further directory gets `checkpoints` without `metadata`.
    if fs::exists(path.join("checkpoints"))? {
        return Ok(Contents::Replicas);
    }
    Ok(if fs::exists(path)? { Contents::Nothing } else { Contents::Missing })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The index of the directory that is chosen. Each has the given subdirectory; `-`: it is missing.
    fn chosen(dirs: &[&str]) -> Result<usize, String> {
        let folder = tempfile::tempdir().unwrap();
        let paths: Vec<PathBuf> = (0..dirs.len()).map(|index| folder.path().join(index.to_string())).collect();
        for (path, inner) in paths.iter().zip(dirs).filter(|(_, inner)| **inner != "-") {
            fs::create_dir_all(path.join(inner)).unwrap();
        }
        find_metadata(&paths).map(|found| paths.iter().position(|path| path == found).unwrap())
    }

    #[test]
    fn the_metadata_is_found_in_any_order_and_begun_only_in_an_unused_directory() {
        assert_eq!(chosen(&["-", ""]), Ok(0));
        assert_eq!(chosen(&["-", "checkpoints", "metadata"]), Ok(2));
        assert_eq!(chosen(&["checkpoints", "lost+found"]), Ok(1));
        for dirs in [&["checkpoints", "-"][..], &["checkpoints", "checkpoints"], &["checkpoints", "", "-"]] {
            assert!(chosen(dirs).unwrap_err().contains("mount its disk"), "{dirs:?}");
        }
        assert!(chosen(&["metadata", "metadata"]).unwrap_err().contains("--data-dir"));
    }
}
