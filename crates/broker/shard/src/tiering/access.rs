//! Decides whether this broker may write or remove a topic's objects. The name of every new upload and list comes from
//! [`StoreAccess::permit_write`], and every removal of one goes through the [`Remover`] of
//! [`StoreAccess::permit_removal`].
//!
//! | condition | prevents | write | remove |
//! |---|---|---|---|
//! | The store is the cluster's, and all brokers name it | harm by a mistyped path or an outdated copy | yes | yes |
//! | All in-sync replicas have written to the store | uploads that no other leader can read | the first | |
//! | This cluster is among the topic's [`FolderOwners`] | that others take its objects for an ancestor's | yes | yes |
//! | This broker has run long enough to see a clone's sign | removals by a clone that starts with its original | | yes |
//! | No clone has left a sign | removing what the clone, or its original, needs | | yes |
//! | No object's name shows a clone (1) | the same, if the clone's sign is gone | | yes |
//! | The object is this cluster's, or an ancestor's (2) | removing what another cluster needs | | yes |
//!
//! With the topic's config `remote.log.delete.inherited`, an operator says that the other cluster is gone. That waives the
//! condition (1), and is required for the ancestors in (2).
//!
//! The conditions are checked when a step or a purge begins. The [`Remover`] checks the last three for each listing.
//! *Not here*: the empty objects that serve as evidence, which need no such right (`identity`, `presence`, `signs`);
//! whether an object is still in use (`tier::destroy`).

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use metadata::image::Tier;
use model::{BrokerId, Monotonic, PartitionId, TopicId};
use runtime::Backoff;
use tier::{Attempt, FolderOwners, Remover, Signs, TierError};

use super::presence;
use crate::context::Context;
use crate::remote::Remote;
use crate::replicas::Replicas;

/// For this many task intervals after its start, a broker removes no objects. If its cluster has a running clone, the
/// clone leaves a sign of life in the store meanwhile: by default it does so a little more often.
const STARTUP_INTERVALS_WITHOUT_REMOVALS: u32 = 15;
/// How many times a leader looks in the store for the objects by which its in-sync replicas show that they reach the
/// store, before it reports one as absent. The replicas learn that a topic is tiered at about the same time as the
/// leader, so they may write their objects a little later.
const PRESENCE_CHECKS_MAX: u32 = 6;
const PRESENCE_CHECK_BACKOFF: Backoff = Backoff::from_millis(50, 1000);

pub(super) struct StoreAccess {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    started_at: Monotonic,
    /// The brokers that are known to have written to this broker's store.
    brokers_seen_in_store: RefCell<BTreeSet<BrokerId>>,
}

/// A partition leader's request for permission to write objects to the remote store.
pub(super) struct WriteRequest<'a> {
    pub(super) id: PartitionId,
    /// The topic's folder in the store, which is named after another topic if this one was restored.
    pub(super) topic_folder: TopicId,
    pub(super) tier: &'a Tier,
    /// Whether the leader knows that this cluster is registered in the store as one of the topic's [`FolderOwners`].
    pub(super) is_registered_owner: bool,
    /// Whether the leader waits a few seconds for replicas that have not written to the store yet.
    pub(super) waits_for_absent_replicas: bool,
}

/// Why a write or removal is not allowed now.
pub(super) enum AccessRefusal {
    /// The broker has only just started, or the metadata has no store with this broker's URL. If the store cannot become
    /// the cluster's, `identity` reports that.
    TooEarly,
    /// This in-sync replica's broker has not written its presence object to the store, so it may be using a different
    /// store.
    Absent(BrokerId),
    Tier(TierError),
}

impl From<TierError> for AccessRefusal {
    fn from(error: TierError) -> AccessRefusal {
        AccessRefusal::Tier(error)
    }
}

impl StoreAccess {
    pub(super) fn new(cx: Rc<Context>, replicas: Rc<Replicas>) -> StoreAccess {
        StoreAccess { started_at: cx.rt.now(), brokers_seen_in_store: RefCell::default(), cx, replicas }
    }

    /// Succeeds if this broker's remote store is the one that the cluster uses. In any other store, a missing object
    /// would not mean that data is lost.
    pub(super) async fn require_cluster_store(&self) -> Result<(), AccessRefusal> {
        if self.remote().confirm_cluster_store().await? { Ok(()) } else { Err(AccessRefusal::TooEarly) }
    }

