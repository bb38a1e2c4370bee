//! A power cut without a virtual machine: data in the kernel's memory is lost, data on the device is kept.
//!
//! Invariants: the broker is killed first, so that nothing is written between the last acknowledgement and the cut.
//! Not here: writes that the device loses because they were not flushed (`cargo xtask powercut`).

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::Path;

use crate::support::broker::{Broker, Options};
use crate::support::clients;
use crate::support::image::{FileSystem, Image};
use crate::support::load::{LIMIT, create_topic};
use crate::support::pump::Pump;

const IMAGE_BYTES: u64 = 400 << 20;

#[test]
#[ignore = "needs mounts"]
fn records_of_a_copied_data_directory_survive_a_power_cut_on_ext4() {
    survives_with_its_copy(FileSystem::Ext4);
}

#[test]
#[ignore = "needs mounts"]
fn records_of_a_copied_data_directory_survive_a_power_cut_on_ext4_without_journal() {
    survives_with_its_copy(FileSystem::Ext4WithoutJournal);
}

#[test]
#[ignore = "needs mounts"]
fn records_of_a_copied_data_directory_survive_a_power_cut_on_xfs() {
    survives_with_its_copy(FileSystem::Xfs);
}

/// Copies the data of a stopped broker, starts a broker on the copy, produces to an old topic and a new one, and cuts
/// the power.
fn survives_with_its_copy(kind: FileSystem) {
    let image = Image::mounted_with(kind, IMAGE_BYTES);
    let start = |name: &str| Broker::start_with(Options::default().data_dir(image.path().join(name)));
    let mut broker = start("original");
    create_topic(&broker.bootstrap(), "old", 2, &[]);
    let pump = Pump::start(&broker.bootstrap(), "old", 2, 1);
    pump.advance_each(1000);
    let stored = pump.finish();
    broker.stop(LIMIT);
    clients::copy_folder(&image.path().join("original"), &image.path().join("copy"), "auto");

    let mut broker = start("copy");
    assert_eq!(broker.log().contains("has no journal"), kind == FileSystem::Ext4WithoutJournal, "{}", broker.log());
    create_topic(&broker.bootstrap(), "new", 2, &[]);
    let pumps = [Pump::go_on(&broker.bootstrap(), "old", &stored, 2), Pump::start(&broker.bootstrap(), "new", 2, 3)];
    pumps.iter().for_each(|pump| pump.advance_each(500));
    broker.kill();
    if kind == FileSystem::Xfs {
        for name in ["copy", "copy/partitions/old-0", "copy/partitions/new-1"] {
            assert!(is_kept_in_place(&image.path().join(name)), "a defragmenter may move the files of {name}");
        }
    }
    image.cut_power();

    broker.launch();
    for pump in pumps {
        // The pump resumes where it left off, and then reads everything back.
        pump.finish();
    }
    broker.stop(LIMIT);
}

/// Whether a directory and all its contents have `FS_XFLAG_NODEFRAG` set, which makes xfs_fsr skip them. The flag is
/// read with `FS_IOC_FSGETXATTR` (linux/fs.h).
fn is_kept_in_place(path: &Path) -> bool {
    let file = File::open(path).expect("it is there");
    let mut attributes = [0_u32; 7];
    // SAFETY: the call writes the 28 bytes of a struct fsxattr.
    let done = unsafe { libc::ioctl(file.as_raw_fd(), 0x801c_581f, &raw mut attributes) };
    assert_eq!(done, 0, "{}", std::io::Error::last_os_error());
    let is_marked = attributes[0] & 0x2000 != 0;
    let is_dir = file.metadata().expect("it is open").is_dir();
    is_marked
        && (!is_dir
            || std::fs::read_dir(path)
                .expect("it is there")
                .all(|entry| is_kept_in_place(&entry.expect("an entry").path())))
}
