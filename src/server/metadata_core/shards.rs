//! Starts the shards: passes each shard the on-disk state of its partitions, and then every new image.
//!
//! *Which core*: metadata.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use cluster::node::Node;
use cluster::publish::{Publication, Subscription};
use futures_lite::future::poll_once;
use futures_util::future::join_all;
use mesh::Mesh;
use mesh::message::{Assigned, ContinueAssigning, Core, DirectoryStart, ShardStart, TakeOver};
use metadata::image::{Delta, Image, ShardMap};
use model::ShardId;
use storage::data_dir::DataDir;
use storage::data_dir::places::Places;
use storage::drive::Drive;
use storage::{checkpoints, epoch_journal};

use super::session::Session;
use crate::disks::{Directories, Recovered};
use crate::server::{Setup, World};

/// Starts every shard with the node's image, sends each shard its first publication, and spawns tasks that forward
/// later publications.
pub(super) async fn begin(
    world: &World,
    setup: &Setup,
    mesh: &Mesh,
    directories: &Rc<Directories>,
    node: &Node,
    session: &Session,
) -> Result<Arc<Image>, String> {
    let recovered_by = node.image();
    let mut recovered = directories.recover(&recovered_by).await?;
    let missing = directories.missing_logs();
    if !setup.config.injected.hide_lost_directory.is_on() {
        session.report_missing(missing.clone()).await?;
    }
    let image = node.image();
    directories.settle(&image, &missing, &mut recovered).await?;
    directories.note_refills(&recovered).await;
    begin_shards(setup, mesh, node, &image, &mut recovered).await?;
    for Recovered { data_dir, loaded, replayed, .. } in recovered {
        let generations = (loaded.generation, replayed.generation);
        world.rt.spawn(take_over(directories.clone(), data_dir, mesh.clone(), setup.shards, generations));
    }
    directories.watch(mesh).await;
    let missed = Delta::between(&recovered_by, &node.image());
    let first = (0..setup.shards)
        .map(|shard| publish_to(node.subscribe(), &missed, directories.clone(), mesh.clone(), ShardId(shard)));
    for publishing in join_all(first).await {
        world.rt.spawn(publishing);
    }
    Ok(image)
}

async fn begin_shards(
    setup: &Setup,
    mesh: &Mesh,
    node: &Node,
    image: &Arc<Image>,
    recovered: &mut [Recovered],
) -> Result<(), String> {
    let map = ShardMap::local(image, setup.config.process.node_id, setup.shards);
    let shard_of = |id| map.shard_of(id, image.partition(id)).0;
    let drives = BTreeMap::from_iter(recovered.iter().map(|dir| (dir.device, Drive::new(setup.shards))));
    // The first directory holds the metadata.
    node.share_drive(drives[&recovered[0].device].progress.clone());
    let empty_start = |dir: &Recovered| dir.start_without_partitions(drives[&dir.device].clone());
    let mut by_shard: Vec<Vec<DirectoryStart>> =
        (0..setup.shards).map(|_| recovered.iter().map(empty_start).collect()).collect();
    for (index, dir) in recovered.iter_mut().enumerate() {
        for id in std::mem::take(&mut dir.homes).into_keys() {
            by_shard[shard_of(id)][index].found.insert(id);
        }
        for (id, checkpoint) in std::mem::take(&mut dir.loaded.checkpoints) {
            by_shard[shard_of(id)][index].checkpoints.1.insert(id, checkpoint);
        }
        for (id, changes) in std::mem::take(&mut dir.replayed.changes) {
            by_shard[shard_of(id)][index].epochs.1.insert(id, changes);
        }
    }
    let begins = by_shard.into_iter().enumerate().map(|(shard, dirs)| {
        mesh.call(Core::Shard(ShardId(shard)), Box::new(ShardStart { dirs, image: image.clone() }))
    });
    match join_all(begins).await.into_iter().all(|reply| reply.is_ok()) {
        true => Ok(()),
        false => Err("a shard failed to start".into()),
    }
}

/// Removes the shards' files from earlier runs in a directory, once every shard has written new ones. `generations`
/// holds the oldest checkpoint generation and the oldest epoch journal generation to keep.
async fn take_over(directories: Rc<Directories>, dir: DataDir, mesh: Mesh, shards: usize, generations: (u64, u64)) {
    let id = dir.identity().directory_id;
    let takes = (0..shards).map(|shard| mesh.call(Core::Shard(ShardId(shard)), TakeOver(id)));
    if !join_all(takes).await.into_iter().all(|reply| matches!(reply, Ok(true))) {
        return;
    }
    let removed = async {
        checkpoints::remove_loaded(dir.disk(), dir.path(), generations.0).await?;
        epoch_journal::remove_replayed(dir.disk(), dir.path(), generations.1).await
    };
    match removed.await {
        Ok(()) => tracing::debug!("removed the checkpoint files and epoch journals of earlier runs"),
        Err(error) => directories.fail(id, &error.to_string()),
    }
}

/// Passes publications to one shard.
struct Publisher {
    subscription: Subscription,
    directories: Rc<Directories>,
    mesh: Mesh,
    shard: ShardId,
    /// What the shard knows of the replicas' directories.
    places: Option<Arc<Places>>,
}

impl Publisher {
    /// Runs until the node or the shard stops. A new publication goes before the rest of an earlier one's work.
    async fn run(mut self) -> Option<()> {
        let mut is_complete = true;
        loop {
            let next = self.subscription.next();
            let next = if is_complete { Some(next.await) } else { poll_once(next).await };
            is_complete = match next {
                Some(publication) => self.pass(publication?).await?,
                None => self.acknowledge(self.mesh.call(Core::Shard(self.shard), ContinueAssigning).await.ok()?),
            };
        }
    }

    fn acknowledge(&self, Assigned { version, is_complete }: Assigned) -> bool {
        self.subscription.acknowledge(version);
        is_complete
    }

    /// Returns whether the shard has no work left; `None` if it has stopped.
    async fn pass(&mut self, publication: Publication) -> Option<bool> {
        if let Some(places) = self.directories.place(&self.mesh, &publication).await
            && self.places.replace(places.clone()).is_none_or(|known| !Arc::ptr_eq(&known, &places))
        {
            self.mesh.call(Core::Shard(self.shard), places).await.ok()?;
        }
        Some(self.acknowledge(self.mesh.call(Core::Shard(self.shard), publication).await.ok()?))
    }
}

/// Sends a shard its first publication. Returns a future that sends all later ones. `missed` is what has changed since
/// the directories were recovered: the files of the topics that it deletes are still there.
async fn publish_to(
    subscription: Subscription,
    missed: &Delta,
    directories: Rc<Directories>,
    mesh: Mesh,
    shard: ShardId,
) -> impl Future<Output = ()> + use<> {
    let mut publisher = Publisher { subscription, directories, mesh, shard, places: None };
    if let Some(mut first) = publisher.subscription.next().await {
        let delta = Arc::make_mut(&mut first.delta);
        delta.topics_deleted.extend(missed.topics_deleted.clone());
        delta.topics_absent.extend(&missed.topics_absent);
        publisher.pass(first).await;
    }
    async move { _ = publisher.run().await }
}
