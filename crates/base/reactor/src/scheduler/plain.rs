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

type Boxed<T> = Pin<Box<dyn Future<Output = T>>>;

thread_local!(static RUNNABLE: RefCell<Option<VecDeque<Runnable>>> = const { RefCell::new(None) });

pub(super) fn is_running() -> bool {
    RUNNABLE.with_borrow(Option::is_some)
}

pub(super) fn run<T>(driver: impl Future<Output = ()> + 'static, main: impl Future<Output = T>) -> T {
    RUNNABLE.set(Some(VecDeque::new()));
    let _ends = OnDrop(|| RUNNABLE.take().into_iter().flatten().for_each(std::mem::forget));
    // `main` may borrow from the caller, so it cannot be a task. A task that only marks it as due keeps its place.
    let is_due = Rc::new(Cell::new(false));
    let mark = is_due.clone();
    let (place, marking) = new_task::<()>(Box::pin(poll_fn(move |_| {
        mark.set(true);
        Poll::Pending
    })));
    let waker = place.waker();
    let (driver, driving) = new_task(Box::pin(driver));
    place.schedule();
    driver.schedule();
    let mut main = pin!(main);
    let outcome = loop {
        next().expect("the driver is always runnable").run();
        if is_due.take()
            && let Poll::Ready(outcome) = main.as_mut().poll(&mut Context::from_waker(&waker))
        {
            break outcome;
        }
    };
    drop((marking, driving));
    while let Some(task) = next() {
        task.run();
    }
    outcome
}

pub(super) fn spawn<T: 'static>(task: Boxed<T>) -> Detaching<T> {
    let (runnable, task) = new_task(task);
    runnable.run();
    Detaching(Some(task.fallible()))
}

fn next() -> Option<Runnable> {
    RUNNABLE.with_borrow_mut(|queue| queue.as_mut()?.pop_front())
}

fn new_task<T: 'static>(task: Boxed<T>) -> (Runnable, Task<T>) {
    let owner = thread::current().id();
    async_task::spawn_local(task, move |runnable| {
        let mut runnable = Some(runnable);
        if thread::current().id() == owner {
            let _thread_ends =
                RUNNABLE.try_with(|queue| queue.borrow_mut().as_mut().map(|it| it.extend(runnable.take())));
        }
        // If the task is still here, its waker has outlived the executor, which its destructors may need.
        std::mem::forget(runnable);
    })
}

/// The outcome of a task that goes on if this is dropped.
pub(super) struct Detaching<T>(Option<FallibleTask<T>>);

impl<T> Future for Detaching<T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        Pin::new(self.0.as_mut().expect("only the drop takes it")).poll(context)
    }
}

impl<T> Drop for Detaching<T> {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(FallibleTask::detach);
    }
}
