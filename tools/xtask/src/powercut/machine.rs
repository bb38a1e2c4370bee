//! The virtual machine: one boot of user-mode Linux from a disk image, with a log of every write.
//!
//! Invariants: the image from before the boot is kept; the machine is stopped at a time limit.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use project::command::{command, quietly};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};

/// Time limit for one boot, including mount, recovery, audit and load.
const LIMIT: Duration = Duration::from_secs(240);
/// The test prints this when it has found every acknowledged record, before the load begins.
const FOUND: &str = "everything is there";
const MEMORY: &str = "mem=1200M";

/// Settings and files of a boot. They are written to `boot.json`, which the guest reads from the host's file system.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Boot {
    /// The type for `mount -t`.
    pub file_system: String,
    pub disk_bytes: u64,
    /// Process 1 of the machine: a copy of this program.
    pub guest: PathBuf,
    /// The test program, which audits the broker's data and then generates load.
    pub test_binary: PathBuf,
    pub server: PathBuf,
    /// A folder that the test writes to. The guest mounts a tmpfs over it.
    pub scratch: PathBuf,
    /// The folder for images, logs and results.
    pub home: PathBuf,
    /// The acknowledged records that the test must find, in the test's own format.
    pub ledger: String,
    /// Whether the broker starts on a copy of its data directory.
    pub copied: bool,
    /// Whether a seccomp filter forbids io_uring to the test and its broker.
    pub without_io_uring: bool,
    pub seconds: u32,
}

/// The result of one boot.
pub(crate) enum Life {
    /// Every acknowledged record was found, and the load ran to its end.
    Sound,
    /// Acknowledged records were missing. Contains the end of the machine's output.
    Lost(String),
}

impl Boot {
    /// Path of the disk image to boot from. Each cut overwrites it with the resulting image.
    pub(crate) fn disk(&self) -> PathBuf {
        self.home.join("disk")
    }

    /// The image as it was before the last boot.
    pub(crate) fn disk_before(&self) -> PathBuf {
        self.home.join("disk-before")
    }

    /// The log of all writes of the last boot.
    pub(crate) fn log(&self) -> PathBuf {
        self.home.join("log")
    }

    /// The folder where the guest writes its outcome.
    pub(crate) fn results(&self) -> PathBuf {
        self.home.join("results")
    }

    /// Boots the machine, and waits until it is off. Returns an error if the test could not do its work.
    pub(crate) fn run(&self, log_bytes: u64) -> Result<Life> {
        quietly(command("cp", ["--sparse=always"]).arg(self.disk()).arg(self.disk_before()))?;
        File::create(self.log())?.set_len(log_bytes)?;
        if self.results().exists() {
            fs::remove_dir_all(self.results())?;
        }
        fs::create_dir_all(self.results())?;
        let settings = self.home.join("boot.json");
        fs::write(&settings, serde_json::to_vec_pretty(self)?)?;
        let console = self.home.join("console");
        self.power_on(&settings, &console)?;
        let outcome = fs::read_to_string(self.results().join("outcome")).unwrap_or_else(|_| "no word".to_owned());
        if outcome.trim() == "ok" {
            return Ok(Life::Sound);
        }
        let said = String::from_utf8_lossy(&fs::read(&console)?).into_owned();
        let lines: Vec<&str> = said.lines().collect();
        let tail = lines[lines.len().saturating_sub(60)..].join("\n");
        if said.contains("test result: FAILED") && !said.contains(FOUND) {
            return Ok(Life::Lost(tail));
        }
        bail!("the machine says: {outcome}; everything is in {}\n{tail}", self.home.display())
    }

    /// Compiles a library that lets this kernel run on newer processors; see xstate.c.
    fn state_shim(&self) -> Result<PathBuf> {
        let (source, library) = (self.home.join("xstate.c"), self.home.join("xstate.so"));
        if !library.exists() {
            fs::write(&source, include_str!("xstate.c"))?;
            let mut compiler = command("cc", ["-std=gnu23", "-O2", "-shared", "-fPIC", "-o"]);
            quietly(compiler.arg(&library).arg(&source).arg("-ldl"))?;
        }
        Ok(library)
    }

    fn power_on(&self, settings: &Path, console: &Path) -> Result<()> {
        let console = File::create(console)?;
        let mut machine = Command::new("linux.uml");
        machine.env("LD_PRELOAD", self.state_shim()?);
        machine.args([MEMORY, "root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro", "quiet"]);
        machine.arg(format!("ubd0={}", self.disk().display())).arg(format!("ubd1={}", self.log().display()));
        machine.args(["con0=null,fd:1", "con=null", "ssl=null"]).arg(format!("uml_dir={}", self.home.display()));
        machine.arg(format!("init={}", self.guest.display()));
        machine.args(["--", "powercut-guest"]).arg(settings);
        machine.stdin(Stdio::null()).stdout(console.try_clone()?).stderr(console);
        // Runs the kernel in a new process group, because it consists of several processes. If it hangs, all of them
        // must be killed.
        machine.process_group(0);
        let mut machine = machine.spawn().context("linux.uml")?;
        let deadline = Instant::now() + LIMIT;
        while machine.try_wait()?.is_none() {
            if Instant::now() > deadline {
                kill_process_group(Pid::from_child(&machine), Signal::KILL).context("stopping the machine")?;
                machine.wait()?;
                bail!("the machine was not off after {LIMIT:?}");
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }
}
