//! Starts executors, each on its own thread, in the way that glommio needs.
//!
//! *Which core*: the main thread starts and joins the executors; each runs its `main`.
//! *Invariants*: a warm-up executor comes first, because the first executor of a process permanently gets a kernel
//! worker pool of one thread. Either all executors run, or none of them has started its work.
//! *Why our own pinning*: glommio's placement reads the machine's topology and panics if there is none. It would also
//! pin the workers of the kernel and of the blocking pool to the same processor. A thread that binds itself avoids
//! both.
//! *Why* a thread first moves to its NUMA node: the kernel takes memory from the node where it is first used. So the
//! rings are local, and the blocking pool stays on that node without sharing the executor's processor.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use reactor::Executor;

use super::process::{self, Limits, allowed_cpus};
use super::topology::Topology;
use super::{Rt, clock};

/// The function that an executor runs. When its future ends, so does the executor.
pub type Main = Box<dyn FnOnce(Rt) -> Pin<Box<dyn Future<Output = ()>>> + Send>;

pub struct ExecutorSpec {
    /// The name, for threads and messages.
    pub name: String,
    /// The processor to pin the executor to. It runs unpinned if this is `None` or not one of [`allowed_cpus`].
    pub placement: Option<usize>,
    pub main: Main,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// How long a pinned executor polls for work before it sleeps; zero: not at all.
    pub spin_before_park: Duration,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(
        "io_uring is not available ({0}). It needs Linux 6.1 or later, and `sysctl kernel.io_uring_disabled` = 0. \
         A container also needs a seccomp profile that allows io_uring_setup, io_uring_enter and io_uring_register, \
         such as Chronik's seccomp.json"
    )]
    IoUring(io::Error),
    /// The process may not lock enough memory for the rings.
    #[error(
        "too little memory may be locked for io_uring: RLIMIT_MEMLOCK is {} KiB, and {executors} executors need {} KiB. Raise it: \
         LimitMEMLOCK=infinity in a systemd unit, --ulimit memlock=-1 for docker run, ulimit -l unlimited in a shell",
        .memlock_bytes / 1024,
        memlock_bytes_needed(*.executors) / 1024
    )]
    Memlock {
        /// The present limit.
        memlock_bytes: u64,
        executors: usize,
    },
    /// One executor could not be created, although others could.
    #[error("the io_uring of executor {name} cannot be set up: {reason}")]
    Executor { name: String, reason: io::Error },
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

/// Estimates the locked memory needed for the rings of `executors` executors. The figures were measured on Linux 6.18
/// and include a margin. Older kernels may need none.
pub fn memlock_bytes_needed(executors: usize) -> u64 {
    const EACH: u64 = 256 << 10;
    const MIN: u64 = 512 << 10;
    (executors as u64 * EACH).max(MIN)
}

impl StartError {
    /// The error for an executor that failed with `reason`: `Memlock` if the limit of locked memory explains the
    /// failure, else `other`.
    fn of(
        reason: io::Error,
        limits: Limits,
        executors: usize,
        other: impl FnOnce(io::Error) -> StartError,
    ) -> StartError {
        // The reactor's own check returns an error without a kind, so its text is compared.
        let lacks_memory = reason.kind() == io::ErrorKind::OutOfMemory || reason.to_string().contains("MemLockLimit");
        match lacks_memory && limits.memlock_bytes < memlock_bytes_needed(executors) {
            true => StartError::Memlock { memlock_bytes: limits.memlock_bytes, executors },
            false => other(reason),
        }
    }
}

pub struct Executors {
    running: Vec<(String, JoinHandle<()>)>,
}

impl Executors {
    /// Waits until the `main` of every executor has returned.
    pub fn join(self) {
        for (name, thread) in self.running {
            if thread.join().is_err() {
                // Unreachable in practice: the panic hook has ended the process.
                eprintln!("FATAL: executor {name} panicked");
                std::process::exit(process::PANIC_EXIT_CODE);
            }
        }
    }
}

/// Starts executors. Returns once all of them run. From then on, a panic on any of them ends the process.
pub fn start(specs: Vec<ExecutorSpec>, options: &Options) -> Result<Executors, StartError> {
    reactor::prepare_process();
    clock::now();
    let limits = process::raise_limits();
    tracing::info!(
        memlock_bytes = limits.memlock_bytes,
        open_files = limits.open_files,
        allowed_cpus = ?allowed_cpus(),
        "limits of this process"
    );
    process::end_process_on_panic();
    let count = specs.len();
    warm_up().map_err(|failure| match failure {
        StartError::IoUring(reason) => StartError::of(reason, limits, count, StartError::IoUring),
        other => other,
    })?;

    let topology = Topology::of_this_process();
    let begun = specs.into_iter().map(|spec| begin(spec, options, &topology)).collect::<Result<Vec<_>, _>>()?;
    let mut ready = Vec::with_capacity(begun.len());
    for executor in begun {
        let name = executor.name.clone();
        let failed = |reason| StartError::of(reason, limits, count, |reason| StartError::Executor { name, reason });
        ready.push(executor.ready().map_err(failed)?);
    }
    // All executors are ready, so all may start their work.
    let running = ready
        .into_iter()
        .map(|executor| {
            let _ = executor.go.send(());
            (executor.name, executor.thread)
        })
        .collect();
    Ok(Executors { running })
}

