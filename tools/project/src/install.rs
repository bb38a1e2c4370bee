//! Installs the third-party programs that the tests use.
//!
//! Owns: `target/kafka-tools` (Kafka's jars), `target/clients` (a Python environment), and Debian packages, if we may
//!   install them.
//! Invariants: installation is idempotent. If something cannot be installed, the error gives the command to run by
//!   hand.
//! Not here: the use of these programs (tests/black_box, tools/clients, tools/measure).
//! Why: to pass the gate, a clone of the repository and the languages' toolchains must be enough.

pub mod conda;
mod debian;
pub mod kafka;
pub mod python;
pub mod seaweedfs;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
pub use debian::{Need, ensure_packages, require_packages};

use crate::command::exists;
use crate::workspace;

/// The toolchains of the test clients, each with one of its programs. Debian's releases of them are too old.
const TOOLCHAINS: [(&str, &str); 5] =
    [("Go 1.27", "go"), ("Java 25", "javac"), ("Maven 3.10", "mvn"), ("Node.js 26", "npm"), ("Python 3.15", "python3")];

/// Installs everything that the gate needs.
pub fn all() -> Result<()> {
    linters()?;
    ensure_packages(Need::Clients)?;
    ensure_packages(Need::FileSystems)
}

/// Installs what the linters and type checkers of all languages need, among it the clients that our programs import.
pub fn linters() -> Result<()> {
    let missing = Vec::from_iter(TOOLCHAINS.iter().filter(|(_, program)| !exists(program)).map(|(name, _)| *name));
    ensure!(
        missing.is_empty(),
        "this needs {}, which you must install yourself: see docs/internals/testing.md",
        missing.join(", ")
    );
    ensure_packages(Need::Build)?;
    ensure_packages(Need::Linters)?;
    kafka::install()?;
    python::environment("clients", "tests/requirements.txt")
}

/// Empties `folder` and calls `install` to fill it, unless that was already done for the same `recipe`.
pub fn once(folder: &Path, recipe: &str, install: impl FnOnce() -> Result<()>) -> Result<()> {
    let stamp = folder.join(".installed");
    if fs::read_to_string(&stamp).is_ok_and(|installed| installed == recipe) {
        return Ok(());
    }
    println!("installing {}", folder.display());
    workspace::empty_folder(folder.to_owned())?;
    install()?;
    fs::write(&stamp, recipe).with_context(|| stamp.display().to_string())
}
