//! A file system whose device takes [`FLUSH_MS`] for each flush: ext4 in a file that the FUSE program of the black-box
//! tests serves.
//!
//! Invariants: dropping the disk unmounts it. If a run is killed, the next run does that.

use std::fs::{self, File};
use std::path::PathBuf;

use anyhow::{Context, Result};
use harness::process::Process;
use project::command::{command, quietly};
use project::workspace;
use rustix::fs::{major, minor, stat};

pub(super) const FLUSH_MS: u64 = 5;

const PROGRAM: &str = "tests/black_box/support/bad_disk.c";
const BYTES: u64 = 2 << 30;

pub(super) struct SlowDisk {
    /// The FUSE program, which serves the disk's image file and delays each flush.
    server: Process,
}

impl SlowDisk {
    pub(super) fn mount() -> Result<Self> {
        unmount();
        workspace::empty_folder(path(""))?;
        let mut compiler = command("cc", ["-std=gnu23", "-O1", "-D_FILE_OFFSET_BITS=64", "-I/usr/include/fuse3"]);
        compiler.args([PROGRAM, "-lfuse3"]);
        quietly(compiler.arg(format!("-DSLOW_FLUSH_MS={FLUSH_MS}")).arg("-o").arg(path("program")))?;
        File::create(path("backing"))?.set_len(BYTES)?;
        quietly(command("mkfs.ext4", ["-q", "-E", "lazy_itable_init=0"]).arg(path("backing")))?;
        fs::write(path("control"), "l")?;
        fs::create_dir(path("served"))?;
        fs::create_dir(path("mounted"))?;
        let server = command(path("program"), ["served", "backing", "control"].map(path));
        let mut disk = Self { server: Process::new(server, path("log"))? };
        disk.server.start()?;
        disk.server.await_until(|| path("served/disk").exists())?;
        quietly(command("mount", ["-o", "loop"]).args(["served/disk", "mounted"].map(path)))?;
        Ok(disk)
    }

    pub(super) fn folder(&self, name: &str) -> Result<PathBuf> {
        workspace::empty_folder(path("mounted").join(name))
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        unmount();
        self.server.await_stop();
        let _left = fs::remove_file(path("backing"));
    }
}

/// The number of flushes that the device has completed.
pub(super) fn flushes() -> Result<u64> {
    let device = stat(path("mounted"))?.st_dev;
    let counters = workspace::read(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device)))?;
    Ok(counters.split_whitespace().nth(15).context("the kernel does not count flushes")?.parse()?)
}

/// Unmounts the ext4 file system and the FUSE file system that has its image. The unmount is lazy, because the kernel
/// releases the image a moment after the ext4 file system. The FUSE program then ends by itself.
fn unmount() {
    let _not_mounted = quietly(command("umount", ["--lazy"]).args(["mounted", "served"].map(path)));
}

fn path(name: &str) -> PathBuf {
    workspace::target().join("slow-disk").join(name)
}
