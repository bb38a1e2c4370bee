//! Judges a data directory, its file system and its drive.
//!
//! | Subject | Warning | Failure |
//! |---|---|---|
//! | Data directory | The directory contains files that belong to root. | The directory is not writable, belongs to another broker or cluster, or lies inside another data directory. |
//! | File system | The file system may lose records, or is neither ext4 nor XFS. | The file system does not support direct I/O. |
//! | Free space, counted up to a disk limit that refuses producers | Less than 1 GiB or a tenth of the disk is free. | Less than 64 MiB is free. |
//! | Drive, with its write cache and FUA support | The drive is rotational and was not measured. | |
//! | Disk test | The rate is below 100 MB/s, the median flush is above 5 ms, the p99 is above 50 ms, or the drive takes fewer than 500 writes a second for each shard. | A write or flush fails. |
//! | File times, on XFS | Small writes wait for a thread of the kernel, and the mount lacks `lazytime`. | |

use std::path::Path;
use std::time::Duration;

use config::Config;
use units::size;

use super::milliseconds;
use crate::cli::check::facts::{Directory, DiskTest, Drive, FileSystem, Obstacle, Speed, User};
use crate::cli::check::report::Finding;

/// With less room, not even a shard's journal fits.
const ROOM_BYTES_MIN: u64 = 64 << 20;
/// A segment of the default size.
const ROOM_BYTES_WANTED: u64 = 1 << 30;
const FREE_PERCENT_WANTED: u64 = 10;
/// SSDs and cloud volumes stay below these, and spinning disks do not.
const MEDIAN_MAX: Duration = Duration::from_millis(5);
const P99_MAX: Duration = Duration::from_millis(50);
const BYTES_PER_SECOND_MIN: f64 = 100e6;
/// The writes per second that a drive should sustain for each shard. A produce request with keyed records waits for a
/// write on many shards, so a slower drive delays it noticeably.
const IOPS_PER_SHARD_MIN: usize = 500;
/// A drive that reaches this many writes per second passes, because the test cannot find its real limit.
const MEASURABLE_IOPS_MAX: usize = 20_000;

pub(super) fn judge(config: &Config, user: &User, directory: &Directory) -> Vec<Finding> {
    let mut findings = vec![access(user, directory)];
    match &directory.file_system {
        Ok(found) => {
            findings.extend([file_system(found), space(config, found)]);
            findings.extend(found.drive.as_ref().map(|found| drive(found, directory.disk_test.as_ref())));
        }
        Err(_) if directory.obstacle.is_some() => {}
        Err(why) => findings.push(Finding::warning("file system", format!("not known: {why}"), "use ext4 or XFS")),
    }
    findings.extend(directory.direct_io.as_ref().map(|tried| match tried {
        Ok(()) => Finding::ok("direct I/O", "works"),
        Err(why) => Finding::failure("direct I/O", why, "use ext4 or XFS with free space, and blocks of at most 4 KiB"),
    }));
    findings.extend(
        directory
            .disk_test
            .iter()
            .flat_map(|test| judge_disk_test(test, config.process.shards, directory.broker_pid.is_some())),
    );
    if let (Ok(found), Some(DiskTest::Measured(speed))) = (&directory.file_system, &directory.disk_test)
        && found.kind == "xfs"
    {
        findings.push(file_times(found, speed));
    }
    findings
}

/// XFS logs each change of a file's modification time, which a write may not do without blocking.
fn file_times(found: &FileSystem, speed: &Speed) -> Finding {
    const COST: &str = "a thread of the kernel updates them for most small writes, which takes processor time";
    match (speed.needs_worker, found.options.split(',').any(|option| option == "lazytime")) {
        (false, _) => Finding::ok("file times", "small writes need no thread of the kernel"),
        (true, true) => Finding::ok("file times", format!("{COST}; lazytime does not help with this kernel")),
        (true, false) => {
            let point = shell_word(Path::new(&found.mount_point));
            Finding::warning(
                "file times",
                COST,
                format!("add lazytime in /etc/fstab, and: mount -o remount,lazytime {point}"),
            )
        }
    }
}

fn access(user: &User, directory: &Directory) -> Finding {
    let Directory { path, existing, owner, .. } = directory;
    let (exists, word, existing) = (existing == path, shell_word(path), existing.display());
    let failure = |found: String, remedy: &str| Finding::failure("directory", found, remedy);
    match (&directory.obstacle, &directory.entry_of_root) {
        (Some(Obstacle::NotADirectory), _) => failure(format!("{existing} is not a directory"), "choose another path"),
        (Some(Obstacle::ReadOnly), _) => {
            failure("its file system is read-only".into(), "mount it for writing; `dmesg` shows errors of the disk")
        }
        (Some(Obstacle::Denied(denied)), _) if exists => failure(
            format!("user {} may not write to {}", user.name, denied.display()),
            &format!("run as the broker's user, or: chown -R {}: {word} && chmod -R u+rwX {word}", user.name),
        ),
        (Some(Obstacle::Denied(_)), _) => failure(
            format!("user {} cannot create or reach it in {existing}, which belongs to {}", user.name, owner.name),
            &format!("run as the broker's user, or: install -d -o {} {word}", user.name),
        ),
        (Some(Obstacle::Inside(outer)), _) => {
            failure(format!("it lies inside the data directory {}", outer.display()), "give each its own place")
        }
        (Some(Obstacle::Around(inner)), _) => {
            failure(format!("it contains the data directory {}", inner.display()), "name that one, or another place")
        }
        (Some(Obstacle::Foreign(why)), _) => {
            failure(why.clone(), "correct node-id or cluster-id, or use an empty directory")
        }
        (Some(Obstacle::Other(why)), _) => failure(why.clone(), "`dmesg` shows errors of the disk"),
        (None, Some(entry)) => Finding::warning(
            "directory",
            format!("it belongs to {}, but {} belongs to root", owner.name, entry.display()),
            format!("chown -R {}: {word}", owner.name),
        ),
        (None, None) => {
            let found = match directory.broker_pid {
                Some(pid) => format!("belongs to {}; a broker runs on it (process {pid})", owner.name),
                None if exists => format!("writable, belongs to {}", owner.name),
                None => format!("the broker will create it in {existing}"),
            };
            Finding::ok("directory", found)
        }
    }
}

