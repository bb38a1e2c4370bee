//! Finds or installs SeaweedFS, an S3 server. Debian has no package of it.

use std::ffi::OsString;

use anyhow::{Context, Result};

use crate::command::{command, quietly};
use crate::workspace;

/// A value for `PATH` with the program `weed`. Installs that below the build folder, unless `PATH` has it.
pub fn path_with_weed() -> Result<OsString> {
    let mut path: Vec<_> = std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect();
    if !path.iter().any(|folder| folder.join("weed").exists()) {
        let folder = workspace::target().join("seaweedfs");
        let mut create = command("micromamba", ["create", "-y", "-c", "conda-forge", "seaweedfs", "-p"]);
        super::once(&folder, "seaweedfs", || quietly(create.arg(folder.join("env"))))
            .context("this needs SeaweedFS: put its program `weed` into PATH, or install micromamba")?;
        path.push(folder.join("env/bin"));
    }
    Ok(std::env::join_paths(path)?)
}
