//! The HTTP client below the crate `object_store`.
//!
//! *Why* not the library's own: that one can limit only a request's total time, does not tell how far a body has got,
//! and cannot hold a body back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use http::header::{CONTENT_LENGTH, EXPECT, HeaderValue};
use http_body_util::BodyExt;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService,
};
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::{Body, Certificate, Client, ClientBuilder, NoProxy, Proxy};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::explain::is_true;
use crate::progress::RequestProgress;

/// A body is sent in chunks of this size, each of which shows progress.
const CHUNK_BYTES: usize = 128 << 10;
/// The kernel ends a connection whose peer takes no byte for this long.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(60);

tokio::task_local! {
    /// Not all of the library's calls can pass a value on to the HTTP client.
    static EXCHANGE: Arc<Exchange>;
}

/// What has happened to one HTTP request.
pub(super) struct Exchange {
    progress: Arc<RequestProgress>,
    /// How long the store has to refuse the request before the body follows.
    hold: Option<Duration>,
    pub(super) began: Instant,
    sent_bytes: AtomicUsize,
    status: AtomicU16,
    is_broken: AtomicBool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Another attempt would get the same answer.
    Final,
    Throttled,
    Transient,
}

impl Exchange {
    pub(super) fn new(progress: &Arc<RequestProgress>, hold: Option<Duration>) -> Arc<Exchange> {
        let (sent_bytes, status, is_broken) = Default::default();
        Arc::new(Exchange { progress: progress.clone(), hold, began: Instant::now(), sent_bytes, status, is_broken })
    }

    /// Every call of the library must run in here.
    pub(super) async fn observe<T>(self: &Arc<Exchange>, call: impl Future<Output = T>) -> T {
        EXCHANGE.scope(self.clone(), call).await
    }

    pub(super) fn sent_bytes(&self) -> usize {
        self.sent_bytes.load(Relaxed)
    }

    pub(super) fn verdict(&self) -> Verdict {
        match self.status.load(Relaxed) {
            429 | 503 => Verdict::Throttled,
            408 | 500.. => Verdict::Transient,
            _ if self.is_broken.load(Relaxed) => Verdict::Transient,
            _ => Verdict::Final,
        }
    }

    /// The body ends early when `over` closes, so that a refused request sends no more.
    fn body(self: Arc<Exchange>, body: HttpRequestBody, over: oneshot::Receiver<()>) -> Body {
        let held = stream::iter(self.hold).then(sleep).filter_map(|()| std::future::ready(None));
        let pieces = body.into_data_stream().map_ok(|piece| {
            let starts = (0..piece.len()).step_by(CHUNK_BYTES);
            stream::iter(starts.map(move |at| Ok::<_, HttpError>(piece.slice(at..piece.len().min(at + CHUNK_BYTES)))))
        });
        let chunks = pieces.try_flatten().inspect_ok(move |chunk| self.on_sent(chunk.len()));
        Body::wrap_stream(held.chain(chunks).take_until(over))
    }

    fn on_sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes, Relaxed);
        // At first the sockets' buffers take bytes, even if the store is frozen.
        if self.began.elapsed() > self.progress.limit() / 10 {
            self.progress.note();
        }
    }

    fn on_received(&self) {
        if self.verdict() == Verdict::Final {
            self.progress.note();
        }
    }

    fn on_broken(&self, error: reqwest::Error) -> HttpError {
        self.is_broken.store(true, Relaxed);
        HttpError::new(HttpErrorKind::Unknown, error.without_url())
    }
}

#[derive(Debug)]
pub(super) struct Connector {
    pub(super) connect_limit: Duration,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let builder = https::client().connect_timeout(self.connect_limit).tcp_user_timeout(UNACKNOWLEDGED_MAX);
        Ok(HttpClient::new(Transport(build_http_client(builder, options)?)))
    }
}

/// Builds an HTTP client with the proxy and TLS settings of the `AWS_` variables.
pub(super) fn build_http_client(builder: ClientBuilder, options: &ClientOptions) -> object_store::Result<Client> {
    let value = |key| options.get_config_value(&key);
    let failed = |error: reqwest::Error| object_store::Error::Generic { store: "S3", source: error.into() };
    let mut builder = builder
        .http1_only()
        .user_agent(value(Key::UserAgent).unwrap_or_else(|| "chronik".to_owned()))
        .https_only(!is_true(value(Key::AllowHttp)))
        .tls_danger_accept_invalid_certs(is_true(value(Key::AllowInvalidCertificates)));
    if let Some(url) = value(Key::ProxyUrl) {
        // The library's message names no variable. Ours does not repeat the URL, which may hold a password.
        if url.to_lowercase().split_once("://").is_some_and(|(scheme, _)| !["http", "https"].contains(&scheme)) {
            let source = "AWS_PROXY_URL is no HTTP proxy; write http://host:port or https://host:port".into();
            return Err(object_store::Error::Generic { store: "S3", source });
        }
        let excluded = value(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
        builder = builder.proxy(Proxy::all(url).map_err(failed)?.no_proxy(excluded));
        if let Some(authority) = value(Key::ProxyCaCertificate) {
            builder = builder.tls_certs_merge([Certificate::from_pem(authority.as_bytes()).map_err(failed)?]);
        }
    }
    builder.build().map_err(failed)
}

#[derive(Debug)]
struct Transport(Client);

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (exchange, (head, body), (alive, over)) = (EXCHANGE.get(), request.into_parts(), oneshot::channel());
        let mut headers = head.headers;
        let body = if body.content_length() == 0 {
            Body::from("")
        } else {
            headers.insert(CONTENT_LENGTH, body.content_length().into());
            headers.extend(exchange.hold.map(|_| (EXPECT, HeaderValue::from_static("100-continue"))));
            exchange.clone().body(body, over)
        };
        let sent = self.0.request(head.method, head.uri.to_string()).headers(headers).body(body).send().await;
        let response = http::Response::from(sent.map_err(|error| exchange.on_broken(error))?);
        exchange.status.store(response.status().as_u16(), Relaxed);
        exchange.on_received();
        let receiver = exchange.clone();
        Ok(response.map(|body| {
            let body = body.map_frame(move |frame| {
                // Ending the request's body closes the connection, so that must wait until the answer is read.
                let _alive = &alive;
                receiver.on_received();
                frame
            });
            HttpResponseBody::new(body.map_err(move |error| exchange.on_broken(error)))
        }))
    }
}
