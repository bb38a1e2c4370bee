//! What the file system under a directory guarantees: above all, whether one flush can cover many files, and whether
//! flushes reach a device at all.
//!
//! *Which core*: the calling executor's blocking pool, at start.
//! *Invariants*: a guarantee that cannot be verified is assumed not to hold; `FsFacts::reason` says what was found.
//! *Not here*: what to do about it; how to flush on ext4 without a journal (fsync.rs).
//! *Why* one flush can cover many files: on a file system that overwrites in place, a flush of a clean file sends the
//! device one cache flush. That covers all completed writes to already written blocks, in all files on the device. With
//! data journaling, copy on write, encryption or compression, a completed write may not have reached the device yet.
//! *Why* not on XFS with reflinks, the default of mkfs.xfs: `cp` of a live directory clones its files, and the next
//! write to a cloned block goes to a new location. Flushing another file does not make that location durable. We
//! observed this in an image of the device.

mod survey;

use super::pin::reach;
use super::ring::{blocking, detached};
use super::write_cache::{self, WriteCache};
use super::{DiskError, DiskErrorReason};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Properties of the file system under a directory, detected at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FsFacts {
    /// Does one fdatasync of a clean file make completed writes to already written blocks of other files durable?
    pub barrier_holds: bool,
    /// Is a synchronous overwrite reliable, and cheaper than a write and a flush of its file? It is if the device has FUA
    /// (force unit access), and on XFS with reflinks, where each file's flush would take a kernel thread. On
    /// ext4 without FUA it is no faster.
    pub sync_writes: bool,
    /// Might a commit of the file system's journal cost little? It might on ext4 and XFS, if the device has no volatile
    /// cache that the commit would have to flush.
    pub commits_may_be_cheap: bool,
    /// Why the barrier holds, or why not, as a sentence for the log.
    pub reason: String,
}

pub(super) struct Found {
    pub(super) facts: FsFacts,
    /// A warning, with advice, if the file system puts records at risk.
    pub(super) warning: Option<String>,
}

pub(super) async fn gather(path: PathBuf) -> Result<Found, DiskError> {
    detached(blocking(move || look_up(&path))).await
}

fn look_up(path: &Path) -> Result<Found, DiskError> {
    let metadata = fs::metadata(reach(path)).map_err(|error| DiskError::from_io("look up", path, &error))?;
    let mounts = fs::read_to_string("/proc/self/mountinfo")
        .map_err(|error| DiskError::from_io("read", Path::new("/proc/self/mountinfo"), &error))?;
    let device = (libc::major(metadata.dev()), libc::minor(metadata.dev()));
    let Some(mount) = Mount::of(&mounts, device, path) else {
        let reason =
            format!("device {}:{} is not in mountinfo: each shard flushes its own journal", device.0, device.1);
        let facts = FsFacts { barrier_holds: false, sync_writes: false, commits_may_be_cheap: false, reason };
        // The path may lead to another file system's mount, which is good enough for a warning, but for no guarantee.
        let warning = Mount::around(&mounts, path).and_then(|mount| warning(&mount, &all_options(&mount)));
        return Ok(Found { facts, warning });
    };
    let flags = inode_flags(&reach(path))
        .map_err(|error| DiskError::new("look up", path, DiskErrorReason::Io(error.to_string())))?;
    let options = all_options(&mount);
    let name = format!("{} on {}", mount.kind, mount.source);
    let barrier_obstacle = obstacle(&mount, &options, flags);
    let has_fua = write_cache::has_fua(&write_cache::in_sysfs(device));
    let is_volatile = WriteCache::of(device).is_volatile();
    let sync_writes = honours_sync_writes(&mount, &options, flags) && (has_fua || barrier_obstacle.is_some());
    let drives = write_cache::behind_raid(&write_cache::in_sysfs(device));
    let raid = if drives.is_some() { "software RAID, which always asks for flushes; its drives: " } else { "" };
    let cache = match drives.unwrap_or((is_volatile, has_fua)) {
        (false, _) => "no volatile cache",
        (true, true) => "volatile cache, FUA",
        (true, false) => "volatile cache, no FUA",
    };
    let how = match (barrier_obstacle, sync_writes) {
        (None, _) if !is_volatile => "small writes need no flush",
        (None, true) => "one synchronous write per cycle covers all small writes",
        (None, false) => "one flush covers the small writes of all shards",
        (Some(why), true) => &format!("{why}: one synchronous write per cycle covers all small writes"),
        (Some(why), false) => &format!("{why}: each shard flushes its own journal"),
    };
    let reason = format!("{name} ({raid}{cache}): {how}");
    let commits_may_be_cheap = !is_volatile && obstacle(&mount, &options, flags.without_reflinks()).is_none();
    let facts = FsFacts { barrier_holds: barrier_obstacle.is_none(), sync_writes, commits_may_be_cheap, reason };
    Ok(Found { facts, warning: warning(&mount, &options) })
}

fn warning(mount: &Mount, options: &str) -> Option<String> {
    let Risk { danger, remedy } = risk(mount, options)?;
    Some(format!("{} on {}, mounted at {}, {danger}. To avoid that, {remedy}", mount.kind, mount.source, mount.point))
}

