//! Starts executors, each on its own thread, with io_uring wherever all of them can have it.
//!
//! *Which core*: the main thread starts and joins the executors; each runs its `main`.
//! *Invariants*: either all executors run, or none of them has started its work. All have the same mode.
//! *Why our own pinning*: glommio's placement reads the machine's topology and panics if there is none.
//! *Why* a thread binds itself first: the kernel takes memory from the NUMA node where it is first used.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use reactor::{Executor, HelperThreads, IoMode, Processors};

use super::io_uring::{IoUringUse, NoIoUring, ProcessRestrictions};
use super::process::{self, allowed_cpus};
use super::task_limit::ThreadAllowance;
use super::topology::Topology;
use super::{Rt, clock};

/// How often the creation of an executor is tried while locked memory is short. The kernel frees the rings of an ended
/// process in the background, so a restart may briefly lack that memory.
const LOCKED_MEMORY_ATTEMPTS: u32 = 10;
const LOCKED_MEMORY_RETRY_PAUSE: Duration = Duration::from_millis(200);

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
    /// How long a pinned shard polls for work before it sleeps; zero: not at all.
    pub spin_before_park: Duration,
    pub io_uring: IoUringUse,
    /// The number of data directories besides the first. Each may get a thread of its own for its flushes.
    pub extra_data_dirs: usize,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("io-uring is required, but the broker cannot use it, because {}. {}", .0.cause, .0.remedy)]
    IoUring(NoIoUring),
    #[error("cannot start the executors: {0}. Raise the limits of open files and tasks, or lower --shards")]
    Executor(io::Error),
}

pub struct Executors {
    /// Why the executors run without io_uring; `None` if they use it.
    pub without_io_uring: Option<NoIoUring>,
    /// By how much the system's limit on threads and processes (such as `pids.max`) must rise for I/O at full speed;
    /// zero if the limit suffices.
    pub task_limit_shortfall: usize,
    threads: Vec<JoinHandle<()>>,
}

