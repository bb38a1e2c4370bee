//! Cuts the power under load: the broker runs in a virtual machine (user-mode Linux) whose disk loses writes that were
//! not flushed.
//!
//! Owns: the chain of boots. Each boot mounts the disk that the last cut has left, starts the broker, checks that every
//!   acknowledged record is there, and produces more until the next cut; so cuts also hit recovery. With `--copied`,
//!   each boot starts the broker on a fresh copy of the data directory.
//! Invariants: after a cut, the disk holds all writes from before the last flush, plus an arbitrary subset of the
//!   sectors written later. Marks in the write log record what was acknowledged before the cut.
//! Not here: the audit and the load (tests/black_box/powercut.rs).
//! Why not just a mount that drops all writes after some moment: an unflushed write with O_DIRECT would survive that,
//!   and a broker that never flushes would pass. The log of writes (dm-log-writes) shows what each flush covered.

mod crash;
mod guest;
mod machine;
mod write_log;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use project::build;
use project::command::{command, quietly, run as run_command};
use project::install::{Need, ensure_packages};
use project::workspace;

use crate::runner::programs::Program;
use rand::SeedableRng;
use rand::rngs::SmallRng;

pub(crate) use guest::{GuestOptions, run as run_guest};
use machine::{Boot, Life};
use write_log::WriteLog;

/// The smallest size that XFS allows is 300 MiB.
const DISK_BYTES: u64 = 320 << 20;
const LOG_BYTES: u64 = 8 << 30;

/// Arguments of `cargo xtask powercut`.
#[derive(Args)]
pub(crate) struct Options {
    /// Number of power cuts.
    #[arg(long, default_value_t = 50)]
    cuts: u32,
    /// The file system under the broker.
    #[arg(long, value_enum, default_value = "ext4")]
    fs: FileSystem,
    /// Seconds of load between two cuts. With 12 or more, a cut can also hit the delayed writes of idle partitions.
    #[arg(long, default_value_t = 3)]
    seconds: u32,
    /// Seed for the moments of the cuts, and for which unflushed writes survive.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Start the broker on a copy of its data directory each time, as after a restore.
    #[arg(long)]
    copied: bool,
    /// Forbid io_uring with a seccomp filter, so that threads make the broker's writes and flushes.
    #[arg(long)]
    without_io_uring: bool,
    /// Use this broker instead of building one.
    #[arg(long, value_name = "FILE", conflicts_with = "broken")]
    server: Option<PathBuf>,
    /// Use a broker that acknowledges before the flush; the run fails unless a cut reveals that.
    #[arg(long)]
    broken: bool,
}

/// File systems for the broker's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum FileSystem {
    /// ext4 with a journal.
    Ext4,
    /// ext4 without a journal; fsck repairs it after each cut.
    Ext4NoJournal,
    /// XFS.
    Xfs,
}

impl FileSystem {
    fn name(self) -> &'static str {
        match self {
            FileSystem::Ext4 => "ext4",
            FileSystem::Ext4NoJournal => "ext4-no-journal",
            FileSystem::Xfs => "xfs",
        }
    }

    /// The type for `mount -t`, which is also the suffix of mkfs.
    fn driver(self) -> &'static str {
        match self {
            FileSystem::Ext4 | FileSystem::Ext4NoJournal => "ext4",
            FileSystem::Xfs => "xfs",
        }
    }
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let mut boot = prepare(options)?;
    let mut random = SmallRng::seed_from_u64(options.seed);
    for cut in 1..=options.cuts {
        let started = Instant::now();
        if let Life::Lost(said) = boot.run(LOG_BYTES)? {
            return options.judge(&boot, cut - 1, &said);
        }
        let log = WriteLog::read(&boot.log())?;
        let crash = crash::choose(&log, &mut random);
        if let Some(ledger) = crash.ledger(&log) {
            boot.ledger = ledger.to_owned();
        }
        crash.apply(&log, &boot.disk_before(), &boot.disk(), &mut random)?;
        if options.fs == FileSystem::Ext4NoJournal {
            repair(&boot.disk())?;
        }
        let with_fua = log.entries.iter().filter(|entry| entry.is_fua && !entry.is_flush && !entry.is_metadata).count();
        let seconds = started.elapsed().as_secs_f64();
        println!("cut {cut}: {crash}, {with_fua} with FUA alone, known {}, {seconds:.1} s", boot.ledger);
    }
    boot.seconds = 0;
    if let Life::Lost(said) = boot.run(LOG_BYTES)? {
        return options.judge(&boot, options.cuts, &said);
    }
    ensure!(!options.broken, "none of {} cuts revealed that the broker acknowledges before the flush", options.cuts);
    let copied = if options.copied { ", each start on a copy" } else { "" };
    println!("{} cuts on {}{copied}: nothing acknowledged was lost", options.cuts, options.fs.name());
    Ok(())
}

