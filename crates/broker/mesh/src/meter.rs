//! Charges the time for which an executor works for a client to that client's `request_percentage`.
//!
//! *Which core*: each executor has at most one payer at a time. A call to another executor takes the payer along.
//! *Invariants*: only work is measured, never waiting. Without a payer, no clock is read.
//! *Why* a thread-local: the work passes through every API, the mesh and the shard, which need not know of quotas.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use limits::allowance::Allowance;
use model::Monotonic;
use runtime::Rt;

/// `None`: the work is free.
pub type Payer = Option<Arc<Allowance>>;

thread_local! {
    /// Who pays for the present work, and up to which time it has paid.
    static RUNNING: RefCell<Option<(Arc<Allowance>, Monotonic)>> = const { RefCell::new(None) };
}

pub fn payer() -> Payer {
    RUNNING.with_borrow(|running| running.as_ref().map(|(payer, _)| payer.clone()))
}

/// Calls must not be nested, so this belongs at the top of a task.
pub fn run<T>(rt: &Rt, payer: Payer, work: impl FnOnce() -> T) -> T {
    let is_paid = payer.is_some();
    if let Some(payer) = payer {
        RUNNING.set(Some((payer, rt.now())));
    }
    let outcome = work();
    if is_paid {
        settle(rt.now());
        RUNNING.set(None);
    }
    outcome
}

/// [`run`] for each poll of a task.
pub fn task<F: Future>(rt: &Rt, payer: impl Fn() -> Payer, mut work: Pin<&mut F>) -> impl Future<Output = F::Output> {
    poll_fn(move |context| run(rt, payer(), || work.as_mut().poll(context)))
}

/// Charges the present work so far.
pub fn settle(now: Monotonic) {
    RUNNING.with_borrow_mut(|running| {
        if let Some((payer, since)) = running {
            payer.charge(now.since(std::mem::replace(since, now)).as_nanos() as usize, now);
        }
    });
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;
    use std::time::Duration;

    use runtime::sim::SimRuntime;

    use super::*;
    use crate::message::{AwaitCurrent, Core};
    use crate::{Mesh, full_mesh};

    #[test]
    fn the_payer_follows_a_call_to_another_executor_and_waiting_is_free() {
        let runtime = SimRuntime::new(1);
        let [there, here] = ["metadata", "shard"].map(|name| runtime.new_executor(name).1);
        let mut ends = full_mesh(1).into_iter();
        Mesh::start(&there, ends.next().unwrap(), |_, caller| caller.reply::<AwaitCurrent>(payer().is_some()));
        let (mesh, rt) = (Mesh::start(&here, ends.next().unwrap(), |_, _| {}), here.clone());
        let allowance = Arc::new(Allowance::new(1e7, Duration::from_secs(1)));
        let seen = Rc::new(Cell::new(None));
        let place = seen.clone();
        here.spawn(async move {
            let ask = async || {
                rt.sleep(Duration::from_secs(1)).await;
                mesh.call(Core::Metadata, AwaitCurrent).await
            };
            let paid = task(&rt, || Some(allowance.clone()), std::pin::pin!(ask())).await;
            place.set(Some((paid, allowance.debt(rt.now()), ask().await)));
        });
        runtime.run_ready();
        while let Some(due_ns) = runtime.next_due() {
            runtime.run_due(due_ns);
            runtime.run_ready();
        }
        assert_eq!(seen.take(), Some((Ok(true), Duration::ZERO, Ok(false))));
    }
}
