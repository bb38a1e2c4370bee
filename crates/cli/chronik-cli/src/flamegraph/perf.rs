//! Samples the stacks of running brokers with `perf`.
//!
//! *Invariants*: neither perf nor its data outlives this process, even after a kill: perf stops when its input closes,
//! and its file is unlinked.
//! *Why the event `cpu-clock`*: it is a timer, so it works without hardware counters, which most virtual machines lack.

use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use operator::note;

use super::stacks::Stacks;
use super::{comma_separated, symbols};
use crate::process::BrokerProcess;
use crate::profile::at;
use crate::stop::Stop;

/// The most attempts to start `perf record`. An attempt fails if one of the broker's threads ends while perf attaches
/// to it, and the kernel's io_uring worker threads often end.
const ATTACH_ATTEMPTS: usize = 20;
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);
const PERF_MISSING_ADVICE: &str = "perf is not installed: install the package linux-perf (Debian), \
    linux-tools-$(uname -r) (Ubuntu) or perf (others). For a broker in a container, run this command on the host";

#[derive(Clone, Copy, clap::ValueEnum)]
pub(super) enum StackUnwinding {
    /// Follows frame pointers
    Fp,
    /// Copies 64 KiB of stack with each sample, for a build without frame pointers
    Dwarf,
}

impl StackUnwinding {
    fn perf_flag(self) -> &'static str {
        match self {
            Self::Fp => "--call-graph=fp",
            // 65528 is the most bytes of stack that the kernel copies. The broker's frames are large, because they hold
            // futures.
            Self::Dwarf => "--call-graph=dwarf,65528",
        }
    }

    /// Chooses a sampling frequency at which the recording stays within a few hundred megabytes, even if all `shards`
    /// are busy for the whole `duration`. The frequency is odd, so that the samples do not keep step with the broker's
    /// timers.
    fn frequency_hz(self, shards: u32, duration: Duration) -> u32 {
        let shard_seconds = f64::from(shards) * duration.as_secs_f64();
        let within = |samples_max: f64| (samples_max / shard_seconds) as u32 | 1;
        match self {
            Self::Fp => within(200_000.0).min(997),
            Self::Dwarf => within(5_000.0).min(199),
        }
    }

    /// The advice to the user when this method has found many incomplete stacks.
    pub(super) fn incomplete_stacks_advice(self) -> &'static str {
        match self {
            Self::Fp => "this build lacks frame pointers or symbols. Try --call-graph dwarf, or upgrade the broker",
            Self::Dwarf => "use a build with frame pointers and symbols, as in the packages, and --call-graph fp",
        }
    }
}

/// Runs perf on the chosen brokers, or on one shard of each.
pub(super) struct Sampler {
    brokers: Vec<BrokerProcess>,
    shard: Option<u32>,
    unwinding: StackUnwinding,
    duration: Duration,
    pub(super) frequency_hz: u32,
}

/// The samples that `perf record` has written, and for how long it has recorded.
pub(super) struct Recording {
    pub(super) perf_data: File,
    pub(super) duration: Duration,
}

impl Sampler {
    pub(super) fn new(
        brokers: Vec<BrokerProcess>,
        shard: Option<u32>,
        unwinding: StackUnwinding,
        duration: Duration,
    ) -> Result<Sampler, String> {
        if let Some(broker) = brokers.iter().find(|broker| shard >= Some(broker.shard_count())) {
            let shards = units::count(broker.shard_count(), "shard");
            return Err(format!("there is no such shard: process {} has {shards}, counted from 0", broker.pid));
        }
        let shards = brokers.iter().map(|broker| if shard.is_some() { 1 } else { broker.shard_count() }).sum();
        Ok(Sampler { brokers, shard, unwinding, duration, frequency_hz: unwinding.frequency_hz(shards, duration) })
    }

    /// Records samples for the chosen duration. The recording ends early on a signal, or when a broker ends.
    pub(super) fn record(&self, stop: &Stop) -> Result<Recording, String> {
        let perf_data = tempfile::tempfile().map_err(at(&std::env::temp_dir()))?;
        let mut perf = self.start_perf_record(&perf_data)?;
        note(format_args!("recording {self} for {}", units::time(self.duration.as_millis() as u64)));
        let began = Instant::now();
        while began.elapsed() < self.duration && !stop.is_asked() && matches!(perf.try_wait(), Ok(None)) {
            thread::sleep(STOP_POLL_INTERVAL);
            if let Some(ended) = self.brokers.iter().find(|broker| !broker.is_running()) {
                note(format_args!("process {} has ended", ended.pid));
                break;
            }
        }
        let duration = began.elapsed();
        let ended = perf.wait_with_output().map_err(explain_run_error)?;
        let stderr = String::from_utf8_lossy(&ended.stderr);
        // Only a non-zero exit code is a failure. An end by a signal is normal: perf sends one to itself when the last
        // sampled thread has ended.
        if ended.status.code().is_some_and(|code| code != 0) {
            return Err(explain_failure(&stderr));
        }
        // On a busy machine perf may drop samples.
        stderr.lines().filter(|line| line.contains("lost")).for_each(|line| note(format_args!("perf: {line}")));
        Ok(Recording { perf_data, duration })
    }

