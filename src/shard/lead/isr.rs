//! Proposes ISR changes: this shard's leaders check their followers' progress, and send the changes that they want to
//! the controller. Each request carries all changes that accumulated while the previous request was in flight.
//!
//! *Invariants*: at most one request is under way; every proposal gets an answer, which is `IsrAnswer::Unknown` if the
//! controller sent none. Leaders learn of committed changes from the metadata.
//! *Not here*: which replicas lag, and which may join (`partition::isr`).

mod report;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use metadata::request as metadata_request;
use model::{IsrAnswer, IsrProposal};
use runtime::local::Notify;

use crate::limits;
use crate::shard::replica::Role;
use crate::shard::{Shard, State};

/// Proposals that are not sent yet.
#[derive(Default)]
pub(crate) struct Proposals {
    waiting: RefCell<Vec<IsrProposal>>,
    come: Notify,
}

impl Proposals {
    /// Queues a leader's proposal.
    pub(crate) fn add(&self, proposal: IsrProposal) {
        self.waiting.borrow_mut().push(proposal);
        self.come.notify();
    }
}

/// Runs the leaders' timers for as long as the shard lives: leaders check whether replicas lag, and whether waiting
/// produces have timed out. Sleeps while no leader needs its timer.
pub(crate) async fn keep_time(shard: Rc<Shard>) {
    // The controller replaces a leader that it has not heard from for one session timeout. A leader needs about half of
    // that time to notice that it has lost the controller, so only the other half is left.
    let patience = Duration::from_millis(shard.config.broker.broker_session_timeout_ms / 2);
    while !shard.stopping.get() {
        shard.waiting.notified().await;
        loop {
            let is_produce_waiting = shard.state.borrow().produces.waiting() > 0;
            let pause = if is_produce_waiting { limits::PRODUCE_TIMEOUT_SWEEP } else { limits::ISR_CHECK_INTERVAL };
            shard.rt.sleep(pause).await;
            if !shard.look_at_replicas(patience) && !is_produce_waiting {
                break;
            }
        }
    }
}

/// Sends proposals for as long as the shard lives.
pub(crate) async fn propose(shard: Rc<Shard>) {
    loop {
        shard.proposals.come.notified().await;
        // When a broker lags or returns, many partitions are affected at once: wait for all their proposals.
        shard.rt.yield_now().await;
        let proposals = shard.proposals.waiting.take();
        if !proposals.is_empty() {
            // Without a controller, the same changes are proposed twice a second. They are logged once.
            let news = shard.state.borrow_mut().take_news(&proposals);
            report::proposed(&shard.state.borrow(), &news, shard.rt.now());
            let answers = shard.ask_for(&proposals).await;
            report::answered(answers.as_deref(), news.len());
            shard.on_isr_answers(&proposals, answers.as_deref());
        }
    }
}

impl State {
    /// Returns the proposals that differ from the previous proposal for the same partition, and remembers them.
    fn take_news(&mut self, proposals: &[IsrProposal]) -> Vec<IsrProposal> {
        let mut is_news = |proposal: &&IsrProposal| {
            let role = self.partitions.get_mut(&proposal.partition).map(|replica| &mut replica.role);
            let Some(Role::Leader(leading)) = role else { return true };
            leading.told_proposal.replace((*proposal).clone()).as_ref() != Some(*proposal)
        };
        proposals.iter().filter(|proposal| is_news(proposal)).cloned().collect()
    }
}

impl Shard {
    /// Runs the leaders' timers. Returns whether some leader still needs its timer.
    fn look_at_replicas(&self, patience: Duration) -> bool {
        let now = self.rt.now();
        self.update(|state, effects| {
            self.refuse_early(state, now);
            let mut has_more = false;
            for (id, replica) in &mut state.partitions {
                if let Role::Leader(leading) = &mut replica.role
                    && leading.leader.needs_tick()
                {
                    has_more = true;
                    match state.image.controller() {
                        Some(_) => leading.leader.on_tick(now, effects),
                        None => leading.leader.on_tick_without_controller(now, patience, effects),
                    }
                    leading.on_moved(*id);
                }
            }
            has_more
        })
    }

    /// The controller's answers, in the order of the proposals; `None`: it is unknown whether the changes were made.
    async fn ask_for(&self, proposals: &[IsrProposal]) -> Option<Vec<IsrAnswer>> {
        let epoch = self.image().brokers().get(&self.me)?.epoch;
        let request = metadata_request::AlterIsr { broker: self.me, epoch, proposals: proposals.to_vec() };
        self.ask_controller(request).await?.ok().filter(|answers| answers.len() == proposals.len())
    }

    fn on_isr_answers(&self, proposals: &[IsrProposal], answers: Option<&[IsrAnswer]>) {
        let now = self.rt.now();
        self.update(|state, effects| {
            for (index, proposal) in proposals.iter().enumerate() {
                let answer = answers.map_or(IsrAnswer::Unknown, |answers| answers[index]);
                let IsrProposal { partition: id, leader_epoch, partition_epoch, .. } = *proposal;
                if let Some(replica) = state.partitions.get_mut(&id)
                    && let Role::Leader(leading) = &mut replica.role
                    && leading.leader.leader_epoch() == leader_epoch
                {
                    leading.leader.on_isr_answer(partition_epoch, answer, now, effects);
                    leading.on_moved(id);
                    replica.show();
                }
            }
        });
        self.waiting.notify();
    }
}
