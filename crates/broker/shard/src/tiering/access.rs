//! Decides whether this broker may write or remove a topic's objects. The name of every new upload and list comes from
//! [`Access::may_write`], and every removal of one goes through the [`Remover`] of [`Access::may_remove`].
//!
//! | condition | prevents | write | remove |
//! |---|---|---|---|
//! | The store is the cluster's, and all brokers name it | harm by a mistyped path or an outdated copy | yes | yes |
//! | All in-sync replicas have written to the store | uploads that no other leader can read | the first | |
//! | This cluster is entered among the topic's [`Owners`] | that others take its objects for an ancestor's | yes | yes |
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
use tier::{Attempt, Owners, Remover, Signs, TierError};

use super::presence;
use crate::context::Context;
use crate::remote::Remote;
use crate::replicas::Replicas;

/// Task intervals from a broker's start to its first removal. By default, that is a little longer than the time between
/// two signs of a clone.
const INTERVALS_BEFORE_REMOVALS: u32 = 15;
/// How many times a leader lists the brokers that have written to the store, before it reports an absent one. The others
/// learn of a new tier at about the same time as the leader, so they may write a little later.
const PRESENCE_LISTINGS: u32 = 6;
const BETWEEN_PRESENCE_LISTINGS: Backoff = Backoff::from_millis(50, 1000);

pub(super) struct Access {
    cx: Rc<Context>,
    replicas: Rc<Replicas>,
    started_at: Monotonic,
    /// The brokers that are known to have written to this broker's store.
    present_brokers: RefCell<BTreeSet<BrokerId>>,
}

/// A partition's leader that wants to write the objects of the tier's next change.
pub(super) struct Writer<'a> {
    pub(super) id: PartitionId,
    /// The topic's folder in the store, which is named after another topic if this one was restored.
    pub(super) topic_folder: TopicId,
    pub(super) tier: &'a Tier,
    /// Whether this leader has entered the cluster among the topic's [`Owners`] already.
    pub(super) has_entered: bool,
    /// Whether the leader waits a few seconds for replicas that have not written to the store yet.
    pub(super) awaits_replicas: bool,
}

/// Why a write or removal is not allowed now.
pub(super) enum Refusal {
    /// The broker has only just started, or the metadata has no store with this broker's URL. If the store cannot become
    /// the cluster's, `identity` reports that.
    TooEarly,
    /// This in-sync replica has not written to the store, so it may have another one.
    Absent(BrokerId),
    Tier(TierError),
}

impl From<TierError> for Refusal {
    fn from(error: TierError) -> Refusal {
        Refusal::Tier(error)
    }
}

impl Access {
    pub(super) fn new(cx: Rc<Context>, replicas: Rc<Replicas>) -> Access {
        Access { started_at: cx.rt.now(), present_brokers: RefCell::default(), cx, replicas }
    }

    /// Succeeds if the store is the cluster's. Only then does the lack of an object prove a loss.
    pub(super) async fn may_use(&self) -> Result<(), Refusal> {
        if self.remote().confirm_store().await? { Ok(()) } else { Err(Refusal::TooEarly) }
    }

    /// Returns the attempt that names the objects of one change of the tier.
    pub(super) async fn may_write(&self, writer: Writer<'_>) -> Result<Attempt, Refusal> {
        let topic_id = writer.id.topic_id;
        self.may_use().await?;
        if writer.tier.stored.is_none() {
            let listings = if writer.awaits_replicas { PRESENCE_LISTINGS } else { 1 };
            self.await_presence(writer.id, listings).await?;
        }
        if !writer.has_entered {
            self.enter_owners(topic_id, writer.topic_folder).await?;
        }
        Ok(Attempt::new(&self.cx.image(), topic_id, writer.tier.number + 1, self.cx.rt.random_u64()))
    }

    /// Returns the judge of the topic's objects. `deletes_inherited` is its config `remote.log.delete.inherited`.
    pub(super) async fn may_remove(
        &self,
        topic_id: TopicId,
        topic_folder: TopicId,
        deletes_inherited: bool,
    ) -> Result<Remover<'_>, Refusal> {
        if !self.has_awaited_signs() {
            return Err(Refusal::TooEarly);
        }
        self.may_use().await?;
        let owners = self.enter_owners(topic_id, topic_folder).await?;
        let signs = self.read_signs().await?;
        Ok(Remover::new(owners, signs, deletes_inherited, || self.cx.image()))
    }

    /// Whether this broker has run long enough to see the sign of an original cluster that started at the same time.
    pub(super) fn has_awaited_signs(&self) -> bool {
        self.cx.rt.now().since(self.started_at) >= self.remote().interval().saturating_mul(INTERVALS_BEFORE_REMOVALS)
    }

    /// Reads the topic's owners from the store, and adds this cluster if it is missing.
    pub(super) async fn enter_owners(&self, topic_id: TopicId, topic_folder: TopicId) -> Result<Owners, TierError> {
        Owners::enter(self.remote().store()?, &self.cx.image(), topic_id, topic_folder).await
    }

    pub(super) async fn read_signs(&self) -> Result<Signs, TierError> {
        let signs = Signs::read(self.remote().store()?, &self.cx.image()).await?;
        // The cluster's own sign may be newer than this shard's image, and would then look like a clone's.
        if signs.check(&self.cx.image()).is_err() {
            self.cx.await_current().await;
        }
        Ok(signs)
    }

    /// Succeeds once each other in-sync replica of the partition has written its object to this store.
    async fn await_presence(&self, id: PartitionId, listings: u32) -> Result<(), Refusal> {
        let store = self.remote().store()?;
        let folder = presence::folder(&self.cx.image());
        let is_absent = |broker: &BrokerId| *broker != self.cx.me && !self.present_brokers.borrow().contains(broker);
        let first_absent = || self.cx.image().partition(id)?.isr.iter().copied().find(is_absent);
        for listing in (0..listings).take_while(|_| first_absent().is_some()) {
            self.cx.rt.sleep(BETWEEN_PRESENCE_LISTINGS.after(listing)).await;
            let names = store.list(&folder).await.map_err(TierError::from)?;
            self.present_brokers.replace(names.iter().filter_map(|name| name.parse().ok()).map(BrokerId).collect());
        }
        first_absent().map_or(Ok(()), |broker| Err(Refusal::Absent(broker)))
    }

    fn remote(&self) -> &Remote {
        &self.replicas.remote
    }
}
