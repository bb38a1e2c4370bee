//! Snapshots of the metadata in object storage, for brokers that were offline for a while.
//!
//! *Which core*: none. All calls block, up to their time limits, so they run on a separate thread.
//! *Invariants*: an object is a snapshot file, byte for byte, and is read with the same checks; a snapshot of another
//! cluster is never returned. The library's own retries end before a call's time limit, so that the caller gets the
//! library's last error and not just a timeout.
//! *Not here*: when snapshots are stored and fetched (`server::metadata_core::archive`).
//! *Why* a tokio runtime for each call: the library needs tokio, and calls are rare (one per few thousand changes).
//!
//! ```text
//! <url>/<cluster id>/snapshot-<index, 20 digits>
//! <url>/<cluster id>.<lineage, 16 hex digits>/snapshot-<index, 20 digits>     after a recovery or a restore
//! ```

use std::error::Error;
use std::ops::RangeInclusive;
use std::time::Duration;

use metadata::image::{History, Image};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{
    BackoffConfig, ClientConfigKey, ObjectStore, ObjectStoreExt, ObjectStoreScheme, PutPayload, RetryConfig,
};
use storage::disk::SMALL_FILE_BYTES_MAX;
use url::Url;

use super::raft_log::snapshot;
use super::raft_log::tail::SnapshotImage;

/// Time limit for storing a snapshot. It is long because nothing waits for it.
const PUT_LIMIT: Duration = Duration::from_secs(120);
/// Time limit for fetching a snapshot. It is short because a starting broker waits for it, and can get the metadata
/// from the other brokers instead.
const GET_LIMIT: Duration = Duration::from_secs(5);
/// Number of snapshots that stay in the archive. With two, a broker that has just listed the newest one can still read
/// it after another one was stored.
const KEPT: usize = 2;

/// The snapshots of one history of a cluster.
#[derive(Clone)]
pub struct Archive {
    url: Url,
    cluster_id: String,
    lineage: u64,
    /// The `AWS_` variables of the environment: credentials, region, endpoint.
    variables: Vec<(String, String)>,
}

/// Why a snapshot was not stored or fetched.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The storage refuses the request or cannot be reached.
    #[error(transparent)]
    Storage(#[from] object_store::Error),
    /// The call did not end within its time limit.
    #[error("the archive did not answer within {0:?}")]
    Late(Duration),
    /// The tokio runtime could not be created, for example because file descriptors ran out.
    #[error(transparent)]
    Runtime(std::io::Error),
    /// An object is damaged, or its content does not match its name.
    #[error("{object}: {reason}")]
    Corrupt {
        object: Path,
        /// Why the object cannot be used.
        reason: String,
    },
}

impl ArchiveError {
    /// The error with all its causes. The library's own text often ends with "error sending request", without the
    /// reason.
    pub fn with_causes(&self) -> String {
        let mut text = self.to_string();
        let mut next = self.source();
        while let Some(cause) = next {
            let said = cause.to_string();
            if !text.contains(&said) {
                text = format!("{text}: {said}");
            }
            next = cause.source();
        }
        text
    }
}

