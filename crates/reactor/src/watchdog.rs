//! The watchdog: a plain thread that wakes executors that have stopped polling tasks, first after a few ms and then at
//! increasing intervals.
//!
//! *Which core*: a thread of its own, unpinned. Executors only set a flag.
//! *Invariants*: an executor that has polled no task for a [`PERIOD`] is woken. While it stays idle, the pauses between
//! wake-ups triple, up to [`REST`], so that idle executors cost next to nothing. A lost wake-up is therefore noticed
//! after [`REST`] at the latest. A working executor is not woken: each wake-up would cost it a round through its
//! reactor.
//! *Why*: glommio may go to sleep with runnable tasks if its thread is descheduled for longer than the preempt timer
//! between reaping completions and running tasks. The executor cannot detect this stall itself, but a wake-up from
//! another thread ends it.

use std::cell::Cell;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread::{JoinHandle, Thread};
use std::time::{Duration, Instant};

/// Interval between checks of a busy executor. A lost wake-up stalls the executor for at most two intervals.
const PERIOD: Duration = Duration::from_millis(3);
/// Longest pause between two wake-ups of an idle executor.
const REST: Duration = Duration::from_millis(250);

thread_local! {
    static ACTIVITY: Cell<Option<&'static Activity>> = const { Cell::new(None) };
}

/// State that one executor shares with the watchdog.
struct Activity {
    /// Set by the executor on every poll of a task, cleared by the watchdog every [`PERIOD`].
    worked: AtomicBool,
    /// Wakes the executor's heartbeat task.
    waker: Mutex<Option<Waker>>,
    shared: Arc<Shared>,
}

/// State that the watchdog shares with all executors.
struct Shared {
    /// Set while the watchdog is parked. The first executor that polls a task must unpark it.
    asleep: AtomicBool,
    ended: AtomicBool,
    watchdog: Mutex<Option<Thread>>,
}

impl Activity {
    /// Marks this executor as active. Costs one relaxed load, except for the first poll of each period.
    fn mark(&self) {
        if self.worked.load(Ordering::Relaxed) {
            return;
        }
        self.worked.store(true, Ordering::Relaxed);
        // Pairs with the fence in `fall_asleep`: either this executor sees `asleep`, or the watchdog sees `worked`.
        fence(Ordering::SeqCst);
        if self.shared.asleep.load(Ordering::Relaxed) && self.shared.asleep.swap(false, Ordering::AcqRel) {
            self.shared.unpark();
        }
    }

    fn wake(&self) {
        if let Some(waker) = &*self.waker.lock().unwrap_or_else(PoisonError::into_inner) {
            waker.wake_by_ref();
        }
    }
}

impl Shared {
    fn unpark(&self) {
        if let Some(thread) = &*self.watchdog.lock().unwrap_or_else(PoisonError::into_inner) {
            thread.unpark();
        }
    }
}

pub struct Watchdog {
    shared: Arc<Shared>,
    thread: JoinHandle<()>,
}

/// An executor's registration with the watchdog; see [`Registration::take`].
pub struct Registration(&'static Activity);

impl Watchdog {
    /// Starts the watchdog's thread. Returns one [`Registration`] for each executor, which must take it.
    pub fn start(executors: usize) -> std::io::Result<(Watchdog, Vec<Registration>)> {
        let shared = Arc::new(Shared {
            asleep: AtomicBool::new(false),
            ended: AtomicBool::new(false),
            watchdog: Mutex::new(None),
        });
        // Leaked: there are only a few, and executors live as long as their process.
        let activities: Vec<&'static Activity> = (0..executors)
            .map(|_| {
                let activity =
                    Activity { worked: AtomicBool::new(true), waker: Mutex::new(None), shared: shared.clone() };
                &*Box::leak(Box::new(activity))
            })
            .collect();
        let registrations = activities.iter().map(|activity| Registration(activity)).collect();
        let watched = shared.clone();
        let thread = std::thread::Builder::new().name("watchdog".into()).spawn(move || watch(&watched, &activities))?;
        *shared.watchdog.lock().unwrap_or_else(PoisonError::into_inner) = Some(thread.thread().clone());
        Ok((Watchdog { shared, thread }, registrations))
    }

    /// Ends the thread and waits for it.
    pub fn end(self) {
        self.shared.ended.store(true, Ordering::Release);
        self.shared.unpark();
        let _ = self.thread.join();
    }
}

impl Registration {
    /// Registers the current executor. Returns the heartbeat task, which never ends and does nothing when woken. Until
    /// that task has been polled, the watchdog wakes the calling task instead.
    pub async fn take(self) -> impl Future<Output = ()> {
        ACTIVITY.set(Some(self.0));
        let stand_in = |cx: &mut Context<'_>| {
            *self.0.waker.lock().unwrap_or_else(PoisonError::into_inner) = Some(cx.waker().clone());
        };
        std::future::poll_fn(|cx| {
            stand_in(cx);
            Poll::Ready(())
        })
        .await;
        std::future::poll_fn(move |cx| {
            stand_in(cx);
            Poll::<()>::Pending
        })
    }
}

/// The watchdog's state for one executor.
struct Watched {
    activity: &'static Activity,
    /// When the executor was last seen working, or was last woken.
    woken_at: Instant,
    /// Time from `woken_at` to the next wake-up, unless the executor polls a task first.
    pause: Duration,
}

impl Watched {
    /// Wakes the executor if a wake-up is due. Returns the time until the next check.
    fn look(&mut self, now: Instant) -> Duration {
        let rested = now.duration_since(self.woken_at);
        if self.activity.worked.swap(false, Ordering::Relaxed) {
            self.pause = PERIOD;
        } else if rested < self.pause {
            return self.pause - rested;
        } else {
            self.pause = (self.pause * 3).min(REST);
            self.activity.wake();
        }
        self.woken_at = now;
        self.pause
    }
}

fn watch(shared: &Shared, activities: &[&'static Activity]) {
    let woken_at = Instant::now();
    let mut watched: Vec<Watched> =
        activities.iter().map(|activity| Watched { activity, woken_at, pause: PERIOD }).collect();
    while !shared.ended.load(Ordering::Acquire) {
        let now = Instant::now();
        let next = watched.iter_mut().map(|watched| watched.look(now)).min().unwrap_or(REST);
        // An executor that starts to work in the meantime is checked one period later.
        if next > PERIOD {
            fall_asleep(shared, activities, next - PERIOD);
        }
        std::thread::sleep(PERIOD);
    }
}

/// Sleeps for `time`, or until an executor polls a task.
fn fall_asleep(shared: &Shared, activities: &[&'static Activity], time: Duration) {
    shared.asleep.store(true, Ordering::Relaxed);
    // Pairs with the fence in `Activity::mark`.
    fence(Ordering::SeqCst);
    if !activities.iter().any(|activity| activity.worked.load(Ordering::Relaxed)) {
        std::thread::park_timeout(time);
    }
    shared.asleep.store(false, Ordering::Relaxed);
}

/// Runs `task`, and tells the watchdog of each poll.
pub async fn observed(task: impl Future<Output = ()>) {
    let mut task = std::pin::pin!(task);
    std::future::poll_fn(|cx| {
        if let Some(activity) = ACTIVITY.get() {
            activity.mark();
        }
        task.as_mut().poll(cx)
    })
    .await;
}