/// An executor whose thread has started but which is not running its `main` yet.
struct Begun {
    name: String,
    thread: JoinHandle<()>,
    is_ready: mpsc::Receiver<io::Result<()>>,
    go: mpsc::Sender<()>,
}

impl Begun {
    /// Waits until the executor's rings are set up. Returns an error if that fails.
    fn ready(self) -> io::Result<Begun> {
        self.is_ready.recv().map_err(|_| io::Error::other("its thread panicked"))?.map(|()| self)
    }
}

fn begin(spec: ExecutorSpec, options: &Options, topology: &Topology) -> Result<Begun, StartError> {
    let ExecutorSpec { name, placement, main } = spec;
    let pinned = placement.filter(|cpu| allowed_cpus().contains(cpu));
    if placement != pinned {
        tracing::warn!(executor = name, cpu = ?placement, "the process may not use this processor: running unpinned");
    }
    let static_name: &'static str = Box::leak(name.clone().into_boxed_str());
    let (ready, is_ready) = mpsc::channel();
    let (go, gone) = mpsc::channel();
    let spin = if pinned.is_some() { options.spin_before_park } else { Duration::ZERO };
    let node = pinned.map(|cpu| topology.node_of(cpu));
    let bind = move |cpus: Option<Vec<usize>>| {
        if let Some(Err(error)) = cpus.as_deref().map(process::bind_thread) {
            tracing::warn!(executor = static_name, ?cpus, %error, "cannot pin: running unpinned");
        }
    };
    let run = move || {
        bind(node);
        let executor = match Executor::new() {
            Ok(executor) => executor,
            Err(error) => return drop(ready.send(Err(error))),
        };
        process::set_executor_name(static_name);
        bind(pinned.map(|cpu| vec![cpu]));
        let _ = ready.send(Ok(()));
        // An error means that another executor failed, so none starts its work.
        if gone.recv().is_ok() {
            executor.run(spin, async move { main(Rt::Ring).await });
        }
    };
    let thread = thread::Builder::new().name(name.clone()).spawn(run).map_err(StartError::Thread)?;
    Ok(Begun { name, thread, is_ready, go })
}

/// Creates a throwaway executor, so that none of the broker's executors is the first in the process (see the module
/// documentation). Also checks that io_uring works at all.
fn warm_up() -> Result<(), StartError> {
    static DONE: std::sync::Mutex<bool> = std::sync::Mutex::new(false);
    let mut done = DONE.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    if !*done {
        // The probe has the plain error. glommio's text blames the kernel for the ENOSYS of a seccomp filter.
        let create = || Executor::new().map(drop).or_else(|error| reactor::probe_io_uring().and(Err(error)));
        let thread = thread::Builder::new().spawn(create).map_err(StartError::Thread)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("its thread panicked"))).map_err(StartError::IoUring)?;
        *done = true;
    }
    Ok(())
}

/// Runs `main` on an executor of its own and returns its result. For tools and tests.
pub fn run_alone<T, F>(main: impl FnOnce(Rt) -> F + Send + 'static) -> Result<T, StartError>
where
    T: Send + 'static,
    F: Future<Output = T> + 'static,
{
    let (result, results) = mpsc::channel();
    let main: Main = Box::new(move |rt| {
        Box::pin(async move {
            let _ = result.send(main(rt).await);
        })
    });
    let spec = ExecutorSpec { name: "alone".into(), placement: None, main };
    start(vec![spec], &Options::default())?.join();
    Ok(results.recv().expect("an executor that was joined has sent its result"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(reason: io::Error, memlock_bytes: u64) -> String {
        StartError::of(reason, Limits { memlock_bytes, open_files: 0 }, 9, StartError::IoUring).to_string()
    }

    #[test]
    fn a_small_limit_of_locked_memory_is_named_with_what_is_needed() {
        let no_memory = || io::Error::from_raw_os_error(libc::ENOMEM);
        for reason in [no_memory(), io::Error::other("MemLockLimit(65536/524288)")] {
            let said = error(reason, 64 << 10);
            assert!(said.contains("RLIMIT_MEMLOCK is 64 KiB, and 9 executors need 2304 KiB"), "{said}");
        }
        assert!(error(no_memory(), u64::MAX).contains("not available"), "the limit does not explain it");
        let forbidden = io::Error::from_raw_os_error(libc::EPERM);
        assert!(error(forbidden, 64 << 10).contains("seccomp"));
    }
}
