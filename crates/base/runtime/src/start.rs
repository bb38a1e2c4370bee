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

use reactor::{Executor, HelperThreads, Mode, Processors};

use super::io_uring::{IoUringUse, NoIoUring, ProcessRestrictions};
use super::process::{self, allowed_cpus};
use super::task_limit::FreeTasks;
use super::topology::Topology;
use super::{Rt, clock};

/// How often the creation of an executor is tried while locked memory is short. The kernel frees the rings of an ended
/// process in the background, so a restart may briefly lack that memory.
const LOCKED_MEMORY_TRIES: u32 = 10;
const LOCKED_MEMORY_PAUSE: Duration = Duration::from_millis(200);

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
    pub further_dirs: usize,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("io-uring is required, but the broker cannot use it, because {}. {}", .0.cause, .0.remedy)]
    IoUring(NoIoUring),
    #[error("cannot start the executors: {0}. Raise the limits of open files and tasks, or lower --shards")]
    Executor(io::Error),
}

pub struct Executors {
    /// `None`: the executors use io_uring.
    pub without_io_uring: Option<NoIoUring>,
    /// By how many tasks the system's limit (such as `pids.max`) is too low for full speed; zero if it suffices.
    pub tasks_shortfall: usize,
    running: Vec<JoinHandle<()>>,
}

impl Executors {
    /// Waits until the `main` of every executor has returned.
    pub fn join(self) {
        for thread in self.running {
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
    let tasks = FreeTasks::of_this_process().without(options.further_dirs);
    let tasks_shortfall = tasks.shortfall(specs.len());
    if tasks_shortfall > 0 {
        let why = format!("the limit on tasks (TasksMax, pids.max or ulimit -u) is too low by about {tasks_shortfall}");
        if !tasks.suffice_for(specs.len()) {
            return Err(StartError::Executor(io::Error::other(why)));
        }
        tracing::warn!("{why}, so reads and writes wait for each other");
    }
    let topology = Topology::of_this_process();
    let places = Vec::from_iter(specs.iter().map(|spec| ThreadPlacement::of(spec, options, &topology)));
    let create =
        |mode| create_all(&places, CommonSettings { mode, spare_threads: tasks.spare_for_each(places.len(), mode) });
    let explain = |error| ProcessRestrictions::of_this_process(limits.memlock_bytes, specs.len()).explain(&error);
    let with_io_uring = match options.io_uring {
        IoUringUse::Off => Err(NoIoUring::by_setting()),
        IoUringUse::Auto | IoUringUse::Required => create(Mode::IoUring).map_err(explain),
    };
    let (waiting, without_io_uring) = match with_io_uring {
        Ok(waiting) => (waiting, None),
        Err(why) if options.io_uring == IoUringUse::Required => return Err(StartError::IoUring(why)),
        Err(why) => (create(Mode::Epoll).map_err(StartError::Executor)?, Some(why)),
    };
    let running = waiting.into_iter().zip(specs).map(|(executor, spec)| executor.run(spec.main)).collect();
    Ok(Executors { without_io_uring, tasks_shortfall, running })
}

/// The settings that all executors of the process share.
#[derive(Clone, Copy)]
struct CommonSettings {
    mode: Mode,
    spare_threads: usize,
}

/// Where an executor and its helper threads run.
#[derive(Clone, Copy)]
struct ThreadPlacement {
    name: &'static str,
    pinned: Option<usize>,
    helpers: Option<Processors>,
    spin: Duration,
}

impl ThreadPlacement {
    fn of(spec: &ExecutorSpec, options: &Options, topology: &Topology) -> ThreadPlacement {
        let name = spec.name.clone().leak();
        let pinned = spec.placement.filter(|cpu| allowed_cpus().contains(cpu));
        if spec.placement != pinned {
            let cpu = spec.placement;
            tracing::warn!(executor = name, ?cpu, "the process may not use this processor: running unpinned");
        }
        let helpers = pinned.map(|cpu| Processors::of(&topology.helpers_of(cpu)));
        // An executor busy-polls only if its helper threads run on other processors, because it would delay them on its
        // own.
        let is_alone = pinned.is_some_and(|cpu| !topology.helpers_of(cpu).contains(&cpu));
        let spin = if is_alone { options.spin_before_park } else { Duration::ZERO };
        ThreadPlacement { name, pinned, helpers, spin }
    }

    /// Pins the calling thread, and creates the executor that will run on it.
    fn create(&self, CommonSettings { mode, spare_threads }: CommonSettings) -> io::Result<Executor> {
        if let Some(cpu) = self.pinned
            && let Err(error) = Processors::of(&[cpu]).bind_this_thread()
        {
            tracing::warn!(executor = self.name, cpu, %error, "cannot pin: running unpinned");
        }
        let helpers = HelperThreads { processors: self.helpers, spare_threads };
        for _ in 1..LOCKED_MEMORY_TRIES {
            match Executor::new(mode, helpers) {
                Err(error) if error.kind() == io::ErrorKind::OutOfMemory => thread::sleep(LOCKED_MEMORY_PAUSE),
                created => return created,
            }
        }
        Executor::new(mode, helpers)
    }
}

/// A thread that creates an executor, and then waits to be given its `main`.
struct WaitingExecutor {
    thread: JoinHandle<()>,
    main: mpsc::Sender<Main>,
}

impl WaitingExecutor {
    /// Spawns the thread. It reports through `created` whether it could create its executor.
    fn begin(
        place: ThreadPlacement,
        setup: CommonSettings,
        created: mpsc::Sender<io::Result<()>>,
    ) -> io::Result<WaitingExecutor> {
        let (main, given) = mpsc::channel::<Main>();
        let run = move || {
            let executor = match place.create(setup) {
                Ok(executor) => executor,
                Err(error) => return drop(created.send(Err(error))),
            };
            process::set_executor_name(place.name);
            let _start_has_failed = created.send(Ok(()));
            drop(created);
            if let Ok(main) = given.recv() {
                executor.run(place.spin, async move { main(Rt::Ring).await });
            }
        };
        Ok(WaitingExecutor { thread: thread::Builder::new().name(place.name.to_owned()).spawn(run)?, main })
    }

    fn run(self, main: Main) -> JoinHandle<()> {
        self.main.send(main).expect("the thread waits for it");
        self.thread
    }

    fn dismiss(self) {
        drop(self.main);
        let _has_panicked = self.thread.join();
    }
}

/// Creates an executor for each of `places`. After an error it ends those that it has created, because an attempt in
/// another mode may need their descriptors and threads.
fn create_all(places: &[ThreadPlacement], setup: CommonSettings) -> io::Result<Vec<WaitingExecutor>> {
    let mut waiting = Vec::new();
    // glommio probes the kernel once, with a ring of its own, and keeps the answer. So the first executor must not
    // compete with the others for locked memory.
    let (first, others) = places.split_at(places.len().min(1));
    match [first, others].into_iter().try_for_each(|places| create_in_parallel(places, setup, &mut waiting)) {
        Ok(()) => Ok(waiting),
        Err(error) => {
            waiting.into_iter().for_each(WaitingExecutor::dismiss);
            Err(error)
        }
    }
}

fn create_in_parallel(
    places: &[ThreadPlacement],
    setup: CommonSettings,
    waiting: &mut Vec<WaitingExecutor>,
) -> io::Result<()> {
    let (created, outcomes) = mpsc::channel();
    for place in places {
        waiting.push(WaitingExecutor::begin(*place, setup, created.clone())?);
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
