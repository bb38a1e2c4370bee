//! Where a command keeps its brokers' data: in a directory of the user's choice, or on a device of its own.
//!
//! Invariants: only a folder that this process has created is deleted. That also happens after Ctrl-C.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;

use crate::disk::{self, Disk, Mounted};
use crate::interrupt;

#[derive(Args)]
pub(crate) struct Place {
    /// Keeps the data in a new folder in this directory, instead of making a file system.
    #[arg(long, conflicts_with_all = ["disk", "gib"])]
    dir: Option<PathBuf>,
    /// The file system to make for this run. Needs root.
    #[arg(long, value_enum, default_value = "fast")]
    disk: Disk,
    /// Its size in GiB.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u64).range(1..=1024))]
    gib: u64,
}

impl Place {
    pub(crate) fn prepare(&self, name: &str) -> Result<Folder> {
        if let Some(dir) = &self.dir {
            return Folder::create(dir, name, None);
        }
        let dir = disk::folder(name)?;
        let mounted = self.disk.mount(&dir, self.gib).context("cannot make a file system (--dir needs none)")?;
        Folder::create(&dir, name, Some(mounted))
    }
}

pub(crate) struct Folder {
    pub path: PathBuf,
    _mounted: Option<Mounted>,
}

impl Folder {
    fn create(dir: &Path, name: &str, _mounted: Option<Mounted>) -> Result<Self> {
        interrupt::catch();
        let path = std::path::absolute(dir.join(format!("{name}-{}", std::process::id())))?;
        fs::create_dir(&path).with_context(|| format!("cannot make a folder in {}", dir.display()))?;
        Ok(Self { path, _mounted })
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _left = fs::remove_dir_all(&self.path);
    }
}
