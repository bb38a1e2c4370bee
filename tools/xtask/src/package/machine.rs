//! A fresh Debian system in a folder, which can be booted with its own systemd, alone or on a bridge.
//!
//! Owns: `target/debian-base`, which debootstrap fills once, its copies such as `target/debian-trial`, and the control
//!   groups of machines on a bridge.
//! Invariants: dropping a machine shuts it down.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use project::command::{capture, command, quietly};
use project::{install, workspace};
use rustix::process::{Pid, Signal, geteuid, kill_process};

const BOOTSTRAP: [&str; 3] =
    ["--variant=minbase", "--include=systemd,dbus,kcat,curl,openssh-server,python3-apt,sudo", "bookworm"];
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
    /// The cgroups that were created for this machine, and are removed with it.
    control_groups: Vec<PathBuf>,
}

impl Machine {
    pub(super) fn fresh() -> Result<Self> {
        Self::named("debian-trial")
    }

    /// Copies the untouched system into a new machine. `name` becomes the name of its folder, and its host name.
    pub(super) fn named(name: &str) -> Result<Self> {
        let base = base()?;
        let root = workspace::empty_folder(workspace::target().join(name))?;
        quietly(command("cp", ["--archive", "--no-target-directory"]).arg(base).arg(&root))?;
        // Debian's installer writes this file, but debootstrap does not.
        fs::write(root.join("etc/hosts"), format!("127.0.0.1 localhost {name}\n"))?;
        fs::write(root.join("etc/hostname"), name)?;
        Ok(Self { root, supervisor: None, control_groups: Vec::new() })
    }

    /// Boots the machine with no network but loopback.
    pub(super) fn boot(&mut self) -> Result<()> {
        self.start(command("systemd-nspawn", ["--private-network"]))
    }

    /// Boots the machine as one of several on a bridge, with an address such as `192.0.2.1/24`.
    pub(super) fn boot_on(&mut self, bridge: &str, address: &str) -> Result<()> {
        let mut script = String::new();
        if !host_has_systemd() {
            // Each machine gets its own cgroups. If the systemds of two machines shared one, each would take the other's
            // services for its own.
            self.control_groups = control_groups(&self.root)?;
            for group in &self.control_groups {
                fs::create_dir_all(group).with_context(|| group.display().to_string())?;
                script += &format!("echo $$ > '{}/cgroup.procs'\n", group.display());
            }
        }
        script += r#"exec systemd-nspawn "$@""#;
        self.start(command("sh", ["-ec", &script, "sh", "--network-bridge", bridge]))?;
        self.ip(&format!("address add {address} dev host0"))?;
        self.set_link("up")
    }

    /// Sets the machine's link to its bridge `up` or `down`.
    pub(super) fn set_link(&self, state: &str) -> Result<()> {
        self.ip(&format!("link set host0 {state}"))
    }

    /// Runs the host's `ip` in the machine's network namespace.
    fn ip(&self, arguments: &str) -> Result<()> {
        quietly(command("nsenter", ["--net", "--target", &self.init_pid()?, "ip"]).args(arguments.split(' ')))
    }

    fn start(&mut self, mut nspawn: Command) -> Result<()> {
        let log = File::create(self.root.with_extension("log"))?;
        nspawn.args(["--boot", "--register=no"]);
        if !host_has_systemd() {
            // Nothing could give the machine a scope.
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
        Ok(match self.supervisor {
            Some(_) => command("nsenter", ["--all", "--target", &self.init_pid()?]),
            None => command("chroot", [&self.root]),
        })
    }

    /// The process id of the machine's systemd.
    fn init_pid(&self) -> Result<String> {
        let id = self.supervisor.as_ref().context("the machine is not booted")?.id();
        let init = fs::read_to_string(format!("/proc/{id}/task/{id}/children"))?;
        let init = init.split_whitespace().next().context("the machine does not run")?;
        // Until nspawn's child has become systemd, it still sees the host's files, so a command must not enter it.
        ensure!(fs::read_to_string(format!("/proc/{init}/comm"))?.trim() == "systemd", "systemd does not run yet");
        Ok(init.to_owned())
    }
}

fn host_has_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Returns the paths of the cgroups to create for the machine in `root`. There is one below this process's own cgroup in
/// each hierarchy in which systemd tracks services.
fn control_groups(root: &Path) -> Result<Vec<PathBuf>> {
    let name = root.file_name().context("the machine has no name")?;
    let unified = if Path::new("/sys/fs/cgroup/unified").exists() { "/unified" } else { "" };
    let below = |line: &str| {
        let own = match line.split_once(':')?.1.split_once(':')? {
            ("", path) => format!("/sys/fs/cgroup{unified}{path}"),
            ("name=systemd", path) => format!("/sys/fs/cgroup/systemd{path}"),
            _ => return None,
        };
        Some(Path::new(&own).join(name))
    };
    Ok(fs::read_to_string("/proc/self/cgroup")?.lines().filter_map(below).collect())
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Some(supervisor) = &mut self.supervisor {
            // SIGTERM makes nspawn power the machine off.
            let _gone = kill_process(Pid::from_child(supervisor), Signal::TERM);
            let _ended = supervisor.wait();
        }
        for group in &self.control_groups {
            let _removed = quietly(command("find", [group]).args(["-type", "d", "-delete"]));
        }
    }
}
