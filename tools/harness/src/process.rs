//! A program that runs in the background, with its output in a file, and what the kernel says about its resources.
//!
//! Invariants: a child dies with this process, even if this process gets SIGKILL. Only a child that has not been waited
//! for is signalled, because afterwards its id may belong to another process.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, getpid, kill_process, set_parent_process_death_signal};

use crate::{PAUSE, poll};

/// A broker's start includes the recovery of its logs, and catching up with a load that goes on.
const READY_LIMIT: Duration = Duration::from_secs(120);
const STOP_LIMIT: Duration = Duration::from_secs(20);

/// A process that may be running or not. Dropping it kills it.
pub struct Process {
    /// The command of the next start.
    pub command: Command,
    log: PathBuf,
    child: Option<Child>,
    status: Option<ExitStatus>,
}

impl Process {
    /// A process that is not started yet, with an empty log.
    pub fn new(command: Command, log: PathBuf) -> Result<Self> {
        File::create(&log).with_context(|| log.display().to_string())?;
        Ok(Self { command, log, child: None, status: None })
    }

    /// Starts the process, for the first time or again, without waiting until it is ready.
    pub fn start(&mut self) -> Result<()> {
        ensure!(self.child.is_none(), "{} runs already", self.name());
        let log = File::options().append(true).open(&self.log).with_context(|| self.log.display().to_string())?;
        self.command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = spawn(&mut self.command).with_context(|| format!("starting {}", self.name()))?;
        (self.child, self.status) = (Some(child), None);
        Ok(())
    }

    /// Waits until `is_ready`. If the process ends first, or takes too long, the error has the end of its log.
    pub fn await_until(&mut self, is_ready: impl Fn() -> bool) -> Result<()> {
        let ready = poll(READY_LIMIT, PAUSE, "it is ready", || {
            ensure!(self.is_running(), "it ended with {}", self.status.unwrap_or_default());
            Ok(is_ready().then_some(()))
        });
        ready.with_context(|| format!("{} did not start:\n{}\n", self.name(), self.log_tail()))
    }

    pub fn is_running(&mut self) -> bool {
        if let Some(Ok(Some(status))) = self.child.as_mut().map(Child::try_wait) {
            (self.child, self.status) = (None, Some(status));
        }
        self.child.is_some()
    }

    /// Fails unless the process runs, or has not been waited for.
    pub fn pid(&self) -> Result<u32> {
        self.child.as_ref().map(Child::id).with_context(|| format!("{} does not run", self.name()))
    }

    pub fn signal(&self, signal: i32) -> Result<()> {
        let pid = Pid::from_raw(self.pid()?.try_into()?).context("a child has a positive id")?;
        Ok(kill_process(pid, Signal::from_named_raw(signal).with_context(|| format!("no signal {signal}"))?)?)
    }

    pub fn wait(&mut self, limit: Duration) -> Result<ExitStatus> {
        poll(limit, PAUSE, &format!("{} has ended", self.name()), || Ok((!self.is_running()).then_some(())))?;
        self.status.with_context(|| format!("{} was never started", self.name()))
    }

    /// Sends SIGTERM, unless the process has ended.
    pub fn request_stop(&self) {
        let _ended = self.signal(Signal::TERM.as_raw());
    }

    /// Waits for the end after [`Self::request_stop`], and kills the process if that takes too long.
    pub fn await_stop(&mut self) {
        let _too_long = self.wait(STOP_LIMIT);
        self.kill_if_running();
    }

    /// Ends the process with SIGTERM, or else with SIGKILL.
    pub fn shut_down(&mut self) {
        self.request_stop();
        self.await_stop();
    }

