//! Reconciles at startup each replica's recorded data directory with the directories that were found.
//!
//! | the recorded directory | the replica |
//! |---|---|
//! | works | is there; copies in other directories are set aside |
//! | has failed, or another has failed at its path | is offline until a start finds the directory |
//! | was replaced, or is no longer in `log.dirs` | is lost. Once it has left ISR and ELR, it has no record any more |
//! | there is no record | is where the start has found traces of it, or else is new |
//!
//! If only the directory with the metadata is replaced by an empty one, the broker joins its cluster again. Its
//! replicas in the other directories count as out of sync, and copy only what they lack. A standalone broker refuses
//! to start.
//!
//! If a broker started without its disk, mounting the disk hides what the broker has stored since. Only the partitions'
//! other replicas can then supply those records.

use std::sync::Arc;

use metadata::controller::MissingLog;
use metadata::image::Image;
use runtime::shortage;
use storage::data_dir::aside::{Cause, Disposal};
use storage::data_dir::places::Places;
use storage::disk::DiskError;

use super::{Directories, Recovered};

impl Directories {
    /// The replicas whose directories do not work.
    pub(crate) fn missing_logs(&self) -> Vec<MissingLog> {
        let places = self.places.borrow();
        let may_return =
            |id| self.all.iter().any(|dir| dir.working().is_none() && places.paths.get(id) == Some(&dir.path));
        // A replica that is being added counts as lost at once: it has no reason to wait for its directory.
        let (image, me) = (self.node.image(), self.setup.config.process.node_id);
        let is_new = |id| image.partition(id).is_some_and(|partition| partition.is_new_on(me));
        let missing = places.replicas.iter().filter(|(_, directory)| !self.works(**directory));
        missing
            .map(|(id, directory)| MissingLog { partition: *id, is_lost: !may_return(directory) || is_new(*id) })
            .collect()
    }

    /// Brings the records up to date, and leaves in `recovered` only what belongs to each directory. `image` shows the
    /// consequences of the report of `missing`.
    pub(crate) async fn settle(
        &self,
        image: &Image,
        missing: &[MissingLog],
        recovered: &mut [Recovered],
    ) -> Result<(), String> {
        if !self.keeps_places {
            return Ok(());
        }
        let mut places = Places::clone(&self.places.borrow());
        self.forget_lost(&mut places, image, missing);
        // With its old record, the next start would take a replica for lost again.
        let has_forgotten = places.replicas.count() < self.places.borrow().replicas.count();
        if adopt_found(&mut places, image, recovered) || has_forgotten {
            let save = async || places.save(self.first()).await;
            let saved = shortage::wait_out(&self.world.rt, "waiting to start", DiskError::is_shortage, save).await;
            saved.map_err(|error| error.to_string())?;
        }
        for dir in recovered {
            self.drop_copies(&places, dir).await;
        }
        self.places.replace(Arc::new(places));
        Ok(())
    }

    fn forget_lost(&self, places: &mut Places, image: &Image, missing: &[MissingLog]) {
        let (me, mut copied) = (self.setup.config.process.node_id, 0);
        for MissingLog { partition: id, is_lost } in missing {
            match image.partition(*id).filter(|partition| partition.replicas.contains(&me)) {
                None => _ = places.replicas.all_mut().remove(id),
                Some(_) if !is_lost => {}
                Some(partition) if partition.offline.contains(&me) => tracing::error!(
                    "{}-{}: the data directory of this replica is gone, and no other replica is known to have all \
                     records. It stays offline until the directory is back, or an unclean election gives it up; see \
                     docs/operate/recovery.md#unclean-elections",
                    image.topic(id.topic_id).map_or("", |topic| &topic.name),
                    id.partition
                ),
                Some(_) => copied += usize::from(places.replicas.all_mut().remove(id).is_some()),
            }
        }
        if copied > 0 {
            tracing::warn!("the data directories of {copied} replicas were replaced or removed: they are copied again");
        }
    }

    /// Forgets what a directory has of replicas that belong to another. Their files stay while that other one does not
    /// work.
    async fn drop_copies(&self, places: &Places, dir: &mut Recovered) {
        let here = dir.id();
        let elsewhere = |id: &_| places.replicas.get(id).copied().filter(|directory| *directory != here);
        dir.loaded.checkpoints.retain(|id, _| elsewhere(id).is_none());
        dir.replayed.changes.retain(|id, _| elsewhere(id).is_none());
        let copies: Vec<_> = dir.homes.extract_if(.., |id, _| elsewhere(id).is_some()).collect();
        for (id, path) in copies {
            if elsewhere(&id).is_some_and(|directory| self.works(directory))
                && let Err(error) = self.retire(&dir.data_dir, &path, Disposal::SetAside(Cause::Stray)).await
            {
                tracing::warn!("cannot set {} aside: {error}", path.display());
            }
        }
    }
}

/// Records the replicas that were found without a record. Returns whether that must be saved, because some are not in
/// the directory with the metadata.
fn adopt_found(places: &mut Places, image: &Image, recovered: &[Recovered]) -> bool {
    let traces = recovered.iter().flat_map(|dir| {
        let ids = dir.homes.keys().chain(dir.loaded.checkpoints.keys()).chain(dir.replayed.changes.keys());
        ids.map(|id| (*id, dir.id()))
    });
    let mut must_save = false;
    for (id, directory) in traces.filter(|(id, _)| image.partition(*id).is_some()) {
        places.replicas.all_mut().entry(id).or_insert_with(|| {
            must_save |= directory != recovered[0].id();
            directory
        });
    }
    must_save
}
