//! Installs Python clients in environments below the build folder.
//!
//! Invariants: if the requirements have changed since an environment was created, it is created again.

use std::path::Path;

use anyhow::Result;

use crate::command::{command, quietly};
use crate::workspace;

/// Creates a virtual environment from a requirements file, unless it is up to date.
pub fn environment(name: &str, requirements: &str) -> Result<()> {
    let folder = workspace::target().join(name);
    super::once(&folder, &workspace::read(requirements)?, || {
        quietly(command("python3", ["-m", "venv"]).arg(&folder))?;
        // `--no-compile` saves time: Python compiles a module at its first import, and most modules are never imported.
        quietly(pip(&folder.join("bin/python"), "install").args(["--no-compile", "-r", requirements]))
    })
}

pub fn pip(python: &Path, subcommand: &str) -> std::process::Command {
    command(python, ["-m", "pip", subcommand, "-q", "--disable-pip-version-check"])
}
