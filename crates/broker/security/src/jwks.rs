//! Keeps the key set of `sasl.oauthbearer.jwks.endpoint.url` current.
//!
//! *Which core*: a thread of its own fetches; any thread reads.
//! *Invariants*: a failed fetch keeps the old keys. Clients cause at most one fetch in [`FETCH_PAUSE`].

use std::error::Error;
use std::io::Read;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use auth::sasl::KeySet;
use auth::settings::OAuth;
use tracing::{info, warn};
use url::Url;

const SETTING: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// Kubernetes serves its keys only as the first type.
const ACCEPT: &str = "application/jwk-set+json, application/json, */*;q=0.1";
/// Common firewall rules refuse a request without one.
const USER_AGENT: &str = concat!("chronik/", env!("CARGO_PKG_VERSION"));
const DOCUMENT_BYTES_MAX: usize = 1024 * 1024;
const FETCH_TIME_MAX: Duration = Duration::from_secs(10);
/// After a fetch for an unknown key, and between attempts during an outage.
const FETCH_PAUSE: Duration = Duration::from_secs(10);
/// How long a start waits for the first keys. Clients do not retry a refused token, so they should not arrive before those.
const START_WAIT_MAX: Duration = Duration::from_secs(3);

pub(crate) struct Jwks {
    keys: ArcSwap<KeySet>,
    /// Dropping it ends the thread.
    unknown_key: flume::Sender<()>,
}

impl Jwks {
    /// Blocks until the first fetch has ended, at most for [`START_WAIT_MAX`]. Fails for a wrong URL or a file that
    /// cannot be used, but not for a provider that is down.
    pub(crate) fn start(settings: &OAuth) -> Result<Arc<Jwks>, String> {
        let source = Source::new(&settings.jwks_url).map_err(|error| format!("{SETTING}: {error}"))?;
        if let Source::File(path) = &source {
            let keys = read(path).and_then(|json| KeySet::parse(&json));
            keys.map_err(|error| format!("{SETTING}: {}: {error}", path.display()))?;
        }
        let (unknown_key, requests) = flume::bounded(1);
        let jwks = Arc::new(Jwks { keys: ArcSwap::default(), unknown_key });
        let refresh = Duration::from_millis(settings.jwks_refresh_ms);
        let mut fetcher = Fetcher { jwks: Arc::downgrade(&jwks), source, refresh, last: None };

        let (tried, first_attempt) = flume::bounded::<()>(0);
        let no_thread = |error| format!("cannot start the thread that fetches {SETTING}: {error}");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(no_thread)?;
        let work = async move {
            fetcher.fetch().await;
            drop(tried);
            fetcher.keep_current(requests).await;
        };
        std::thread::Builder::new().name("jwks".into()).spawn(move || runtime.block_on(work)).map_err(no_thread)?;
        let _ = first_attempt.recv_timeout(START_WAIT_MAX);
        Ok(jwks)
    }

    pub(crate) fn keys(&self) -> Arc<KeySet> {
        self.keys.load_full()
    }

    /// Asks for a fetch, and does not wait for it.
    pub(crate) fn on_unknown_key(&self) {
        let _ = self.unknown_key.try_send(());
    }
}

impl super::Security {
    /// The indexes of the listeners that refuse all tokens, because they have no key.
    pub fn listeners_without_token_keys(&self) -> impl Iterator<Item = usize> {
        let lacks_keys = |index: &usize| self.listeners[*index].tokens.iter().any(|(_, jwks)| jwks.keys().is_empty());
        (0..self.listeners.len()).filter(lacks_keys)
    }
}

struct Fetcher {
    jwks: Weak<Jwks>,
    source: Source,
    refresh: Duration,
    /// How the last fetch ended. Only a change is logged.
    last: Option<Result<(), String>>,
}

