//! Runs the requests to S3 or a directory on a tokio runtime.
//!
//! *Which core*: any. The runtime's threads wake the caller's task, which our executors allow.
//! *Invariants*: a dropped or late request is cancelled, and frees its memory. Only a call to the file system cannot be
//! cancelled. It keeps its place until it returns, so a mount that hangs holds a bounded number of threads and buffers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Semaphore;
use tokio::task::{JoinError, JoinSet};
use url::Url;

use crate::directory::Directory;
use crate::location::Location;
use crate::s3::S3;
use crate::{Change, Page, Part, StoreError};

/// Maximum number of requests in progress; further ones wait. Each takes a connection.
const S3_REQUESTS_MAX: usize = 128;
/// The same for a directory, where each takes a thread.
const DIRECTORY_REQUESTS_MAX: usize = 16;
/// The store's threads have a lower priority than the executors, whose processors they share, but do not starve.
const NICENESS: i32 = 5;

#[derive(Clone)]
pub struct Options {
    /// Time limit for a request, with its retries.
    pub limit: Duration,
    pub retries_max: usize,
    /// The pause before the first retry. Later pauses are up to five times as long.
    pub retry_pause: Duration,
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
            retries_max: 3,
            retry_pause: Duration::from_millis(100),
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
    places: Arc<Semaphore>,
    limit: Duration,
}

#[derive(Clone)]
enum Backend {
    S3(Arc<S3>),
    Directory(Arc<Directory>),
}

impl RealStore {
    /// Starts the threads, and makes no request. They inherit the processors that the caller is pinned to.
    ///
    /// # Errors
    /// The URL or a variable is invalid, or the threads cannot be started.
    pub fn open(url: &Url, options: &Options) -> Result<RealStore, StoreError> {
        let (backend, threads, places) = match Location::of(url) {
            Some(Location::S3(root)) => {
                (Backend::S3(Arc::new(S3::new(url, root, options)?)), options.threads, S3_REQUESTS_MAX)
            }
            Some(Location::Directory(root)) => {
                (Backend::Directory(Arc::new(Directory::new(root, options.needs_marker))), 1, DIRECTORY_REQUESTS_MAX)
            }
            None => {
                return Err(StoreError::failed("the store's URL is invalid", "give s3://BUCKET/PATH or file:///PATH"));
            }
        };
        let threads = Threads::start(threads).map_err(|error| {
            StoreError::failed(format!("cannot start the store's threads: {error}"), "raise the limit on open files")
        })?;
        Ok(RealStore {
            backend,
            threads: Arc::new(threads),
            places: Arc::new(Semaphore::new(places)),
            limit: options.limit,
        })
    }

    /// Blocks a thread that is not an executor until `work` ends. The time limit applies to all of it.
    pub fn block_on<T>(&self, work: impl Future<Output = T>) -> Result<T, StoreError> {
        let done = self.threads.handle.block_on(async { tokio::time::timeout(self.limit, work).await });
        done.map_err(|_| StoreError::Late(self.limit))
    }

    pub(crate) async fn read(&self, key: String, part: Part) -> Result<Vec<Bytes>, StoreError> {
        match self.backend.clone() {
            Backend::S3(s3) => self.send(async move { s3.read(&key, part).await }).await,
            Backend::Directory(directory) => self.unblock(move || directory.read(&key, part)).await,
        }
    }

    pub(crate) async fn size(&self, key: String) -> Result<u64, StoreError> {
        match self.backend.clone() {
            Backend::S3(s3) => self.send(async move { s3.size(&key).await }).await,
            Backend::Directory(directory) => self.unblock(move || directory.size(&key)).await,
        }
    }

    pub(crate) async fn list(&self, folder: String, prefix: String, from: Option<String>) -> Result<Page, StoreError> {
        match self.backend.clone() {
            Backend::S3(s3) => self.send(async move { s3.list(&folder, &prefix, from).await }).await,
            Backend::Directory(directory) => self.unblock(move || directory.list(&folder, &prefix, from)).await,
        }
    }

    pub(crate) async fn change(&self, key: String, change: Change) -> Result<(), StoreError> {
        match self.backend.clone() {
            Backend::S3(s3) => self.send(async move { s3.change(&key, change).await }).await,
            Backend::Directory(directory) => self.unblock(move || directory.change(&key, change)).await,
        }
    }

    async fn send<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> Result<T, StoreError> {
        let places = self.places.clone();
        self.run(async move {
            let _place = places.acquire().await;
            request.await
        })
        .await
    }

    async fn unblock<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let places = self.places.clone();
        self.run(async move {
            let place = places.acquire_owned().await;
            let working = tokio::task::spawn_blocking(move || {
                let _place = place;
                work()
            });
            working.await.map_err(panicked)?
        })
        .await
    }

    async fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> Result<T, StoreError> {
        // Unlike a task's own handle, a set cancels the task when it is dropped.
        let (mut task, limit) = (JoinSet::new(), self.limit);
        let limited = async move { tokio::time::timeout(limit, request).await.unwrap_or(Err(StoreError::Late(limit))) };
        task.spawn_on(limited, &self.threads.handle);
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
        let niceness = rustix::process::getpriority_process(None)? + NICENESS;
        let runtime = Builder::new_multi_thread()
            .worker_threads(count)
            .max_blocking_threads(DIRECTORY_REQUESTS_MAX)
            .thread_name("store")
            // On Linux this changes only the calling thread. A failure leaves its priority as it is.
            .on_thread_start(move || _ = rustix::process::setpriority_process(None, niceness))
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
