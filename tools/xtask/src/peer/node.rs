//! One process of a peer, such as a broker.
//!
//! Invariants: the process ends when xtask ends, even if xtask is killed.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};

use super::{START_LIMIT, STOP_LIMIT};

/// A process to start.
pub(crate) struct Start {
    /// The process's name in messages.
    pub name: &'static str,
    /// Port for clients.
    pub port: u16,
    pub command: Command,
    /// Whether the process with this port is ready.
    pub is_ready: fn(u16) -> bool,
    /// File for the process's output.
    pub log: PathBuf,
}

/// A running process.
pub(crate) struct Node {
    start: Start,
    child: Child,
}

impl Node {
    /// Starts the process without waiting for it; see [`Node::await_ready`].
    pub(crate) fn start(mut start: Start) -> Result<Self> {
        let port = start.port;
        ensure!(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_err(), "something listens on port {port} already");
        let log = File::create(&start.log).with_context(|| start.log.display().to_string())?;
        prepare(&mut start.command, log)?;
        let child = start.command.spawn().with_context(|| format!("starting {}", start.name))?;
        Ok(Self { start, child })
    }

    /// Starts the process again, on the same data.
    pub(crate) fn start_again(&mut self) -> Result<()> {
        self.child = self.start.command.spawn().with_context(|| format!("starting {} again", self.start.name))?;
        Ok(())
    }

    /// Waits until the process is ready.
    pub(crate) fn await_ready(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_LIMIT;
        while !(self.start.is_ready)(self.start.port) {
            if self.child.try_wait()?.is_some() || Instant::now() > deadline {
                let said = fs::read_to_string(&self.start.log).unwrap_or_default();
                bail!("{} did not start:\n{said}", self.start.name);
            }
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
        Ok(())
    }

    /// Sends SIGTERM.
    pub(crate) fn ask_to_stop(&mut self) {
        // Once the process has been waited for, its id may belong to another one.
        if let Ok(None) = self.child.try_wait()
            && let Ok(pid) = i32::try_from(self.child.id())
        {
            // SAFETY: plain system call on our own child, which has not been waited for.
            unsafe { libc::kill(pid, libc::SIGTERM) };
        }
    }

    /// Waits for the process to end, and kills it after a time limit.
    pub(crate) fn await_end(&mut self) {
        let deadline = Instant::now() + STOP_LIMIT;
        while Instant::now() < deadline && matches!(self.child.try_wait(), Ok(None)) {
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        // An error means that the process has already ended.
        let _ended = self.child.kill();
        let _status = self.child.wait();
    }

    /// Sends SIGKILL, and waits for the process to exit.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.child.kill().context(self.start.name)?;
        self.child.wait().context(self.start.name)?;
        Ok(())
    }

    /// Port for clients.
    pub(crate) fn port(&self) -> u16 {
        self.start.port
    }

    /// Address for clients: `host:port`.
    pub(crate) fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.start.port)
    }

    /// Seconds of CPU that the process has used, user and system.
    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.child.id())).context(self.start.name)?;
        let fields = stat.rsplit(") ").next().context("no fields")?.split(' ');
        let ticks: f64 = fields.skip(11).take(2).filter_map(|field| field.parse::<f64>().ok()).sum();
        // SAFETY: plain library call.
        Ok(ticks / unsafe { libc::sysconf(libc::_SC_CLK_TCK) } as f64)
    }

    /// Number of bytes that the process has written to disk.
    pub(crate) fn written_bytes(&self) -> Result<f64> {
        let io = fs::read_to_string(format!("/proc/{}/io", self.child.id())).context(self.start.name)?;
        let line = io.lines().find_map(|line| line.strip_prefix("write_bytes:")).context("no write_bytes")?;
        Ok(line.trim().parse()?)
    }

    /// Resident memory, in MiB.
    pub(crate) fn resident_mib(&self) -> Result<f64> {
        self.status_mib("VmRSS:")
    }

    pub(super) fn status_mib(&self, label: &str) -> Result<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).context(self.start.name)?;
        let line = status.lines().find_map(|line| line.strip_prefix(label)).with_context(|| format!("no {label}"))?;
        Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? / 1024.0)
    }

    /// Number of files and sockets that the process has open.
    pub(crate) fn open_files(&self) -> Result<f64> {
        let open = fs::read_dir(format!("/proc/{}/fd", self.child.id())).context(self.start.name)?;
        Ok(open.count() as f64)
    }
}

/// Sends the output of a command to the log, and makes its process end when xtask ends.
fn prepare(command: &mut Command, log: File) -> Result<()> {
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    // SAFETY: prctl is async-signal-safe and touches only the new process. This is the main thread, which lives until
    // the end of this process.
    unsafe {
        command.pre_exec(|| match libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        });
    }
    Ok(())
}
