//! What `chronik-server check` asks about a directory's file system and drive.
//!
//! *Which core*: any thread; the calls block. They need no executor.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use reactor::DirectFile;

use super::{FsFacts, Mount, Risk, all_options, look_up, risk};
use crate::disk::write_cache::{self, WriteCache};
use crate::disk::{BLOCK_BYTES, Space};

pub struct Survey {
    pub facts: FsFacts,
    /// The type of the file system, such as `ext4`.
    pub kind: String,
    pub source: String,
    pub mount_point: String,
    /// The mount's options, separated by commas.
    pub options: String,
    pub risk: Option<Risk>,
    pub space: Space,
    /// `None` if the file system has no block device of its own.
    pub drive: Option<Drive>,
}

pub struct Drive {
    pub has_volatile_cache: bool,
    pub has_fua: bool,
    pub is_rotational: bool,
}

impl FsFacts {
    pub fn survey(directory: &Path) -> io::Result<Survey> {
        let directory = directory.canonicalize()?;
        let number = fs::metadata(&directory)?.dev();
        let (device, mounts) =
            ((libc::major(number), libc::minor(number)), fs::read_to_string("/proc/self/mountinfo")?);
        let around = || Mount::around(&mounts, &directory);
        let mount = Mount::of(&mounts, device, &directory).or_else(around).ok_or(ErrorKind::NotFound)?;
        let in_sysfs = write_cache::in_sysfs(device);
        let (has_volatile_cache, has_fua) = write_cache::behind_raid(&in_sysfs)
            .unwrap_or_else(|| (WriteCache::of(device).is_volatile(), write_cache::has_fua(&in_sysfs)));
        let drive = in_sysfs.exists().then(|| Drive {
            has_volatile_cache,
            has_fua,
            is_rotational: write_cache::is_rotational(&in_sysfs),
        });
        // The options of the file system and those of the mount both begin with `rw` or `ro`.
        let options: Vec<&str> = mount.options.split(',').filter(|option| *option != "rw").collect();
        Ok(Survey {
            facts: look_up(&directory).map_err(io::Error::other)?.facts,
            risk: risk(&mount, &all_options(&mount)),
            options: options.join(","),
            space: space(&directory)?,
            kind: mount.kind,
            source: mount.source,
            mount_point: mount.point,
            drive,
        })
    }

    /// Creates a file without a name on the file system of `directory`, and switches it to direct I/O as the broker
    /// does. The kernel frees it when it is closed, also if the process is killed.
    pub fn scratch_file(directory: &Path) -> io::Result<File> {
        let options = || File::options().write(true).mode(0o600).clone();
        let file = match options().custom_flags(libc::O_TMPFILE).open(directory) {
            // NFS and FUSE, for example, have no unnamed files.
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                let path = directory.join(format!(".check-{}", std::process::id()));
                options().create_new(true).open(&path).and_then(|file| fs::remove_file(&path).map(|()| file))
            }
            opened => opened,
        };
        let file = file.map_err(|error| io::Error::new(error.kind(), format!("cannot create a file: {error}")))?;
        // Both descriptors share the flag.
        match DirectFile::new(file.try_clone()?) {
            Ok(direct) if direct.alignment() <= BLOCK_BYTES as u64 => Ok(file),
            Ok(direct) => Err(io::Error::other(format!("the device has blocks of {} bytes", direct.alignment()))),
            Err(error) => Err(io::Error::other(format!("the file system refuses O_DIRECT: {error}"))),
        }
    }
}

fn space(directory: &Path) -> io::Result<Space> {
    Ok(Space::of(&rustix::fs::fstatvfs(File::open(directory)?)?))
}
