//! The shard's part when a replica changes its data directory: it stops following, and later goes on in the old directory
//! or begins anew in another. A replica whose directory is lost only begins anew.
//!
//! *Not here*: the order of the steps, which makes that safe (the server's `disks::moves`).

use mesh::message::Paused;
use metadata::image::Image;
use model::PartitionId;

use super::Assigner;
use super::close::Gone;

impl Assigner {
    /// Has the replicas that a reassignment adds wait for the choice of their directories. The shard has had no replica
    /// of the partitions `ids` so far.
    pub(super) fn note_arrivals(&self, image: &Image, ids: impl Iterator<Item = PartitionId>) {
        let is_new = |id: &PartitionId| image.partition(*id).is_some_and(|it| it.is_new_on(self.cx.me));
        let arrived = &mut *self.followers.arrived.borrow_mut();
        arrived.retain(|id, _| is_new(id));
        let may_be_by_hand =
            |id: &PartitionId| image.is_assigned_by_hand() || image.topic(id.topic_id).is_some_and(|it| it.is_pinned);
        if self.logs.dirs.all().len() > 1 {
            let from = self.cx.rt.now().after(limits::DIRECTORY_CHOICE_WAIT);
            arrived.extend(ids.filter(is_new).filter(may_be_by_hand).map(|id| (id, from)));
        }
    }

    /// A replica that leads goes on doing so.
    pub(crate) async fn pause(&self, id: PartitionId) -> Option<Paused> {
        let _one_at_a_time = self.assigning.lock().await;
        let image = self.cx.image();
        self.replicas.states.set_following_paused(id, true);
        self.followers.follow_on_stream(&image, None, id);
        let has_followed = !self.followers.arrived.borrow().contains_key(&id);
        Some(if has_followed { Paused::In(image.partition(id)?.leader_epoch) } else { Paused::BeforeFollowing })
    }

    pub(crate) async fn resume(&self, id: PartitionId) {
        let _one_at_a_time = self.lock_to_open().await;
        self.replicas.states.set_following_paused(id, false);
        let Some(topic) = self.cx.image().topic(id.topic_id).cloned() else { return };
        let place = self.logs.dirs.place_of(id);
        if self.replicas.table().get(id).is_some_and(|replica| !place.is_ok_and(|dir| dir.holds(replica))) {
            self.followers.arrived.borrow_mut().remove(&id);
            self.close(&topic, id, Gone::Relocated).await;
            self.retire_next(1).await;
        }
        self.open_all([id]).await;
    }

    /// Opens replicas in their new directories. They have failed to open in the lost ones.
    pub(crate) async fn replace_lost(&self, ids: Vec<PartitionId>) {
        let _one_at_a_time = self.assigning.lock().await;
        // The lock is kept throughout: an election that asked in between would hear of failed logs.
        self.retire_next(usize::MAX).await;
        let closed = Vec::from_iter(ids.into_iter().filter(|id| !self.replicas.is_open(*id)));
        closed.iter().for_each(|id| self.replicas.states.on_repaired(*id));
        self.open_all(closed).await;
        self.replicas.on_new_image();
    }
}
