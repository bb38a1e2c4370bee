//! Raises metadata from below the oldest level at which this build serves, once a majority of the voters runs this build.
//!
//! *Which core*: metadata.
//! *Why* not with the votes of an earlier build: its operator may hold that level, or run still older brokers, which the
//! raise would lock out.
//! *Not here*: the steps (`metadata::controller::raise`).

use metadata::controller::raise_old_metadata;
use metadata::request::SubmitError;
use model::{BrokerId, level};

use super::Machine;

impl Machine {
    pub(super) fn raise_old_metadata(&mut self) -> Result<(), SubmitError> {
        self.propose_all(&raise_old_metadata(&self.proposed))
    }

    /// If this controller may not raise old metadata, a voter of an earlier build that may have elected it.
    pub(super) fn voter_against_raise(&self) -> Option<BrokerId> {
        if self.proposed.level() >= level::OLDEST {
            return None;
        }
        let voters = || self.proposed.voters().values().map(|voter| voter.node_id);
        let current = voters().filter(|voter| self.builds.get(voter).is_some_and(|build| !build.serves_old_levels));
        let is_minority = current.count() <= self.proposed.voters().len() / 2;
        voters().find(|voter| is_minority && self.serves_old_levels(*voter))
    }

    /// The broker of an earlier build that keeps the metadata at its old level. Call this once the node has caught up.
    pub(in crate::node) fn raise_blocked_by(&self) -> Option<BrokerId> {
        if self.controller_term.is_some() {
            return self.voter_against_raise();
        }
        // The raise may be among the entries that this node has yet to apply.
        let mut statuses = self.statuses.statuses_with_same_history(&self.image);
        let is_current = statuses.all(|(_, status)| status.applied.index <= self.image.version());
        self.controller_elsewhere().filter(|controller| is_current && self.serves_old_levels(*controller))
    }

    fn serves_old_levels(&self, broker: BrokerId) -> bool {
        self.builds.get(&broker).is_some_and(|build| build.serves_old_levels)
    }
}