/// A path as one word of a command that the operator may paste into a shell.
fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = text.chars().all(|it| it.is_alphanumeric() || "/._-".contains(it));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

fn file_system(found: &FileSystem) -> Finding {
    let name = format!("{} on {}, mounted at {}", found.kind, found.source, found.mount_point);
    match &found.risk {
        Some((danger, remedy)) => Finding::warning("file system", format!("{name}, {danger}"), remedy),
        None if ["ext4", "xfs"].contains(&found.kind.as_str()) => {
            Finding::ok("file system", format!("{name} ({})", found.options))
        }
        None => Finding::warning("file system", format!("{name}: small writes are slower here"), "use ext4 or XFS"),
    }
}

fn space(config: &Config, found: &FileSystem) -> Finding {
    let limit = config.broker.log_dir_usage_max_percent;
    // A disk whose oldest segments are deleted at the limit is meant to be filled up to it.
    let is_refused_at_limit = limit >= 0 && config.broker.log_dir_usage_policy == "refuse";
    let room = if is_refused_at_limit { found.room_bytes(limit) } else { found.free_bytes };
    let mut text = format!("{} of {} are free", size(found.free_bytes), size(found.total_bytes));
    if is_refused_at_limit {
        text += &format!(", {} below log.dir.usage.max.percent", size(room));
    }
    let remedy = "free some space, shorten the retention, or use a larger disk";
    if room < ROOM_BYTES_MIN {
        Finding::failure("space", text, remedy)
    } else if room < ROOM_BYTES_WANTED || limit < 0 && room < found.total_bytes / 100 * FREE_PERCENT_WANTED {
        Finding::warning("space", text, remedy)
    } else {
        Finding::ok("space", text)
    }
}

fn drive(drive: &Drive, test: Option<&DiskTest>) -> Finding {
    let cache = match (drive.has_volatile_cache, drive.has_fua) {
        (false, _) => "no volatile write cache, so a completed write is durable",
        (true, true) => "volatile write cache, which small writes bypass (FUA)",
        (true, false) => "volatile write cache without FUA, so the broker flushes it",
    };
    // Many virtual disks claim to spin, so a measurement counts for more.
    let is_measured = matches!(test, Some(DiskTest::Measured(_) | DiskTest::SameAs(_)));
    match drive.is_rotational {
        true if is_measured => Finding::ok("drive", format!("rotational or virtual; {cache}")),
        true => Finding::warning(
            "drive",
            format!("rotational; {cache}"),
            "use an SSD; a virtual disk may only claim to spin, which the disk test shows",
        ),
        false => Finding::ok("drive", format!("solid-state; {cache}")),
    }
}

fn judge_disk_test(test: &DiskTest, shards: usize, is_broker_running: bool) -> Vec<Finding> {
    let finding = match test {
        DiskTest::Measured(speed) => return judge_speed(speed, shards, is_broker_running).into(),
        DiskTest::SameAs(other) => Finding::ok("disk test", format!("the same file system as {}", other.display())),
        DiskTest::TooLittleSpace => Finding::warning("disk test", "left out: too little space", "free some space"),
        DiskTest::Failed(why) => {
            Finding::failure("disk test", why, "check quotas and `ulimit -f`; `dmesg` shows errors of the disk")
        }
    };
    vec![finding]
}

fn judge_speed(speed: &Speed, shards: usize, is_broker_running: bool) -> [Finding; 3] {
    let broker_note = if is_broker_running { ", beside the broker" } else { "" };
    let rate = format!("{:.0} MB/s in large writes{broker_note}", speed.bytes_per_second / 1e6);
    let latency = format!("{} for 4 KiB, p99 {}{broker_note}", milliseconds(speed.median), milliseconds(speed.p99));
    [
        match speed.bytes_per_second >= BYTES_PER_SECOND_MIN {
            true => Finding::ok("flushed rate", rate),
            false => Finding::warning("flushed rate", rate, "use a faster disk, or several in log.dirs"),
        },
        match speed.median <= MEDIAN_MAX && speed.p99 <= P99_MAX {
            true => Finding::ok("flush latency", latency),
            false => Finding::warning(
                "flush latency",
                format!("{latency}: every produce with acks=-1 waits for that"),
                "use an SSD with power-loss protection that no other program writes to",
            ),
        },
        judge_iops(speed.small_writes_per_second as usize, shards, broker_note),
    ]
}

fn judge_iops(writes_per_second: usize, shards: usize, broker_note: &str) -> Finding {
    let found = format!("{writes_per_second} small writes a second{broker_note}");
    let shards_max = (writes_per_second / IOPS_PER_SHARD_MIN).max(1);
    // The test's few writers cannot saturate a fast drive, which may take many times what they have measured.
    if shards <= shards_max || writes_per_second >= MEASURABLE_IOPS_MAX {
        return Finding::ok("operations", found);
    }
    Finding::warning(
        "operations",
        format!("{found}: too few for {shards} shards, which each write their part of a request"),
        format!("use a drive with {} IOPS, or --shards {shards_max}", shards * IOPS_PER_SHARD_MIN),
    )
}
