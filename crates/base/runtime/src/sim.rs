//! Simulated executors: many of them on one thread, in virtual time. All scheduling is derived from one seed.
//!
//! *Which core*: the simulation's one thread; the driver ([`SimRuntime`]) is owned by `tools/sim`.
//! *Invariants*: the same seed and the same calls give the same order of events. Time advances only in
//! [`SimRuntime::run_due`]. Tasks run only in [`SimRuntime::run_until_death`]. When an executor is killed, its tasks are
//! dropped, and nothing runs on it again.
//! *Why random order*: the order on a real executor depends on the kernel, so the code must be correct in every order.

mod task;
mod time;

use std::cell::RefCell;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};

use super::Rt;
use task::{Ready, TaskId, Tasks, YieldNow};
use time::{Sleep, Timers};

/// Maximum number of polls without virtual time advancing. Beyond this, the simulation is considered stuck in a loop.
const POLLS_WITHOUT_TIME_MAX: u64 = 1_000_000;

/// Wall clock at the start of a simulation: 2023-11-14, ms since the Unix epoch.
const WALL_START_MS: i64 = 1_700_000_000_000;

/// Identifies a simulated executor, for the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SimExecutor(usize);

/// A process that ended itself with [`Rt::die`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Death {
    /// The executor that ended it.
    pub executor: SimExecutor,
    pub message: String,
}

/// The payload with which a dying task unwinds: its message.
struct LastWords(String);

/// Unwinds the calling task; the driver then ends the process.
pub(super) fn die(message: &str) -> ! {
    // Not a panic: the simulation is fine, and no panic hook should report it.
    resume_unwind(Box::new(LastWords(message.to_owned())))
}

/// The runtime of a simulated executor, for its tasks. Cheap to clone.
#[derive(Clone)]
pub struct SimRt {
    world: Rc<World>,
    executor: SimExecutor,
}

/// The driver of all executors of a simulation.
pub struct SimRuntime {
    world: Rc<World>,
}

struct World {
    state: RefCell<State>,
    ready: Arc<Ready>,
}

struct State {
    now_ns: u64,
    wall_offset_ms: i64,
    /// Random numbers for scheduling and delays.
    schedule: SmallRng,
    /// Random numbers that tasks get from [`Rt::random_u64`].
    dice: SmallRng,
    executors: Vec<Executor>,
    tasks: Tasks,
    timers: Timers,
    polls_without_time: u64,
}

struct Executor {
    name: String,
    alive: bool,
    /// Nothing runs on this executor before this time, as if the kernel had descheduled its thread.
    stalled_until_ns: u64,
    sleep_count: u64,
    /// How far its wall clock is ahead of the world's.
    clock_error_ms: i64,
}

impl SimRuntime {
    /// A simulation without executors, at time 0.
    pub fn new(seed: u64) -> SimRuntime {
        let state = State {
            now_ns: 0,
            wall_offset_ms: WALL_START_MS,
            schedule: SmallRng::seed_from_u64(seed),
            dice: SmallRng::seed_from_u64(seed ^ 0x9e37_79b9_7f4a_7c15),
            executors: Vec::new(),
            tasks: Tasks::default(),
            timers: Timers::default(),
            polls_without_time: 0,
        };
        SimRuntime { world: Rc::new(World { state: RefCell::new(state), ready: Arc::default() }) }
    }

    /// Creates an executor without tasks; use [`Rt::spawn`] to add them.
    pub fn new_executor(&self, name: &str) -> (SimExecutor, Rt) {
        let mut state = self.world.state.borrow_mut();
        let executor = SimExecutor(state.executors.len());
        state.executors.push(Executor {
            name: name.into(),
            alive: true,
            stalled_until_ns: 0,
            sleep_count: 0,
            clock_error_ms: 0,
        });
        self.world.ready.add_executor();
        (executor, Rt::Sim(SimRt { world: self.world.clone(), executor }))
    }

    /// Permanently ends an executor and drops all its tasks, like a crash of its process. The destructors of the tasks
    /// run. So cut off its network and disk first, or the destructors could still use them.
    pub fn kill_executor(&self, executor: SimExecutor) {
        let tasks = {
            let mut state = self.world.state.borrow_mut();
            state.executors[executor.0].alive = false;
            self.world.ready.clear(executor.0);
            state.tasks.take_all_of(executor.0)
        };
        // Dropped only after the borrow has ended, because destructors may use the runtime.
        drop(tasks);
    }

    /// Runs nothing on an executor until `until_ns`.
    pub fn stall_executor(&self, executor: SimExecutor, until_ns: u64) {
        self.world.state.borrow_mut().executors[executor.0].stalled_until_ns = until_ns;
    }

    pub fn task_count(&self, executor: SimExecutor) -> usize {
        self.world.state.borrow().tasks.count_of(executor.0)
    }

    /// How often an executor has run out of runnable tasks. A real one then sleeps until it is woken.
    pub fn sleep_count(&self, executor: SimExecutor) -> u64 {
        self.world.state.borrow().executors[executor.0].sleep_count
    }

    /// Runs tasks, in an order derived from the seed, until none is runnable. Panics if a process dies.
    pub fn run_ready(&self) {
        if let Some(death) = self.run_until_death() {
            panic!("FATAL: {}", death.message);
        }
    }

    /// Runs tasks until none is runnable or a process dies. If a process dies, kill its executors before calling this
    /// again.
    #[must_use]
    pub fn run_until_death(&self) -> Option<Death> {
        while let Some(task) = self.next_task() {
            if let Some(message) = self.poll(task) {
                return Some(Death { executor: SimExecutor(task.executor), message });
            }
        }
        None
    }

