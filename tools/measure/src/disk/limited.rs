//! Drives with a limited rate, one for each broker. A FUSE program (`limited.c`) serves an image in memory at that rate,
//! and a loop device on it has XFS.
//!
//! Invariants: the limit holds for every read and write from the mount on. A drive needs no flush, and the kernel keeps
//!   only [`DIRTY_SECONDS`] of its rate in dirty pages, so that a short turn of Kafka shows what Kafka sustains.
//! Why not a cgroup's limit: the writes of XFS's log pass it, and it lets a tenth of a second's bytes through at once,
//!   and then stops all writes. Neither gives the latencies of a drive.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use harness::process::Process;
use project::command::{command, quietly};
use project::install::{Need, ensure_packages};
use project::workspace;

use super::{Disk, Mounted, image_in_memory, keep_mounts_private, sparse_image, unmount};

const SOURCE: &str = "tools/measure/src/disk/limited.c";
const DIRTY_SECONDS: u64 = 2;
/// The unit of the sizes in a device's file `stat`.
const SECTOR_BYTES: f64 = 512.0;

/// The drives of a cluster, in the order of the node ids. All sides share them.
#[derive(Default)]
pub(crate) struct LimitedDrives {
    pub bytes_per_s: u64,
    drives: Vec<Drive>,
}

/// The order of the fields makes the file system end before the program that serves it.
struct Drive {
    mounted: Mounted,
    _served: Served,
}

struct Served {
    folder: PathBuf,
    program: Process,
}

impl Drop for Served {
    fn drop(&mut self) {
        unmount(&self.folder);
    }
}

impl LimitedDrives {
    /// Mounts `count` drives below `folder`, which have `gib` GiB together.
    pub(crate) fn mount(folder: &Path, count: u16, mib_per_s: u32, gib: u64) -> Result<Self> {
        ensure_packages(Need::FileSystems)?;
        ensure_packages(Need::LimitedDrives)?;
        keep_mounts_private()?;
        let program = folder.join("limited");
        let flags = ["-std=gnu23", "-O2", "-D_FILE_OFFSET_BITS=64", "-I/usr/include/fuse3", SOURCE, "-lfuse3", "-o"];
        quietly(command("gcc", flags).arg(&program))?;
        let bytes_per_s = u64::from(mib_per_s) << 20;
        let drive = |node| {
            let (_memory, image) = image_in_memory(gib)?;
            let image = sparse_image(image, ((gib << 10) / u64::from(count)) << 20)?;
            Disk::FastXfs.make_file_system(&image)?;
            let served_at = workspace::empty_folder(folder.join(format!("served-{node}")))?;
            let mut serve = command(&program, [&served_at, &image]);
            serve.arg(bytes_per_s.to_string());
            let mut served =
                Served { program: Process::new(serve, served_at.with_extension("log"))?, folder: served_at };
            let file = served.folder.join("drive");
            served.program.start()?;
            served.program.await_until(|| file.exists())?;
            let at = workspace::empty_folder(folder.join(format!("drive-{node}")))?;
            let mounted = Mounted::on_loop_device(&file, &at)?;
            mounted.use_direct_io()?;
            mounted.set("queue/write_cache", "write through")?;
            mounted.set("bdi/strict_limit", "1").context("a limit on dirty pages needs Linux 6.2")?;
            mounted.set("bdi/max_bytes", &(DIRTY_SECONDS * bytes_per_s).to_string())?;
            anyhow::Ok(Drive { mounted, _served: served })
        };
        Ok(Self { bytes_per_s, drives: (1..=count).map(drive).collect::<Result<_>>()? })
    }

    /// Makes the data directory of each broker in the cluster's `folder` a link to a new one on that broker's drive.
    pub(crate) fn link_data_dirs(&self, folder: &Path) -> Result<()> {
        let name = folder.file_name().context("the cluster's folder has no name")?;
        for (node, drive) in (1..).zip(&self.drives) {
            symlink(workspace::empty_folder(drive.mounted.folder.join(name))?, folder.join(format!("data-{node}")))?;
        }
        Ok(())
    }

    /// The bytes that a drive has written so far, as the mean of all.
    pub(crate) fn written_bytes(&self) -> Result<f64> {
        let sectors = |drive: &Drive| {
            let stat = fs::read_to_string(drive.mounted.device_file("stat"))?;
            anyhow::Ok(stat.split_whitespace().nth(6).context("a device reports no writes")?.parse::<f64>()?)
        };
        Ok(self.drives.iter().map(sectors).sum::<Result<f64>>()? * SECTOR_BYTES / self.drives.len() as f64)
    }

    pub(crate) fn sync(&self) -> Result<()> {
        self.drives.iter().try_for_each(|drive| workspace::sync(&drive.mounted.folder))
    }
}
