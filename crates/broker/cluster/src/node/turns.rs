//! Runs clients' requests to the controller one at a time, with a pause after each.
//!
//! *Why*: every shard of every broker may forward a large request at the same moment. If the controller decided them
//! without a pause, raft would miss its heartbeats, and this broker would lose its leaderships.

use runtime::Rt;
use runtime::local::{Budget, oneshot};

use crate::limits;

#[derive(Clone)]
pub(super) struct Turns {
    rt: Rt,
    queue: Budget,
}

impl Turns {
    pub(super) fn new(rt: Rt) -> Turns {
        Turns { rt, queue: Budget::new(1) }
    }

    /// Runs `work` after that of earlier callers. The next caller then waits for as long as `work` took. Returns `None`
    /// without running it if the caller's broker would soon give up on the answer.
    pub(super) async fn run<T: 'static>(&self, work: impl FnOnce() -> T + 'static) -> Option<T> {
        let (Turns { rt, queue }, (sender, result)) = (self.clone(), oneshot());
        // In a task of its own, because a caller that is not polled must not keep the turn.
        self.rt.spawn(async move {
            let (queued, _turn, begun) = (rt.now(), queue.acquire(1).await, rt.now());
            if begun.since(queued) < limits::CONTROL_WAIT_MAX / 2 {
                sender.send(work());
                let ended = rt.now();
                rt.sleep_until(ended.after(ended.since(begun))).await;
            }
        });
        result.await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn requests_that_arrive_together_leave_half_of_the_time_to_others() {
        const WORK: Duration = Duration::from_millis(5);
        let test = async |rt: Rt| {
            let turns = Turns::new(rt.clone());
            let work = move || {
                let begun = rt.now();
                while rt.now().since(begun) < WORK {}
                begun
            };
            let starts =
                futures_util::future::join_all((0..4).map(|_| async { turns.run(work.clone()).await.unwrap() })).await;
            assert!(starts.windows(2).all(|pair| pair[1].since(pair[0]) >= 2 * WORK), "{starts:?}");
        };
        runtime::run_alone(test).unwrap();
    }
}
