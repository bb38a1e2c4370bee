//! Moves replicas to the data directories that an operator or `relieve` has chosen, by copying them from their leaders
//! again.
//!
//! 1. The replica stops following.
//! 2. The controller takes it out of the ISR and begins a new leader epoch, if the other replicas are enough, or if
//!    the replica is being added. One that has never followed skips this step.
//! 3. The new directory is recorded, and the replica begins there. Its old files are set aside until it is in sync.
//!
//! *Invariants*: step 3 comes only if the shard has applied metadata in which the replica may not lead, in a leader epoch
//! in which it has never followed, or if the replica has never followed at all. So nothing that it has acknowledged counts any more. Otherwise the replica follows
//! again, and the move is tried later.
//! *Why* requests are not stored: after a restart the replica is whole in one directory, and the operator can ask again.
//!
//! A replica that a reassignment adds to a broker goes straight to the named directory, whatever the replication
//! factor. Kafka's tool names the directory only after it has begun the reassignment. A broker with several
//! directories therefore waits 3 seconds before it copies an added replica. If the directory is named later, but
//! before the replica is in sync, the copy begins again.
//!
//! | Error | Meaning |
//! |---|---|
//! | NOT_ENOUGH_REPLICAS | The partition has no more replicas than `min.insync.replicas`. Add a replica first. |
//! | LOG_DIR_NOT_FOUND | The path is not one that DescribeLogDirs shows. |
//! | KAFKA_STORAGE_ERROR | The directory has failed or is at its limit, or the replica is offline. |
//! | REPLICA_NOT_AVAILABLE | The broker has no replica of the partition yet. It remembers the directory for later. |
//! | UNSUPPORTED_VERSION | The cluster has not finished an upgrade. |

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use config::running::Running;
use futures_util::future::join_all;
use mesh::Mesh;
use mesh::message::{Core, DirectoryMove, MoveError, PauseFollowing, Paused, ResumeFollowing};
use metadata::controller::can_do_without;
use metadata::image::{Image, Partition, ShardMap};
use model::PartitionId;
use storage::data_dir::places::Places;
use uuid::Uuid;

use super::Directories;
use super::limit::Usage;
use super::room::SETTLING_TIME;
use crate::server::metadata_core::session::Session;

/// The most replicas of a broker that are out of sync at a time because they move.
const COPIES_MAX: usize = 4;

/// Replicas, each with the directory that it shall move to.
type Moves = Vec<(PartitionId, Uuid)>;

#[derive(Clone, Copy)]
pub(super) struct MoveRequest {
    pub(super) to: Uuid,
    /// The directory that the replica has left; `None`: the copy has not begun.
    left: Option<Uuid>,
}

impl Directories {
    /// Notes the directory for a replica that is here, or is yet to come.
    pub(crate) fn request_move(&self, id: Option<PartitionId>, path: &Path) -> Result<(), MoveError> {
        let (image, me) = (self.node.image(), self.setup.config.process.node_id);
        let dir = self.all.iter().find(|dir| dir.path == path).ok_or(MoveError::NoDirectory)?;
        let to = dir.working().ok_or(MoveError::Storage)?.identity().directory_id;
        let (id, partition) = id.and_then(|id| Some((id, image.partition(id)?))).ok_or(MoveError::NoReplica)?;
        let is_placed = !self.keeps_places || self.places.borrow().replicas.contains_key(&id);
        let (is_here, move_requests) =
            (partition.replicas.contains(&me) && is_placed, &mut self.move_requests.borrow_mut());
        if is_here && self.place_of(id) == to {
            if move_requests.get(&id).is_some_and(|request| request.to != to) {
                move_requests.remove(&id);
            }
            return Ok(());
        }
        if dir.usage.get() >= Usage::Deleting || partition.offline.contains(&me) {
            return Err(MoveError::Storage);
        }
        if is_here && self.has_too_few_replicas(&image, id, partition) {
            return Err(MoveError::TooFewReplicas);
        }
        if self.all.len() > 1 {
            move_requests.insert(id, MoveRequest { to, left: None });
        }
        is_here.then_some(()).ok_or(MoveError::NoReplica)
    }

    pub(crate) fn moves(&self) -> BTreeMap<PartitionId, DirectoryMove> {
        let move_requests = self.move_requests.borrow();
        let moves = move_requests.iter().map(|(id, request)| {
            let from = request.left.unwrap_or_else(|| self.place_of(*id));
            (*id, DirectoryMove { from, to: request.to, has_begun: request.left.is_some() })
        });
        moves.filter(|(_, it)| it.from != it.to).collect()
    }

    pub(super) fn place_of(&self, id: PartitionId) -> Uuid {
        self.places.borrow().replicas.get(&id).copied().unwrap_or(self.first().identity().directory_id)
    }

    /// Whether the partition could never do without this broker's replica while that is copied again.
    fn has_too_few_replicas(&self, image: &Image, id: PartitionId, partition: &Partition) -> bool {
        !self.is_new(image, id) && partition.target().len() <= self.min_insync_replicas(image, id)
    }

    pub(super) fn is_new(&self, image: &Image, id: PartitionId) -> bool {
        image.partition(id).is_some_and(|it| it.is_new_on(self.setup.config.process.node_id))
    }

    pub(super) fn min_insync_replicas(&self, image: &Image, id: PartitionId) -> usize {
        let broker = Running::of(&self.setup.config, image, self.setup.config.process.node_id).own();
        image
            .topic(id.topic_id)
            .map_or(1, |topic| config::topic::effective(&topic.configs, &broker).min_insync_replicas)
    }