impl Options {
    /// Handles lost records: returns an error, unless the broker was built to lose them (`--broken`).
    fn judge(&self, boot: &Boot, cut: u32, said: &str) -> Result<()> {
        if self.broken {
            println!("cut {cut} revealed the injected fault:\n{said}");
            return Ok(());
        }
        bail!("after cut {cut} of seed {}; everything is in {}\n{said}", self.seed, boot.home.display())
    }
}

/// Builds the programs that run in the machine, and creates its disk.
fn prepare(options: &Options) -> Result<Boot> {
    ensure_packages(Need::PowerCut)?;
    ensure_packages(Need::FileSystems)?;
    let server = match &options.server {
        Some(server) => server.clone(),
        None => build_server(options.broken)?,
    };
    let home = workspace::empty_folder(workspace::target().join("powercut").join(options.fs.name()))?;
    // Run copies of the binaries, so that a rebuild during the run does not affect it.
    let copy = |from: &Path, name: &str| {
        let to = home.join(name);
        fs::copy(from, &to).with_context(|| from.display().to_string()).map(|_| to)
    };
    let boot = Boot {
        file_system: options.fs.driver().to_owned(),
        disk_bytes: DISK_BYTES,
        guest: copy(&std::env::current_exe()?, "guest")?,
        test_binary: copy(&Program::black_box()?.file, "test")?,
        server: copy(&server, "server")?,
        scratch: workspace::target().join("tmp"),
        home,
        ledger: String::new(),
        copied: options.copied,
        without_io_uring: options.without_io_uring,
        seconds: options.seconds,
    };
    make_file_system(options.fs, &boot.disk())?;
    Ok(boot)
}

/// Builds the broker, or the example that acknowledges before the flush.
fn build_server(broken: bool) -> Result<PathBuf> {
    if !broken {
        return build::optimised("chronik-server");
    }
    // An optimised build has no injected faults.
    run_command(build::gate_cargo("build").args(["--example", "broken-server"]))?;
    Ok(workspace::debug_binary("examples/broken-server"))
}

/// Creates an empty file system in a sparse file.
fn make_file_system(kind: FileSystem, disk: &Path) -> Result<()> {
    fs::File::create(disk)?.set_len(DISK_BYTES)?;
    let program = format!("/sbin/mkfs.{}", kind.driver());
    let arguments: &[&str] = match kind {
        // On such a small disk, mkfs might choose smaller blocks than usual. All initialization is done now, so that
        // none is left for the background.
        FileSystem::Ext4 => &["-q", "-F", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0"],
        FileSystem::Ext4NoJournal => &["-q", "-F", "-b", "4096", "-O", "^has_journal", "-E", "lazy_itable_init=0"],
        FileSystem::Xfs => &["-q", "-f", "-b", "size=4096"],
    };
    quietly(command(&program, arguments).arg(disk))
}

/// Repairs a file system without a journal, as an administrator would before mounting it again.
fn repair(disk: &Path) -> Result<()> {
    let repaired = command("/sbin/fsck.ext4", ["-f", "-y"]).arg(disk).output().context("fsck.ext4")?;
    // Exit status 1 means that errors were corrected.
    let said = String::from_utf8_lossy(&repaired.stdout);
    ensure!(matches!(repaired.status.code(), Some(0 | 1)), "fsck.ext4 ended with {}:\n{said}", repaired.status);
    Ok(())
}
