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

use metadata::image::HistoryRelation;

use super::{Node, NodeFailure};
use crate::peer::hello::{Dismissal, Refusal};
use crate::peer::status::{NodeStatus, StatusKey};
use crate::raft_log::origin;

/// How long a broker shows that it has refused a duplicate.
const DUPLICATE_SHOWN: Duration = Duration::from_secs(600);

const REPLACED: &str = "this broker has run with another data directory meanwhile. Start it once more: it then joins with \
                        this directory again, and fetches what it lacks";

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
            // The first such answer ends this process, once the marker is durable.
            Some(_) if self.is_replaced.get() => {}
            // A broker that has served clients was replaced on purpose, and one with another history has metadata to lose.
            Some((Dismissal::Replaced(status), _))
                if !self.is_settled.get() && status.relation_to(&self.image()) == HistoryRelation::Same =>
            {
                self.is_replaced.set(true);
                self.fail(NodeFailure::Removed(match origin::mark_replaced(&self.disk, &self.dir).await {
                    Ok(()) => REPLACED.to_owned(),
                    Err(error) => format!("another data directory has replaced this one, and {error}"),
                }));
            }
            Some((Dismissal::Replaced(status), reason)) => self.on_removed(raft_id, Some(status), reason),
            Some((Dismissal::Removed(status), reason)) => self.on_removed(raft_id, status.as_deref(), reason),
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

    fn on_removed(&self, raft_id: u64, status: Option<&NodeStatus>, reason: String) {
        let is_final = self.machine.borrow_mut().on_disowned(raft_id, status);
        if is_final {
            self.fail(NodeFailure::Removed(reason));
        }
    }

    pub(crate) fn on_duplicate_refused(&self) {
        self.duplicate_refused.set(Some(self.rt.now()));
    }

    pub(super) fn has_refused_duplicate(&self) -> bool {
        self.duplicate_refused.get().is_some_and(|at| self.rt.now().since(at) < DUPLICATE_SHOWN)
    }
}