impl Fetcher {
    async fn keep_current(mut self, requests: flume::Receiver<()>) {
        let mut pause_end = tokio::time::Instant::now();
        loop {
            let wait = if self.last == Some(Ok(())) { self.refresh } else { self.refresh.min(FETCH_PAUSE) };
            // A request during the pause stays in the channel, and is served afterwards.
            let request = async {
                tokio::time::sleep_until(pause_end).await;
                requests.recv_async().await
            };
            match tokio::time::timeout(wait, request).await {
                Ok(Ok(())) => pause_end = tokio::time::Instant::now() + FETCH_PAUSE,
                Ok(Err(flume::RecvError::Disconnected)) => return,
                Err(_refresh_is_due) => {}
            }
            self.fetch().await;
        }
    }

    async fn fetch(&mut self) {
        let fetched = self.source.load().await.and_then(|json| KeySet::parse(&json));
        let Some(jwks) = self.jwks.upgrade() else { return };
        let outcome = fetched.as_ref().map(|_| ()).map_err(String::clone);
        let is_news = self.last.as_ref() != Some(&outcome);
        self.last = Some(outcome);
        match fetched {
            Ok(keys) if is_news || keys != *jwks.keys() => {
                if keys.is_empty() {
                    warn!("{SETTING} has no key for RSA (2048 bits or more), ECDSA or Ed25519: all tokens are refused");
                } else {
                    info!(keys = keys.len(), "loaded the key set of {SETTING}");
                }
                jwks.keys.store(Arc::new(keys));
            }
            Err(error) if is_news => {
                warn!(keys = jwks.keys().len(), "cannot load {SETTING}, keeping the old keys and retrying: {error}");
            }
            Ok(_) | Err(_) => {}
        }
    }
}

enum Source {
    File(PathBuf),
    Https(reqwest::Client, Url),
}

impl Source {
    /// An error does not repeat the URL, which may hold a password.
    fn new(url: &str) -> Result<Source, String> {
        let url = Url::parse(url).map_err(|error| format!("{error}; write https://host/path or file:///path"))?;
        match url.scheme() {
            "file" => url.to_file_path().map(Source::File).map_err(|()| "write file:///absolute/path".into()),
            "https" => {
                // `https_only` holds for redirects too. Fetches are rare, so no connection is kept.
                let client = https::client().https_only(true).timeout(FETCH_TIME_MAX).user_agent(USER_AGENT);
                Ok(Source::Https(client.pool_max_idle_per_host(0).build().map_err(describe)?, url))
            }
            _ => Err("write https:// or file://; keys that arrive without TLS could be anybody's".into()),
        }
    }

    async fn load(&self) -> Result<Vec<u8>, String> {
        match self {
            Source::File(path) => read(path),
            Source::Https(client, url) => {
                let response = client.get(url.clone()).header("accept", ACCEPT).send().await;
                let mut response = response.and_then(reqwest::Response::error_for_status).map_err(describe)?;
                let mut json = Vec::new();
                while let Some(chunk) = response.chunk().await.map_err(describe)? {
                    json.extend_from_slice(&chunk);
                    check_size(&json)?;
                }
                Ok(json)
            }
        }
    }
}

fn read(path: &std::path::Path) -> Result<Vec<u8>, String> {
    let mut json = Vec::new();
    let file = std::fs::File::open(path).map_err(|error| error.to_string())?;
    file.take(DOCUMENT_BYTES_MAX as u64 + 1).read_to_end(&mut json).map_err(|error| error.to_string())?;
    check_size(&json).map(|()| json)
}

fn check_size(json: &[u8]) -> Result<(), String> {
    if json.len() > DOCUMENT_BYTES_MAX { Err("the key set is larger than 1 MiB".into()) } else { Ok(()) }
}

/// With all causes, because reqwest's own message says only that the request has failed.
fn describe(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
    let text = causes.map(ToString::to_string).collect::<Vec<_>>().join(": ");
    if text.contains("UnknownIssuer") {
        text + "; add the provider's CA to the system's, or set SSL_CERT_FILE"
    } else {
        text
    }
}
