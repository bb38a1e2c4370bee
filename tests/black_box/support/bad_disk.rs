//! A disk that a test can stall, fail or make unreadable. A FUSE program (`bad_disk.c`) serves a file, and the file contains
//! the file system that is mounted.
//!
//! Invariants: when dropped, the disk works again, is unmounted, and its program ends.
//! A test that uses it is marked `#[ignore = "needs mounts, FUSE"]`.
//! Why not `Image::stall`: it blocks only writes, but a disk that does not answer blocks reads too.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use harness::process::Process;

use super::image::Image;
use super::{clients, eventually, temporary_folder};

const LIMIT: Duration = Duration::from_secs(60);
const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/black_box/support/bad_disk.c");

/// What the disk does. The values are the letters that the serving program (`bad_disk.c`) understands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behaviour {
    Works = b'w' as isize,
    /// No operation completes.
    Stalls = b's' as isize,
    /// Every read fails; writes and flushes succeed.
    IsUnreadable = b'r' as isize,
    Fails = b'f' as isize,
    /// Every flush takes 50 ms longer.
    IsSlow = b'l' as isize,
}

pub(crate) struct BadDisk {
    image: Option<Image>,
    server: Process,
    folder: tempfile::TempDir,
}

impl BadDisk {
    pub(crate) fn mounted(bytes: u64) -> Self {
        let folder = temporary_folder("bad-disk-");
        let at = |name: &str| folder.path().join(name);
        File::create(at("backing")).and_then(|file| file.set_len(bytes)).expect("a file");
        fs::write(at("control"), "w").expect("a file");
        fs::create_dir(at("served")).expect("a folder");
        let mut compiler = Command::new("cc");
        compiler.args([
            "-std=gnu23",
            "-O1",
            "-D_FILE_OFFSET_BITS=64",
            "-I/usr/include/fuse3",
            PROGRAM,
            "-lfuse3",
            "-o",
        ]);
        clients::succeed(compiler.arg(at("program")));
        let mut server = Command::new(at("program"));
        server.args([at("served"), at("backing"), at("control")]);
        let mut server = Process::new(server, at("log")).expect("a file");
        server.start().expect("it was just compiled");
        let disk = at("served").join("disk");
        eventually(LIMIT, "the disk is served", || disk.exists().then_some(()));
        Self { image: Some(Image::on(&disk)), server, folder }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.image.as_ref().expect("it is mounted").path()
    }

    pub(crate) fn set(&self, behaviour: Behaviour) {
        use std::os::unix::fs::FileExt;
        // Written in place, because the program has the file open.
        let control = File::options().write(true).open(self.folder.path().join("control")).expect("it was made");
        control.write_all_at(&[behaviour as u8], 0).expect("one byte");
    }
}

impl Drop for BadDisk {
    fn drop(&mut self) {
        self.set(Behaviour::Works);
        drop(self.image.take());
        let served = self.folder.path().join("served");
        // The kernel releases the file a few moments after the file system in it is unmounted.
        let unmount = || Command::new("umount").arg(&served).stderr(Stdio::null()).status();
        let is_unmounted = (0..300).any(|_| {
            std::thread::sleep(Duration::from_millis(20));
            unmount().is_ok_and(|status| status.success())
        });
        if !is_unmounted {
            eprintln!("{} stays mounted", served.display());
        }
        self.server.kill_if_running();
    }
}
