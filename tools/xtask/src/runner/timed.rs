//! Runs a program, and measures the wall time and the CPU time that it takes.
//!
//! Invariants: the CPU time includes all descendants that their parents have waited for, such as a test's brokers.

use std::fmt;
use std::io::{self, Read, Seek};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Time {
    pub wall: Duration,
    pub cpu: Duration,
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>7.1} s wall {:>7.1} s CPU", self.wall.as_secs_f64(), self.cpu.as_secs_f64())
    }
}

#[derive(Default)]
pub(super) struct Ended {
    pub status: ExitStatus,
    pub time: Time,
    /// Standard output and standard error, if they were captured.
    pub output: String,
}

pub(super) fn run(mut command: Command, captures: bool) -> Result<Ended> {
    // Unlike a pipe, a file makes nothing wait for a process that the program leaves behind.
    let mut file = tempfile::tempfile()?;
    if captures {
        command.stdout(file.try_clone()?).stderr(file.try_clone()?);
    }
    let started = Instant::now();
    let process = command.spawn().with_context(|| command.get_program().display().to_string())?.id();
    // SAFETY: zeros are a valid `rusage`.
    let (mut status, mut usage) = (0, unsafe { std::mem::zeroed::<libc::rusage>() });
    // SAFETY: the call only writes to the two variables. No safe library has it.
    if unsafe { libc::wait4(process.cast_signed(), &raw mut status, 0, &raw mut usage) } < 0 {
        return Err(io::Error::last_os_error().into());
    }
    let (time, mut output) = (Time { wall: started.elapsed(), cpu: cpu_time(&usage) }, Vec::new());
    file.rewind().and_then(|()| file.read_to_end(&mut output))?;
    Ok(Ended { status: ExitStatus::from_raw(status), time, output: String::from_utf8_lossy(&output).into_owned() })
}

/// The CPU time of all children that this process has waited for.
pub(super) fn cpu_of_children() -> Duration {
    // SAFETY: zeros are a valid `rusage`, and the call only writes to it.
    unsafe {
        let mut usage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_CHILDREN, &raw mut usage);
        cpu_time(&usage)
    }
}

fn cpu_time(usage: &libc::rusage) -> Duration {
    let microseconds = |time: libc::timeval| (time.tv_sec * 1_000_000 + time.tv_usec).cast_unsigned();
    Duration::from_micros(microseconds(usage.ru_utime) + microseconds(usage.ru_stime))
}

#[cfg(test)]
mod tests {
    use project::command::command;

    use super::*;

    #[test]
    fn the_work_of_a_grandchild_counts_and_waiting_does_not() {
        let script = "(i=0; while [ $i -lt 100000 ]; do i=$((i + 1)); done); sleep 1; echo a; echo b >&2; exit 3";
        let Ended { status, time, output } = run(command("sh", ["-c", script]), true).expect("it runs");
        assert_eq!((status.code(), &*output), (Some(3), "a\nb\n"));
        assert!(time.cpu > Duration::from_millis(10) && time.wall > time.cpu + Duration::from_millis(900), "{time}");
    }
}
