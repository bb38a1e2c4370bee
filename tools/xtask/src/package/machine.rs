//! A fresh Debian system in a folder, which can be booted with its own systemd and no network but loopback.
//!
//! Owns: `target/debian-base`, which debootstrap fills once, and its copy `target/debian-trial`.
//! Invariants: dropping a machine shuts it down.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use project::command::{capture, command, quietly};
use project::{install, workspace};
use rustix::process::{Pid, Signal, geteuid, kill_process};

const BOOTSTRAP: [&str; 3] = ["--variant=minbase", "--include=systemd,dbus,kcat,curl", "bookworm"];
const WAIT_MAX: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(200);

/// Returns the folder of the untouched system.
pub(super) fn base() -> Result<PathBuf> {
    ensure!(geteuid().is_root(), "this test needs root, for debootstrap");
    let base = workspace::target().join("debian-base");
    install::once(&base, &BOOTSTRAP.join(" "), || quietly(command("/usr/sbin/debootstrap", BOOTSTRAP).arg(&base)))?;
    Ok(base)
}

pub(super) struct Machine {
    pub root: PathBuf,
    /// systemd-nspawn, once the machine is booted.
    supervisor: Option<Child>,
}

impl Machine {
    pub(super) fn fresh() -> Result<Self> {
        let base = base()?;
        let root = workspace::empty_folder(workspace::target().join("debian-trial"))?;
        quietly(command("cp", ["--archive", "--no-target-directory"]).arg(base).arg(&root))?;
        // Debian's installer writes this file, but debootstrap does not.
        fs::write(root.join("etc/hosts"), "127.0.0.1 localhost\n")?;
        Ok(Self { root, supervisor: None })
    }

    pub(super) fn boot(&mut self) -> Result<()> {
        let log = File::create(self.root.with_extension("log"))?;
        let mut nspawn = command("systemd-nspawn", ["--boot", "--private-network", "--register=no"]);
        if !Path::new("/run/systemd/system").exists() {
            // The host has no systemd that could give the machine a scope.
            nspawn.arg("--keep-unit");
        }
        // The unit's own filter is under test, so the container's must not be the narrower one.
        nspawn.args(["--system-call-filter=@system-service", "--console=read-only", "--directory"]).arg(&self.root);
        self.supervisor = Some(nspawn.stdout(log.try_clone()?).stderr(log).spawn().context("systemd-nspawn")?);
        self.wait_for("systemctl is-active multi-user.target")
            .with_context(|| format!("the machine did not boot: see {}", self.root.with_extension("log").display()))
    }

    /// Runs a command line of `sh` as the machine's root, and returns its output. Before the boot, it runs in a chroot.
    pub(super) fn shell(&self, line: &str) -> Result<String> {
        let mut entry = self.entry()?;
        entry.env_clear().env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
        Ok(capture(entry.args(["timeout", &WAIT_MAX.as_secs().to_string(), "sh", "-ec", line]))?.trim().to_owned())
    }

    pub(super) fn expect(&self, line: &str, expected: &str) -> Result<()> {
        let output = self.shell(line)?;
        ensure!(output == expected, "`{line}` printed {output:?} instead of {expected:?}");
        Ok(())
    }

    /// Repeats a command line until it succeeds.
    pub(super) fn wait_for(&self, line: &str) -> Result<()> {
        let deadline = Instant::now() + WAIT_MAX;
        while let Err(error) = self.shell(line) {
            if Instant::now() > deadline {
                let journal = self.shell("journalctl --unit chronik --lines 30").unwrap_or_default();
                bail!("not within {WAIT_MAX:?}: {error:#}\n{journal}");
            }
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }

    fn entry(&self) -> Result<Command> {
        let Some(id) = self.supervisor.as_ref().map(Child::id) else { return Ok(command("chroot", [&self.root])) };
        let init = fs::read_to_string(format!("/proc/{id}/task/{id}/children"))?;
        let init = init.split_whitespace().next().context("the machine does not run")?;
        // While nspawn sets the machine up, its child still has the files of the host.
        ensure!(fs::read_to_string(format!("/proc/{init}/comm"))?.trim() == "systemd", "systemd does not run yet");
        Ok(command("nsenter", ["--all", "--target", init]))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Some(supervisor) = &mut self.supervisor {
            // SIGTERM makes nspawn power the machine off.
            let _gone = kill_process(Pid::from_child(supervisor), Signal::TERM);
            let _ended = supervisor.wait();
        }
    }
}
