//! The folder for a cluster's data, either in cargo's build folder or on a dedicated file system.
//!
//! Invariants: the folder is empty at first. It is never on a tmpfs itself, because the file
//!   system is part of what is measured.
//! Why a dedicated file system: a development machine may use an unusual one, such as ext4 without a journal.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::ValueEnum;
use project::command::{command, output, quietly};
use project::install::{Need, ensure_packages};
use project::workspace;
use serde::Serialize;

/// Size of a disk image. It must hold the data of several benchmark runs, because Kafka keeps the files of a deleted
/// topic for a minute.
const IMAGE_BYTES: u64 = 10 << 30;

/// A new file system in an image file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Disk {
    /// ext4, with the image on the disk.
    #[value(alias = "journaled")]
    Ext4,
    /// ext4, with the image in memory: behaves like a disk that does not lose its cache.
    Memory,
    /// XFS, with the image on the disk.
    Xfs,
}

/// An empty folder inside the build folder.
pub(crate) fn folder(name: &str) -> Result<PathBuf> {
    let path = workspace::target().join("peers").join(name);
    // A run that was killed may have left the folder mounted.
    unmount(&path);
    workspace::empty_folder(path)
}

/// A file system that is unmounted when this is dropped.
pub(crate) struct Mounted(PathBuf);

impl Drop for Mounted {
    fn drop(&mut self) {
        unmount(&self.0);
        let _left = fs::remove_dir(&self.0);
    }
}

impl Disk {
    pub(crate) fn mount(self, at: &Path) -> Result<Mounted> {
        ensure_packages(Need::FileSystems)?;
        let image = match self {
            Disk::Ext4 | Disk::Xfs => written_image(at)?,
            Disk::Memory => image_in_memory(at)?,
        };
        // Discards are disabled because they would deallocate the image's blocks. The other options make mkfs do all
        // initialization now, so that the kernel does not do it during a measurement.
        let mut make = match self {
            Disk::Ext4 | Disk::Memory => {
                command("/sbin/mkfs.ext4", ["-q", "-F", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0"])
            }
            Disk::Xfs => command("/sbin/mkfs.xfs", ["-q", "-f", "-K"]),
        };
        quietly(make.arg(&image))?;
        let mut attach = command("/sbin/losetup", ["--find", "--show"]);
        if self != Disk::Memory {
            // Bypasses the page cache of the file system that holds the image, so that writes go to the disk.
            attach.arg("--direct-io=on");
        }
        let device = output(attach.arg(&image))?;
        let device = device.trim();
        let mounted = quietly(command("mount", [device]).arg(at));
        // It is safe to release the loop device and the in-memory image now: the kernel keeps both until the unmount.
        quietly(&mut command("/sbin/losetup", ["--detach", device]))?;
        if self == Disk::Memory {
            fs::remove_file(&image).with_context(|| image.display().to_string())?;
        }
        mounted.map(|()| Mounted(at.to_owned()))
    }
}

/// Returns an image file next to `folder`. Every block of the image has been written, as on a used disk. The file is
/// kept for the next run.
fn written_image(folder: &Path) -> Result<PathBuf> {
    let image = folder.with_extension("image");
    if fs::metadata(&image).is_ok_and(|file| file.len() == IMAGE_BYTES) {
        return Ok(image);
    }
    println!("writing {}, {} GiB", image.display(), IMAGE_BYTES >> 30);
    let write = || {
        let mut file = File::create(&image)?;
        let zeros = vec![0; 16 << 20];
        (0..IMAGE_BYTES / zeros.len() as u64).try_for_each(|_| file.write_all(&zeros))?;
        file.sync_all()
    };
    write().with_context(|| image.display().to_string())?;
    Ok(image)
}

fn image_in_memory(folder: &Path) -> Result<PathBuf> {
    let name = folder.file_name().context("a folder has a name")?;
    let image = Path::new("/dev/shm").join(name).with_extension("chronik-image");
    File::create(&image).and_then(|file| file.set_len(IMAGE_BYTES)).with_context(|| image.display().to_string())?;
    Ok(image)
}

/// Unmounts the folder, if something is mounted there.
fn unmount(path: &Path) {
    let _not_mounted = quietly(command("umount", ["--quiet"]).arg(path));
}