    /// Sends SIGKILL and waits for the end, unless the process has ended.
    pub fn kill_if_running(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ended = child.kill();
            self.status = child.wait().ok();
        }
    }

    /// The output of all its runs.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// The last lines of [`Self::log`]; after a panic, everything from the panic message on.
    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let last = lines.len().saturating_sub(40);
        let panic = lines.iter().position(|line| line.contains(" panicked at "));
        lines[panic.map_or(last, |panic| panic.min(last))..].join("\n")
    }

    /// CPU time, user and system.
    pub fn cpu_seconds(&self) -> Result<f64> {
        let ticks = self.stat(14)? + self.stat(15)?;
        Ok(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
    }

    /// Page faults that did not read from a disk.
    pub fn page_faults(&self) -> Result<usize> {
        self.stat(10)
    }

    /// A field of `/proc/PID/stat`, by its number in proc(5). The second field is the name, which may contain spaces.
    fn stat(&self, field: usize) -> Result<usize> {
        let stat = fs::read_to_string(self.proc("stat")?)?;
        let value = stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(field - 3));
        Ok(value.with_context(|| format!("no field {field} in {stat}"))?.parse()?)
    }

    pub fn thread_cpu_seconds(&self, name: &str) -> Result<f64> {
        let of_thread = |task: fs::DirEntry| {
            let read = |file| fs::read_to_string(task.path().join(file)).ok();
            read("comm").filter(|comm| comm.trim() == name)?;
            read("schedstat")?.split(' ').next()?.parse::<f64>().ok()
        };
        let nanoseconds = fs::read_dir(self.proc("task")?)?.flatten().filter_map(of_thread).reduce(|a, b| a + b);
        Ok(nanoseconds.with_context(|| format!("no thread is named {name}"))? / 1e9)
    }

    pub fn written_bytes(&self) -> Result<f64> {
        self.number("io", "write_bytes:")
    }

    pub fn resident_mib(&self) -> Result<f64> {
        Ok(self.number("status", "VmRSS:")? / 1024.0)
    }

    /// The resident memory without the program's code and other files.
    pub fn anonymous_mib(&self) -> Result<f64> {
        Ok(self.number("status", "RssAnon:")? / 1024.0)
    }

    pub fn peak_resident_mib(&self) -> Result<f64> {
        Ok(self.number("status", "VmHWM:")? / 1024.0)
    }

    pub fn threads(&self) -> Result<f64> {
        self.number("status", "Threads:")
    }

    /// What each open descriptor refers to: a path, or a name such as `socket:[7]`.
    pub fn descriptors(&self) -> Result<Vec<PathBuf>> {
        // A descriptor that was closed meanwhile is skipped.
        Ok(fs::read_dir(self.proc("fd")?)?.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok()).collect())
    }

    fn number(&self, file: &str, label: &str) -> Result<f64> {
        let text = fs::read_to_string(self.proc(file)?)?;
        let line = text.lines().find_map(|line| line.strip_prefix(label)).with_context(|| format!("no {label}"))?;
        Ok(line.trim().trim_end_matches(" kB").parse()?)
    }

    fn proc(&self, file: &str) -> Result<String> {
        Ok(format!("/proc/{}/{file}", self.pid()?))
    }

    fn name(&self) -> String {
        self.command.get_program().display().to_string()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill_if_running();
    }
}

/// Starts a child that the kernel kills when this process ends, however it ends.
///
/// The kernel does that when the *thread* that started the child exits, and libtest's threads exit after each test. So
/// other threads than the main one leave the start to a thread that never exits.
pub fn spawn(command: &mut Command) -> io::Result<Child> {
    type Request = (Command, Sender<(io::Result<Child>, Command)>);
    static STARTER: LazyLock<Sender<Request>> = LazyLock::new(|| {
        let (sender, requests) = channel::<Request>();
        std::thread::spawn(move || {
            requests.into_iter().for_each(|(mut command, reply)| _ = reply.send((command.spawn(), command)));
        });
        sender
    });
    // SAFETY: prctl is async-signal-safe and touches only the new process.
    unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?)) };
    if rustix::thread::gettid() == getpid() {
        return command.spawn();
    }
    let (reply, started) = channel();
    STARTER.send((std::mem::replace(command, Command::new("")), reply)).expect("the thread never exits");
    let (child, used) = started.recv().expect("the thread answers");
    *command = used;
    child
}
