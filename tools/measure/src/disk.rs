//! The folder for a cluster's data, either in cargo's build folder or on a dedicated file system.
//!
//! Invariants: the folder is empty at first. It is never on a tmpfs itself, because the file
//!   system is part of what is measured. A mount, its loop device and an image in memory end with this process,
//!   however it ends.
//! Why a dedicated file system: a development machine may use an unusual one, such as ext4 without a journal.

mod limited;

use std::fs::{self, File};
use std::io::Write;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
pub(crate) use limited::LimitedDrives;
use project::command::{command, output, quietly};
use project::install::{Need, ensure_packages};
use project::workspace;
use rustix::fs::{MemfdFlags, memfd_create, statvfs};

use crate::memory;

/// A new file system in an image file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Disk {
    /// ext4, with the image on the disk.
    #[value(alias = "journaled")]
    Ext4,
    /// ext4, with the image in memory: behaves like a disk that does not lose its cache.
    Memory,
    /// XFS, with the image on the disk.
    Xfs,
    /// ext4 on a device in memory that needs no flush, like an NVMe drive with power-loss protection.
    Fast,
    /// XFS on such a device.
    FastXfs,
}

/// An empty folder inside the build folder.
pub(crate) fn folder(name: &str) -> Result<PathBuf> {
    workspace::empty_folder(workspace::target().join("peers").join(name))
}

/// The settings of a loop device that a measurement may change, with their defaults. The device's next user would
/// inherit them.
const DEVICE_DEFAULTS: [(&str, &str); 3] =
    [("queue/write_cache", "write back"), ("bdi/strict_limit", "0"), ("bdi/max_ratio", "100")];

/// A file system that is unmounted when this is dropped.
pub(crate) struct Mounted {
    folder: PathBuf,
    /// The name of its loop device in /dev.
    device: String,
}

impl Mounted {
    fn on_loop_device(image: &Path, at: &Path) -> Result<Self> {
        // The kernel releases a loop device that `mount` has set up as soon as the mount ends.
        quietly(command("mount", ["--no-canonicalize", "--options", "loop"]).arg(image).arg(at))?;
        let device = output(command("findmnt", ["--noheadings", "--output", "SOURCE"]).arg(at))?;
        let mounted = Self { folder: at.to_owned(), device: device.trim().trim_start_matches("/dev/").to_owned() };
        // A run that was killed has left its values.
        mounted.restore_defaults();
        Ok(mounted)
    }

    /// Bypasses the page cache of the file system that holds the image.
    fn use_direct_io(&self) -> Result<()> {
        quietly(&mut command("/sbin/losetup", ["--direct-io=on", &format!("/dev/{}", self.device)]))
    }

    fn device_file(&self, name: &str) -> String {
        format!("/sys/block/{}/{name}", self.device)
    }

    fn set(&self, setting: &str, value: &str) -> Result<()> {
        fs::write(self.device_file(setting), value).with_context(|| self.device_file(setting))
    }

    fn restore_defaults(&self) {
        for (setting, value) in DEVICE_DEFAULTS {
            let _unknown_to_this_kernel = self.set(setting, value);
        }
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        self.restore_defaults();
        unmount(&self.folder);
    }
}

/// Frees the folder at once, even if the kernel has not yet closed the files of a killed process.
fn unmount(folder: &Path) {
    let _left = quietly(command("umount", ["--quiet", "--lazy"]).arg(folder));
    let _left = fs::remove_dir(folder);
}

impl Disk {
    fn is_fast(self) -> bool {
        matches!(self, Disk::Fast | Disk::FastXfs)
    }

    pub(crate) fn is_in_memory(self) -> bool {
        self == Disk::Memory || self.is_fast()
    }

    pub(crate) fn mount(self, at: &Path, gib: u64) -> Result<Mounted> {
        ensure_packages(Need::FileSystems)?;
        keep_mounts_private()?;
        let (_memory, in_memory) = image_in_memory(if self.is_in_memory() { gib } else { 0 })?;
        let image = match self {
            Disk::Ext4 | Disk::Xfs => written_image(at.with_extension("image"), gib << 30)?,
            Disk::Memory => sparse_image(in_memory, gib << 30)?,
            // Written beforehand, because allocating its pages would take longer than the measured writes.
            Disk::Fast | Disk::FastXfs => written_image(in_memory, gib << 30)?,
        };
        self.make_file_system(&image)?;
        let mounted = Mounted::on_loop_device(&image, at)?;
        if !self.is_in_memory() {
            mounted.use_direct_io()?;
        }
        if self.is_fast() {
            mounted.set("queue/write_cache", "write through")?;
        }
        Ok(mounted)
    }

