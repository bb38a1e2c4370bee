//! Executors, clock, sleep and randomness, real (`reactor`) or simulated.
//!
//! *Which core*: any executor; an [`Rt`] belongs to the executor that created it.
//! *Invariants*: any thread may call a task's waker, so ordinary channels work between executors. Simulated code never
//! uses a real clock, thread or random number.
//! *Not here*: disks (`storage::disk`), sockets (`net::stream`).
//! *Why*: the same code runs in production and in the simulator, where one seed replays a whole cluster on one thread.

#![allow(clippy::disallowed_methods, reason = "this is the interface to the real system")]
#![expect(unsafe_code, reason = "calls libc for signals and thread priorities")]

mod backoff;
mod cgroup;
mod clock;
mod compute;
mod io_uring;
pub mod local;
mod log_limit;
mod memory;
mod pauses;
mod priority;
mod process;
pub mod shortage;
pub mod sim;
mod stalls;
mod start;
mod stop;
mod task_limit;
pub mod topology;

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use model::Monotonic;
use uuid::Uuid;

pub use backoff::Backoff;
pub use cgroup::{CpuLimit, cpu_limit};
pub use compute::{
    LIBRARY_CALLS_STUCK_AFTER, LibraryCallError, Urgency, compute, start_compute_threads, start_library_threads,
};
pub use io_uring::{IoUringUse, NoIoUring, memlock_bytes_needed};
pub use log_limit::{LeftOut, LogLimit};
pub use pauses::Pauses;
pub use priority::give_way_to_executors;
pub use process::block_stop_signals;
pub use process::{Limits, allowed_cpus, raise_limits, usable_processors, wait_for_stop_signal};
pub use reactor::{Activity, end_step, named, spawn_unpinned};
pub use stalls::log_stalls;
pub use start::{ExecutorSpec, Main, Options, StartError, run_alone, start};
pub use stop::StopFlag;
pub use stop::stop_pair;

/// The runtime of an executor. Cheap to clone; not `Send`.
#[derive(Clone)]
pub enum Rt {
    /// A real executor, with io_uring or without it.
    Ring,
    Sim(sim::SimRt),
}

impl Rt {
    #[inline]
    pub fn now(&self) -> Monotonic {
        match self {
            Rt::Ring => clock::now(),
            Rt::Sim(sim) => Monotonic(sim.now_ns()),
        }
    }

    /// Wall clock, ms since the Unix epoch; may jump.
    #[inline]
    pub fn wall_ms(&self) -> i64 {
        match self {
            Rt::Ring => clock::wall_ms(),
            Rt::Sim(sim) => sim.wall_ms(),
        }
    }

    /// Returns the wall clock in ms, no older than the monotonic time `now`. It reuses the previous reading while `now`
    /// lies in the same millisecond, so a caller that has just read [`Rt::now`] usually saves reading a second clock.
    #[inline]
    pub fn cached_wall_ms(&self, now: Monotonic) -> i64 {
        match self {
            Rt::Ring => clock::cached_wall_ms(now),
            Rt::Sim(sim) => sim.wall_ms(),
        }
    }

