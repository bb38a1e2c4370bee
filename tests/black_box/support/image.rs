//! A separate file system for a test: an image file, mounted through a loop device.
//!
//! Invariants: when dropped, the file system is unmounted, and an image file that was created for it is deleted.
//! A test that uses it is marked `#[ignore = "needs mounts"]`.

use std::ffi::CString;
use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::broker::Options;
use super::{clients, temporary_folder};

const LIMIT: Duration = Duration::from_secs(30);

/// `FIFREEZE` and `FITHAW` of linux/fs.h: between the two, writes to the file system block.
const FREEZE: libc::c_ulong = 0xc004_5877;
const THAW: libc::c_ulong = 0xc004_5878;

/// `EXT4_IOC_SHUTDOWN`, after which every operation fails, and its flag that prevents a last flush.
const SHUTDOWN: libc::c_ulong = 0x8004_587d;
const NO_LOG_FLUSH: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileSystem {
    /// ext4 with the mkfs defaults.
    Ext4,
    /// ext4 without a journal: only what is flushed survives, and only after fsck.
    Ext4WithoutJournal,
    /// XFS without reflinks, at least 300 MiB.
    Xfs,
}

impl FileSystem {
    fn make(self, file: &Path) -> Result<(), String> {
        let (program, arguments): (_, &[&str]) = match self {
            FileSystem::Ext4 => ("mkfs.ext4", &["-q", "-F"]),
            FileSystem::Ext4WithoutJournal => ("mkfs.ext4", &["-q", "-F", "-O", "^has_journal"]),
            FileSystem::Xfs => ("mkfs.xfs", &["-q", "-f", "-m", "reflink=0"]),
        };
        let arguments: Vec<&Path> = arguments.iter().map(Path::new).chain([file]).collect();
        run(program, &arguments)
    }
}

pub(crate) struct Image {
    folder: tempfile::TempDir,
    file: PathBuf,
    kind: FileSystem,
}

impl Image {
    /// Makes and mounts an ext4 image.
    pub(crate) fn mounted(bytes: u64) -> Self {
        Self::mounted_with(FileSystem::Ext4, bytes)
    }

    /// As [`Self::mounted`], with any file system.
    pub(crate) fn mounted_with(kind: FileSystem, bytes: u64) -> Self {
        let folder = temporary_folder("image-");
        let file = folder.path().join("image");
        File::create(&file).and_then(|file| file.set_len(bytes)).expect("an image file");
        Self { folder, file, kind }.made()
    }

    /// Formats an existing file with ext4, and mounts it.
    pub(crate) fn on(file: &Path) -> Self {
        Self { folder: temporary_folder("image-"), file: file.to_owned(), kind: FileSystem::Ext4 }.made()
    }

    fn made(self) -> Self {
        std::fs::create_dir(self.path()).expect("a folder");
        self.kind.make(&self.file).expect("mkfs runs");
        self.mount().expect("this process may mount images");
        self
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.folder.path().join("mounted")
    }

    /// Options for a broker that keeps its data here.
    pub(crate) fn hold(&self, options: Options) -> Options {
        options.data_dir(self.path().join("data"))
    }

    /// Makes every read and write on the file system fail from now on, as if the device had gone.
    pub(crate) fn shut_down(&self) {
        self.tell(SHUTDOWN, NO_LOG_FLUSH);
    }

    /// Blocks all writes and flushes on the file system until the result is dropped.
    pub(crate) fn stall(&self) -> Stall<'_> {
        self.tell(FREEZE, 0);
        Stall(self)
    }

    fn tell(&self, what: libc::c_ulong, argument: u32) {
        let folder = File::open(self.path()).expect("it is mounted");
        // SAFETY: each of these ioctls reads one u32 at most, which lives until it returns.
        let done = unsafe { libc::ioctl(folder.as_raw_fd(), what, &raw const argument) };
        assert_eq!(done, 0, "{}", std::io::Error::last_os_error());
    }

    /// Unmounts and mounts again, which replays the file system's journal. No process may use the file system
    /// meanwhile.
    pub(crate) fn remount(&self) {
        self.unmount().expect("nobody uses it");
        self.mount().expect("it was mounted before");
    }

    /// Discards the data that the kernel has not written to the device yet, as a power cut does, and remounts the
    /// image. The processes that used the file system must have been killed before.
    pub(crate) fn cut_power(&self) {
        let left = self.folder.path().join("left");
        run("cp", &["--sparse=always".as_ref(), &self.file, &left]).expect("there is space for a copy");
        self.unmount_patiently().expect("nobody uses it");
        std::fs::rename(&left, &self.file).expect("both are ours");
        if self.kind != FileSystem::Xfs {
            let repaired = output("fsck.ext4", &["-f".as_ref(), "-y".as_ref(), &self.file]);
            // Status 1: errors were found and corrected.
            assert!(matches!(repaired.status.code(), Some(0 | 1)), "{}{}", repaired.stdout, repaired.stderr);
        }
        self.mount().expect("it was mounted before");
    }

    fn mount(&self) -> Result<(), String> {
        // The kernel may still hold the file system that was just unmounted, and without `nouuid` it refuses a second
        // XFS with the same id.
        let options = if self.kind == FileSystem::Xfs { "loop,nouuid" } else { "loop" };
        run("mount", &["-o".as_ref(), options.as_ref(), &self.file, &self.path()])
    }

    fn unmount(&self) -> std::io::Result<()> {
        let path = CString::new(self.path().as_os_str().as_bytes()).expect("no zero in it");
        // SAFETY: the string lives until the call returns.
        match unsafe { libc::umount2(path.as_ptr(), 0) } {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        }
    }

    /// Retries while the file system is busy: a broker that was just killed may use it a little longer.
    fn unmount_patiently(&self) -> std::io::Result<()> {
        for _ in 0..300 {
            match self.unmount() {
                Err(error) if error.raw_os_error() == Some(libc::EBUSY) => {
                    std::thread::sleep(Duration::from_millis(100))
                }
                unmounted => return unmounted,
            }
        }
        self.unmount()
    }
}

#[must_use = "the stall ends when this is dropped"]
pub(crate) struct Stall<'a>(&'a Image);

impl Drop for Stall<'_> {
    fn drop(&mut self) {
        self.0.tell(THAW, 0);
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        // An error is ignored: the image may never have been mounted.
        let _unmounted = self.unmount_patiently();
    }
}

/// Fills the disk to the last block with a file.
pub(crate) fn fill_up(path: &Path) {
    let mut file = File::create(path).expect("a name takes no block here");
    for bytes in [1 << 20, 4096] {
        while std::io::Write::write_all(&mut file, &vec![1; bytes]).is_ok() {}
    }
    // An error is ignored, because it only means that the disk is full.
    drop(file.sync_all());
}

fn run(program: &str, arguments: &[&Path]) -> Result<(), String> {
    let output = output(program, arguments);
    if output.status.success() { Ok(()) } else { Err(format!("{program}: {}", output.stderr)) }
}

fn output(program: &str, arguments: &[&Path]) -> clients::Output {
    clients::run(clients::program(program).args(arguments), b"", LIMIT)
}
