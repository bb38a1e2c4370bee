//! How long a client may hold memory for which other clients wait.
//!
//! *Invariants*: a slow client is closed only while another waits for a budget of which it holds a part.
//! *Why* patience runs out: of a thousand clients that do not read, a budget admits a few at a time. If each got the
//! full time, the clients behind them would wait for many minutes.

use std::cell::Cell;

use model::Monotonic;
use runtime::Rt;

use super::Closed;
use crate::limits;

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
    last_closed: Cell<Option<Monotonic>>,
}

impl Patience {
    /// Resolves when the connection must be closed, unless its delay ends before.
    pub(super) async fn ends<T>(&self, rt: &Rt, delay: Delay, is_wanted: impl Fn() -> bool) -> Result<T, Closed> {
        let begun = rt.now();
        loop {
            rt.sleep(limits::HOLDING_CROWDED_MAX).await;
            let now = rt.now();
            let is_crowded = self.last_closed.get().is_some_and(|at| now.since(at) < limits::HOLDING_MAX);
            // The delay of a handler may not be the client's doing.
            let is_late = now.since(begun) >= limits::HOLDING_MAX || is_crowded && delay != Delay::Handling;
            if is_late && is_wanted() {
                self.last_closed.set(Some(now));
                return Err(Closed::HoldsMemory(delay));
            }
        }
    }
}
