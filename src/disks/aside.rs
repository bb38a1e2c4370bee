//! Manages set-aside directories, which hold logs that the broker no longer serves. It tracks them, and destroys one
//! only if it has a reason.
//!
//! *Invariants*: a directory that may hold the only copy of a record goes only with its topic, on an operator's
//! command, or by `expiry`. A broker that has nothing set aside does not look for it again until a shard has counted
//! something.
//! *Not here*: setting aside (the shards, `identify`).
//!
//! A `moving` directory goes within half a minute after the new copy is in sync. A follower without room to set a
//! tail aside stays out of sync until there is room. The broker deletes no other records for that, so a disk may stay
//! above its limit until an operator acts.

mod expiry;
mod redundancy;
mod restore;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use cluster::quorum::Control;
use extensions::set_aside::{AsideCommand, SetAside};
use futures_util::lock::Mutex;
use model::{Monotonic, PartitionId};
use storage::data_dir::aside::{Aside, Disposal};
use storage::data_dir::{DataDir, DataDirError};
use storage::destroy::DeleteReason;
use storage::log::detached::{self, Extent};
use uuid::Uuid;

use super::limit::Usage;
use super::{Directories, Directory};
use expiry::Expiry;
use redundancy::Redundancy;

/// How long a spare copy is kept, in ms: an operator has that long to notice a mistake.
const SPARE_KEPT_MS: u64 = 2 * 24 * 3600 * 1000;
/// The pause between two sweeps while anything is set aside.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Asides {
    /// Held during a sweep or a command.
    swept: Mutex<Swept>,
    /// The partition that was restored last, and the data directory with its files.
    restored: Cell<Option<(PartitionId, Uuid)>>,
}

#[derive(Default)]
struct Swept {
    /// The shards' count of set-aside directories at the last sweep, and which data directories lacked space then.
    saw: Option<(u64, Vec<bool>)>,
    again_at: Option<Monotonic>,
    /// Caches what each set-aside directory holds, by its path and size.
    extents: BTreeMap<(PathBuf, Option<u64>), Option<Extent>>,
    expiry: Expiry,
}

struct Kept {
    data_dir: DataDir,
    aside: Aside,
    extent: Option<Extent>,
    redundancy: Redundancy,
}

impl Asides {
    /// The data directory with the files of a partition that was just restored from a set-aside directory.
    pub(super) fn place_of(&self, id: PartitionId) -> Option<Uuid> {
        self.restored.get().filter(|(restored, _)| *restored == id).map(|(_, directory)| directory)
    }
}

impl Directory {
    fn lacks_space(&self) -> bool {
        self.usage.get() >= Usage::Deleting || self.is_nearly_full.get()
    }
}

impl Directories {
    pub(super) async fn sweep_aside_if_due(&self) {
        let Some(mut swept) = self.asides.swept.try_lock() else { return };
        let counted = self.setup.disk_status.set_aside_count();
        let sees = Some((counted, self.all.iter().map(Directory::lacks_space).collect()));
        if swept.saw != sees || swept.again_at.is_some_and(|at| at <= self.world.rt.now()) {
            swept.saw = sees;
            if let Err(error) = self.sweep(&mut swept).await {
                tracing::warn!("cannot look through the directories that are set aside: {error}");
            }
        }
    }

    pub(crate) async fn list_aside(&self) -> Result<Vec<SetAside>, String> {
        let kept = self.sweep(&mut *self.asides.swept.lock().await).await.map_err(|error| error.to_string())?;
        let listed = kept.into_iter().map(|Kept { aside, extent, redundancy, .. }| SetAside {
            broker: self.setup.config.process.node_id.0,
            name: aside.name,
            path: aside.path.display().to_string(),
            cause: aside.cause.name().to_owned(),
            set_aside_ms: aside.at_ms,
            offsets: extent.map(|extent| (extent.offsets.start, extent.offsets.end - 1)),
            bytes: aside.bytes.unwrap_or(0),
            spare: redundancy == Redundancy::Spare,
        });
        Ok(listed.collect())
    }

