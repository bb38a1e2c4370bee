//! A cgroup that limits memory, as a container does: the kernel kills a broker that uses more.
//!
//! Invariants: a `Cgroup` must outlive the brokers that run in it.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::broker::Options;

pub struct Cgroup(PathBuf);

impl Cgroup {
    pub fn new(name: &str, mib: usize) -> Result<Cgroup> {
        let make = |root: &str, limit: &str| {
            let cgroup = Cgroup(Path::new(root).join(name));
            fs::create_dir(&cgroup.0)?;
            // Without the memory controller, this file does not exist.
            let mut file = File::options().write(true).open(cgroup.0.join(limit))?;
            file.write_all((mib << 20).to_string().as_bytes()).map(|()| cgroup)
        };
        make("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            .or_else(|_| make("/sys/fs/cgroup", "memory.max"))
            .context("cannot make a cgroup in /sys/fs/cgroup, which needs root and the memory controller")
    }

    /// Options for a broker that is confined to the cgroup from the moment it starts.
    pub fn confine(&self, options: Options) -> Options {
        let processes = self.0.join("cgroup.procs").display().to_string();
        options.launcher(&["sh", "-c", "echo $$ > \"$0\" && exec \"$@\"", &processes])
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // An error is ignored: an empty cgroup that remains does no harm.
        let _left = fs::remove_dir(&self.0);
    }
}
