//! A shard's periodic work: checkpoints, metrics, retention and compaction.
//!
//! *Invariants*: an idle shard only checks its clock now and then.

mod compaction;
mod notices;
mod refused;
mod retention;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use futures_lite::future::or;
use runtime::local::Notify;

use super::assign::Assigner;
use super::context::Context;
use super::coordinator::{GroupCoordinators, Published, TransactionCoordinators};
use super::logs::Logs;
use super::queues::Queues;
use super::replicas::Replicas;
use notices::Notices;

pub(super) use compaction::Cleaner;

pub struct Housekeeping {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    logs: Rc<Logs>,
    timestamps_refused: RefCell<Notices<Arc<str>>>,
    /// Notified in each round in which a disk is full, or nearly so.
    shortage: Notify,
}

impl Housekeeping {
    pub(super) fn new(cx: Rc<Context>, replicas: Rc<Replicas>, logs: Rc<Logs>) -> Housekeeping {
        Housekeeping { cx, replicas, logs, timestamps_refused: RefCell::default(), shortage: Notify::default() }
    }

    /// Runs until the shard stops.
    pub(super) async fn run(
        self: Rc<Self>,
        assigner: Rc<Assigner>,
        groups: Rc<GroupCoordinators>,
        transactions: Rc<TransactionCoordinators>,
        queues: Rc<Queues>,
    ) {
        or(self.keep_up(&assigner, &groups, &transactions, &queues), self.apply_retention()).await;
    }

    async fn keep_up(
        &self,
        assigner: &Assigner,
        groups: &GroupCoordinators,
        transactions: &TransactionCoordinators,
        queues: &Queues,
    ) {
        let mut published = Published::default();
        for round in (0..).take_while(|_| !self.cx.is_stopping()) {
            self.cx.rt.sleep(limits::HOUSEKEEPING_INTERVAL).await;
            self.logs.write_due_checkpoints().await;
            if !self.replicas.states.ids_lacking_space().is_empty() {
                assigner.assign_again().await;
            }
            if self.logs.dirs.working().any(|dir| dir.needs_space() || dir.is_full()) {
                self.shortage.notify();
            }
            self.logs.schedule_quiet_write_backs();
            self.logs.dirs.working().for_each(|dir| dir.erase_journal_when_due());
            self.replicas.limit_aborts();
            self.log_refused();
            self.replicas.update_metrics(round);
            let delayed = self.logs.dirs.working().map(|dir| dir.drive.count_delayed_claims());
            self.cx.metrics.background_delayed.set_size(delayed.sum());
            transactions.update_metrics();
            queues.update_metrics();
            groups.update_metrics(&mut published).await;
        }
    }
}