    /// Runs a task on this executor until it ends. The task never runs before this function returns, because the caller
    /// may hold borrows. A panic in the task ends the process with a message. In the simulator, the panic unwinds into
    /// the driver.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.spawn_boxed(std::any::type_name_of_val(&task), Box::pin(task));
    }

    /// Not generic, so that the executor's code for tasks is compiled once and not for each type of task.
    fn spawn_boxed(&self, name: &'static str, task: Pin<Box<dyn Future<Output = ()>>>) {
        match self {
            Rt::Ring => {
                // The reactor polls a new task immediately, on the stack of the spawning task.
                let later = async move {
                    futures_lite::future::yield_now().await;
                    named(name, task).await;
                };
                drop(reactor::spawn(later));
            }
            Rt::Sim(sim) => sim.spawn(task),
        }
    }

    pub async fn sleep(&self, time: Duration) {
        match self {
            Rt::Ring => reactor::sleep(time).await,
            Rt::Sim(sim) => sim.sleep(time).await,
        }
    }

    /// Sleeps until `deadline`; returns at once if it has passed.
    pub async fn sleep_until(&self, deadline: Monotonic) {
        let left = deadline.since(self.now());
        if !left.is_zero() {
            self.sleep(left).await;
        }
    }

    /// Lets every other runnable task of this executor run once.
    pub async fn yield_now(&self) {
        match self {
            Rt::Ring => reactor::yield_now().await,
            Rt::Sim(sim) => sim.yield_now().await,
        }
    }

    /// Lets the executor submit I/O and collect its completions, and lets the tasks that waited for them run.
    pub async fn poll_io(&self) {
        // The executor polls only when no task is runnable, so a yield is not enough.
        const SHORTEST: Duration = Duration::from_micros(1);
        match self {
            Rt::Ring => reactor::poll_io().await,
            Rt::Sim(sim) => sim.sleep(SHORTEST).await,
        }
    }

    /// Lets other tasks run if the executor has not looked for events for a while.
    pub async fn yield_if_needed(&self) {
        match self {
            Rt::Ring => reactor::yield_if_needed().await,
            Rt::Sim(sim) => sim.yield_if_needed().await,
        }
    }

    /// Ends the process with status 1 and this message. For states in which the process could damage data if it
    /// continued. In the simulator, it unwinds into the driver, which ends only that process (see
    /// [`sim::SimRuntime::run_until_death`]).
    pub fn die(&self, message: &str) -> ! {
        match self {
            Rt::Ring => {
                eprintln!("FATAL: {message}");
                tracing::error!("{message}");
                std::process::exit(1);
            }
            Rt::Sim(_) => sim::die(message),
        }
    }

    /// A random number; derived from the seed in simulations.
    pub fn random_u64(&self) -> u64 {
        match self {
            Rt::Ring => rand::random(),
            Rt::Sim(sim) => sim.random_u64(),
        }
    }

    pub fn random_u128(&self) -> u128 {
        u128::from(self.random_u64()) << 64 | u128::from(self.random_u64())
    }

    pub fn random_uuid(&self) -> Uuid {
        uuid::Builder::from_random_bytes(self.random_u128().to_be_bytes()).into_uuid()
    }

    /// The processor time of this executor's thread. Work takes none in simulations.
    pub fn cpu_time(&self) -> Duration {
        match self {
            Rt::Ring => reactor::thread_cpu_time(),
            Rt::Sim(_) => Duration::ZERO,
        }
    }

    /// Memory that this process may use, in bytes: the machine's, or the container's if that is less. Unlimited in
    /// simulations.
    pub fn memory_bytes(&self) -> u64 {
        match self {
            Rt::Ring => memory::total_bytes(),
            Rt::Sim(_) => u64::MAX,
        }
    }

    /// Free part of the memory that this process may use, in bytes.
    pub async fn memory_left_bytes(&self) -> u64 {
        match self {
            Rt::Ring => self.unblock(memory::left_bytes).await,
            Rt::Sim(_) => u64::MAX,
        }
    }

    /// Lets this executor keep up to `bytes_max` of records on huge pages. Simulations have none.
    pub fn use_huge_pages(&self, bytes_max: usize) {
        if let Rt::Ring = self {
            self.spawn(reactor::provide_huge_pages(bytes_max));
        }
    }

    /// Maximum number of files and sockets that this process may have open at once. Unlimited in simulations.
    pub fn open_files_max(&self) -> u64 {
        match self {
            Rt::Ring => process::open_files_max(),
            Rt::Sim(_) => u64::MAX,
        }
    }

    /// Runs blocking or long work outside the executor. In simulations it runs inline, after a delay derived from the
    /// seed. A panic in it ends the process, like a panic in a task.
    pub async fn unblock<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        match self {
            Rt::Ring => {
                let name = process::executor_name();
                reactor::unblock(move || process::with_executor_name(name, work)).await
            }
            Rt::Sim(sim) => sim.unblock(work).await,
        }
    }

    /// As [`Rt::unblock`], and also returns the processor time of the work. It takes none in simulations.
    pub async fn unblock_timed<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> (T, Duration) {
        let clock = match self {
            Rt::Ring => reactor::thread_cpu_time,
            Rt::Sim(_) => || Duration::ZERO,
        };
        self.unblock(move || {
            let before = clock();
            (work(), clock() - before)
        })
        .await
    }
}

#[cfg(test)]
mod tests;