/// The fields of a line of mountinfo that we use.
#[derive(Debug, PartialEq, Eq)]
struct Mount {
    device: (u32, u32),
    /// The directory at which it is mounted.
    point: String,
    kind: String,
    source: String,
    options: String,
}

impl Mount {
    /// Finds the mount of `device` that contains `path`. A device can have several mounts, because containers and
    /// network namespaces mount individual files and directories elsewhere.
    fn of(mounts: &str, device: (u32, u32), path: &Path) -> Option<Mount> {
        let mounts = mounts.lines().filter_map(Mount::parse).filter(|mount| mount.device == device);
        mounts.max_by_key(|mount| if path.starts_with(&mount.point) { mount.point.len() } else { 0 })
    }
    /// Finds a mount by its path alone: a subvolume of btrfs has a device that mountinfo does not list.
    fn around(mounts: &str, path: &Path) -> Option<Mount> {
        let path = path.canonicalize().ok()?;
        let mounts = mounts.lines().filter_map(Mount::parse).filter(|mount| path.starts_with(&mount.point));
        mounts.max_by_key(|mount| mount.point.len())
    }
    /// Parses a line such as `27 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw,discard` (proc(5)).
    fn parse(line: &str) -> Option<Mount> {
        let (left, right) = line.split_once(" - ")?;
        let (major, minor) = left.split(' ').nth(2)?.split_once(':')?;
        let point = left.split(' ').nth(4)?.replace("\\040", " ");
        let per_mount = left.split(' ').nth(5)?;
        let mut right = right.split(' ');
        Some(Mount {
            device: (major.parse().ok()?, minor.parse().ok()?),
            point,
            kind: right.next()?.to_owned(),
            source: right.next()?.to_owned(),
            options: format!("{},{per_mount}", right.next()?),
        })
    }
}

/// The mount's options, and those that mountinfo leaves out: the superblock's defaults of ext4, and `zoned` for a zoned
/// XFS.
fn all_options(mount: &Mount) -> String {
    let is_zoned =
        || device_name(mount.device).is_ok_and(|name| Path::new("/sys/fs/xfs").join(name).join("zoned").exists());
    let more = match mount.kind.as_str() {
        "ext4" => ext4_options(mount.device).unwrap_or_else(|_| UNKNOWN_OPTIONS.to_owned()),
        "xfs" if is_zoned() => "zoned".to_owned(),
        _ => String::new(),
    };
    format!("{},{more}", mount.options)
}

/// The name of a block device in the kernel's /proc and /sys.
fn device_name((major, minor): (u32, u32)) -> io::Result<OsString> {
    let link = fs::read_link(format!("/sys/dev/block/{major}:{minor}"))?;
    link.file_name().map(OsStr::to_owned).ok_or_else(|| ErrorKind::NotFound.into())
}

/// All options of an ext4 file system, the superblock's defaults included, separated by commas. The error is `NotFound`
/// if the device holds another file system.
pub(super) fn ext4_options(device: (u32, u32)) -> io::Result<String> {
    let path = Path::new("/proc/fs/ext4").join(device_name(device)?).join("options");
    Ok(fs::read_to_string(path)?.trim().replace('\n', ","))
}

/// Whether an ext4 file system has a journal. `options` must be the complete list, which includes `data=` only if there
/// is a journal.
pub(super) fn has_journal(options: &str) -> bool {
    options.split(',').any(|option| option.starts_with("data="))
}

/// Placeholder for the file system's option list when that list cannot be read.
const UNKNOWN_OPTIONS: &str = "(unknown)";

/// Flags that files inherit from the data directory's inode, and whether files can share blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct InodeFlags {
    /// Data goes through the journal (`chattr +j`).
    data_journal: bool,
    /// Files are encrypted (fscrypt).
    encrypted: bool,
    /// Files are in the real-time section of XFS, which is another device.
    real_time: bool,
    /// The processor writes directly to persistent memory (DAX).
    direct_access: bool,
    /// XFS without reflinks: files cannot share blocks.
    owns_blocks: bool,
}

impl InodeFlags {
    fn without_reflinks(self) -> InodeFlags {
        InodeFlags { owns_blocks: true, ..self }
    }
}

