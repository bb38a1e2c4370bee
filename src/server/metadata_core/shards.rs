//! Starts the shards: passes each shard the on-disk state of its partitions, and then every new image.
//!
//! *Which core*: metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use cluster::node::Node;
use cluster::publish::Subscription;
use futures_util::future::join_all;
use metadata::image::Image;
use model::{BrokerId, PartitionId, ShardId};
use storage::checkpoints::{self, Checkpoint};
use storage::data_dir::DataDir;
use storage::data_dir::partitions::SetAside;
use storage::epoch_journal::{self, EpochChanges};
use storage::journal;

use crate::mesh::Mesh;
use crate::message::{Core, ShardStart, TakeOver};
use crate::server::{Setup, World};
use crate::shard::placement::ShardMap;

/// Starts every shard with the node's image, sends each shard its first publication, and spawns tasks that forward
/// later publications.
pub(super) async fn begin(
    world: &World,
    setup: &Setup,
    mesh: &Mesh,
    data_dir: &DataDir,
    node: &Node,
) -> Result<Arc<Image>, String> {
    let image = node.image();
    let homes = set_aside_unknown(world, data_dir, &image).await?;
    if !setup.config.injected.log.skip_replay {
        let replayed = journal::replay(&world.disk, data_dir.path(), &homes).await;
        let bytes = replayed.map_err(|error| error.to_string())?;
        if bytes > 0 {
            tracing::info!("replayed {bytes} bytes from the shards' journals into their logs");
        }
    }
    begin_shards(world, setup, mesh, data_dir, &image, homes.into_keys()).await?;
    let first = (0..setup.shards).map(|shard| publish_to(node.subscribe(), mesh.clone(), ShardId(shard)));
    for publishing in join_all(first).await {
        world.rt.spawn(publishing);
    }
    Ok(image)
}

/// Renames the directories of partitions that the metadata does not know, so that they can be removed later. Returns
/// the directories of the known partitions.
async fn set_aside_unknown(
    world: &World,
    data_dir: &DataDir,
    image: &Image,
) -> Result<BTreeMap<PartitionId, PathBuf>, String> {
    let dirs = data_dir.partition_dirs().await.map_err(|error| error.to_string())?;
    let mut homes = BTreeMap::new();
    for dir in dirs {
        let is_known = |id: &PartitionId| {
            let topic = image.topic(id.topic_id);
            topic.is_some_and(|topic| *topic.directory == *dir.topic && topic.partition(id.partition).is_some())
        };
        if let Some(id) = dir.id().filter(is_known) {
            homes.insert(id, dir.path);
            continue;
        }
        tracing::warn!("{} belongs to no topic in the metadata: set aside, and removed later", dir.path.display());
        let (now, random) = (world.rt.wall_ms(), world.rt.random_u64());
        data_dir.set_aside(&dir.path, SetAside::Stray, now, random).await.map_err(|error| error.to_string())?;
    }
    Ok(homes)
}

/// What was found on disk for one shard's partitions.
#[derive(Default)]
struct Known {
    found: BTreeSet<PartitionId>,
    checkpoints: BTreeMap<PartitionId, Checkpoint>,
    epochs: EpochChanges,
}

async fn begin_shards(
    world: &World,
    setup: &Setup,
    mesh: &Mesh,
    data_dir: &DataDir,
    image: &Arc<Image>,
    found: impl Iterator<Item = PartitionId>,
) -> Result<(), String> {
    let facts = world.disk.fs_facts(data_dir.path()).await.map_err(|error| error.to_string())?;
    tracing::info!("{}", facts.reason);
    if let Some(warning) = world.disk.fs_warning(data_dir.path()).await.map_err(|error| error.to_string())? {
        tracing::warn!("{warning}");
    }
    let text = |error: storage::disk::DiskError| error.to_string();
    let loaded = checkpoints::load(&world.disk, data_dir.path()).await.map_err(text)?;
    let replayed = epoch_journal::replay(&world.disk, data_dir.path()).await.map_err(text)?;
    for damage in loaded.damage.iter().chain(&replayed.damage) {
        tracing::warn!("{damage}");
    }
    let mut by_shard: Vec<Known> = Vec::new();
    by_shard.resize_with(setup.shards, Known::default);
    let map = ShardMap::local(image, BrokerId(data_dir.identity().node_id), setup.shards);
    let shard_of = |id| map.shard_of(id, image.partition(id)).0;
    found.for_each(|partition| _ = by_shard[shard_of(partition)].found.insert(partition));
    for (partition, checkpoint) in loaded.checkpoints {
        by_shard[shard_of(partition)].checkpoints.insert(partition, checkpoint);
    }
    for (partition, changes) in replayed.changes {
        by_shard[shard_of(partition)].epochs.insert(partition, changes);
    }
    let begins = by_shard.into_iter().enumerate().map(|(shard, known)| {
        let beginning = ShardStart {
            identity: data_dir.identity().clone(),
            facts: facts.clone(),
            found: known.found,
            checkpoints: (loaded.generation, known.checkpoints),
            epochs: (replayed.generation, known.epochs),
            image: image.clone(),
        };
        mesh.call(Core::Shard(ShardId(shard)), Box::new(beginning))
    });
    if !join_all(begins).await.into_iter().all(|reply| reply.is_ok()) {
        return Err("a shard failed to start".into());
    }
    let generations = (loaded.generation, replayed.generation);
    world.rt.spawn(take_over(world.clone(), data_dir.path().to_owned(), mesh.clone(), setup.shards, generations));
    Ok(())
}

/// Removes the shards' files from earlier runs, once every shard has written new ones. `generations` holds the oldest
/// checkpoint generation and the oldest epoch journal generation to keep.
async fn take_over(world: World, data_dir: PathBuf, mesh: Mesh, shards: usize, generations: (u64, u64)) {
    let takes = (0..shards).map(|shard| mesh.call(Core::Shard(ShardId(shard)), TakeOver));
    if !join_all(takes).await.into_iter().all(|reply| reply.is_ok()) {
        return;
    }
    let removed = async {
        checkpoints::remove_loaded(&world.disk, &data_dir, generations.0).await?;
        epoch_journal::remove_replayed(&world.disk, &data_dir, generations.1).await
    };
    match removed.await {
        Ok(()) => tracing::debug!("removed the checkpoint files and epoch journals of earlier runs"),
        Err(error) => world.rt.die(&error.to_string()),
    }
}

/// Sends a shard its first publication. Returns a future that sends all later ones.
async fn publish_to(subscription: Subscription, mesh: Mesh, shard: ShardId) -> impl Future<Output = ()> + 'static {
    async fn hand_over(subscription: &Subscription, mesh: &Mesh, shard: ShardId) -> bool {
        let Some(publication) = subscription.next().await else { return false };
        let version = publication.image.version();
        let done = mesh.call(Core::Shard(shard), publication).await;
        subscription.acknowledge(version);
        done.is_ok()
    }
    hand_over(&subscription, &mesh, shard).await;
    async move { while hand_over(&subscription, &mesh, shard).await {} }
}