    fn next_task(&self) -> Option<TaskId> {
        let state = &mut *self.world.state.borrow_mut();
        let now_ns = state.now_ns;
        let executors = &state.executors;
        let runs = |executor: usize| executors[executor].alive && executors[executor].stalled_until_ns <= now_ns;
        let task = self.world.ready.draw(runs, |count| state.schedule.random_range(0..count))?;
        state.polls_without_time += 1;
        assert!(
            state.polls_without_time < POLLS_WITHOUT_TIME_MAX,
            "tasks run without end and without time passing; the last one is on {}",
            state.executors[task.executor].name
        );
        Some(task)
    }

    /// Polls a task. Returns the message if the task ends the process.
    fn poll(&self, id: TaskId) -> Option<String> {
        let mut task = self.world.state.borrow_mut().tasks.take(id)?;
        // Nothing is borrowed while the task runs, because it may spawn, wake or sleep.
        let polled = catch_unwind(AssertUnwindSafe(|| task.poll()));
        let mut state = self.world.state.borrow_mut();
        state.executors[id.executor].sleep_count += u64::from(!self.world.ready.has_any(id.executor));
        match &polled {
            Ok(Poll::Pending) if state.executors[id.executor].alive => {
                state.tasks.put_back(id, task);
                return None;
            }
            Ok(Poll::Pending) => {}
            Ok(Poll::Ready(())) | Err(_) => state.tasks.end(id),
        }
        drop(state);
        drop(task);
        let unwound_with = polled.err()?;
        match unwound_with.downcast::<LastWords>() {
            Ok(last_words) => Some(last_words.0),
            Err(panic) => resume_unwind(panic),
        }
    }

    /// The next virtual time, in ns, at which a timer is due or a stalled executor with runnable tasks resumes.
    pub fn next_due(&self) -> Option<u64> {
        let state = self.world.state.borrow();
        let stalled = state
            .executors
            .iter()
            .enumerate()
            .filter(|(index, executor)| {
                executor.alive && executor.stalled_until_ns > state.now_ns && self.world.ready.has_any(*index)
            })
            .map(|(_, executor)| executor.stalled_until_ns)
            .min();
        [state.timers.next_due(), stalled].into_iter().flatten().min()
    }

    /// Advances the time to `now_ns` and wakes every sleeping task that is due.
    pub fn run_due(&self, now_ns: u64) {
        let due = {
            let mut state = self.world.state.borrow_mut();
            assert!(now_ns >= state.now_ns, "time never goes back");
            if now_ns > state.now_ns {
                state.polls_without_time = 0;
            }
            state.now_ns = now_ns;
            state.timers.take_due(now_ns)
        };
        for waker in due {
            waker.wake();
        }
    }

    /// The virtual time, in ns.
    pub fn now_ns(&self) -> u64 {
        self.world.state.borrow().now_ns
    }

    /// Sets how far one executor's wall clock is ahead of all others.
    pub fn set_clock_error(&self, executor: SimExecutor, error_ms: i64) {
        self.world.state.borrow_mut().executors[executor.0].clock_error_ms = error_ms;
    }

    /// Moves the wall clock by `by_ms`, which may be negative.
    pub fn jump_wall_clock(&self, by_ms: i64) {
        self.world.state.borrow_mut().wall_offset_ms += by_ms;
    }
}

impl Drop for SimRuntime {
    fn drop(&mut self) {
        // Tasks and the runtime hold references to each other; dropping the tasks breaks the cycle.
        let executors = self.world.state.borrow().executors.len();
        for executor in 0..executors {
            self.kill_executor(SimExecutor(executor));
        }
    }
}

impl SimRt {
    pub fn executor(&self) -> SimExecutor {
        self.executor
    }

    pub(super) fn now_ns(&self) -> u64 {
        self.world.state.borrow().now_ns
    }

    pub(super) fn wall_ms(&self) -> i64 {
        let state = self.world.state.borrow();
        let offset_ms = state.wall_offset_ms + state.executors[self.executor.0].clock_error_ms;
        offset_ms + i64::try_from(state.now_ns / 1_000_000).unwrap_or(i64::MAX / 2)
    }

    pub(super) fn random_u64(&self) -> u64 {
        self.world.state.borrow_mut().dice.next_u64()
    }

    /// If the executor was killed, the task is dropped without running.
    pub(super) fn spawn(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        let refused = {
            let mut state = self.world.state.borrow_mut();
            if state.executors[self.executor.0].alive {
                let id = state.tasks.add(self.executor.0, task, &self.world.ready);
                self.world.ready.push(id);
                None
            } else {
                Some(task)
            }
        };
        drop(refused);
    }

    pub(super) fn sleep(&self, time: Duration) -> Sleep {
        let ns = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        Sleep::new(self.clone(), self.now_ns().saturating_add(ns))
    }

    pub(super) fn yield_now(&self) -> YieldNow {
        YieldNow::new(self.world.ready.clone(), self.executor.0)
    }

    /// Yields at random, one time in eight: in the simulation, the seed decides when a time slice ends.
    pub(super) async fn yield_if_needed(&self) {
        if self.draw(8) == 0 {
            self.yield_now().await;
        }
    }

    pub(super) async fn unblock<T>(&self, work: impl FnOnce() -> T) -> T {
        let micros = self.draw(200);
        self.sleep(Duration::from_micros(micros)).await;
        work()
    }

    fn draw(&self, below: u64) -> u64 {
        self.world.state.borrow_mut().schedule.random_range(0..below)
    }
}

#[cfg(test)]
mod tests;