fn inode_flags(directory: &Path) -> std::io::Result<InodeFlags> {
    // linux/fs.h: FS_IOC_GETFLAGS and FS_IOC_FSGETXATTR, struct fsxattr, and the flags of each; xfs_fs.h:
    // XFS_IOC_FSGEOMETRY_V4, struct xfs_fsop_geom_v4.
    const GET_FLAGS: libc::c_ulong = 0x8008_6601;
    const GET_XATTR: libc::c_ulong = 0x801c_581f;
    const JOURNAL_DATA: libc::c_long = 0x4000;
    const ENCRYPT: libc::c_long = 0x800;
    const XFLAG_REALTIME: u32 = 0x1;
    const XFLAG_RTINHERIT: u32 = 0x100;
    const XFLAG_DAX: u32 = 0x8000;
    const GET_XFS_GEOMETRY: libc::c_ulong = 0x8070_587c;
    const GEOMETRY_FLAGS_INDEX: usize = 23;
    const GEOMETRY_REFLINK: u32 = 1 << 20;
    #[repr(align(8))]
    struct Geometry([u32; 28]);
    let file = fs::File::open(directory)?;
    let (mut flags, mut xattr, mut geometry): (libc::c_long, [u32; 7], Geometry) = (0, [0; 7], Geometry([0; 28]));
    // SAFETY: each call writes only within its buffer: a long, the 28 bytes of struct fsxattr, and the 112 bytes of the
    // geometry.
    let supported = unsafe {
        (
            libc::ioctl(file.as_raw_fd(), GET_FLAGS, &raw mut flags) == 0,
            libc::ioctl(file.as_raw_fd(), GET_XATTR, &raw mut xattr) == 0,
            libc::ioctl(file.as_raw_fd(), GET_XFS_GEOMETRY, &raw mut geometry) == 0,
        )
    };
    // If the file system does not support these flags, treat them as unset.
    let flags = if supported.0 { flags } else { 0 };
    let xflags = if supported.1 { xattr[0] } else { 0 };
    Ok(InodeFlags {
        data_journal: flags & JOURNAL_DATA != 0,
        encrypted: flags & ENCRYPT != 0,
        real_time: xflags & (XFLAG_REALTIME | XFLAG_RTINHERIT) != 0,
        direct_access: xflags & XFLAG_DAX != 0,
        owns_blocks: supported.2 && geometry.0[GEOMETRY_FLAGS_INDEX] & GEOMETRY_REFLINK == 0,
    })
}

/// Why a flush of one file does not cover the others here; `None` if it does.
fn obstacle(mount: &Mount, options: &str, flags: InodeFlags) -> Option<&'static str> {
    let option = |wanted: &str| options.split(',').any(|option| option == wanted);
    let starts = |wanted: &str| options.split(',').any(|option| option.starts_with(wanted));
    match mount.kind.as_str() {
        "ext4" if option("data=journal") || flags.data_journal => Some("data goes through the journal"),
        "ext4" if option("nobarrier") || option("barrier=0") => {
            Some("mounted without barriers, flushes are not honoured")
        }
        "ext4" if option(UNKNOWN_OPTIONS) => Some("its options in /proc/fs/ext4 can't be read"),
        "xfs" if option("nobarrier") => Some("mounted without barriers, flushes are not honoured"),
        "xfs" if starts("rtdev=") || flags.real_time => Some("a real-time section is another device"),
        "xfs" if !flags.owns_blocks => Some("with reflinks, one flush does not cover all files"),
        "xfs" if option("zoned") || starts("max_open_zones=") => Some("zoned, it does not overwrite in place"),
        "ext4" | "xfs" if option("dax") || option("dax=always") || flags.direct_access => Some("direct access memory"),
        "ext4" | "xfs" if flags.encrypted => Some("encrypted, writes may pass through the page cache"),
        "ext4" | "xfs" => None,
        "tmpfs" | "ramfs" => Some("memory only, nothing is durable"),
        _ => Some("not known to overwrite in place"),
    }
}

/// Is a synchronous overwrite known to be durable? Without FUA, or on a cloned block, the kernel adds an fsync. That is
/// not reliable on ext4 without a journal (fsync.rs).
fn honours_sync_writes(mount: &Mount, options: &str, flags: InodeFlags) -> bool {
    let in_place = obstacle(mount, options, flags.without_reflinks()).is_none();
    in_place && (mount.kind == "xfs" || has_journal(options))
}

/// How acknowledged records can be lost on a mount even though every flush succeeds.
#[derive(Debug, PartialEq, Eq)]
pub struct Risk {
    /// Follows the name of the file system in a sentence.
    pub danger: &'static str,
    pub remedy: String,
}

fn risk(mount: &Mount, options: &str) -> Option<Risk> {
    let option = |wanted: &str| options.split(',').any(|option| option == wanted);
    let is_without_barriers = ["nobarrier", "barrier=0", "fsync_mode=nobarrier"].into_iter().any(option);
    let risk = |danger, remedy: &str| Some(Risk { danger, remedy: remedy.to_owned() });
    match mount.kind.as_str() {
        "tmpfs" | "ramfs" => {
            risk("is memory: a restart of the machine loses all records", "put the data directory on a disk")
        }
        "overlay" if option("volatile") || option("fsync=volatile") => risk(
            "is volatile and ignores flushes: a power cut loses acknowledged records",
            "put the data directory on a volume of its own",
        ),
        _ if is_without_barriers => risk(
            "has no barriers: a power cut loses acknowledged records unless the device's cache survives it",
            "mount it without the option nobarrier, and restart the broker",
        ),
        "ext4" if !option(UNKNOWN_OPTIONS) && !has_journal(options) => risk(
            "has no journal: a power cut may lose records unless fsck.ext4 -y runs before the next mount",
            &format!("unmount it and run: tune2fs -O has_journal {}", mount.source),
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
