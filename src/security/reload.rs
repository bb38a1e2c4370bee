//! Keys and users from files, which are read again when they change.
//!
//! *Which core*: a thread of its own reads; any thread takes the present value without a lock.
//! *Invariants*: files that cannot be used leave the earlier value in place, and so does a certificate outside its dates.
//! Open connections are not affected.
//! *Why* contents are compared, by path: events of the kernel miss a swapped symlink, and times can stay the same.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use keys::{Loaded, PeerConfigs};
use metrics::{SecurityMetrics, StoreMetrics};
use runtime::Rt;
use rustls::ServerConfig;
use security::credential::ScramHash;
use security::sasl::FileUsers;
use security::settings::{self, PeerTls, Tls};

use super::audit::{Audit, Event};

const INTERVAL: Duration = Duration::from_secs(5);
/// Changed files are used once they have stayed the same for this long: half a password would be valid.
const SETTLING: Duration = Duration::from_millis(250);
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The latest usable value of some files.
pub struct Reloaded<T>(ArcSwap<T>);

impl<T> Reloaded<T> {
    pub fn get(&self) -> Arc<T> {
        self.0.load_full()
    }
}

#[derive(Default)]
pub(super) struct Watcher(Vec<Watched>);

struct Watched {
    files: Vec<PathBuf>,
    /// Of the contents that were tried last.
    digests: Vec<Option<Vec<u8>>>,
    /// When to try the same contents again.
    retry_ms: Option<i64>,
    /// Returns the new time of expiry.
    reload: Box<dyn Fn() -> Result<i64, Unusable> + Send>,
    metrics: Arc<StoreMetrics>,
}

struct Unusable {
    why: String,
    /// When the certificate becomes valid, if it is not yet.
    until_ms: Option<i64>,
}

impl Watcher {
    pub(super) fn server(&mut self, name: String, tls: &Tls) -> Result<Arc<Reloaded<ServerConfig>>, String> {
        let owned = tls.clone();
        self.watch(name, &tls.files(), move || keys::server(&owned).map_err(|error| error.to_string()))
    }

    pub(super) fn peer(&mut self, tls: &PeerTls) -> Result<Arc<Reloaded<PeerConfigs>>, String> {
        let owned = tls.clone();
        self.watch("peer".into(), &tls.files(), move || keys::peer(&owned).map_err(|error| error.to_string()))
    }

    pub(super) fn users(
        &mut self,
        name: String,
        file: settings::File,
        random: [u8; 32],
    ) -> Result<Arc<Reloaded<FileUsers>>, String> {
        let settings::File { setting, path } = file.clone();
        self.watch(name, &[&file.path], move || {
            let text = read(&path).map_err(|error| {
                format!("{error}; it must be a file of lines name:password that the broker's user can read")
            });
            let users = text.and_then(|text| FileUsers::parse(&text, random));
            let users = users.map_err(|why| format!("{setting}: {}: {why}", path.display()))?;
            Ok(Loaded::without_certificate(users))
        })
    }

    fn watch<T: Send + Sync + 'static>(
        &mut self,
        name: String,
        files: &[&Path],
        load: impl Fn() -> Result<Loaded<T>, String> + Send + 'static,
    ) -> Result<Arc<Reloaded<T>>, String> {
        let files: Vec<PathBuf> = files.iter().map(PathBuf::from).collect();
        // Taken first, so that a change during the load is noticed.
        let digests = digests(&files);
        let loaded = load()?;
        // The broker starts anyway: its other listeners work, and it loads a renewed file by itself.
        if let Err(why) = loaded.check_dates(Rt::Ring.wall_ms()) {
            tracing::error!("{name}: TLS handshakes will fail: {why}. The broker needs no restart for that");
        }
        let Loaded { config, expires_ms, .. } = loaded;
        let (value, metrics) =
            (Arc::new(Reloaded(ArcSwap::new(config))), StoreMetrics { name, ..StoreMetrics::default() });
        metrics.expires.set(expires_ms / 1000);
        let shared = value.clone();
        let reload = Box::new(move || {
            let (loaded, now_ms) = (load().map_err(|why| Unusable { why, until_ms: None })?, Rt::Ring.wall_ms());
            let until_ms = Some(loaded.starts_ms).filter(|starts_ms| *starts_ms > now_ms);
            loaded.check_dates(now_ms).map_err(|why| Unusable { why: why.to_string(), until_ms })?;
            shared.0.store(loaded.config);
            Ok(loaded.expires_ms)
        });
        self.0.push(Watched { files, digests, retry_ms: None, reload, metrics: Arc::new(metrics) });
        Ok(value)
    }

    /// Watches for as long as the process runs.
    #[expect(clippy::disallowed_methods, reason = "simulated brokers have no such files")]
    pub(super) fn start(mut self, metrics: &SecurityMetrics, audit: Option<Audit>) -> Result<(), String> {
        metrics.stores.get_or_init(|| self.0.iter().map(|watched| watched.metrics.clone()).collect());
        if self.0.is_empty() {
            return Ok(());
        }
        let thread = std::thread::Builder::new().name("reload".into()).spawn(move || {
            loop {
                std::thread::sleep(INTERVAL);
                for watched in &mut self.0 {
                    let found = digests(&watched.files);
                    if found != watched.digests || watched.retry_ms.is_some_and(|at| at <= Rt::Ring.wall_ms()) {
                        std::thread::sleep(SETTLING);
                        watched.reload_if_still(found, audit.as_ref());
                    }
                }
            }
        });
        thread.map(drop).map_err(|error| format!("the thread that reloads keys cannot be started: {error}"))
    }
}

impl Watched {
    fn reload_if_still(&mut self, found: Vec<Option<Vec<u8>>>, audit: Option<&Audit>) {
        if digests(&self.files) != found {
            return;
        }
        self.digests = found;
        let (outcome, name) = ((self.reload)(), &self.metrics.name);
        self.retry_ms = outcome.as_ref().err().and_then(|unusable| unusable.until_ms);
        let outcome = outcome.map_err(|unusable| unusable.why);
        self.metrics.reload_failed.set(outcome.is_err().into());
        match &outcome {
            Ok(expires_ms) => {
                self.metrics.expires.set(expires_ms / 1000);
                tracing::info!("{name}: the changed files are in use for new connections");
            }
            Err(why) => {
                tracing::warn!("{name}: the changed files cannot be used, so the earlier ones stay in use: {why}")
            }
        }
        let result = if outcome.is_ok() { "ok" } else { "failed" };
        audit.inspect(|audit| {
            audit.record(Event { resource: Some(name.clone()), reason: outcome.err(), ..Event::new("reload", result) })
        });
    }
}

fn digests(files: &[PathBuf]) -> Vec<Option<Vec<u8>>> {
    files.iter().map(|path| Some(ScramHash::Sha256.digest(&read(path).ok()?))).collect()
}

fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX { Err(std::io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}
