//! Detects two processes that run as the same broker, and brokers whose metadata has a different history.
//!
//! *Which core*: metadata.
//! *Invariants*: a process is refused as a duplicate only before it has registered, and so before it has served a client.
//! *Not here*: the rules for elections and histories (`machine::restore`), finding a duplicate (`quorum::transport`).
//!
//! A refused clone writes `metadata/duplicate`, so that it cannot take over when the original restarts. The brokers
//! recognise a clone only while the original answers. They make the clone exit only while they have a controller. If
//! the original is unreachable, they treat the clone as a restored broker.

use std::time::Duration;

use super::{Node, NodeFailure};
use crate::peer::hello::{Dismissal, Refusal};
use crate::peer::status::{NodeStatus, StatusKey};
use crate::raft_log::origin;

/// How long a broker shows that it has refused a duplicate.
const DUPLICATE_SHOWN: Duration = Duration::from_secs(600);

impl Node {
    pub fn status(&self) -> NodeStatus {
        self.machine.borrow().status()
    }

    pub(crate) fn status_key(&self) -> StatusKey {
        self.machine.borrow().status_key()
    }

    /// `None`: the member is no longer connected.
    pub(crate) fn on_status(&self, raft_id: u64, status: Option<NodeStatus>) {
        self.machine.borrow_mut().on_status(raft_id, status);
        self.work.beat();
    }

    /// Call this once the image has this process's registration.
    pub async fn on_registered(&self) {
        self.is_settled.set(true);
        if let Err(error) = origin::adopt(&self.disk, &self.dir).await {
            tracing::warn!("metadata: a copy of this data directory may not be recognised as one: {error}");
        }
        self.machine.borrow_mut().on_registered();
    }

    /// Handles the outcome of dialing a member. `refusal` is `None` unless it has dismissed this broker.
    pub(crate) async fn on_dialed(&self, raft_id: u64, refusal: Option<&Refusal>) {
        match refusal.and_then(|refusal| Some((refusal.dismissal.as_ref()?, refusal.reason.clone()))) {
            None => self.machine.borrow_mut().forget_disowning(raft_id),
            Some((Dismissal::Removed(status), reason)) => {
                let is_final = self.machine.borrow_mut().on_disowned(raft_id, status.as_deref());
                if is_final {
                    self.fail(NodeFailure::Removed(reason));
                }
            }
            // The controller decides between two processes that have both registered.
            Some((Dismissal::Duplicate, _)) if self.is_settled.replace(true) => {}
            Some((Dismissal::Duplicate, reason)) => {
                if let Err(error) = origin::mark_duplicate(&self.disk, &self.dir).await {
                    tracing::warn!("metadata: cannot keep this data directory from starting again: {error}");
                }
                self.fail(NodeFailure::Removed(reason));
            }
        }
        self.work.beat();
    }

    pub(crate) fn on_duplicate_refused(&self) {
        self.duplicate_refused.set(Some(self.rt.now()));
    }

    pub(super) fn has_refused_duplicate(&self) -> bool {
        self.duplicate_refused.get().is_some_and(|at| self.rt.now().since(at) < DUPLICATE_SHOWN)
    }
}
