//! Samples the stacks of running processes with `perf`.
//!
//! Why the event `cpu-clock`: it is a timer, so it works where hardware counters are missing, as in most virtual
//!   machines.

use std::fs;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, anyhow, ensure};
use clap::ValueEnum;
use harness::process::spawn;
use project::command::command;
use project::install::{Need, ensure_packages};

/// perf fails if a thread ends while it attaches, and the kernel's workers come and go.
const ATTACH_ATTEMPTS: usize = 20;

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum Unwinding {
    /// Follows frame pointers: cheap, but the build must have them.
    Fp,
    /// Copies 64 KiB of stack with each sample: works with any build that has its symbols.
    Dwarf,
}

impl Unwinding {
    /// The frequencies are primes, so that samples do not keep step with the broker's timers.
    fn flags(self) -> [&'static str; 4] {
        match self {
            Self::Fp => ["--call-graph", "fp", "--freq", "997"],
            // The most stack that the kernel copies. Futures lie on the stack, so frames are large.
            Self::Dwarf => ["--call-graph", "dwarf,65528", "--freq", "199"],
        }
    }

    pub(super) fn remedy(self) -> &'static str {
        match self {
            Self::Fp => "the program has no frame pointers; try --call-graph dwarf",
            Self::Dwarf => "build the program with RUSTFLAGS=-Cforce-frame-pointers=yes, and use --call-graph fp",
        }
    }
}

pub(super) struct Perf {
    data: PathBuf,
    unwinding: Unwinding,
}

impl Perf {
    /// Installs perf, and checks that this user may use it.
    pub(super) fn new(data: &Path, unwinding: Unwinding) -> Result<Self> {
        ensure_packages(Need::Profiles)?;
        let perf = Self { data: data.to_owned(), unwinding };
        let trial = perf.recorder().args(["--", "true"]).output().context("cannot run perf")?;
        ensure!(trial.status.success(), failure(&trial.stderr));
        Ok(perf)
    }

    fn recorder(&self) -> Command {
        // Without the cache, perf leaves no copy of each profiled program in the home directory.
        let mut perf = command("perf", ["record", "--event", "cpu-clock", "--no-buildid-cache", "--output"]);
        perf.arg(&self.data).args(self.unwinding.flags());
        perf
    }

    /// Records the processes while `work` runs.
    pub(super) fn record<T>(&self, pids: &[u32], work: impl FnOnce() -> Result<T>) -> Result<T> {
        let perf = self.attach(pids)?;
        let outcome = work();
        let ended = perf.wait_with_output()?;
        ensure!(ended.status.success(), failure(&ended.stderr));
        // On a busy machine perf may drop samples.
        for line in String::from_utf8_lossy(&ended.stderr).lines().filter(|line| line.contains("lost")) {
            println!("perf: {line}");
        }
        outcome
    }

    /// Returns once perf records. It goes on until its input is closed.
    fn attach(&self, pids: &[u32]) -> Result<Child> {
        let pids = pids.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
        let mut perf = self.recorder();
        perf.args(["--pid", &pids, "--", "sh", "-c", "echo; cat"]);
        perf.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut said = Vec::new();
        for _ in 0..ATTACH_ATTEMPTS {
            let mut child = spawn(&mut perf).context("cannot run perf")?;
            if child.stdout.as_mut().context("it is piped")?.read_exact(&mut [0]).is_ok() {
                return Ok(child);
            }
            said = child.wait_with_output()?.stderr;
        }
        Err(failure(&said))
    }

    /// Passes the recorded stacks, as text, to `consume`.
    pub(super) fn read<T>(&self, consume: fn(BufReader<ChildStdout>) -> Result<T>) -> Result<T> {
        // Without the field `period`, each sample counts as one. Inlined functions are left out: perf 6.1 misses them
        // with frame pointers, and otherwise puts their caller on top of them.
        let mut script = command("perf", ["script", "--fields", "comm,tid,time,event,ip,sym,dso", "--input"]);
        script.arg(&self.data).arg("--no-inline").stdout(Stdio::piped());
        let mut child = spawn(&mut script).context("cannot run perf")?;
        let consumed = consume(BufReader::new(child.stdout.take().context("it is piped")?));
        let status = child.wait()?;
        let consumed = consumed?;
        ensure!(status.success(), "perf script ended with {status}");
        Ok(consumed)
    }
}

fn failure(said: &[u8]) -> anyhow::Error {
    let level = fs::read_to_string("/proc/sys/kernel/perf_event_paranoid").unwrap_or_else(|_| "unknown".to_owned());
    anyhow!(explained(String::from_utf8_lossy(said).trim(), level.trim()))
}

fn explained(said: &str, paranoid_level: &str) -> String {
    let signs = ["perf_event_paranoid", "permission", "not permitted"];
    if !signs.iter().any(|sign| said.to_lowercase().contains(sign)) {
        return format!("perf record failed: {said}");
    }
    format!(
        "perf is not permitted to record (kernel.perf_event_paranoid is {paranoid_level}). Run this as root, or as the \
         broker's user after `sudo sysctl kernel.perf_event_paranoid=1`. A container needs CAP_PERFMON.\nperf said: {said}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_gets_the_remedy_for_permissions() {
        for said in ["No permission to enable cpu-clock event.", "Consider adjusting perf_event_paranoid"] {
            let error = explained(said, "3");
            assert!(error.contains("is 3") && error.contains("sudo sysctl") && error.ends_with(said), "{error}");
        }
        assert_eq!(explained("No space left on device", "3"), "perf record failed: No space left on device");
    }
}
