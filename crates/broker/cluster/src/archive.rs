//! Snapshots of the metadata in object storage, for brokers that were offline for a while.
//!
//! *Which core*: none. All calls block, up to their time limits, so they run on a separate thread.
//! *Invariants*: an object is a snapshot file, byte for byte, and is read with the same checks; a snapshot of another
//! cluster is never returned.
//! *Not here*: when snapshots are stored and fetched (`server::metadata_core::archive`).
//! *Why* each call opens the store: calls are rare (one per few thousand changes), and no thread stays between them.
//!
//! ```text
//! <url>/<cluster id>/snapshot-<index, 20 digits>
//! <url>/<cluster id>.<lineage, 16 hex digits>/snapshot-<index, 20 digits>     after a recovery or a restore
//! ```

use std::ops::RangeInclusive;
use std::time::Duration;

use metadata::image::{History, Image};
use remote_store::{Options, RealStore, Store, StoreError};
use storage::disk::SMALL_FILE_BYTES_MAX;
use url::Url;

use super::raft_log::snapshot;
use super::raft_log::tail::SnapshotImage;

/// Storing a snapshot may take any time, because nothing waits for it.
const PUT_LIMITS: Limits = Limits { without_progress: Duration::from_secs(60), total: Duration::MAX };
/// A starting broker waits for the fetch of a snapshot, and can get the metadata from the other brokers instead.
const GET_LIMITS: Limits = Limits { without_progress: Duration::from_secs(3), total: Duration::from_secs(5) };
/// Number of snapshots that stay in the archive. With two, a broker that has just listed the newest one can still read
/// it after another one was stored.
const KEPT: usize = 2;

struct Limits {
    without_progress: Duration,
    total: Duration,
}

/// The snapshots of one history of a cluster.
#[derive(Clone)]
pub struct Archive {
    url: Url,
    cluster_id: String,
    lineage: u64,
    options: Options,
}

#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error(transparent)]
    Storage(#[from] StoreError),
    /// An object is damaged, or its content does not match its name.
    #[error("{object}: {reason}")]
    Corrupt { object: String, reason: String },
}

impl Archive {
    /// Creates a handle to a cluster's archive, without connecting to the storage.
    pub fn new(url: Url, cluster_id: &str) -> Archive {
        let options = Options { threads: 1, needs_marker: false, ..Options::from_environment() };
        Archive { url, cluster_id: cluster_id.to_owned(), lineage: 0, options }
    }

    /// The same cluster's snapshots of this history.
    #[must_use]
    pub fn of(&self, history: &History) -> Archive {
        Archive { lineage: history.lineage(), ..self.clone() }
    }

    /// Stores a snapshot and removes old ones. Does nothing if the archive has this snapshot or a newer one, which an
    /// earlier controller may have stored.
    ///
    /// # Errors
    /// See [`ArchiveError`]; the snapshot may have been stored nevertheless.
    pub fn put(&self, held: &SnapshotImage) -> Result<(), ArchiveError> {
        self.run(PUT_LIMITS, async |store| {
            let mut before = list(store).await?;
            // A recovery below the metadata level of histories stays in the same folder.
            before.retain(|(index, _)| index.abs_diff(held.index) <= History::REACH);
            if before.last().is_some_and(|(newest, _)| *newest >= held.index) {
                return Ok(());
            }
            store.put(&snapshot::file_name(held.index), vec![snapshot::to_bytes(held).into()]).await?;
            for (_, outdated) in before.iter().rev().skip(KEPT - 1) {
                // Another controller may have removed it already, or the credentials may not allow deletion. An old
                // snapshot does no harm.
                if let Err(error) = store.delete(outdated).await {
                    tracing::info!("metadata: cannot remove an old snapshot from the archive: {error}");
                }
            }
            Ok(())
        })
    }

