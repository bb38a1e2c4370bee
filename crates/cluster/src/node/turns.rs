//! Clients' requests take turns, and together at most half of the metadata core's time.
//!
//! *Why*: every shard of every broker may forward a large request at the same moment. If the controller decided them
//! without a pause, raft would miss its heartbeats, and this broker would lose its leaderships.

use std::cell::Cell;

use model::Monotonic;
use runtime::Rt;
use runtime::local::Budget;

pub(super) struct Turns {
    rt: Rt,
    queue: Budget,
    paused_until: Cell<Monotonic>,
}

impl Turns {
    pub(super) fn new(rt: Rt) -> Turns {
        Turns { rt, queue: Budget::new(1), paused_until: Cell::new(Monotonic(0)) }
    }

    /// Runs `work` after that of earlier callers. The next one then waits for as long as it took.
    pub(super) async fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let _turn = self.queue.acquire(1).await;
        self.rt.sleep_until(self.paused_until.get()).await;
        let (begun, result, ended) = (self.rt.now(), work(), self.rt.now());
        self.paused_until.set(ended.after(ended.since(begun)));
        result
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
            let work = || {
                let begun = rt.now();
                while rt.now().since(begun) < WORK {}
                begun
            };
            let starts = futures_util::future::join_all((0..4).map(|_| turns.run(work))).await;
            assert!(starts.windows(2).all(|pair| pair[1].since(pair[0]) >= 2 * WORK), "{starts:?}");
        };
        runtime::run_alone(test).unwrap();
    }
}