impl Archive {
    /// Creates a handle to a cluster's archive, without connecting to the storage.
    pub fn new(url: Url, cluster_id: &str) -> Archive {
        // Pass on only variables with this prefix: the library also reads `TOKEN` and `REGION`, which may be meant for
        // another program.
        let ours = |name: &String| name.starts_with("AWS_");
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok().filter(ours)?, value.into_string().ok()?)));
        Archive { url, cluster_id: cluster_id.to_owned(), lineage: 0, variables: variables.collect() }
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
        self.run(PUT_LIMIT, async |store, dir| {
            let mut before = list(store, dir).await?;
            // A recovery below the metadata level of histories stays in the same folder.
            before.retain(|(index, _)| index.abs_diff(held.index) <= History::REACH);
            if before.last().is_some_and(|(newest, _)| *newest >= held.index) {
                return Ok(());
            }
            let object = dir.clone().join(snapshot::file_name(held.index));
            store.put(&object, PutPayload::from(snapshot::to_bytes(held))).await?;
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
        self.run(GET_LIMIT, async |store, dir| {
            let newer = list(store, dir).await?.into_iter().rev().filter(|(index, _)| indexes.contains(index));
            let mut unreadable = None;
            for (index, object) in newer {
                match self.get(store, object, index).await {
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

    async fn get(&self, store: &dyn ObjectStore, object: Path, index: u64) -> Result<SnapshotImage, ArchiveError> {
        let found = store.get(&object).await?;
        let bytes = if found.meta.size > SMALL_FILE_BYTES_MAX { None } else { Some(found.bytes().await?) };
        let read = bytes.ok_or_else(|| "too large".to_owned()).and_then(|bytes| self.read(&bytes, index));
        read.map_err(|reason| ArchiveError::Corrupt { object, reason })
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
        limit: Duration,
        work: impl AsyncFnOnce(&dyn ObjectStore, &Path) -> Result<T, ArchiveError>,
    ) -> Result<T, ArchiveError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(ArchiveError::Runtime)?;
        let (store, root) = self.open(limit)?;
        let dir = match self.lineage {
            0 => root.join(self.cluster_id.as_str()),
            id => root.join(format!("{}.{id:016x}", self.cluster_id).as_str()),
        };
        let done = runtime.block_on(async { tokio::time::timeout(limit, work(&*store, &dir)).await });
        // Dropping the runtime would wait for file system calls that hang; this does not.
        runtime.shutdown_background();
        done.unwrap_or(Err(ArchiveError::Late(limit)))
    }

    /// Returns the storage client and the archive's path within the storage.
    fn open(&self, limit: Duration) -> object_store::Result<(Box<dyn ObjectStore>, Path)> {
        let (scheme, root) = ObjectStoreScheme::parse(&self.url)?;
        if scheme == ObjectStoreScheme::Local {
            return Ok((Box::new(LocalFileSystem::new()), root));
        }
        let known = self.variables.iter().filter_map(|(name, value)| {
            let key: AmazonS3ConfigKey = name.to_ascii_lowercase().parse().ok()?;
            Some((key, value))
        });
        let builder = AmazonS3Builder::new().with_url(self.url.as_str()).with_retry(retries(limit));
        let builder = known.fold(builder, |builder, (key, value)| builder.with_config(key, value));
        let millis = |time: Duration| format!("{}ms", time.as_millis());
        let builder = builder
            .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::ConnectTimeout), millis(limit / 5))
            .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), millis(limit * 3 / 5));
        Ok((Box::new(builder.build()?), root))
    }
}

/// The library begins no retry after a fifth of the limit. An attempt takes at most three fifths (see `open`), so the
/// last one also ends within the limit.
fn retries(limit: Duration) -> RetryConfig {
    let backoff = BackoffConfig { init_backoff: limit / 50, max_backoff: limit / 10, base: 2.0 };
    RetryConfig { backoff, retry_timeout: limit / 5, ..RetryConfig::default() }
}

/// The snapshots in the archive, oldest first.
async fn list(store: &dyn ObjectStore, dir: &Path) -> Result<Vec<(u64, Path)>, ArchiveError> {
    let objects = store.list_with_delimiter(Some(dir)).await?.objects.into_iter().map(|object| object.location);
    let mut snapshots: Vec<_> =
        objects.filter_map(|path| Some((snapshot::index_in_name(path.filename()?)?, path))).collect();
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
        assert!(matches!(ours.newest_in(1..=999), Err(ArchiveError::Corrupt { .. })));
        std::fs::write(&path, snapshot::to_bytes(&held("ours", 5))).unwrap();
        assert!(matches!(ours.newest_in(1..=999), Err(ArchiveError::Corrupt { .. })));
    }

    /// A power cut may leave the newest file empty: the library does not flush it.
    #[test]
    fn an_older_snapshot_stands_in_for_a_damaged_one() {
        let folder = tempfile::tempdir().unwrap();
        let ours = archive(folder.path(), "ours");
        ours.put(&held("ours", 5)).unwrap();
        ours.put(&held("ours", 6)).unwrap();
        std::fs::write(folder.path().join("of/clusters/ours").join(snapshot::file_name(6)), "").unwrap();
        assert_eq!(ours.newest_in(5..=999).unwrap().unwrap().index, 5);
        assert!(matches!(ours.newest_in(6..=999), Err(ArchiveError::Corrupt { .. })));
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
        Archive { url: "s3://bucket/path".parse().unwrap(), cluster_id: "ours".to_owned(), lineage: 0, variables }
    }

    #[test]
    fn a_storage_failure_is_reported_with_its_cause_before_the_timeout() {
        let report = |answer| in_storage_at(server(answer)).newest_in(1..=999).unwrap_err().with_causes();
        // The library retries after both kinds of failure.
        let refusal =
            report("HTTP/1.1 503 Slow Down\r\nContent-Length: 15\r\nConnection: close\r\n\r\nout of capacity");
        assert!(refusal.contains("out of capacity"), "{refusal}");
        let silence = report("");
        assert!(silence.contains("error sending request: "), "{silence}");
    }
}
