//! Gets and renews a shard's permission to compact, its *turn*. The metadata core gives turns to a few shards at a
//! time.
//!
//! *Invariants*: a turn is renewed only while its compaction makes progress.

use std::cell::Cell;

use mesh::message::{CompactionTurn, EndCompaction};

use crate::context::Context;

pub(super) struct Turn<'a> {
    cx: &'a Context,
    request: CompactionTurn,
    /// The broker's compactions, as of the last renewal.
    compactions: Cell<usize>,
    has_progressed: Cell<bool>,
}

impl Turn<'_> {
    /// Waits until it is this shard's turn. `None`: the broker is stopping.
    pub(super) async fn take(cx: &Context, keys_bytes: usize, budget_bytes: usize) -> Option<Turn<'_>> {
        let request = CompactionTurn { shard: cx.id, keys_bytes, budget_bytes };
        let compactions = cx.ask_metadata_core(request).await.ok()?;
        Some(Turn { cx, request, compactions: Cell::new(compactions), has_progressed: Cell::new(false) })
    }

    /// This compaction's share of the broker's `bytes_per_second`.
    pub(super) fn share_of(&self, bytes_per_second: f64) -> f64 {
        bytes_per_second / self.compactions.get().max(1) as f64
    }

    /// The compaction has done a step, or pauses by its own choice.
    pub(super) fn on_progress(&self) {
        self.has_progressed.set(true);
    }

    /// Never returns. A compaction whose turn has run out goes on: it has its memory already, and while it waited, its
    /// partition could not be closed.
    pub(super) async fn keep<T>(&self) -> T {
        loop {
            self.cx.rt.sleep(limits::COMPACTION_RENEWAL).await;
            if self.has_progressed.take()
                && let Ok(compactions) = self.cx.ask_metadata_core(self.request).await
            {
                self.compactions.set(compactions);
            }
        }
    }

    pub(super) fn end(self) {
        drop(self.cx.ask_metadata_core(EndCompaction(self.cx.id)));
    }
}
