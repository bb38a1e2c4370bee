//! Paths of the repository root and the build folder, and the files that git tracks.
//!
//! Invariants: every path is absolute; nothing here depends on the current folder.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::command::{capture, command, quietly};

pub fn root() -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).expect("this package lies two folders below the root").to_path_buf()
}

/// Cargo's build folder. Tasks also put their downloads and builds there.
pub fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), |dir| root().join(dir))
}

/// Path of a program that was built in [`crate::build::profile`].
pub fn optimised_binary(name: &str) -> PathBuf {
    target().join(crate::build::profile()).join(name)
}

/// Path of a program that was built in the profile `dev`.
pub fn debug_binary(name: &str) -> PathBuf {
    target().join("debug").join(name)
}

/// Reads a text file. A relative path begins at the repository root.
pub fn read(path: impl AsRef<Path>) -> Result<String> {
    fs::read_to_string(root().join(&path)).with_context(|| path.as_ref().display().to_string())
}

/// Creates a folder, or empties it if it exists.
pub fn empty_folder(folder: PathBuf) -> Result<PathBuf> {
    let emptied = if folder.exists() { fs::remove_dir_all(&folder) } else { Ok(()) };
    emptied.and_then(|()| fs::create_dir_all(&folder)).with_context(|| folder.display().to_string())?;
    Ok(folder)
}

/// Writes all dirty pages of the folder's file system to its disk.
pub fn sync(folder: &Path) -> Result<()> {
    quietly(command("sync", ["--file-system"]).arg(folder))
}

/// Every file of the working tree that git tracks or would track, relative to the root, in order.
pub fn files() -> Result<Vec<PathBuf>> {
    let names = capture(&mut command("git", ["ls-files", "--cached", "--others", "--exclude-standard", "-z"]))?;
    let mut files: Vec<PathBuf> = names.split('\0').filter(|name| !name.is_empty()).map(PathBuf::from).collect();
    files.retain(|file| root().join(file).is_file());
    files.sort();
    files.dedup();
    Ok(files)
}
