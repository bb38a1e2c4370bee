//! Facts about a data directory, which need not exist yet.
//!
//! *Invariants*: no directory is created: the broker's user could not use one that root has made. The directory's lock
//! is not taken, not even for a moment: a broker that starts just then would exit.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use config::process::ProcessConfig;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use storage::data_dir::identity::Identity;
use storage::disk::FsFacts;

use super::{host, read};
use crate::cli::check::facts::{Directory, Drive, FileSystem, Obstacle};

const META: &str = "meta.properties";

pub(super) fn gather(path: &Path, process: &ProcessConfig) -> Directory {
    // A link that leads nowhere counts as existing: a broker cannot create a directory in its place.
    let existing = path.ancestors().find(|it| it.symlink_metadata().is_ok()).unwrap_or(path);
    let owner_id = fs::metadata(existing).map_or(0, |metadata| metadata.uid());
    let entries = if existing == path { entries(path) } else { Vec::new() };
    let obstacle = obstacle(path, existing, &entries, process);
    let is_of_root = |entry: &&PathBuf| owner_id != 0 && fs::metadata(entry).is_ok_and(|it| it.uid() == 0);
    let direct_io = || FsFacts::scratch_file(existing).map(drop).map_err(|error| error.to_string());
    Directory {
        path: path.to_owned(),
        existing: existing.to_owned(),
        owner: host::user(owner_id),
        entry_of_root: entries.iter().find(is_of_root).cloned(),
        broker_pid: lock_holder(&path.join(".lock")),
        file_system: file_system(existing).map_err(|error| error.to_string()),
        direct_io: obstacle.is_none().then(direct_io),
        obstacle,
        disk_test: None,
    }
}

/// The entries of a data directory that a broker writes to. Others, such as `lost+found`, may belong to anybody.
fn entries(path: &Path) -> Vec<PathBuf> {
    let names = [
        ".lock",
        "barrier",
        "checkpoints",
        "ends",
        "epochs",
        "journal",
        "journal-reserve",
        "metadata",
        "partitions",
        "probe",
    ];
    names.iter().map(|name| path.join(name)).filter(|entry| entry.exists()).collect()
}

fn obstacle(path: &Path, existing: &Path, entries: &[PathBuf], process: &ProcessConfig) -> Option<Obstacle> {
    if !existing.is_dir() {
        return Some(Obstacle::NotADirectory);
    }
    let is_data_dir = |outer: &&Path| outer.join(META).exists() || process.data_dirs().any(|other| other == outer);
    if let Some(outer) = path.ancestors().skip(1).find(is_data_dir) {
        return Some(Obstacle::Inside(outer.to_owned()));
    }
    for path in [existing].into_iter().chain(entries.iter().map(PathBuf::as_path)) {
        let Err(error) = may_write(path) else { continue };
        return Some(match error.kind() {
            ErrorKind::ReadOnlyFilesystem => Obstacle::ReadOnly,
            ErrorKind::PermissionDenied => Obstacle::Denied(path.to_owned()),
            _ => Obstacle::Other(error.to_string()),
        });
    }
    let cluster_id = process.cluster.as_ref().and_then(|cluster| cluster.cluster_id.clone());
    let wanted = Identity { cluster_id, node_id: process.node_id.0, directory_id: uuid::Uuid::nil() };
    match fs::read(path.join(META)) {
        Ok(text) => wanted.check(&text).err().map(|mismatch| Obstacle::Foreign(mismatch.to_string())),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let mut children = fs::read_dir(path).ok()?.flatten().map(|entry| entry.path());
            children.find(|child| child.join(META).exists()).map(Obstacle::Around)
        }
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Some(Obstacle::Denied(path.join(META))),
        Err(error) => Some(Obstacle::Other(format!("{META}: {error}"))),
    }
}

fn may_write(path: &Path) -> io::Result<()> {
    let access = Access::READ_OK | Access::WRITE_OK | if path.is_dir() { Access::EXEC_OK } else { Access::empty() };
    Ok(accessat(CWD, path, access, AtFlags::EACCESS)?)
}

/// Finds the lock in lines such as `1: FLOCK  ADVISORY  WRITE 4711 fe:00:1234 0 EOF` (proc_locks(5)).
fn lock_holder(lock: &Path) -> Option<u32> {
    let (metadata, written_pid) = (fs::metadata(lock).ok()?, read(lock));
    let (device, inode) = (metadata.dev(), metadata.ino().to_string());
    let device = format!("{:02x}:{:02x}", libc::major(device), libc::minor(device));
    read("/proc/locks")?.lines().find_map(|line| {
        let [_, "FLOCK", _, _, pid, file, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
        let (its_device, its_inode) = file.rsplit_once(':')?;
        // btrfs lists another device than `stat` gives, and a broker in a container writes another process id.
        let is_ours = its_inode == inode && (its_device == device || written_pid.as_deref() == Some(pid));
        pid.parse().ok().filter(|_| is_ours)
    })
}

fn file_system(path: &Path) -> io::Result<FileSystem> {
    let survey = FsFacts::survey(path)?;
    let drive = survey.drive.map(|it| Drive {
        has_volatile_cache: it.has_volatile_cache,
        has_fua: it.has_fua,
        is_rotational: it.is_rotational,
    });
    Ok(FileSystem {
        kind: survey.kind,
        source: survey.source,
        mount_point: survey.mount_point,
        options: survey.options,
        risk: survey.risk.map(|risk| (risk.danger.to_owned(), risk.remedy)),
        sync_writes: survey.facts.sync_writes,
        total_bytes: survey.space.total_bytes,
        free_bytes: survey.space.free_bytes,
        drive,
    })
}