    /// Starts `perf record`, and returns once it is recording. perf records until its standard input is closed.
    fn start_perf_record(&self, perf_data: &File) -> Result<Child, String> {
        let mut stderr = String::new();
        for _ in 0..ATTACH_ATTEMPTS {
            // The file is emptied after a failed attempt, because perf tries to rename an output file that has content.
            perf_data.set_len(0).map_err(explain_run_error)?;
            let mut perf = self.record_command(perf_data).spawn().map_err(explain_run_error)?;
            if perf.stdout.as_mut().expect("it is piped").read_exact(&mut [0]).is_ok() {
                return Ok(perf);
            }
            stderr = String::from_utf8_lossy(&perf.wait_with_output().map_err(explain_run_error)?.stderr).into();
            if advice_for_failure(&stderr).is_some() {
                break;
            }
        }
        Err(explain_failure(&stderr))
    }

    fn record_command(&self, perf_data: &File) -> Command {
        let mut perf = perf_command("record");
        // The `--no-buildid` flags keep perf from copying each profiled program into its cache in the home directory.
        perf.args(["--event=cpu-clock", "--no-buildid", "--no-buildid-cache", "--inherit", self.unwinding.perf_flag()]);
        perf.args(["--freq", &self.frequency_hz.to_string(), "--output", &proc_fd_path(perf_data)]);
        match self.shard {
            Some(shard) => {
                perf.arg("--tid").arg(comma_separated(self.brokers.iter().flat_map(|it| it.thread_ids_of_shard(shard))))
            }
            None => perf.arg("--pid").arg(self.comma_separated_pids()),
        };
        perf.args(["--", "/bin/sh", "-c", "echo; read line; true"]);
        // In a process group of its own, perf does not get the terminal's Ctrl-C.
        perf.stdin(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        perf
    }

    pub(super) fn stacks_of(&self, recording: &Recording) -> Result<Stacks, String> {
        let mut script = perf_command("script");
        // `--fields` omits `period`, so that each sample counts as one and is not weighted. `--no-inline` leaves out
        // inlined functions, because perf 6.1 gets them wrong: with frame pointers it misses them, and with DWARF it
        // lists them in the wrong order with their caller.
        script.args([
            "--fields=comm,tid,time,event,ip,sym,dso",
            "--no-inline",
            "--input",
            &proc_fd_path(&recording.perf_data),
        ]);
        let _links = symbols::redirect_to_running_binary(&self.brokers, &mut script)
            .map_err(|error| format!("cannot read the symbols of the replaced program: {error}"))?;
        let mut perf = script.spawn().map_err(explain_run_error)?;
        let stacks = Stacks::fold(BufReader::new(perf.stdout.take().expect("it is piped")));
        match perf.wait().map_err(explain_run_error)? {
            status if status.success() => stacks.map_err(|error| format!("cannot read perf's samples: {error}")),
            status => Err(format!("perf script has failed ({status})")),
        }
    }

    fn comma_separated_pids(&self) -> String {
        comma_separated(self.brokers.iter().map(|broker| broker.pid))
    }
}

impl fmt::Display for Sampler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(shard) = self.shard {
            write!(f, "shard {shard} of ")?;
        }
        write!(f, "process {}", self.comma_separated_pids())
    }
}

fn perf_command(subcommand: &str) -> Command {
    let mut perf = Command::new("perf");
    // With `DEBUGINFOD_URLS`, which some distributions set, perf downloads symbols, and that hangs behind a firewall.
    perf.arg(subcommand).env_remove("DEBUGINFOD_URLS").env("LC_ALL", "C").stdout(Stdio::piped());
    perf
}

/// The path in `/proc` by which another process can open an unlinked file of this process.
fn proc_fd_path(file: &File) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd())
}

fn explain_run_error(error: io::Error) -> String {
    if error.kind() == ErrorKind::NotFound {
        PERF_MISSING_ADVICE.to_owned()
    } else {
        format!("cannot run perf: {error}")
    }
}

fn explain_failure(stderr: &str) -> String {
    advice_for_failure(stderr).unwrap_or_else(|| format!("perf record has failed: {}", stderr.trim()))
}

/// Returns advice for the user if perf's standard error shows a known cause of failure.
fn advice_for_failure(stderr: &str) -> Option<String> {
    let says = |sign| stderr.to_lowercase().contains(sign);
    // On Ubuntu, `perf` is a wrapper script, which prints this message if the real perf for the running kernel is not
    // installed.
    if says("perf not found") {
        Some(PERF_MISSING_ADVICE.to_owned())
    } else if says("no space left") {
        Some(format!("{} has no space for the samples: name another folder in TMPDIR", std::env::temp_dir().display()))
    } else if ["perf_event_paranoid setting", "permission", "not permitted", "not implemented"].into_iter().any(says) {
        let level = fs::read_to_string("/proc/sys/kernel/perf_event_paranoid");
        Some(format!(
            "the kernel does not let this user sample the broker (kernel.perf_event_paranoid is {})\n\
             Run this with sudo, or as the broker's user after `sudo sysctl kernel.perf_event_paranoid=1`.\n\
             For a broker in a container, run it on the host.",
            level.as_deref().map_or("unknown", str::trim)
        ))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_shards_are_sampled_less_often() {
        let frequency = |shards| StackUnwinding::Fp.frequency_hz(shards, Duration::from_secs(10));
        assert_eq!([1, 16, 128, 100_000].map(frequency), [997, 997, 157, 1]);
    }
}