    /// Fetches the newest readable snapshot with one of these indexes.
    ///
    /// # Errors
    /// See [`ArchiveError`].
    pub fn newest_in(&self, indexes: RangeInclusive<u64>) -> Result<Option<SnapshotImage>, ArchiveError> {
        self.run(GET_LIMITS, async |store| {
            let newer = list(store).await?.into_iter().rev().filter(|(index, _)| indexes.contains(index));
            let mut unreadable = None;
            for (index, object) in newer {
                match self.get(store, &object, index).await {
                    Err(error @ ArchiveError::Corrupt { .. }) => {
                        tracing::warn!("metadata: a snapshot in the archive is skipped: {error}");
                        unreadable = Some(error);
                    }
                    found => return found.map(Some),
                }
            }
            unreadable.map_or(Ok(None), Err)
        })
    }

    async fn get(&self, store: &Store, name: &str, index: u64) -> Result<SnapshotImage, ArchiveError> {
        let read = match store.get(name, SMALL_FILE_BYTES_MAX).await {
            Err(StoreError::TooLarge { .. }) => Err("too large".to_owned()),
            bytes => self.read(&bytes?, index),
        };
        read.map_err(|reason| ArchiveError::Corrupt { object: format!("{}/{name}", self.folder()), reason })
    }

    /// Decodes and fully validates a snapshot. Installing one that is damaged or belongs to another cluster would
    /// prevent the broker from starting.
    fn read(&self, bytes: &[u8], index: u64) -> Result<SnapshotImage, String> {
        let held = snapshot::from_bytes(bytes)?;
        let image = Image::from_bytes(&held.image).map_err(|error| error.to_string())?;
        if (held.index, image.version()) != (index, index) {
            return Err(format!("its content is the snapshot at {}", held.index));
        }
        match image.cluster_id() {
            id if id == self.cluster_id => Ok(held),
            other => Err(format!("it belongs to cluster {other}")),
        }
    }

    fn run<T>(
        &self,
        limits: Limits,
        work: impl AsyncFnOnce(&Store) -> Result<T, ArchiveError>,
    ) -> Result<T, ArchiveError> {
        let options = Options { limit: limits.without_progress, ..self.options.clone() };
        let store = RealStore::open(&self.folder(), &options)?;
        store.block_on(limits.total, work(&Store::Real(store.clone())))?
    }

    fn folder(&self) -> Url {
        let name = match self.lineage {
            0 => self.cluster_id.clone(),
            id => format!("{}.{id:016x}", self.cluster_id),
        };
        let mut url = self.url.clone();
        url.set_path(&format!("{}/{name}", self.url.path().trim_end_matches('/')));
        url
    }
}

