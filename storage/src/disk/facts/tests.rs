//! What lines of mountinfo say about flushes.

use super::*;

fn verdict(line: &str, flags: InodeFlags) -> Option<&'static str> {
    let mount = Mount::parse(line).expect("a line of mountinfo");
    obstacle(&mount, &mount.options.clone(), flags)
}

#[test]
fn ext4_and_xfs_hold_the_barrier_unless_an_option_breaks_it() {
    let none = InodeFlags { owns_blocks: true, ..InodeFlags::default() };
    assert_eq!(verdict("27 1 254:0 / / rw,relatime - ext4 /dev/vda rw,discard", none), None);
    assert_eq!(verdict("27 1 8:1 / /d rw shared:5 master:1 - xfs /dev/sda1 rw,attr2,noquota", none), None);
    for line in [
        "27 1 254:0 / / rw - ext4 /dev/vda rw,data=journal",
        "27 1 254:0 / / rw - ext4 /dev/vda rw,nobarrier",
        "27 1 254:0 / / rw - ext4 /dev/vda rw,dax=always",
        "27 1 254:0 / / rw - xfs /dev/vda rw,rtdev=/dev/vdb",
        "27 1 0:45 / / rw - btrfs /dev/vda rw",
        "27 1 0:45 / / rw - overlay overlay rw,lowerdir=/a",
        "27 1 0:45 / / rw - tmpfs tmpfs rw",
    ] {
        assert!(verdict(line, none).is_some(), "{line}");
    }
    assert!(verdict("27 1 8:1 / /d rw - xfs /dev/sda1 rw", InodeFlags::default()).is_some(), "reflinks");
}

#[test]
fn synchronous_writes_are_trusted_on_xfs_and_on_ext4_with_a_journal() {
    for (end, expected) in [
        ("xfs /dev/sda1 rw", true),
        ("ext4 /dev/sda1 rw,data=ordered", true),
        ("ext4 /dev/sda1 rw,data=journal", false),
        ("ext4 /dev/sda1 rw", false),
        ("btrfs /dev/sda1 rw", false),
    ] {
        let mount = Mount::parse(&format!("27 1 8:1 / /d rw - {end}")).expect("a line of mountinfo");
        assert_eq!(honours_sync_writes(&mount, &mount.options, InodeFlags::default()), expected, "{end}");
    }
}

#[test]
fn inherited_directory_flags_can_break_the_barrier() {
    let line = "27 1 254:0 / / rw,relatime - ext4 /dev/vda rw";
    for flags in [
        InodeFlags { data_journal: true, ..InodeFlags::default() },
        InodeFlags { encrypted: true, ..InodeFlags::default() },
        InodeFlags { direct_access: true, ..InodeFlags::default() },
    ] {
        assert!(verdict(line, flags).is_some(), "{flags:?}");
    }
}

#[test]
fn a_mount_that_risks_records_gets_a_warning_with_the_cause() {
    let warned = |line: &str, more: &str| {
        let mount = Mount::parse(line).expect("a line of mountinfo");
        let text = |Risk { danger, remedy }| format!("{}, {danger}: {remedy}", mount.point);
        risk(&mount, &format!("{},{more}", mount.options)).map(text)
    };
    let ext4 = "27 1 254:0 / /var/lib/my\\040data rw,relatime - ext4 /dev/vdb rw";
    // Options as /proc/fs/ext4/DEVICE/options lists them, with a journal and without.
    assert_eq!(warned(ext4, "rw,bsddf,delalloc,barrier,stripe=0,data=ordered,init_itable=10"), None);
    let without_journal = warned(ext4, "rw,bsddf,delalloc,nojournal_checksum,barrier,stripe=0,init_itable=10");
    let text = without_journal.expect("a warning");
    assert!(
        text.contains("/var/lib/my data, has no journal") && text.contains("tune2fs -O has_journal /dev/vdb"),
        "{text}"
    );
    assert_eq!(warned(ext4, UNKNOWN_OPTIONS), None);
    for (line, more, says) in [
        (ext4, "nobarrier,data=ordered", "nobarrier"),
        ("27 1 0:45 / / rw - btrfs /dev/vda rw,nobarrier", "", "nobarrier"),
        ("27 1 0:45 / / rw - f2fs /dev/vda rw,fsync_mode=nobarrier", "", "nobarrier"),
        ("27 1 0:45 / / rw - tmpfs tmpfs rw", "", "memory"),
        ("27 1 0:45 / / rw - overlay overlay rw,lowerdir=/a,volatile", "", "volatile"),
        ("27 1 0:45 / / rw - overlay overlay rw,lowerdir=/a,fsync=volatile", "", "volatile"),
    ] {
        let text = warned(line, more).unwrap_or_default();
        assert!(text.contains(says), "{line}: {text}");
    }
    assert_eq!(warned("27 1 0:45 / / rw - overlay overlay rw,lowerdir=/a", ""), None);
    assert_eq!(warned("27 1 8:1 / /d rw - xfs /dev/sda1 rw,attr2,noquota", ""), None);
}

#[test]
fn the_mount_of_a_path_is_the_innermost_around_it() {
    let mounts = "27 1 254:0 / / rw - ext4 /dev/vda rw\n\
                      28 1 254:0 /data /var/lib/chronik rw - ext4 /dev/vda rw\n\
                      29 1 254:1 / /var/lib/chronik/other rw - xfs /dev/vdb rw\n\
                      30 1 254:0 /hosts /etc/hosts rw - ext4 /dev/vda rw\n";
    let point = |path: &str| Mount::of(mounts, (254, 0), Path::new(path)).map(|mount| mount.point);
    assert_eq!(point("/var/lib/chronik/n1").as_deref(), Some("/var/lib/chronik"));
    assert_eq!(point("/srv/n1").as_deref(), Some("/"));
    assert_eq!(Mount::of(mounts, (254, 2), Path::new("/")), None);
}

#[test]
fn malformed_mountinfo_lines_are_refused() {
    for line in ["", "27 1 254:0", "27 1 x:0 / / rw - ext4 /dev/vda rw", "27 1 254:0 / / rw - ext4"] {
        assert_eq!(Mount::parse(line), None, "{line}");
    }
}