    fn make_file_system(self, image: &Path) -> Result<()> {
        // Discards are disabled because they would deallocate the image's blocks. The other options make mkfs do all
        // initialization now, so that the kernel does not do it during a measurement.
        let mut make = match self {
            Disk::Ext4 | Disk::Memory | Disk::Fast => {
                command("/sbin/mkfs.ext4", ["-q", "-F", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0"])
            }
            Disk::Xfs | Disk::FastXfs => command("/sbin/mkfs.xfs", ["-q", "-f", "-K"]),
        };
        quietly(make.arg(image))
    }
}

/// Returns an empty file in memory, and a path by which other processes can open it while it is open here. Fails unless
/// `gib` GiB are free.
fn image_in_memory(gib: u64) -> Result<(OwnedFd, PathBuf)> {
    ensure!(gib << 30 < memory::bytes_of("MemAvailable")?, "an image of {gib} GiB does not fit in the free memory");
    let memory = memfd_create("image", MemfdFlags::CLOEXEC)?;
    let path = PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), memory.as_raw_fd()));
    Ok((memory, path))
}

/// Gives this thread, and what it starts from now on, a mount namespace. Its mounts end with its last process.
fn keep_mounts_private() -> Result<()> {
    // SAFETY: this flag changes neither memory nor descriptors.
    let is_private = unsafe { libc::unshare(libc::CLONE_NEWNS) } == 0;
    ensure!(is_private, "mounting needs root: {}", std::io::Error::last_os_error());
    quietly(&mut command("mount", ["--make-rslave", "/"]))
}

/// Writes every block of an image, as on a used disk, unless an earlier run has left it.
fn written_image(image: PathBuf, bytes: u64) -> Result<PathBuf> {
    if fs::metadata(&image).is_ok_and(|file| file.len() == bytes) {
        return Ok(image);
    }
    println!("writing an image of {} GiB", bytes >> 30);
    let write = || {
        let mut file = File::create(&image)?;
        let zeros = vec![0; 16 << 20];
        (0..bytes / zeros.len() as u64).try_for_each(|_| file.write_all(&zeros))?;
        file.sync_all()
    };
    write().with_context(|| image.display().to_string())?;
    Ok(image)
}

fn sparse_image(image: PathBuf, bytes: u64) -> Result<PathBuf> {
    File::create(&image).and_then(|file| file.set_len(bytes)).with_context(|| image.display().to_string())?;
    Ok(image)
}

pub(crate) fn free_bytes(folder: &Path) -> Result<f64> {
    let space = statvfs(folder)?;
    Ok((space.f_bavail * space.f_frsize) as f64)
}

/// Describes the file system that [`folder`] is on, or the image that `disk` mounts there. Names no device or path.
pub(crate) fn describe(disk: Option<Disk>) -> Result<String> {
    let mut find = command("findmnt", ["--noheadings", "--first-only", "--output", "FSTYPE,SOURCE", "--target"]);
    let found = output(find.arg(workspace::target()))?;
    let (file_system, source) = found.trim().split_once(' ').context("findmnt names no device")?;
    let source = fs::canonicalize(source.trim()).unwrap_or_default();
    let device = source.file_name().unwrap_or_default().to_string_lossy();
    let says = |file: String, text: &str| fs::read_to_string(file).is_ok_and(|found| found.trim() == text);
    let kind = match &device {
        name if name.starts_with("nvme") => "an NVMe drive",
        name if name.starts_with("vd") || name.starts_with("xvd") => "a virtual disk",
        _ => "a disk",
    };
    // A partition has no queue of its own.
    let has_cache = |queue| says(format!("/sys/class/block/{device}/{queue}/write_cache"), "write back");
    let cache = if has_cache("queue") || has_cache("../queue") { " with a volatile write cache" } else { "" };
    let journal = if says(format!("/sys/fs/ext4/{device}/journal_task"), "<none>") { " without a journal" } else { "" };
    Ok(match disk {
        None => format!("{file_system}{journal} on {kind}{cache}"),
        Some(Disk::Ext4) => format!("ext4 with a journal, in an image on {kind}{cache}"),
        Some(Disk::Xfs) => format!("XFS, in an image on {kind}{cache}"),
        Some(Disk::Memory) => "ext4 with a journal, in an image in memory".to_owned(),
        Some(Disk::Fast) => "ext4 with a journal, on a device in memory without a write cache".to_owned(),
        Some(Disk::FastXfs) => "XFS, on a device in memory without a write cache".to_owned(),
    })
}
