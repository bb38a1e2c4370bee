//! Runs the reads of old records as background work.

use std::rc::Rc;

use futures_util::FutureExt;
use storage::drive::Work;
use storage::log::{Pause, ReadAhead, ReadDone, ReadError, ReadPlan};

use super::LogDir;

impl LogDir {
    /// Executes a read that no producer waits for.
    pub(crate) async fn read(&self, work: Work, plan: ReadPlan) -> Result<ReadDone, ReadError> {
        let pause: Pause<'_> = &|| self.await_slice(work).boxed_local();
        let is_gentle = !plan.is_ready() && self.has_producers();
        plan.in_background(work).execute_gently(is_gentle.then_some(pause)).await
    }

    /// Prefetches the data that a reader will request next, while the reader processes its last response. The pages are
    /// read in the class of that reader. Does nothing if too many read-aheads are in flight.
    pub(crate) fn read_ahead(self: &Rc<Self>, ahead: ReadAhead) {
        if self.reads_ahead.get() >= self.cx.memory.reads_ahead {
            return;
        }
        self.reads_ahead.update(|count| count + 1);
        let dir = self.clone();
        self.cx.rt.spawn(async move {
            ahead.execute().await;
            dir.reads_ahead.update(|count| count - 1);
        });
    }
}
