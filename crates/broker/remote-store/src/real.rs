//! Runs the requests to S3 or a directory on a tokio runtime.
//!
//! *Which core*: any. The runtime's threads wake the caller's task, which our executors allow.
//! *Invariants*: a dropped or late request is cancelled, and frees its memory. Only a call to the file system cannot be
//! cancelled. It keeps its place until it returns, so a mount that hangs holds a bounded number of threads and buffers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{JoinError, JoinSet};
use url::Url;

use crate::directory::Directory;
use crate::location::Location;
use crate::progress::{Queue, RequestProgress};
use crate::s3::S3;
use crate::{Change, Page, Part, StoreError};

/// Maximum number of requests in progress in a directory; further ones wait. Each takes a thread.
const DIRECTORY_REQUESTS_MAX: usize = 16;

#[derive(Clone)]
pub struct Options {
    /// A request fails once it has made no progress for this long. The pauses between retries are fractions of it.
    pub limit: Duration,
    /// Number of threads for HTTP, TLS and signatures.
    pub threads: usize,
    /// Whether a directory must have the file [`crate::MARKER`]. Otherwise a put creates the directory.
    pub needs_marker: bool,
    /// The `AWS_` variables: credentials, region, endpoint.
    pub variables: Vec<(String, String)>,
}

impl Options {
    /// The options for `--remote-storage`.
    pub fn from_environment() -> Options {
        // Pass on only variables with this prefix: the library also reads `TOKEN` and `REGION`, which may be meant for
        // another program.
        let ours = |name: &String| name.starts_with("AWS_");
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok().filter(ours)?, value.into_string().ok()?)));
        Options {
            limit: Duration::from_secs(60),
            threads: runtime::usable_processors().div_ceil(4).clamp(2, 8),
            needs_marker: true,
            variables: variables.collect(),
        }
    }
}

/// S3 or a directory. All executors share it, and its threads end with the last clone.
#[derive(Clone)]
pub struct RealStore {
    backend: Backend,
    threads: Arc<Threads>,
}

#[derive(Clone)]
enum Backend {
    S3(Arc<S3>),
    Directory(Arc<Directory>, Arc<Queue>),
}

impl RealStore {
    /// Starts the threads, and makes no request. They inherit the processors that the caller is pinned to.
    ///
    /// # Errors
    /// The URL or a variable is invalid, or the threads cannot be started.
    pub fn open(url: &Url, options: &Options) -> Result<RealStore, StoreError> {
        let (backend, threads) = match Location::of(url) {
            Some(Location::S3(root)) => (Backend::S3(Arc::new(S3::new(url, root, options)?)), options.threads),
            Some(Location::Directory(root)) => {
                let queue = Queue::new(DIRECTORY_REQUESTS_MAX, options.limit);
                (Backend::Directory(Arc::new(Directory::new(root, options.needs_marker)), queue), 1)
            }
            None => {
                return Err(StoreError::failed("the store's URL is invalid", "give s3://BUCKET/PATH or file:///PATH"));
            }
        };
        let threads = Threads::start(threads).map_err(|error| {
            StoreError::failed(format!("cannot start the store's threads: {error}"), "raise the limit on open files")
        })?;
        Ok(RealStore { backend, threads: Arc::new(threads) })
    }

    /// Blocks a thread that is not an executor until `work` ends, but at most for `time_max`.
    pub fn block_on<T>(&self, time_max: Duration, work: impl Future<Output = T>) -> Result<T, StoreError> {
        let done = self.threads.handle.block_on(async { tokio::time::timeout(time_max, work).await });
        done.map_err(|_| StoreError::Late(time_max))
    }

    /// Whether the store would keep this object after its deletion. The object must not be empty. Unlike the bucket's
    /// setting, this needs no further permission.
    pub async fn is_versioned(&self, key: &str) -> Result<bool, StoreError> {
        let (Backend::S3(s3), key) = (self.backend.clone(), key.to_owned()) else { return Ok(false) };
        self.run(async move { s3.is_versioned(&key).await }).await
    }

    pub(crate) async fn read(&self, key: String, part: Part) -> Result<Vec<Bytes>, StoreError> {
        match self.backend.clone() {
            Backend::S3(s3) => self.run(async move { s3.read(&key, part).await }).await,
            Backend::Directory(directory, queue) => {
                self.unblock(&queue, move |progress| directory.read(&key, part, progress)).await
            }
        }
    }

    pub(crate) async fn list(&self, folder: String, prefix: String, from: Option<String>) -> Result<Page, StoreError> {
        match self.backend.clone() {
            Backend::S3(s3) => self.run(async move { s3.list(&folder, &prefix, from).await }).await,
            Backend::Directory(directory, queue) => {
                self.unblock(&queue, move |progress| directory.list(&folder, &prefix, from, progress)).await
            }
        }
    }

    pub(crate) async fn change(&self, key: String, change: Change) -> Result<(), StoreError> {
        match self.backend.clone() {
            Backend::S3(s3) => self.run(async move { s3.change(&key, change).await }).await,
            Backend::Directory(directory, queue) => {
                self.unblock(&queue, move |progress| directory.change(&key, change, progress)).await
            }
        }
    }

    async fn unblock<T: Send + 'static>(
        &self,
        queue: &Arc<Queue>,
        work: impl FnOnce(&RequestProgress) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let progress = queue.track_request();
        let watcher = progress.clone();
        let working = async move {
            let place = progress.place().await;
            let in_place = move || {
                let _place = place;
                let done = work(&progress);
                progress.note();
                done
            };
            tokio::task::spawn_blocking(in_place).await.map_err(panicked)?
        };
        self.run(async move { watcher.watch(working).await? }).await
    }

    async fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> Result<T, StoreError> {
        // Unlike a task's own handle, a set cancels the task when it is dropped.
        let mut task = JoinSet::new();
        task.spawn_on(request, &self.threads.handle);
        task.join_next().await.expect("the set has a task").map_err(panicked)?
    }
}

fn panicked(_: JoinError) -> StoreError {
    StoreError::failed("the store's client panicked", "check the store's URL and the AWS_ variables")
}

struct Threads {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl Threads {
    fn start(count: usize) -> std::io::Result<Threads> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(count)
            .max_blocking_threads(DIRECTORY_REQUESTS_MAX)
            .thread_name("store")
            .on_thread_start(runtime::give_way_to_executors)
            .enable_all()
            .build()?;
        Ok(Threads { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // Dropping the runtime would wait for file system calls that hang; this does not.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
