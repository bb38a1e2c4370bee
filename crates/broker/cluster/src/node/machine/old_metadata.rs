//! Raises metadata from below the oldest level at which this build serves, unless an earlier build still serves with it.
//!
//! *Which core*: metadata.
//! *Why* not then: the operator may hold that level, or run still older brokers, which the raise would lock out.
//! *Not here*: the steps (`metadata::controller::raise`).

use metadata::controller::raise_old_metadata;
use metadata::request::SubmitError;
use model::{BrokerId, level};

use super::Machine;

impl Machine {
    pub(super) fn raise_old_metadata(&mut self) -> Result<(), SubmitError> {
        if self.proposed.level() < level::OLDEST && self.broker_of_old_levels().is_some() {
            return Err(SubmitError::Busy);
        }
        self.propose_all(&raise_old_metadata(&self.proposed))
    }

    /// The broker of an earlier build whose cluster is at a level at which this node cannot serve.
    pub(in crate::node) fn raise_blocked_by(&self) -> Option<BrokerId> {
        // The raise may be among the entries that this node has yet to apply.
        let mut statuses = self.statuses.statuses_with_same_history(&self.image);
        let is_current = statuses.all(|(_, status)| status.applied.index <= self.image.version());
        let is_old = self.image.level().max(self.proposed.level()) < level::OLDEST;
        self.broker_of_old_levels().filter(|_| is_old && is_current)
    }

    fn broker_of_old_levels(&self) -> Option<BrokerId> {
        self.builds.iter().find(|(_, build)| build.serves_old_levels).map(|(broker, _)| *broker)
    }
}