    pub(crate) async fn on_aside_command(&self, control: &Control, command: AsideCommand) -> Result<(), String> {
        let swept = &mut *self.asides.swept.lock().await;
        let (AsideCommand::Restore { name, .. } | AsideCommand::Discard { name }) = &command;
        let kept = self.sweep(swept).await.map_err(|error| error.to_string())?;
        let kept = kept.iter().find(|kept| kept.aside.name == *name).ok_or("the directory is not set aside here")?;
        // Force the next sweep, so that the metrics show the command's effect.
        swept.saw = None;
        match command {
            AsideCommand::Restore { topic, .. } => self.restore(control, kept, topic).await,
            AsideCommand::Discard { .. } => {
                self.destroy(kept, DeleteReason::Discarded).await.map_err(|error| error.to_string())
            }
        }
    }

    /// Destroys what is due, updates the metrics, and returns the directories with records that are left.
    async fn sweep(&self, swept: &mut Swept) -> Result<Vec<Kept>, DataDirError> {
        let (known, mut all, mut is_any_left) = (swept.extents.clone(), Vec::new(), false);
        swept.again_at = Some(self.world.rt.now().after(SWEEP_INTERVAL));
        swept.extents.clear();
        let expiry = std::mem::take(&mut swept.expiry);
        for dir in &self.all {
            let Some(data_dir) = dir.working() else { continue };
            let mut here = Vec::new();
            for aside in data_dir.list_aside().await? {
                let key = (aside.path.clone(), aside.bytes);
                let extent = match known.get(&key) {
                    Some(extent) => Ok(extent.clone()),
                    None => detached::extent(data_dir.disk(), &aside.path).await,
                };
                let redundancy = match &extent {
                    Ok(extent) => {
                        // A tail's copy gets its name last, which leaves the size as it is.
                        if extent.is_some() {
                            swept.extents.insert(key, extent.clone());
                        }
                        Redundancy::of(&aside, extent.as_ref(), &self.node.image(), self.setup.config.process.node_id)
                    }
                    Err(_) => Redundancy::MaybeOnly,
                };
                let kept = Kept { data_dir: data_dir.clone(), aside, extent: extent.ok().flatten(), redundancy };
                // A clock that has jumped costs at most a spare copy.
                let is_old = self.wall_ms().abs_diff(kept.aside.at_ms) >= SPARE_KEPT_MS;
                let is_expired = swept.expiry.note(&expiry, &kept.aside, self.world.rt.now(), self.wall_ms());
                let reason = match redundancy {
                    Redundancy::Worthless(reason) => reason,
                    _ if is_expired => DeleteReason::Unclaimed,
                    Redundancy::Spare if is_old || dir.lacks_space() => DeleteReason::Spare,
                    Redundancy::Spare | Redundancy::MaybeOnly => {
                        here.push(kept);
                        continue;
                    }
                    Redundancy::Unfinished => {
                        is_any_left = true;
                        continue;
                    }
                };
                if let Err(error) = self.destroy(&kept, reason).await {
                    tracing::warn!("cannot remove a directory that is set aside: {error}");
                    here.push(kept);
                }
            }
            dir.aside_bytes.set(here.iter().filter_map(|kept| kept.aside.bytes).sum());
            dir.metrics.aside_bytes.set_size(dir.aside_bytes.get() as usize);
            dir.metrics
                .only_copies
                .set_size(here.iter().filter(|kept| kept.redundancy == Redundancy::MaybeOnly).count());
            all.extend(here);
        }
        swept.again_at = swept.again_at.filter(|_| is_any_left || !all.is_empty());
        Ok(all)
    }

    async fn destroy(&self, kept: &Kept, reason: DeleteReason) -> Result<(), DataDirError> {
        self.retire(&kept.data_dir, &kept.aside.path, Disposal::Destroy(reason)).await?;
        tracing::info!("destroyed the records in {}, which was set aside: {reason}", kept.aside.path.display());
        Ok(())
    }
}
