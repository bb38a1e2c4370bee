//! Proves that this broker's metadata is current, with raft's read index (section 6.4 of Ongaro's thesis).
//!
//! *Which core*: metadata.
//! *Invariants*: a caller relies only on a round that began after its call. All callers that wait share one round.
//! *Why* rounds are repeated: raft drops the request without a word while it has no leader, or one without a commit in
//! its term.

use std::cell::Cell;
use std::time::Duration;

use futures_lite::future::or;
use model::Monotonic;
use raft::ReadState;
use runtime::local::Pulse;

use super::Node;
use crate::limits;

/// The next round begins after this time, even if the last one has not ended.
const ROUND_PATIENCE: Duration = Duration::from_millis(200);

pub(super) struct Rounds {
    /// Begins each round's context. Raft ignores a context that another member uses, and an answer for an earlier
    /// process of this broker proves nothing.
    salt: [u8; 8],
    /// The number of the latest round, and when it began.
    begun: Cell<(u64, Monotonic)>,
    /// The number of the latest round that has ended, and its read index.
    ended: Cell<(u64, u64)>,
    changed: Pulse,
}

impl Rounds {
    pub(super) fn new(salt: u64) -> Rounds {
        let (begun, ended) = (Cell::new((0, Monotonic(0))), Cell::new((0, 0)));
        Rounds { salt: salt.to_be_bytes(), begun, ended, changed: Pulse::default() }
    }

    pub(super) fn on_answer(&self, answer: &ReadState) {
        let number = answer.request_ctx.strip_prefix(&self.salt).and_then(|number| number.try_into().ok());
        if let Some(number) = number {
            self.ended.update(|ended| ended.max((u64::from_be_bytes(number), answer.index)));
            self.changed.beat();
        }
    }
}

impl Node {
    /// Waits until all subscribers have acted on everything that was committed before this call. Returns false if that
    /// takes longer than [`limits::READ_INDEX_MAX`].
    pub async fn await_current(&self) -> bool {
        let current = async {
            self.reached(self.read_index().await).await;
            !self.stopping.get()
        };
        let late = async {
            self.rt.sleep(limits::READ_INDEX_MAX).await;
            false
        };
        or(current, late).await
    }

    async fn read_index(&self) -> u64 {
        let rounds = &self.read_rounds;
        let wanted = rounds.begun.get().0 + 1;
        loop {
            let ((begun, begun_at), (ended, index), now) = (rounds.begun.get(), rounds.ended.get(), self.rt.now());
            if ended >= wanted {
                return index;
            }
            if ended == begun || now.since(begun_at) >= ROUND_PATIENCE {
                rounds.begun.set((begun + 1, now));
                self.machine.borrow_mut().ask_read_index([rounds.salt, (begun + 1).to_be_bytes()].concat());
                self.work.beat();
            }
            or(rounds.changed.next(), self.rt.sleep_until(rounds.begun.get().1.after(ROUND_PATIENCE))).await;
        }
    }
}
