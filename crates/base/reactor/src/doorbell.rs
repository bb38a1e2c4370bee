//! Lets any thread wake a task through its plain [`Waker`]. That involves the kernel only if the task's executor is
//! asleep (`alarm`).
//!
//! *Invariants*: no wake-up is lost. The waking thread queues the waker and then reads `is_asleep`; the executor sets
//! `is_asleep` and then reads the queue. Each has a fence in between, so at least one of them sees the other.
//! *Why* an executor rings only at the end of its turn: the other one then wakes once for all messages of that turn,
//! such as the requests that were read together, or the replies of a flush cycle.
//! *Why* not glommio's wakers alone: glommio notices a call from another thread only when it looks at its own rings.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::ptr;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, fence};
use std::sync::{Arc, mpsc};
use std::task::{Context, Wake, Waker};

use crate::OnDrop;
use crate::alarm::WakeupAlarm;

thread_local! {
    /// The doorbell of the executor that this thread runs.
    static OWN: RefCell<Option<Arc<Doorbell>>> = const { RefCell::new(None) };
    /// Its address, or null. Every wake-up compares it, also while the thread's other variables are destroyed.
    static OWN_ADDRESS: Cell<*const Doorbell> = const { Cell::new(ptr::null()) };
    /// The doorbells that this executor rings at the end of its turn.
    static TO_RING: RefCell<Vec<Arc<Doorbell>>> = const { RefCell::new(Vec::new()) };
    static HAS_WOKEN: Cell<bool> = const { Cell::new(false) };
}

struct Doorbell {
    /// The queue into which other threads put the waker of a task that they want to wake. The task's executor calls
    /// these wakers on its own thread.
    woken: mpsc::Sender<Waker>,
    is_asleep: AtomicBool,
    alarm: Arc<WakeupAlarm>,
}

impl Doorbell {
    fn own() -> Arc<Doorbell> {
        OWN.with_borrow(Clone::clone).expect("this thread is inside Executor::run")
    }

    fn is_own(&self) -> bool {
        ptr::eq(self, OWN_ADDRESS.get())
    }

    /// Passes `waker` to its executor, from another thread.
    fn pass(self: &Arc<Self>, waker: Waker) {
        if self.woken.send(waker).is_err() {
            // The executor has ended.
        } else if is_installed() {
            TO_RING.with_borrow_mut(|doorbells| doorbells.push(self.clone()));
        } else if self.take_is_asleep() {
            self.alarm.write_eventfd();
        }
    }

    /// Clears the executor's `is_asleep` flag, and returns whether it was set. The one caller that gets `true` must
    /// wake the executor.
    fn take_is_asleep(&self) -> bool {
        fence(SeqCst);
        self.is_asleep.load(Relaxed) && self.is_asleep.swap(false, Relaxed)
    }
}

/// The waker that a task gets instead of the scheduler's own waker, which only the task's thread may call. If another
/// thread calls the relay, it sends the scheduler's waker to the task's thread, to be called there.
struct Relay {
    doorbell: Arc<Doorbell>,
    waker: Waker,
}

impl Wake for Relay {
    #[inline]
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.doorbell.is_own() {
            HAS_WOKEN.set(true);
            self.waker.wake_by_ref();
        } else {
            self.doorbell.pass(self.waker.clone());
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // This may be the last reference to the task, and only the task's own thread can free it.
        if !self.doorbell.is_own() {
            self.doorbell.pass(std::mem::replace(&mut self.waker, Waker::noop().clone()));
        }
    }
}

/// Runs the whole of a task with a waker that any thread may call.
pub(crate) async fn relayed<T>(task: impl Future<Output = T>) -> T {
    let mut task = pin!(task);
    let mut relay = None;
    poll_fn(|context| {
        let new = || Waker::from(Arc::new(Relay { doorbell: Doorbell::own(), waker: context.waker().clone() }));
        task.as_mut().poll(&mut Context::from_waker(relay.get_or_insert_with(new)))
    })
    .await
}

/// Whether this thread runs an executor.
pub(crate) fn is_installed() -> bool {
    !OWN_ADDRESS.get().is_null()
}

/// Whether this executor has woken one of its own tasks since the last call.
pub(crate) fn take_has_woken() -> bool {
    HAS_WOKEN.replace(false)
}

/// Rings the doorbells of the executors whose tasks this one has woken since the last call.
pub(crate) fn wake_other_executors(mut wake: impl FnMut(&Arc<WakeupAlarm>)) {
    TO_RING.with_borrow_mut(|doorbells| {
        doorbells.drain(..).filter(|doorbell| doorbell.take_is_asleep()).for_each(|doorbell| wake(&doorbell.alarm));
    });
}

/// An executor's side of its doorbell.
pub(crate) struct Listener {
    doorbell: Arc<Doorbell>,
    woken: mpsc::Receiver<Waker>,
}

impl Listener {
    pub(crate) fn new(alarm: Arc<WakeupAlarm>) -> Listener {
        let (sender, woken) = mpsc::channel();
        Listener { doorbell: Arc::new(Doorbell { woken: sender, is_asleep: false.into(), alarm }), woken }
    }

    /// Makes this the doorbell of the calling thread, until the result is dropped.
    pub(crate) fn install(&self) -> impl Drop + use<> {
        OWN.set(Some(self.doorbell.clone()));
        OWN_ADDRESS.set(Arc::as_ptr(&self.doorbell));
        OnDrop(|| {
            OWN_ADDRESS.set(ptr::null());
            OWN.set(None);
            wake_other_executors(|alarm| alarm.write_eventfd());
        })
    }

    /// Marks the executor as asleep. Returns `false` if that has woken tasks: the executor must then stay awake.
    pub(crate) fn may_sleep(&self) -> bool {
        self.doorbell.is_asleep.store(true, Relaxed);
        fence(SeqCst);
        !self.wake_passed()
    }

    /// Marks the executor as awake, and wakes the tasks that other threads have woken. Returns whether there were any.
    pub(crate) fn on_awake(&self) -> bool {
        self.doorbell.is_asleep.store(false, Relaxed);
        self.wake_passed()
    }

    fn wake_passed(&self) -> bool {
        self.woken.try_iter().map(Waker::wake).count() > 0
    }
}
