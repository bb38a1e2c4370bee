//! Decides when to disconnect a slow client that holds memory for which other clients wait.
//!
//! *Invariants*: a slow client is closed only while another waits for a budget of which it holds a part.
//! *Why* patience runs out: of a thousand clients that do not read, a budget admits a few at a time. If each got the
//! full time, the clients behind them would wait for many minutes.
//!
//! **Stalled clients lose their connections.** While clients wait for a budget, the broker closes connections that
//! hold a part of it and have made no progress for 10 s. Such a connection does not read its response, does not
//! finish its request, or has requests that are waiting. For the next 10 s, the broker closes stalled readers and
//! senders after only 1 s. Progress means transferring 32 KiB, and a whole response may take 60 s. The log names each
//! closed client.

use std::cell::Cell;

use model::Monotonic;
use runtime::Rt;

use super::CloseCause;

/// What the holder of memory waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Delay {
    #[error("it has not sent the rest of its request")]
    Sending,
    #[error("its request has been waiting for long")]
    Handling,
    #[error("it has not read its response")]
    Reading,
}

#[derive(Default)]
pub(super) struct Patience {
    /// When a connection has last used up the full time.
    ran_out: Cell<Option<Monotonic>>,
}

impl Patience {
    /// Resolves when the connection must be closed, unless its delay ends before. `moved_bytes` shows its progress.
    pub(super) async fn ends<T>(
        &self,
        rt: &Rt,
        delay: Delay,
        is_wanted: impl Fn() -> bool,
        moved_bytes: impl Fn() -> usize,
    ) -> Result<T, CloseCause> {
        let begun = rt.now();
        let (mut moved, mut moved_at) = (moved_bytes(), begun);
        let mut was_wanted = false;
        loop {
            rt.sleep(limits::HOLDING_CROWDED_MAX).await;
            let now = rt.now();
            if moved_bytes() >= moved + limits::REQUEST_PIECE_BYTES {
                (moved, moved_at) = (moved_bytes(), now);
            }
            let is_late = now.since(moved_at) >= limits::HOLDING_MAX || now.since(begun) >= limits::TRICKLING_MAX;
            let is_crowded = self.ran_out.get().is_some_and(|at| now.since(at) < limits::HOLDING_MAX);
            let is_due = match delay {
                // A handler may have spent its time in a budget's queue, and have got its memory only a moment ago.
                Delay::Handling => is_late && was_wanted,
                Delay::Sending | Delay::Reading => is_late || is_crowded && moved_at < now,
            };
            was_wanted = is_wanted();
            if is_due && was_wanted {
                if is_late {
                    self.run_out(now);
                }
                return Err(CloseCause::HoldsMemory(delay));
            }
        }
    }

    pub(super) fn run_out(&self, now: Monotonic) {
        self.ran_out.set(Some(now));
    }
}

#[cfg(test)]
mod tests {
    use storage::disk::{SimDisk, SimDiskOptions};

    use super::*;
    use shard::testing::run;

    #[test]
    fn only_a_connection_without_progress_is_closed_early_and_only_for_a_while() {
        let runtime = runtime::sim::SimRuntime::new(1);
        let (_, rt) = runtime.new_executor("shard");
        let seconds = run(&runtime, &rt.clone(), &SimDisk::new(1, SimDiskOptions::default()), async move {
            let (patience, mut seconds) = (Patience::default(), Vec::new());
            for (pause_s, bytes_a_second, wanted_after_s) in
                [(0, 0, 0), (7, 0, 0), (2, 0, 0), (0, 50_000, 0), (0, 0, 99)]
            {
                rt.sleep(std::time::Duration::from_secs(pause_s)).await;
                let begun = rt.now();
                let elapsed = || rt.now().since(begun).as_secs() as usize;
                let ends = patience.ends::<()>(
                    &rt,
                    Delay::Reading,
                    || elapsed() >= wanted_after_s,
                    || elapsed() * bytes_a_second,
                );
                ends.await.expect_err("it is closed");
                seconds.push(elapsed());
            }
            seconds
        });
        assert_eq!(seconds, [10, 1, 10, 60, 99]);
    }

    #[test]
    fn a_handler_that_gets_its_memory_after_a_long_wait_may_use_it() {
        let runtime = runtime::sim::SimRuntime::new(1);
        let (_, rt) = runtime.new_executor("shard");
        let seconds = run(&runtime, &rt.clone(), &SimDisk::new(1, SimDiskOptions::default()), async move {
            let begun = rt.now();
            let elapsed = || rt.now().since(begun).as_secs();
            let is_wanted = || [12, 20, 21].contains(&elapsed());
            Patience::default().ends::<()>(&rt, Delay::Handling, is_wanted, || 0).await.expect_err("it is closed");
            elapsed()
        });
        assert_eq!(seconds, 21);
    }
}