/// The snapshots in the archive, oldest first.
async fn list(store: &Store) -> Result<Vec<(u64, String)>, ArchiveError> {
    let names = store.list("").await?.into_iter();
    let mut snapshots: Vec<_> = names.filter_map(|name| Some((snapshot::index_in_name(&name)?, name))).collect();
    snapshots.sort_unstable_by_key(|(index, _)| *index);
    Ok(snapshots)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use raft::eraftpb::ConfState;

    use super::*;
    use metadata::image::Member;
    use model::BrokerId;

    fn held(cluster_id: &str, index: u64) -> SnapshotImage {
        let image = Image::empty(cluster_id, [Member::initial(BrokerId(1), None)]).skip(index);
        SnapshotImage { index, term: 3, conf_state: ConfState::from((vec![2], vec![])), image: image.to_bytes().into() }
    }

    fn archive(folder: &std::path::Path, cluster_id: &str) -> Archive {
        Archive::new(Url::from_directory_path(folder.join("of/clusters")).unwrap(), cluster_id)
    }

    #[test]
    fn the_newest_snapshot_comes_back_and_old_ones_go() {
        let folder = tempfile::tempdir().unwrap();
        let (ours, theirs) = (archive(folder.path(), "ours"), archive(folder.path(), "theirs"));
        assert!(ours.newest_in(1..=999).unwrap().is_none());
        // A later controller may store older snapshots.
        for index in [7, 20, 100, 50] {
            ours.put(&held("ours", index)).unwrap();
        }
        let newest = ours.newest_in(100..=999).unwrap().unwrap();
        assert_eq!((newest.index, newest.term, newest.image), (100, 3, held("ours", 100).image));
        assert!(ours.newest_in(101..=999).unwrap().is_none() && theirs.newest_in(1..=999).unwrap().is_none());
        let left = std::fs::read_dir(folder.path().join("of/clusters/ours")).unwrap().count();
        assert_eq!(left, KEPT);
    }

    #[test]
    fn a_recovered_history_neither_hides_nor_removes_the_snapshots_of_the_original() {
        let folder = tempfile::tempdir().unwrap();
        let original = archive(folder.path(), "ours");
        let named = Archive { lineage: 7, ..original.clone() };
        let far = 2 * History::REACH;
        for (archive, index) in [(&original, 5), (&original, far), (&original, far + 1), (&named, 9), (&original, 6)] {
            archive.put(&held("ours", index)).unwrap();
        }
        let newest = |archive: &Archive, last| archive.newest_in(1..=last).unwrap().map(|held| held.index);
        assert_eq!([newest(&original, 5), newest(&original, 99), newest(&named, 99)], [Some(5), Some(6), Some(9)]);
    }

    #[test]
    fn damaged_and_foreign_snapshots_are_errors() {
        let folder = tempfile::tempdir().unwrap();
        let ours = archive(folder.path(), "ours");
        ours.put(&held("theirs", 5)).unwrap();
        assert!(ours.newest_in(1..=999).unwrap_err().to_string().contains("belongs to cluster theirs"));
        let path = folder.path().join("of/clusters/ours").join(snapshot::file_name(6));
        let mut bytes = snapshot::to_bytes(&held("ours", 6));
        std::fs::write(&path, &bytes).unwrap();
        assert!(ours.newest_in(1..=999).unwrap().is_some());
        *bytes.last_mut().unwrap() ^= 1;
        std::fs::write(&path, &bytes).unwrap();
        std::assert_matches!(ours.newest_in(1..=999), Err(ArchiveError::Corrupt { .. }));
        std::fs::write(&path, snapshot::to_bytes(&held("ours", 5))).unwrap();
        std::assert_matches!(ours.newest_in(1..=999), Err(ArchiveError::Corrupt { .. }));
    }

    /// Earlier releases did not flush the file, so a power cut may have left it empty.
    #[test]
    fn an_older_snapshot_stands_in_for_a_damaged_one() {
        let folder = tempfile::tempdir().unwrap();
        let ours = archive(folder.path(), "ours");
        ours.put(&held("ours", 5)).unwrap();
        ours.put(&held("ours", 6)).unwrap();
        std::fs::write(folder.path().join("of/clusters/ours").join(snapshot::file_name(6)), "").unwrap();
        assert_eq!(ours.newest_in(5..=999).unwrap().unwrap().index, 5);
        std::assert_matches!(ours.newest_in(6..=999), Err(ArchiveError::Corrupt { .. }));
        assert!(ours.newest_in(7..=999).unwrap().is_none());
    }

    /// Starts a server that answers every request with `answer` and closes the connection.
    fn server(answer: &'static str) -> std::net::SocketAddr {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map_while(Result::ok) {
                // One read takes the whole request, which has no body.
                let _ = stream.read(&mut [0; 8192]);
                let _ = stream.write_all(answer.as_bytes());
            }
        });
        address
    }

    fn in_storage_at(address: std::net::SocketAddr) -> Archive {
        let variables = [
            ("AWS_ACCESS_KEY_ID", "key".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "secret".to_owned()),
            ("AWS_REGION", "nowhere".to_owned()),
            ("AWS_ENDPOINT", format!("http://{address}")),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value)).to_vec();
        let archive = Archive::new("s3://bucket/path".parse().unwrap(), "ours");
        Archive { options: Options { variables, ..archive.options }, ..archive }
    }

    #[test]
    fn a_storage_failure_is_reported_with_its_cause_before_the_timeout() {
        let report = |answer| in_storage_at(server(answer)).newest_in(1..=999).unwrap_err().to_string();
        // The client retries after both kinds of failure.
        let refusal =
            report("HTTP/1.1 503 Slow Down\r\nContent-Length: 15\r\nConnection: close\r\n\r\nout of capacity");
        assert!(refusal.contains("out of capacity"), "{refusal}");
        let silence = report("");
        assert!(silence.contains("error sending request: "), "{silence}");
    }
}
