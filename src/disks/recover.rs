//! Reads what earlier runs have left in each data directory, and replays its journals.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::join_all;
use mesh::message::DirectoryStart;
use metadata::image::Image;
use model::PartitionId;
use storage::checkpoints::{self, Loaded};
use storage::data_dir::aside::Disposal;
use storage::data_dir::{DataDir, DataDirError};
use storage::disk::{Device, DiskError, FsFacts};
use storage::drive::Drive;
use storage::epoch_journal::{self, Replayed};
use storage::journal;
use uuid::Uuid;

use super::{Directories, identify};

pub(crate) struct Recovered {
    pub(crate) data_dir: DataDir,
    facts: FsFacts,
    pub(crate) device: Device,
    /// The directories of partitions.
    pub(crate) homes: BTreeMap<PartitionId, PathBuf>,
    pub(crate) loaded: Loaded,
    pub(crate) replayed: Replayed,
}

impl Recovered {
    pub(super) fn id(&self) -> Uuid {
        self.data_dir.identity().directory_id
    }

    /// The directory, for a shard that has no partitions in it.
    pub(crate) fn start_without_partitions(&self, drive: Arc<Drive>) -> DirectoryStart {
        DirectoryStart {
            path: self.data_dir.path().to_owned(),
            identity: self.data_dir.identity().clone(),
            facts: self.facts.clone(),
            drive,
            found: Default::default(),
            checkpoints: (self.loaded.generation, Default::default()),
            epochs: (self.replayed.generation, Default::default()),
        }
    }
}

impl Directories {
    /// Returns the directories that work. The first holds the metadata.
    pub(crate) async fn recover(&self, image: &Image) -> Result<Vec<Recovered>, String> {
        let dirs: Vec<&DataDir> = self.all.iter().filter_map(|dir| dir.working()).collect();
        if dirs.len() > 1 {
            self.check_none_is_misplaced(&dirs, image).await?;
        }
        let mut all = Vec::new();
        for (dir, recovered) in dirs.iter().zip(join_all(dirs.iter().map(|dir| self.recover_one(dir, image))).await) {
            match recovered {
                Ok(recovered) => all.push(recovered),
                Err(error) if all.is_empty() => return Err(error.to_string()),
                Err(error) => self.fail(dir.identity().directory_id, &error.to_string()),
            }
        }
        Ok(all)
    }

    /// Fails if a replica's files were moved to another directory by hand. This comes before the replay, which would drop
    /// the replica's newest records from the journal of the directory that it has left.
    async fn check_none_is_misplaced(&self, dirs: &[&DataDir], image: &Image) -> Result<(), String> {
        let mut homes: BTreeMap<Uuid, BTreeMap<PartitionId, PathBuf>> = BTreeMap::new();
        for (dir, listed) in dirs.iter().zip(join_all(dirs.iter().map(|dir| dir.partition_dirs())).await) {
            // A directory that cannot be listed fails in its recovery.
            let found = listed.map(|all| all.into_iter().filter_map(|home| Some((home.id()?, home.path))).collect());
            homes.extend(found.ok().map(|found| (dir.identity().directory_id, found)));
        }
        // The replicas of the directory with the metadata have no records, but a checkpoint or a leader epoch.
        let (first, text) = (self.first(), |error: DiskError| error.to_string());
        let loaded = checkpoints::load(first.disk(), first.path()).await.map_err(text)?;
        let replayed = epoch_journal::replay(first.disk(), first.path()).await.map_err(text)?;
        let is_of_first = |id| loaded.checkpoints.contains_key(id) || replayed.changes.contains_key(id);
        let (places, me) = (self.places.borrow(), self.setup.config.process.node_id);
        for (id, path) in homes.values().flatten() {
            // The files that a move of the replica has left behind belong to one that may not lead yet.
            let may_lead = image.partition(*id).is_some_and(|it| it.isr.contains(&me) || it.elr.contains(&me));
            let recorded = places.replicas.get(id).or(is_of_first(id).then_some(&first.identity().directory_id));
            if let Some(recorded) = recorded.filter(|_| may_lead)
                && homes.get(recorded).is_some_and(|there| !there.contains_key(id))
            {
                return Err(format!(
                    "{} belongs in {}, which may have its newest records in a journal: move it back, or remove it if it \
                     is an outdated copy. See docs/operate/storage.md for moving replicas",
                    path.display(),
                    places.paths.get(recorded).map_or(Path::new("another data directory"), |path| path).display()
                ));
            }
        }
        Ok(())
    }

    async fn recover_one(&self, data_dir: &DataDir, image: &Image) -> Result<Recovered, Box<dyn Error>> {
        let (disk, path) = (data_dir.disk(), data_dir.path());
        let loaded = checkpoints::load(disk, path).await?;
        let replayed = epoch_journal::replay(disk, path).await?;
        let has_traces = |id| loaded.checkpoints.contains_key(&id) || replayed.changes.contains_key(&id);
        let (homes, unknown) = identify::sort(data_dir, image, has_traces).await?;
        if !self.setup.config.injected.log.skip_replay.is_on() {
            // The newest records of a directory that will be set aside may be in a journal, too.
            let kept = unknown.iter().filter(|(_, disposal)| matches!(disposal, Disposal::SetAside(_)));
            let kept = kept.filter_map(|(dir, _)| Some((dir.id()?, dir.path.clone())));
            let checkpointed =
                |id: &_| loaded.checkpoints.get(id).map_or(0, |it| it.recovery_point.max(it.high_watermark));
            let bytes = journal::replay(disk, path, &kept.chain(homes.clone()).collect(), checkpointed).await?;
            if bytes > 0 {
                tracing::info!("replayed {bytes} bytes from the shards' journals into their logs");
            }
        }
        // The journals of the last run may have records of a topic that was purged since.
        let has_purged = unknown.iter().any(|(_, disposal)| matches!(disposal, Disposal::Destroy(_)));
        journal::prune_spares(disk, path, if has_purged { 0 } else { self.setup.shards }).await?;
        for (dir, disposal) in &unknown {
            data_dir.retire_unflushed(&dir.path, *disposal, self.unique()).await?;
        }
        if !unknown.is_empty() {
            data_dir.flush_retired().await?;
        }
        let device = self.world.disk.device(path).await?;
        let facts = disk.fs_facts(path).await?;
        tracing::info!("{}", facts.reason);
        if let Some(warning) = disk.fs_warning(path).await? {
            tracing::warn!("{warning}");
            let dir = self.get(data_dir.identity().directory_id).expect("only listed directories are recovered");
            dir.metrics.durability_risk.get_or_init(|| warning);
        }
        for damage in loaded.damage.iter().chain(&replayed.damage) {
            tracing::warn!("{damage}");
        }
        Ok(Recovered { data_dir: data_dir.clone(), facts, device, homes, loaded, replayed })
    }

    pub(super) async fn retire(&self, data_dir: &DataDir, path: &Path, disposal: Disposal) -> Result<(), DataDirError> {
        data_dir.retire(path, disposal, self.unique()).await.map(drop)
    }

    fn unique(&self) -> (i64, u64) {
        (self.wall_ms(), self.world.rt.random_u64())
    }
}