    /// Runs for as long as the broker does.
    pub(crate) async fn move_regularly(self: Rc<Self>, mesh: Mesh, session: Rc<Session>) {
        let mut relieved_at = self.world.rt.now();
        while self.all.len() > 1 && !self.setup.stop.is_raised() {
            self.world.rt.sleep(limits::DISK_CHECK_INTERVAL).await;
            let image = self.node.image();
            let map = ShardMap::local(&image, self.setup.config.process.node_id, self.setup.shards);
            let shard_of = |id| Core::Shard(map.shard_of(id, image.partition(id)));
            let (new, established) = self.next_moves(&image);
            // New replicas must not catch up while they wait for their turn.
            join_all(new.iter().map(|(id, _)| mesh.call(shard_of(*id), PauseFollowing(*id)))).await;
            for (id, to) in new.into_iter().chain(established) {
                self.begin_move(&mesh, shard_of(id), &session, id, to).await;
            }
            let now = self.world.rt.now();
            if !self.needs_relief() || self.move_requests.borrow().values().any(|request| request.left.is_some()) {
                relieved_at = now;
            } else if now.since(relieved_at) >= SETTLING_TIME {
                relieved_at = now;
                if let Some((id, to)) = self.choose_relief(&mesh).await {
                    self.begin_unasked(&mesh, shard_of(id), &session, id, to).await;
                }
            }
        }
    }

    /// Begins a move now or not at all, because its reasons may not last. An operator's request comes first.
    async fn begin_unasked(&self, mesh: &Mesh, shard: Core, session: &Session, id: PartitionId, to: Uuid) {
        if self.move_requests.borrow().contains_key(&id) {
            return;
        }
        if let Some(full) = self.get(self.place_of(id)) {
            tracing::warn!("the disk of {} stays nearly full: moving a replica to another disk", full.path.display());
        }
        self.move_requests.borrow_mut().insert(id, MoveRequest { to, left: None });
        self.begin_move(mesh, shard, session, id, to).await;
        self.move_requests.borrow_mut().retain(|it, request| (*it, request.to, request.left) != (id, to, None));
    }

    /// Forgets the requests that are met or cannot be, and returns those that may begin now: of new replicas, and of
    /// others.
    fn next_moves(&self, image: &Image) -> (Moves, Moves) {
        let (me, move_requests) = (self.setup.config.process.node_id, &mut self.move_requests.borrow_mut());
        move_requests.retain(|id, request| {
            let Some(partition) = image.partition(*id).filter(|it| !it.offline.contains(&me)) else { return false };
            let is_over = match (partition.replicas.contains(&me), request.left) {
                (true, Some(_)) => !partition.is_behind_on(me),
                (true, None) => match self.places.borrow().replicas.get(id) {
                    Some(place) if *place != request.to && self.has_too_few_replicas(image, *id, partition) => {
                        let topic = image.topic(id.topic_id).map_or("", |topic| &topic.name);
                        let why = MoveError::TooFewReplicas;
                        tracing::warn!("{topic}-{} stays in its data directory: {why}", id.partition);
                        true
                    }
                    place => place == Some(&request.to),
                },
                (false, left) => left.is_some(),
            };
            !is_over && self.works(request.to)
        });
        let copying =
            move_requests.iter().filter(|(id, request)| request.left.is_some() && !self.is_new(image, **id)).count();
        let is_due = |id: PartitionId| {
            let is_spare = |it: &Partition| can_do_without(it, me, self.min_insync_replicas(image, id));
            self.places.borrow().replicas.contains_key(&id) && image.partition(id).is_some_and(is_spare)
        };
        let due = move_requests.iter().filter(|(id, request)| request.left.is_none() && is_due(**id));
        let (new, mut established): (Moves, Moves) =
            due.map(|(id, request)| (*id, request.to)).partition(|(id, _)| self.is_new(image, *id));
        established.truncate(COPIES_MAX.saturating_sub(copying));
        (new, established)
    }

    async fn begin_move(&self, mesh: &Mesh, shard: Core, session: &Session, id: PartitionId, to: Uuid) {
        if let Ok(Some(paused)) = mesh.call(shard, PauseFollowing(id)).await {
            if matches!(paused, Paused::In(_)) {
                session.release(id).await;
            }
            self.switch(id, to, paused).await;
        }
        let places = self.places.borrow().clone();
        let _resumed_or_stopped = mesh.call(shard, ResumeFollowing(id, places)).await;
    }

    /// Records the new directory, if the replica was released.
    async fn switch(&self, id: PartitionId, to: Uuid, paused: Paused) {
        let mut placed = self.placing.lock().await;
        let (image, me, from) = (self.node.image(), self.setup.config.process.node_id, self.place_of(id));
        let is_released = |it: &Partition| match paused {
            Paused::BeforeFollowing => it.is_new_on(me),
            Paused::In(leader_epoch) => {
                it.leader_epoch > leader_epoch
                    && !it.isr.contains(&me)
                    && can_do_without(it, me, self.min_insync_replicas(&image, id))
                    && self.node.acted_on() >= image.version()
            }
        };
        let is_requested = self.move_requests.borrow().get(&id).is_some_and(|request| request.to == to);
        if !is_requested || !image.partition(id).is_some_and(is_released) {
            return;
        }
        let mut places = Places::clone(&self.places.borrow());
        places.replicas.all_mut().insert(id, to);
        if self.save(&mut placed, &mut places).await.is_ok() {
            let topic = image.topic(id.topic_id).map_or("", |topic| &topic.name);
            tracing::info!(
                "{topic}-{} moves to {}: copying it from its leader",
                id.partition,
                places.paths[&to].display()
            );
            self.places.replace(Arc::new(places));
            // The operator may have changed the request meanwhile.
            if let Some(request) = self.move_requests.borrow_mut().get_mut(&id).filter(|request| request.to == to) {
                request.left = Some(from);
            }
        }
    }
}
