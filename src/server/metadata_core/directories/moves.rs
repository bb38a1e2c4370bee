//! Moves replicas to the data directories that an operator has chosen, by copying them from their leaders again.
//!
//! 1. The replica stops following.
//! 2. The controller takes it out of the ISR and begins a new leader epoch, if the other replicas are enough.
//! 3. The new directory is recorded, and the replica begins there. Its old files are deleted.
//!
//! *Invariants*: step 3 comes only if the shard has applied metadata in which the replica may not lead, in a leader epoch
//! in which it has never followed. So nothing that it has acknowledged counts any more. Otherwise the replica follows
//! again, and the move is tried later.
//! *Why* wishes are not stored: after a restart the replica is whole in one directory, and the operator can ask again.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use config::running::Running;
use metadata::controller::can_do_without;
use metadata::image::{Image, Partition};
use model::{LeaderEpoch, PartitionId, level};
use storage::data_dir::places::Places;
use uuid::Uuid;

use super::Directories;
use super::limit::Usage;
use crate::limits;
use crate::mesh::Mesh;
use crate::message::{Core, DirectoryMove, MoveError, PauseFollowing, ResumeFollowing};
use crate::server::metadata_core::session::Session;
use crate::shard::placement::ShardMap;

/// The most replicas of a broker that are out of sync at a time because they move.
const COPIES_MAX: usize = 4;

#[derive(Clone, Copy)]
pub(super) struct Wish {
    pub(super) to: Uuid,
    /// The directory that the replica has left; `None`: the copy has not begun.
    left: Option<Uuid>,
}

impl Directories {
    /// Notes the directory for a replica that is here, or is yet to come.
    pub(in crate::server) fn wish(&self, id: Option<PartitionId>, path: &Path) -> Result<(), MoveError> {
        let (image, me) = (self.node.image(), self.setup.config.process.node_id);
        let dir = self.all.iter().find(|dir| dir.path == path).ok_or(MoveError::NoDirectory)?;
        let to = dir.working().ok_or(MoveError::Storage)?.identity().directory_id;
        let (id, partition) = id.and_then(|id| Some((id, image.partition(id)?))).ok_or(MoveError::NoReplica)?;
        let (is_here, wishes) = (partition.replicas.contains(&me), &mut self.wishes.borrow_mut());
        if is_here && self.place_of(id) == to {
            if wishes.get(&id).is_some_and(|wish| wish.to != to) {
                wishes.remove(&id);
            }
            return Ok(());
        }
        if image.level() < level::DIRECTORIES {
            return Err(MoveError::Level);
        }
        if dir.usage.get() >= Usage::Deleting || partition.offline.contains(&me) {
            return Err(MoveError::Storage);
        }
        if is_here && partition.target().len() <= self.min_insync_replicas(&image, id) {
            return Err(MoveError::TooFewReplicas);
        }
        if self.all.len() > 1 {
            wishes.insert(id, Wish { to, left: None });
        }
        is_here.then_some(()).ok_or(MoveError::NoReplica)
    }

    pub(in crate::server) fn moves(&self) -> BTreeMap<PartitionId, DirectoryMove> {
        let wishes = self.wishes.borrow();
        let moves = wishes.iter().map(|(id, wish)| {
            (*id, DirectoryMove { from: wish.left.unwrap_or_else(|| self.place_of(*id)), to: wish.to })
        });
        moves.filter(|(_, it)| it.from != it.to).collect()
    }

    fn place_of(&self, id: PartitionId) -> Uuid {
        self.places.borrow().replicas.get(&id).copied().unwrap_or(self.first().identity().directory_id)
    }

    fn min_insync_replicas(&self, image: &Image, id: PartitionId) -> usize {
        let broker = Running::of(&self.setup.config, image, self.setup.config.process.node_id).broker();
        image
            .topic(id.topic_id)
            .map_or(1, |topic| config::topic::effective(&topic.configs, &broker).min_insync_replicas)
    }

    /// Runs for as long as the broker does.
    pub(in crate::server) async fn move_regularly(self: Rc<Self>, mesh: Mesh, session: Rc<Session>) {
        while self.all.len() > 1 && !self.setup.stop.is_raised() {
            self.world.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            for (id, to) in self.next_moves(&self.node.image()) {
                self.begin_move(&mesh, &session, id, to).await;
            }
        }
    }

    /// Forgets the wishes that are met or cannot be, and returns those that may begin now.
    fn next_moves(&self, image: &Image) -> Vec<(PartitionId, Uuid)> {
        let (me, wishes) = (self.setup.config.process.node_id, &mut self.wishes.borrow_mut());
        wishes.retain(|id, wish| {
            let Some(partition) = image.partition(*id).filter(|it| !it.offline.contains(&me)) else { return false };
            let is_over = match (partition.replicas.contains(&me), wish.left) {
                (true, Some(_)) => !partition.is_behind_on(me),
                (true, None) => self.places.borrow().replicas.get(id) == Some(&wish.to),
                (false, left) => left.is_some(),
            };
            !is_over && self.works(wish.to)
        });
        let copying = wishes.values().filter(|wish| wish.left.is_some()).count();
        let is_due = |id: PartitionId| {
            let is_spare = |it: &Partition| can_do_without(it, me, self.min_insync_replicas(image, id));
            self.places.borrow().replicas.contains_key(&id) && image.partition(id).is_some_and(is_spare)
        };
        let due = wishes.iter().filter(|(id, wish)| wish.left.is_none() && is_due(**id));
        due.take(COPIES_MAX.saturating_sub(copying)).map(|(id, wish)| (*id, wish.to)).collect()
    }

    async fn begin_move(&self, mesh: &Mesh, session: &Session, id: PartitionId, to: Uuid) {
        let image = self.node.image();
        let Some(partition) = image.partition(id) else { return };
        let map = ShardMap::local(&image, self.setup.config.process.node_id, self.setup.shards);
        let shard = Core::Shard(map.shard_of(id, Some(partition)));
        if let Ok(Some(paused_in)) = mesh.call(shard, PauseFollowing(id)).await {
            session.release(id).await;
            self.switch(id, to, paused_in).await;
        }
        let places = self.places.borrow().clone();
        let _resumed_or_stopped = mesh.call(shard, ResumeFollowing(id, places)).await;
    }

    /// Records the new directory, if the replica was released.
    async fn switch(&self, id: PartitionId, to: Uuid, paused_in: LeaderEpoch) {
        let _one_at_a_time = self.placing.lock().await;
        let (image, me, from) = (self.node.image(), self.setup.config.process.node_id, self.place_of(id));
        let is_released = |it: &Partition| {
            it.leader_epoch > paused_in
                && !it.isr.contains(&me)
                && can_do_without(it, me, self.min_insync_replicas(&image, id))
        };
        let is_wished = self.wishes.borrow().get(&id).is_some_and(|wish| wish.to == to);
        if !is_wished || !image.partition(id).is_some_and(is_released) || self.node.acted_on() < image.version() {
            return;
        }
        let mut places = Places::clone(&self.places.borrow());
        places.replicas.insert(id, to);
        if self.save(&places).await.is_ok() {
            let topic = image.topic(id.topic_id).map_or("", |topic| &topic.name);
            tracing::info!(
                "{topic}-{} moves to {}: copying it from its leader",
                id.partition,
                places.paths[&to].display()
            );
            self.places.replace(Arc::new(places));
            // The operator may have changed the wish meanwhile.
            if let Some(wish) = self.wishes.borrow_mut().get_mut(&id).filter(|wish| wish.to == to) {
                wish.left = Some(from);
            }
        }
    }
}
