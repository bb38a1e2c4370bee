//! How a broker uses the archive of metadata snapshots: the controller stores snapshots there, and a broker that was
//! offline loads the newest.
//!
//! *Which core*: metadata; calls to the archive run on a separate thread.
//! *Invariants*: the archive is optional: failures are logged, and the other brokers send what is missing. It never
//! overrules the voters: a snapshot is taken only if a member with a controller has applied it, and if it continues this
//! broker's own metadata.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use cluster::archive::{Archive, ArchiveError};
use cluster::node::Node;
use cluster::quorum::Peers;
use cluster::raft_log::recovery::Survivor;
use cluster::raft_log::{Identity, open};
use metadata::image::{HistoryRelation, Image};
use runtime::Rt;
use storage::disk::Disk;

const RETRY: Duration = Duration::from_secs(30);
/// How often to check whether a call to the archive has finished.
const POLL: Duration = Duration::from_millis(20);

/// Installs the newest snapshot of the archive if it is newer than everything in `dir`. Must run before the node opens
/// `dir`.
pub(super) async fn take_newer(peers: &Peers, disk: &Disk, dir: &Path, identity: &Identity, archive: &Archive) {
    let taken = async {
        let Some(current) = peers.current_status(&identity.cluster_id).await else { return Ok(None) };
        let last = open::last_index(disk, dir).await.map_err(|error| error.to_string())?;
        let (archive, indexes) = (archive.of(&current.history), last + 1..=current.applied.index);
        let Some(newer) = on_own_thread(&peers.rt, move || archive.newest_in(indexes)).await? else { return Ok(None) };
        let bytes = newer.image.clone();
        let image = peers.rt.unblock(move || Image::from_bytes(&bytes)).await.map_err(|error| error.to_string())?;
        if current.relation_to(&image) != HistoryRelation::Same {
            return Err(format!("the one at {} is of another history than the cluster's", newer.index));
        }
        if !Survivor::read(disk, dir, identity).await.map_err(|error| error.to_string())?.is_continued_by(&image) {
            return Ok(None);
        }
        open::install(disk, dir, identity, &newer).await.map_err(|error| error.to_string())?;
        Ok::<_, String>(Some(newer.index))
    };
    match taken.await {
        Ok(Some(index)) => tracing::info!("metadata: the snapshot at {index} is taken from the archive"),
        Ok(None) => {}
        Err(reason) => tracing::warn!("metadata: no snapshot is taken from the archive: {reason}"),
    }
}

/// Stores each new snapshot while this broker is the controller, for as long as the node runs.
pub(super) async fn keep(rt: Rt, node: Rc<Node>, archive: Archive) {
    let mut kept = open::BOOTSTRAP.0;
    while let Some(held) = node.snapshot_to_keep(kept).await {
        let (archive, index) = (archive.of(node.image().history()), held.index);
        match on_own_thread(&rt, move || archive.put(&held)).await {
            Ok(()) => {
                tracing::info!("metadata: the archive has the snapshot at {index}, or a newer one");
                kept = index;
            }
            Err(reason) => {
                tracing::warn!("metadata: the archive does not have the snapshot at {index}: {reason}");
                rt.sleep(RETRY).await;
            }
        }
    }
}

/// Runs `work` on a new thread instead of with [`Rt::unblock`], because the disk needs the executor's few blocking
/// threads, and a panic in `work` must not end the broker.
async fn on_own_thread<T: Send + 'static>(
    rt: &Rt,
    work: impl FnOnce() -> Result<T, ArchiveError> + Send + 'static,
) -> Result<T, String> {
    let thread = runtime::spawn_unpinned("archive", work).map_err(|error| error.to_string())?;
    while !thread.is_finished() {
        rt.sleep(POLL).await;
    }
    thread.join().map_err(|_| "its thread panicked")?.map_err(|error| error.to_string())
}
