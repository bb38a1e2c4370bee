//! Finds or installs the programs that Debian has no package of, from conda-forge.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::command::{command, quietly};
use crate::workspace;

/// A value for `PATH` with `program`. Installs `package` below the build folder, unless `PATH` has the program.
pub fn path_with(program: &str, package: &str) -> Result<OsString> {
    let mut path = path();
    if !is_in_path(program) {
        let folder = workspace::target().join(program);
        let mut create = command("micromamba", ["create", "-y", "-c", "conda-forge", package, "-p"]);
        super::once(&folder, package, || quietly(create.arg(folder.join("env")))).with_context(|| {
            format!("this needs {package}: put its program `{program}` into PATH, or install micromamba")
        })?;
        path.push(folder.join("env/bin"));
    }
    Ok(std::env::join_paths(path)?)
}

pub fn can_provide(program: &str) -> bool {
    is_in_path(program) || is_in_path("micromamba")
}

fn is_in_path(program: &str) -> bool {
    path().iter().any(|folder| folder.join(program).exists())
}

fn path() -> Vec<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect()
}