    /// Checks that the leader may write to the store. Returns the [`Attempt`] from which the names of the new objects
    /// are made, for one change of the partition's tier.
    pub(super) async fn permit_write(&self, request: WriteRequest<'_>) -> Result<Attempt, AccessRefusal> {
        let topic_id = request.id.topic_id;
        self.require_cluster_store().await?;
        if request.tier.stored.is_none() {
            let listings = if request.waits_for_absent_replicas { PRESENCE_CHECKS_MAX } else { 1 };
            self.await_replicas_in_store(request.id, listings).await?;
        }
        if !request.is_registered_owner {
            self.register_as_folder_owner(topic_id, request.topic_folder).await?;
        }
        Ok(Attempt::new(&self.cx.image(), topic_id, request.tier.number + 1, self.cx.rt.random_u64()))
    }

    /// Checks that this broker may remove objects now, and returns the [`Remover`] that decides about each object of
    /// the topic. `deletes_inherited` is the topic's config `remote.log.delete.inherited`.
    pub(super) async fn permit_removal(
        &self,
        topic_id: TopicId,
        topic_folder: TopicId,
        deletes_inherited: bool,
    ) -> Result<Remover<'_>, AccessRefusal> {
        if !self.is_clone_detection_wait_over() {
            return Err(AccessRefusal::TooEarly);
        }
        self.require_cluster_store().await?;
        let owners = self.register_as_folder_owner(topic_id, topic_folder).await?;
        let signs = self.read_signs_of_life().await?;
        Ok(Remover::new(owners, signs, deletes_inherited, || self.cx.image()))
    }

    /// Whether this broker has run long enough to detect a clone of its cluster, or the original if it is in the clone.
    /// Even if both started at the same time, the other cluster has left a sign of life in the store by now.
    pub(super) fn is_clone_detection_wait_over(&self) -> bool {
        self.cx.rt.now().since(self.started_at)
            >= self.remote().task_interval().saturating_mul(STARTUP_INTERVALS_WITHOUT_REMOVALS)
    }

    /// Reads from the store which clusters write to the topic's folder, and registers this cluster there if it is
    /// missing.
    pub(super) async fn register_as_folder_owner(
        &self,
        topic_id: TopicId,
        topic_folder: TopicId,
    ) -> Result<FolderOwners, TierError> {
        FolderOwners::read_and_register(self.remote().store()?, &self.cx.image(), topic_id, topic_folder).await
    }

    pub(super) async fn read_signs_of_life(&self) -> Result<Signs, TierError> {
        let signs = Signs::read(self.remote().store()?, &self.cx.image()).await?;
        // If a sign seems to be a clone's, wait for current metadata. The sign may be this cluster's own, named after a
        // metadata change that this shard has not applied yet.
        if signs.check(&self.cx.image()).is_err() {
            self.cx.await_current_metadata().await;
        }
        Ok(signs)
    }

    /// Succeeds once the broker of each other in-sync replica has written its presence object to this store, which
    /// proves that it uses the same store. Lists those objects at most `listings` times.
    async fn await_replicas_in_store(&self, id: PartitionId, listings: u32) -> Result<(), AccessRefusal> {
        let store = self.remote().store()?;
        let folder = presence::folder(&self.cx.image());
        let is_absent =
            |broker: &BrokerId| *broker != self.cx.me && !self.brokers_seen_in_store.borrow().contains(broker);
        let first_absent = || self.cx.image().partition(id)?.isr.iter().copied().find(is_absent);
        for listing in (0..listings).take_while(|_| first_absent().is_some()) {
            self.cx.rt.sleep(PRESENCE_CHECK_BACKOFF.after(listing)).await;
            let names = store.list(&folder).await.map_err(TierError::from)?;
            self.brokers_seen_in_store
                .replace(names.iter().filter_map(|name| name.parse().ok()).map(BrokerId).collect());
        }
        first_absent().map_or(Ok(()), |broker| Err(AccessRefusal::Absent(broker)))
    }

    fn remote(&self) -> &Remote {
        &self.replicas.remote
    }
}
