//! Sees to it that deleted records do not stay in the journal's files.
//!
//! The entries that the journal has at one moment must be gone by a deadline, which a purge brings forward. A busy
//! journal overwrites them by itself. Any other is emptied at the deadline, and filled with zeros.
//!
//! *Why* it waits: while the journal is emptied, small writes are slow, which matters only to a busy one.

use std::rc::Rc;
use std::time::Duration;

use model::Monotonic;
use storage::disk::DiskError;

use super::Stage;
use crate::log_dir::LogDir;

const AFTER_PURGE: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct Schedule {
    due: Option<Due>,
    /// Whether a task works on the erasure.
    is_running: bool,
    pub(super) is_zeroing: bool,
}

#[derive(Clone, Copy)]
struct Due {
    /// The entries below this number must go.
    below_entry: u64,
    /// The tails of the files are zeroed from then on.
    tails_from: Monotonic,
    deadline: Monotonic,
    is_for_purge: bool,
}

impl Schedule {
    /// Whether the journal may still have records of a purged topic.
    pub(super) fn follows_purge(&self) -> bool {
        self.due.is_some_and(|due| due.is_for_purge)
    }
}

impl LogDir {
    pub(crate) fn on_topic_purged(&self) {
        let (journalling, now) = (&mut *self.journal.borrow_mut(), self.cx.rt.now());
        let Some(below_entry) = journalling.made().map(|journal| journal.next_number()) else { return };
        let due = &mut journalling.erasure.due;
        let deadline = due.map_or(now.after(AFTER_PURGE), |due| due.deadline.min(now.after(AFTER_PURGE)));
        *due = Some(Due { below_entry, tails_from: now, deadline, is_for_purge: true });
    }

    /// Housekeeping calls this in each round.
    pub(crate) fn erase_journal_when_due(self: &Rc<Self>) {
        let (journalling, now) = (&mut *self.journal.borrow_mut(), self.cx.rt.now());
        let (Stage::Made(journal), schedule) = (&mut journalling.stage, &mut journalling.erasure) else { return };
        if schedule.is_running {
            return;
        }
        let Some(due) = schedule.due.filter(|due| journal.has_traces_below(due.below_entry)) else {
            let (below_entry, period) = (journal.next_number(), self.cx.config.journal.erasure_period);
            let (tails_from, deadline) = (now.after(period / 2), now.after(period));
            schedule.due = Some(Due { below_entry, tails_from, deadline, is_for_purge: false });
            return;
        };
        let dir = self.clone();
        if now >= due.deadline {
            schedule.is_running = true;
            self.cx.rt.spawn(async move { dir.end_erasure(dir.erase_journal().await) });
        } else if let Some(zeroing) = (now >= due.tails_from).then(|| journal.erase_tail()).flatten() {
            schedule.is_running = true;
            self.cx.rt.spawn(async move { dir.end_erasure(zeroing.await.map(|()| true)) });
        }
    }

    /// Returns false if the journal cannot be emptied now.
    async fn erase_journal(&self) -> Result<bool, DiskError> {
        let one_at_a_time = self.emptying.lock().await;
        let is_empty = self.empty_journal(self.cx.rt.now().after(limits::DISK_TROUBLE_MAX)).await.unwrap_or(false);
        let erasure = match &mut self.journal.borrow_mut().stage {
            Stage::Made(journal) if is_empty => journal.begin_erasure(),
            _ => return Ok(false),
        };
        self.journal.borrow_mut().erasure.is_zeroing = true;
        erasure.first_blocks().await?;
        // A truncation need not wait for the rest.
        drop(one_at_a_time);
        erasure.other_blocks(&self.drive).await.map(|()| true)
    }

    fn end_erasure(&self, outcome: Result<bool, DiskError>) {
        if let Some(error) = outcome.as_ref().err().filter(|error| !error.is_shortage()) {
            self.fail(format_args!("the journal could not be erased: {error}"));
        }
        let journalling = &mut *self.journal.borrow_mut();
        let schedule = &mut journalling.erasure;
        (schedule.is_running, schedule.is_zeroing) = (false, false);
        if let (Stage::Made(journal), Err(_)) = (&mut journalling.stage, &outcome) {
            journal.on_not_erased();
        }
        if let (Some(due), Ok(false) | Err(_)) = (&mut schedule.due, outcome) {
            due.deadline = due.deadline.max(self.cx.rt.now().after(AFTER_PURGE));
        }
    }
}
