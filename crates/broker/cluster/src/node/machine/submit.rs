//! Takes a request, has the controller decide it, and proposes the changes to raft.
//!
//! *Which core*: metadata.
//! *Not here*: the decisions (`node::decide`), and the answers, which `turn` sends when the changes are applied.

use metadata::change::Change;
use metadata::controller::balancer::hold_balancer;
use metadata::controller::{Decision, Rules, date_purges};
use metadata::request::{Reply, Request, SubmitError};
use model::{Monotonic, TopicId};
use runtime::local::{OneshotReceiver, OneshotSender, oneshot};

use super::{Machine, members};
use crate::node::decide::{DecisionInputs, decide, must_hand_over};

/// Maximum number of requests that wait for their commit or for acknowledgements; further requests are refused.
pub(crate) const WAITING_REQUESTS_MAX: usize = 4096;

type Outcome = Result<Reply, SubmitError>;

pub(super) struct Waiting {
    /// The answer is sent once this version is applied and acknowledged.
    pub(super) version: u64,
    pub(super) reply: Reply,
    pub(super) answer: OneshotSender<Outcome>,
    pub(super) submitted: Monotonic,
    /// Whether the request proposed a change that is not applied yet.
    pub(super) in_flight: bool,
}

impl Machine {
    /// Runs the controller logic for a request, and proposes the resulting changes.
    pub(in crate::node) fn submit(
        &mut self,
        request: &Request,
        ids: &[TopicId],
        now: Monotonic,
        wall_ms: i64,
    ) -> Result<OneshotReceiver<Outcome>, SubmitError> {
        self.watch_leadership();
        if self.controller_term.is_none() {
            return Err(SubmitError::NotController { controller: self.controller_elsewhere() });
        }
        self.sync_controller_state(now)?;
        // A heartbeat shows that its broker lives, even if it must be refused.
        self.on_request(request, now);
        if self.waiting.len() >= WAITING_REQUESTS_MAX {
            return Err(SubmitError::Busy);
        }
        let inputs = DecisionInputs {
            image: &self.proposed,
            rules: &self.rules(),
            liveness: &self.controller_state.liveness,
            standings: &self.standings,
            balancer: &self.controller_state.balancer,
            now,
            ids,
            index: self.raw.raft.raft_log.last_index() + 1,
            quorum: &|| self.quorum(now),
            builds: &self.builds,
        };
        let decision = decide(request, &inputs);
        let hold = hold_balancer(&self.proposed, request, &decision);
        let Decision { outcome, mut changes } = decision;
        date_purges(&self.proposed, &mut changes, wall_ms);
        // The hold comes first: a broker that gets a replica must know whether an operator has assigned it.
        let changes = Vec::from_iter(hold.into_iter().chain(changes));
        if must_hand_over(&outcome) {
            self.transfer_leadership("this broker is about to lose its vote", now);
        }
        let in_flight = !changes.is_empty();
        self.propose_all(&changes)?;
        // Raise the level now, so that a client finds the new one as soon as the last broker is ready.
        if in_flight || matches!(request, Request::RegisterBroker(_)) {
            self.raise_level();
        }
        let (answer, ticket) = oneshot();
        let version = self.proposed.version();
        self.waiting.push_back(Waiting { version, reply: outcome, answer, submitted: now, in_flight });
        Ok(ticket)
    }

    /// The rules for the next decision.
    pub(super) fn rules(&self) -> Rules {
        self.rules.under(&self.proposed)
    }

    pub(super) fn propose_all(&mut self, changes: &[Change]) -> Result<(), SubmitError> {
        // Raft would silently replace a second change of the members with an empty entry.
        if self.raw.raft.has_pending_conf() && changes.iter().any(|change| change.of_member().is_some()) {
            return Err(SubmitError::Busy);
        }
        changes.iter().try_for_each(|change| self.propose(change))
    }

    pub(super) fn propose(&mut self, change: &Change) -> Result<(), SubmitError> {
        let index = self.raw.raft.raft_log.last_index() + 1;
        let bytes = change.to_bytes().map_err(|error| SubmitError::TooLarge(error.to_string()))?;
        let (after, _) = self.proposed.apply(index, change).expect("a decision fits the image it was made over");
        // raft drops the proposal if too much is uncommitted, or while leadership is being transferred.
        let proposed = match change.of_member() {
            Some(change) => self.raw.propose_conf_change(bytes, members::for_raft(change)),
            None => self.raw.propose(Vec::new(), bytes),
        };
        proposed.map_err(|_| SubmitError::Busy)?;
        assert_eq!(self.raw.raft.raft_log.last_index(), index);
        self.proposed = after;
        Ok(())
    }
}
