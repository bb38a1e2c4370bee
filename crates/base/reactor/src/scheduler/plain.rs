//! A queue of runnable tasks, for an executor without io_uring. It polls them in glommio's order.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::thread;

use async_task::{FallibleTask, Runnable, Task};

use crate::OnDrop;

type BoxedFuture<T> = Pin<Box<dyn Future<Output = T>>>;

thread_local!(static RUNNABLE: RefCell<Option<VecDeque<Runnable>>> = const { RefCell::new(None) });

pub(super) fn runs_on_this_thread() -> bool {
    RUNNABLE.with_borrow(Option::is_some)
}

pub(super) fn run<T>(driver: impl Future<Output = ()> + 'static, main: impl Future<Output = T>) -> T {
    RUNNABLE.set(Some(VecDeque::new()));
    let _ends = OnDrop(|| RUNNABLE.take().into_iter().flatten().for_each(std::mem::forget));
    // `main` may borrow from the caller, so it cannot be a task. A placeholder task stands in the queue for it:
    // whenever the placeholder runs, it sets a flag, and the loop below polls `main`.
    let is_main_due = Rc::new(Cell::new(false));
    let mark = is_main_due.clone();
    let (placeholder, placeholder_task) = new_task::<()>(Box::pin(poll_fn(move |_| {
        mark.set(true);
        Poll::Pending
    })));
    let waker = placeholder.waker();
    let (driver, driver_task) = new_task(Box::pin(driver));
    placeholder.schedule();
    driver.schedule();
    let mut main = pin!(main);
    let outcome = loop {
        next().expect("the driver is always runnable").run();
        if is_main_due.take()
            && let Poll::Ready(outcome) = main.as_mut().poll(&mut Context::from_waker(&waker))
        {
            break outcome;
        }
    };
    drop((placeholder_task, driver_task));
    while let Some(task) = next() {
        task.run();
    }
    outcome
}

pub(super) fn spawn<T: 'static>(task: BoxedFuture<T>) -> DetachOnDrop<T> {
    let (runnable, task) = new_task(task);
    runnable.run();
    DetachOnDrop(Some(task.fallible()))
}

fn next() -> Option<Runnable> {
    RUNNABLE.with_borrow_mut(|queue| queue.as_mut()?.pop_front())
}

fn new_task<T: 'static>(task: BoxedFuture<T>) -> (Runnable, Task<T>) {
    let owner = thread::current().id();
    async_task::spawn_local(task, move |runnable| {
        let mut runnable = Some(runnable);
        if thread::current().id() == owner {
            let _thread_ends =
                RUNNABLE.try_with(|queue| queue.borrow_mut().as_mut().map(|it| it.extend(runnable.take())));
        }
        // A task that was not queued above was woken on another thread or after its executor ended. It is leaked,
        // because its destructors may need the executor.
        std::mem::forget(runnable);
    })
}

/// A future for a task's result. Dropping it detaches the task, which keeps running.
pub(super) struct DetachOnDrop<T>(Option<FallibleTask<T>>);

impl<T> Future for DetachOnDrop<T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        Pin::new(self.0.as_mut().expect("only the drop takes it")).poll(context)
    }
}

impl<T> Drop for DetachOnDrop<T> {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(FallibleTask::detach);
    }
}
