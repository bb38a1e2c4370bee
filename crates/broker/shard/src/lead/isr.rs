//! Proposes ISR changes: this shard's leaders check their followers' progress, and send the changes that they want to
//! the controller. Each request carries all changes that accumulated while the previous request was in flight.
//!
//! *Invariants*: at most one request is under way; every proposal gets an answer, which is `IsrAnswer::Unknown` if the
//! controller sent none. Leaders learn of committed changes from the metadata.
//! *Not here*: which replicas lag, and which may join (`replication::isr`).

mod report;

use std::rc::Rc;
use std::time::Duration;

use metadata::request as metadata_request;
use model::{IsrAnswer, IsrProposal, Monotonic};

use super::Leaders;
use crate::replicas::Role;

impl Leaders {
    /// Runs the leaders' timers for as long as the shard lives: leaders check whether replicas lag, and whether waiting
    /// produces have timed out. Sleeps while no leader needs its timer.
    pub(crate) async fn keep_time(self: Rc<Self>) {
        // The controller replaces a leader that it has not heard from for one session timeout. A leader needs about
        // half of that time to notice that it has lost the controller, so only the other half is left.
        let controller_timeout = Duration::from_millis(self.cx.config.broker.broker_session_timeout_ms / 2);
        while !self.cx.is_stopping() {
            self.replicas.leader_timer_wake_up.notified().await;
            loop {
                let is_produce_waiting = self.replicas.produces.pending.has_waiters();
                let pause = if is_produce_waiting { limits::PRODUCE_TIMEOUT_SWEEP } else { limits::ISR_CHECK_INTERVAL };
                let due = self.cx.rt.now().after(pause);
                self.cx.rt.sleep(pause).await;
                let needs_timer = self.tick(due, controller_timeout) | self.look_for_stalls();
                if !needs_timer && !is_produce_waiting {
                    break;
                }
            }
        }
    }

    /// Sends proposals for as long as the shard lives.
    pub(crate) async fn propose(self: Rc<Self>) {
        loop {
            self.replicas.proposals.filled().await;
            // When a broker lags or returns, many partitions are affected at once: wait for all their proposals.
            self.cx.rt.yield_now().await;
            let proposals = self.replicas.proposals.take();
            if !proposals.is_empty() {
                // Without a controller, the same changes are proposed twice a second. They are logged once.
                let unlogged = self.take_unlogged(&proposals);
                report::proposed(&self.replicas.table(), &unlogged, self.cx.rt.now());
                let answers = self.ask_for(&proposals).await;
                report::answered(answers.as_deref(), unlogged.len());
                self.on_isr_answers(&proposals, answers.as_deref());
            }
        }
    }

    /// Returns the proposals that differ from the previous proposal for the same partition, and remembers them.
    fn take_unlogged(&self, proposals: &[IsrProposal]) -> Vec<IsrProposal> {
        let table = &mut *self.replicas.table_mut();
        let mut is_new = |proposal: &&IsrProposal| {
            let Some(leading) = table.leading(proposal.partition) else { return true };
            leading.logged_proposal.replace((*proposal).clone()).as_ref() != Some(*proposal)
        };
        proposals.iter().filter(|proposal| is_new(proposal)).cloned().collect()
    }

    /// Runs the leaders' timers, which were `due` by now. Returns whether some leader still needs its timer.
    fn tick(&self, due: Monotonic, controller_timeout: Duration) -> bool {
        let now = self.cx.rt.now();
        let frozen = Some(now.since(due)).filter(|late| *late >= limits::ISR_CHECK_INTERVAL);
        let has_controller = self.cx.image().controller().is_some() && !self.cx.view.has_lost_metadata_core();
        let streams = self.streams.borrow();
        let moved = Vec::from_iter(streams.iter().filter(|it| it.traffic.take_has_moved()).map(|it| it.broker));
        drop(streams);
        self.replicas.refuse_early(now);
        self.replicas.update(|table, effects| {
            table.tick(|replica| {
                let Role::Leader(leading) = &mut replica.role else { return false };
                if !leading.leader.needs_tick() {
                    return false;
                }
                frozen.into_iter().for_each(|time| leading.leader.on_frozen(time, now));
                leading.leader.on_streams_moved(&moved, now);
                match has_controller {
                    true => leading.leader.on_tick(now, effects),
                    false => leading.leader.on_tick_without_controller(now, controller_timeout, effects),
                }
                leading.on_moved(replica.id);
                true
            })
        })
    }

    /// The controller's answers, in the order of the proposals; `None`: it is unknown whether the changes were made.
    async fn ask_for(&self, proposals: &[IsrProposal]) -> Option<Vec<IsrAnswer>> {
        let epoch = self.cx.broker_epoch()?;
        let request = metadata_request::AlterIsr { broker: self.cx.me, epoch, proposals: proposals.to_vec() };
        self.cx.ask_controller(request).await?.ok().filter(|answers| answers.len() == proposals.len())
    }

    fn on_isr_answers(&self, proposals: &[IsrProposal], answers: Option<&[IsrAnswer]>) {
        let now = self.cx.rt.now();
        self.replicas.update(|table, effects| {
            for (index, proposal) in proposals.iter().enumerate() {
                let answer = answers.map_or(IsrAnswer::Unknown, |answers| answers[index]);
                let IsrProposal { partition: id, leader_epoch, partition_epoch, .. } = *proposal;
                if let Some(replica) = table.get_mut(id)
                    && let Role::Leader(leading) = &mut replica.role
                    && leading.leader.leader_epoch() == leader_epoch
                {
                    leading.leader.on_isr_answer(partition_epoch, answer, now, effects);
                    leading.on_moved(id);
                    replica.update_metrics();
                }
            }
        });
        self.replicas.leader_timer_wake_up.notify();
    }
}
