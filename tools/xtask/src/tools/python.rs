//! Installs Python clients in environments below the build folder.
//!
//! Invariants: if the requirements have changed since an environment was created, it is created again.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::command::{command, quietly};
use crate::workspace;

/// Creates the environment of the black-box tests, unless it is up to date.
pub(crate) fn install() -> Result<()> {
    environment("clients", "tests/requirements.txt").map(drop)
}

/// Creates a virtual environment from a requirements file, unless it is up to date. Returns the path of its
/// interpreter.
pub(crate) fn environment(name: &str, requirements: &str) -> Result<PathBuf> {
    let folder = workspace::target().join(name);
    let python = folder.join("bin/python");
    let wanted_path = workspace::root().join(requirements);
    let wanted = fs::read_to_string(&wanted_path).with_context(|| wanted_path.display().to_string())?;
    let stamp = folder.join(".installed");
    if fs::read_to_string(&stamp).is_ok_and(|installed| installed == wanted) {
        return Ok(python);
    }
    println!("installing the Python clients of {requirements}");
    quietly(command("python3", ["-m", "venv", "--clear"]).arg(&folder))?;
    quietly(pip(&python, "install").arg("-r").arg(wanted_path))?;
    fs::write(stamp, wanted).with_context(|| format!("stamping target/{name}"))?;
    Ok(python)
}

/// The command for one of pip's subcommands.
pub(crate) fn pip(python: &Path, subcommand: &str) -> std::process::Command {
    command(&python.display().to_string(), ["-m", "pip", subcommand, "-q", "--disable-pip-version-check"])
}
