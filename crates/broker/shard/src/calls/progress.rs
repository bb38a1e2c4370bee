//! The calls with which a leader loads and stores the progress of share groups at their coordinators.
//!
//! *Not here*: trying again, because only the leader knows whether it still needs the call.

use mesh::message::{CoordinateGroup, GroupRequest};
use metadata::controller::offsets_topic;
use model::share::{LoadProgress, Loaded, ProgressError, StoreProgress};
use model::{Monotonic, PartitionId};

use super::Calls;

/// One outcome for each write, in order.
pub(super) type Stored = Vec<Result<(), ProgressError>>;

impl Calls {
    pub(crate) async fn load_progress(&self, load: LoadProgress, until: Monotonic) -> Result<Loaded, ProgressError> {
        let coordinator = self.coordinator_of(&load.group_id).ok_or(ProgressError::Unavailable)?;
        self.ask_leader(coordinator, until, |_| (coordinator, load)).await.ok_or(ProgressError::Unavailable)?
    }

    /// The groups of all writes must belong to one partition of `__consumer_offsets`.
    pub(crate) async fn store_progress(&self, writes: Vec<StoreProgress>, until: Monotonic) -> Stored {
        let count = writes.len();
        let stored = match writes.first().and_then(|write| self.coordinator_of(&write.group_id)) {
            Some(coordinator) => self.ask_leader(coordinator, until, |_| (coordinator, writes)).await.flatten(),
            None => None,
        };
        stored.filter(|stored| stored.len() == count).unwrap_or_else(|| vec![Err(ProgressError::Unavailable); count])
    }

    fn coordinator_of(&self, group_id: &str) -> Option<PartitionId> {
        offsets_topic(&self.cx.view.borrow_image()).map(|topic| topic.partition_for(group_id))
    }

    pub(super) async fn serve_load(
        &self,
        (partition, load): (PartitionId, LoadProgress),
    ) -> Result<Loaded, ProgressError> {
        let ask: GroupRequest =
            Box::new(move |groups, _, _, ticket, effects| groups.load_progress(ticket, &load, effects));
        match self.cx.ask_owner(partition, CoordinateGroup { partition, ask }).await {
            Ok(Ok(groups::Response::LoadProgress(loaded))) => loaded,
            _ => Err(ProgressError::Unavailable),
        }
    }

    /// Returns `None` if the coordinator is unavailable.
    pub(super) async fn serve_store(&self, (partition, writes): (PartitionId, Vec<StoreProgress>)) -> Option<Stored> {
        let ask: GroupRequest =
            Box::new(move |groups, _, _, ticket, effects| groups.store_progress(ticket, writes, effects));
        match self.cx.ask_owner(partition, CoordinateGroup { partition, ask }).await {
            Ok(Ok(groups::Response::StoreProgress(stored))) => Some(stored),
            _ => None,
        }
    }
}
