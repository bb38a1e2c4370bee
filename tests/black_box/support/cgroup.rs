//! A cgroup that limits memory, as a container does: the kernel kills a broker that uses more.
//!
//! Invariants: it must outlive the brokers in it.

use std::fs;
use std::path::{Path, PathBuf};

use super::broker::Options;
use super::fresh_name;

pub(crate) struct Cgroup(PathBuf);

impl Cgroup {
    pub(crate) fn with_mib(mib: usize) -> Cgroup {
        let versions = [("/sys/fs/cgroup/memory", "memory.limit_in_bytes"), ("/sys/fs/cgroup", "memory.max")];
        let made = versions.iter().find_map(|(root, limit)| {
            let cgroup = Cgroup(Path::new(root).join(fresh_name("chronik-test")));
            fs::create_dir(&cgroup.0).ok()?;
            // Without the memory controller, this file does not exist and cannot be created.
            fs::write(cgroup.0.join(limit), (mib << 20).to_string()).ok()?;
            Some(cgroup)
        });
        made.expect("this process may make a cgroup that limits memory")
    }

    /// Options for a broker that is confined to the cgroup from the moment it starts.
    pub(crate) fn confine(&self, options: Options) -> Options {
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
