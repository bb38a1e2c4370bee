//! Facts about the kernel, the limits of this process, the processors and the clock.

use std::collections::BTreeSet;
use std::ffi::CStr;

use config::Config;
use runtime::{ExecutorSpec, Rt, StartError};

use super::read;
use crate::cli::check::facts::{Host, IoUring, User};

pub(super) fn gather(config: &Config) -> Host {
    let limits = runtime::raise_limits();
    let governor = |cpu| read(format!("/sys/devices/system/cpu/cpu{cpu}/cpufreq/scaling_governor"));
    let governors: BTreeSet<String> = runtime::allowed_cpus().into_iter().filter_map(governor).collect();
    let ExecutorTrial { io_uring, task_limit_shortfall } = trial_start_executors(config);
    Host {
        kernel: read("/proc/sys/kernel/osrelease").unwrap_or_default(),
        user: user(rustix::process::geteuid().as_raw()),
        open_files: limits.open_files,
        memlock_bytes: limits.memlock_bytes,
        memory_bytes: Rt::Ring.memory_bytes(),
        governors: governors.into_iter().collect(),
        is_clock_synchronised: is_clock_synchronised(),
        clock_source: read("/sys/devices/system/clocksource/clocksource0/current_clocksource"),
        devices: super::interrupts::gather(),
        io_uring,
        task_limit_shortfall,
    }
}

/// What starting the broker's executors for a trial has shown. The fields are those of [`Host`].
struct ExecutorTrial {
    io_uring: IoUring,
    task_limit_shortfall: usize,
}

/// Starts as many executors as the broker would, and lets them end at once.
fn trial_start_executors(config: &Config) -> ExecutorTrial {
    let idle = |index: usize| ExecutorSpec {
        name: index.to_string(),
        placement: None,
        main: Box::new(|rt| Box::pin(async move { rt.poll_io().await })),
    };
    match runtime::start((0..=config.process.shards).map(idle).collect(), &config.executor_options()) {
        Ok(mut executors) => {
            let missing = executors.without_io_uring.take();
            let task_limit_shortfall = executors.task_limit_shortfall;
            executors.join();
            ExecutorTrial { io_uring: missing.map_or(IoUring::Works, IoUring::Missing), task_limit_shortfall }
        }
        Err(StartError::IoUring(why)) => ExecutorTrial { io_uring: IoUring::Missing(why), task_limit_shortfall: 0 },
        Err(StartError::Executor(error)) => {
            ExecutorTrial { io_uring: IoUring::Failed(error.to_string()), task_limit_shortfall: 0 }
        }
    }
}

fn is_clock_synchronised() -> Option<bool> {
    // SAFETY: all zeros are a valid timex, whose `modes` then ask for no change. The call writes only to it.
    let state = unsafe {
        let mut clock: libc::timex = std::mem::zeroed();
        libc::adjtimex(&raw mut clock)
    };
    (state >= 0).then_some(state != libc::TIME_ERROR)
}

pub(super) fn user(id: u32) -> User {
    let (mut strings, mut found) = ([0; 4096], std::ptr::null_mut());
    // SAFETY: all zeros are a valid passwd. The call writes only to it, to `strings` and to `found`. If it finds the
    // user, the name lies in `strings` and ends with a zero.
    let name = unsafe {
        let mut entry: libc::passwd = std::mem::zeroed();
        libc::getpwuid_r(id, &raw mut entry, strings.as_mut_ptr(), strings.len(), &raw mut found);
        (!found.is_null()).then(|| CStr::from_ptr(entry.pw_name).to_string_lossy().into_owned())
    };
    User { id, name: name.unwrap_or_else(|| id.to_string()) }
}