impl Executors {
    /// Waits until the `main` of every executor has returned.
    pub fn join(self) {
        for thread in self.threads {
            thread.join().expect("the panic of an executor ends the process");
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
    let tasks = ThreadAllowance::of_this_process().without(options.extra_data_dirs);
    let tasks_shortfall = tasks.shortfall_for(specs.len());
    if tasks_shortfall > 0 {
        let why = format!("the limit on tasks (TasksMax, pids.max or ulimit -u) is too low by about {tasks_shortfall}");
        if !tasks.suffice_for(specs.len()) {
            return Err(StartError::Executor(io::Error::other(why)));
        }
        tracing::warn!("{why}, so reads and writes wait for each other");
    }
    let topology = Topology::of_this_process();
    let places = Vec::from_iter(specs.iter().map(|spec| ThreadPlacement::of(spec, options, &topology)));
    let create = |mode| {
        let extra_workers_max = tasks.extra_workers_per_executor(places.len(), mode);
        create_executors(&places, ExecutorSettings { mode, extra_workers_max })
    };
    let explain = |error| ProcessRestrictions::of_this_process(limits.memlock_bytes, specs.len()).explain(&error);
    let with_io_uring = match options.io_uring {
        IoUringUse::Off => Err(NoIoUring::disabled_by_setting()),
        IoUringUse::Auto | IoUringUse::Required => create(IoMode::IoUring).map_err(explain),
    };
    let (waiting, without_io_uring) = match with_io_uring {
        Ok(waiting) => (waiting, None),
        Err(why) if options.io_uring == IoUringUse::Required => return Err(StartError::IoUring(why)),
        Err(why) => (create(IoMode::Epoll).map_err(StartError::Executor)?, Some(why)),
    };
    let threads = waiting.into_iter().zip(specs).map(|(executor, spec)| executor.run(spec.main)).collect();
    Ok(Executors { without_io_uring, task_limit_shortfall: tasks_shortfall, threads })
}

/// The settings that all executors of the process share.
#[derive(Clone, Copy)]
struct ExecutorSettings {
    mode: IoMode,
    extra_workers_max: usize,
}

/// Where an executor and its helper threads run.
#[derive(Clone, Copy)]
struct ThreadPlacement {
    executor_name: &'static str,
    pinned_cpu: Option<usize>,
    helper_processors: Option<Processors>,
    spin_before_park: Duration,
}

impl ThreadPlacement {
    fn of(spec: &ExecutorSpec, options: &Options, topology: &Topology) -> ThreadPlacement {
        let name = spec.name.clone().leak();
        let pinned_cpu = spec.placement.filter(|cpu| allowed_cpus().contains(cpu));
        if spec.placement != pinned_cpu {
            let cpu = spec.placement;
            tracing::warn!(executor = name, ?cpu, "the process may not use this processor: running unpinned");
        }
        let helper_processors = pinned_cpu.map(|cpu| Processors::of(&topology.helper_cpus_for(cpu)));
        // An executor busy-polls only if its helper threads run on other processors. On a shared processor, the polling
        // would delay the helper threads.
        let is_alone = pinned_cpu.is_some_and(|cpu| !topology.helper_cpus_for(cpu).contains(&cpu));
        let spin_before_park = if is_alone { options.spin_before_park } else { Duration::ZERO };
        ThreadPlacement { executor_name: name, pinned_cpu, helper_processors, spin_before_park }
    }

    /// Pins the calling thread, and creates the executor that will run on it.
    fn create_executor(&self, ExecutorSettings { mode, extra_workers_max }: ExecutorSettings) -> io::Result<Executor> {
        if let Some(cpu) = self.pinned_cpu
            && let Err(error) = Processors::of(&[cpu]).bind_this_thread()
        {
            tracing::warn!(executor = self.executor_name, cpu, %error, "cannot pin: running unpinned");
        }
        let helpers = HelperThreads { processors: self.helper_processors, extra_workers_max };
        for _ in 1..LOCKED_MEMORY_ATTEMPTS {
            match Executor::new(mode, helpers) {
                Err(error) if error.kind() == io::ErrorKind::OutOfMemory => thread::sleep(LOCKED_MEMORY_RETRY_PAUSE),
                created => return created,
            }
        }
        Executor::new(mode, helpers)
    }
}

/// A thread that creates an executor, and then waits to be given its `main`.
struct UnstartedExecutor {
    thread: JoinHandle<()>,
    main: mpsc::Sender<Main>,
}

impl UnstartedExecutor {
    /// Spawns the thread. It reports through `created` whether it could create its executor.
    fn spawn(
        place: ThreadPlacement,
        settings: ExecutorSettings,
        created: mpsc::Sender<io::Result<()>>,
    ) -> io::Result<UnstartedExecutor> {
        let (main, given) = mpsc::channel::<Main>();
        let run = move || {
            let executor = match place.create_executor(settings) {
                Ok(executor) => executor,
                Err(error) => return drop(created.send(Err(error))),
            };
            process::set_executor_name(place.executor_name);
            let _start_has_failed = created.send(Ok(()));
            drop(created);
            if let Ok(main) = given.recv() {
                executor.run(place.spin_before_park, async move { main(Rt::Ring).await });
            }
        };
        Ok(UnstartedExecutor { thread: thread::Builder::new().name(place.executor_name.to_owned()).spawn(run)?, main })
    }

    fn run(self, main: Main) -> JoinHandle<()> {
        self.main.send(main).expect("the thread waits for it");
        self.thread
    }

    fn stop_without_running(self) {
        drop(self.main);
        let _has_panicked = self.thread.join();
    }
}

/// Creates an executor for each of `places`. If one fails, this stops the executors that it has already created,
/// because the caller's retry with epoll may need their descriptors and threads.
fn create_executors(places: &[ThreadPlacement], settings: ExecutorSettings) -> io::Result<Vec<UnstartedExecutor>> {
    let mut waiting = Vec::new();
    // Create the first executor alone. glommio then tests the kernel's io_uring with an extra ring, and caches the
    // result for the process. If other executors had used up the locked memory, that test would fail for good.
    let (first, others) = places.split_at(places.len().min(1));
    match [first, others]
        .into_iter()
        .try_for_each(|places| create_executors_in_parallel(places, settings, &mut waiting))
    {
        Ok(()) => Ok(waiting),
        Err(error) => {
            waiting.into_iter().for_each(UnstartedExecutor::stop_without_running);
            Err(error)
        }
    }
}

fn create_executors_in_parallel(
    places: &[ThreadPlacement],
    settings: ExecutorSettings,
    waiting: &mut Vec<UnstartedExecutor>,
) -> io::Result<()> {
    let (created, outcomes) = mpsc::channel();
    for place in places {
        waiting.push(UnstartedExecutor::spawn(*place, settings, created.clone())?);
    }
    drop(created);
    places.iter().try_for_each(|_| outcomes.recv().unwrap_or_else(|_| Err(io::Error::other("a thread has panicked"))))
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
