//! The broker's HTTP listener for operators. It serves metrics, health probes and a status page (`page`), which joins a
//! `report` from each broker. `bounded` limits its connections, and `guard` demands HTTPS and passwords.
//!
//! *Which core*: a thread of its own, unpinned, with a runtime of its own; nothing here may run on an executor.
//! *Invariants*: it reads atomics, and only the page of a group waits for a shard, briefly; connections are bounded in
//! number and age.
//! *Not here*: what the numbers mean (`metrics`). The listener asks for no password by default, so it then binds to
//! loopback.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod allocator;
mod bounded;
mod domains;
mod excerpt;
mod guard;
mod history;
mod lag;
mod load;
mod members;
mod page;
mod report;
mod stoppable;
mod timeline;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::guard::Shown;
use axum::extract::{Extension, RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse};
use axum::routing::get;
use axum::{Router, middleware};
use bytes::Bytes;
use cluster::quorum::Unanswered;
use config::Config;
use config::running::Running;
use extensions::trouble::{KINDS, Kind};
use futures_util::future::join;
use metadata::image::Image;
use metrics::{Metrics, Renderer};
use model::BrokerId;
use runtime::Rt;
use security::Security;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use bounded::{Bounded, Client};
use mesh::admin_link::{Link, ToPeer};
use report::{Question, Report, Reporter};
use timeline::Timeline;
use timeline::collect::Collector;

/// How long another broker may take to report.
const ANSWER_MAX: Duration = Duration::from_millis(1500);

/// How long requests in flight may take once the listener is told to stop.
const STOP_TIME_MAX: Duration = Duration::from_millis(500);

/// So many pages of metrics of the largest size may wait for their clients.
const UNSENT_PAGES_MAX: usize = 4;

#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    #[error("the admin listener cannot listen on {address}: {error} (--admin-port, --admin-bind-addr)")]
    Bind { address: SocketAddr, error: io::Error },
    #[error("the admin thread cannot be started: {0}")]
    Thread(io::Error),
}

pub struct Admin {
    local_addr: SocketAddr,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

struct Shared {
    metrics: Arc<Metrics>,
    renderer: Mutex<Renderer>,
    reporter: Mutex<Reporter>,
    timeline: Mutex<Timeline>,
    config: Config,
    link: Arc<Link>,
    security: Arc<Security>,
    image: Mutex<Option<Arc<Image>>>,
    /// The memory for pages of metrics that their clients have not read yet.
    unsent_bytes: Arc<Semaphore>,
}

/// A page of metrics, which holds its memory until it is sent.
struct Unsent {
    text: String,
    _held: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Shared {
    /// The latest image; `None` until the broker has opened its metadata.
    fn image(&self) -> Option<Arc<Image>> {
        let mut image = lock(&self.image);
        *image = self.link.images.take().or(image.take());
        image.clone()
    }

    /// No shard may be asked before: shard 0 would pass the question to one that has not begun.
    fn has_started(&self) -> bool {
        self.metrics.process.health.state() != metrics::State::Starting
    }

    fn report(&self, question: &Question) -> Report {
        let mut report = lock(&self.reporter).report(question, lock(&self.renderer).lists());
        if let (Some(image), Some(cluster)) = (self.image(), &self.config.process.cluster) {
            report.troubles.extend(members::of_peers(&image, self.config.process.node_id, cluster));
        }
        report.troubles.extend(self.security.listeners_without_token_keys().map(|index| {
            let (name, me) = (&self.config.process.listeners[index].name, self.config.process.node_id.0);
            Kind::NoTokenKeys.found(format!("Listener {name} of broker {me} has no key for tokens"))
        }));
        report
    }

    async fn ask(&self, broker: BrokerId, question: &Question, limit: Duration) -> Result<Report, Unanswered> {
        let question = serde_json::to_string(question).expect("plain data can be written");
        let answer = tokio::time::timeout(limit, self.link.to_peers.ask(ToPeer { broker, question })).await;
        serde_json::from_str(&answer.ok().flatten().ok_or(Unanswered::Silent)??).map_err(|_| Unanswered::Silent)
    }

    /// The report, with the details that the question opens.
    async fn answer(&self, question: &Question) -> Report {
        if let Some(asked) = &question.track {
            let track = Some(lock(&self.timeline).answer(asked, now()));
            return Report { track, up_seconds: lock(&self.reporter).up_seconds(), ..Report::default() };
        }
        if let Some(asked) = &question.logs {
            return lag::leaders::answer(self, asked).await;
        }
        let mut report = self.report(question);
        report.broker = question.broker.as_ref().and_then(|asked| report::broker::open(self, asked));
        report.transactions = question.transactions.then(|| report::transactions::list(self));
        if let Some(asked) = &question.group {
            report.group = Some(report::group::open(self, asked).await);
        }
        report
    }
}

#[expect(clippy::disallowed_methods, reason = "the simulator has no admin thread")]
fn now() -> Instant {
    Instant::now()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The page may load and call only this listener, so that even a fault in its escaping could run no script.
const PAGE_POLICY: &str =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; form-action 'self'";

/// Maximum number of partitions listed in the response to `/stoppable`.
const OBSTACLES_NAMED_MAX: usize = 100;

/// Maximum number of troubles that a client gets. The worst come first.
const TROUBLES_SENT_MAX: usize = 200;

/// Starts a thread that serves requests. The address is bound when this returns.
pub fn start(
    config: &Config,
    metrics: Arc<Metrics>,
    link: Arc<Link>,
    security: Arc<Security>,
) -> Result<Admin, AdminError> {
    let address = config.process.admin_bind;
    let bound = TcpListener::bind(address).and_then(|listener| {
        listener.set_nonblocking(true)?;
        Ok((listener.local_addr()?, listener))
    });
    let (local_addr, listener) = bound.map_err(|error| AdminError::Bind { address, error })?;
    let has_tls = security.admin_tls.is_some();
    match (local_addr.ip().is_loopback(), config.security.admin_hides_names(None), has_tls) {
        (true, ..) | (false, true, true) => {}
        (false, false, _) => tracing::info!(
            %local_addr,
            "the admin listener is open to other machines, and does not authenticate connections (admin.authentication)"
        ),
        (false, true, false) => tracing::warn!(
            %local_addr,
            "the admin listener asks other machines for passwords without TLS: set admin.ssl.keystore.location"
        ),
    }
    let page_bytes = limits::metrics_page_bytes(Rt::Ring.memory_bytes());
    let renderer = Mutex::new(Renderer::new(metrics.clone(), config.process.partition_metrics, page_bytes));
    let reporter = Mutex::new(Reporter::new(metrics.clone(), config.process.node_id));
    let (timeline, image) = (Mutex::new(Timeline::new(config.process.node_id, now())), Mutex::default());
    let (config, unsent_bytes) = (config.clone(), Arc::new(Semaphore::new(UNSENT_PAGES_MAX * page_bytes)));
    let shared =
        Arc::new(Shared { metrics, renderer, reporter, timeline, config, link, security, image, unsent_bytes });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(AdminError::Thread)?;
    let (stop, stopped) = oneshot::channel();
    let thread = thread::Builder::new()
        .name("admin".into())
        .spawn(move || runtime.block_on(serve(listener, shared, stopped)))
        .map_err(AdminError::Thread)?;
    tracing::info!("admin listener on {}://{local_addr}", if has_tls { "https" } else { "http" });
    Ok(Admin { local_addr, stop, thread })
}

impl Admin {
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Stops listening, gives requests in flight up to half a second to finish, and joins the thread.
    pub fn stop(self) {
        // This fails only if the thread has already ended.
        let _ = self.stop.send(());
        if self.thread.join().is_err() {
            tracing::error!("the admin thread panicked");
        }
    }
}

async fn serve(listener: TcpListener, shared: Arc<Shared>, stopped: oneshot::Receiver<()>) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => Bounded::new(listener, shared.security.admin_tls.clone()),
        Err(error) => return tracing::error!(%error, "the admin listener does not work"),
    };
    tokio::spawn(keep_history(shared.clone()));
    tokio::spawn(lag::measure(shared.clone()));
    tokio::spawn(lag::answer_clients(shared.clone()));
    tokio::spawn(load::measure_periodically(shared.clone()));
    tokio::spawn(load::answer_load_requests(shared.clone()));
    tokio::spawn(domains::answer_clients(shared.clone()));
    tokio::spawn(answer_peers(shared.clone()));
    tokio::spawn(answer_clients(shared.clone()));
    let (drain, draining) = oneshot::channel::<()>();
    let service = router(shared).into_make_service_with_connect_info::<Client>();
    let served = axum::serve(listener, service).with_graceful_shutdown(async {
        // An error means that `drain` was dropped, which starts the shutdown.
        let _ = draining.await;
    });
    let served = tokio::spawn(async move { served.await });
    let _ = stopped.await;
    drop(drain);
    let _ = tokio::time::timeout(STOP_TIME_MAX, served).await;
}

async fn keep_history(shared: Arc<Shared>) {
    let mut collector = Collector::default();
    loop {
        join(tokio::time::sleep(history::INTERVAL), collector.round(&shared)).await;
        let sample = lock(&shared.reporter).sample(lock(&shared.renderer).lists());
        lock(&shared.timeline).advance(sample, now());
        allocator::return_freed_memory();
    }
}

async fn answer_peers(shared: Arc<Shared>) {
    loop {
        let (question, reply) = shared.link.from_peers.next().await;
        let shared = shared.clone();
        // A question that waits for a shard must not delay the others.
        tokio::spawn(async move {
            let report = shared.answer(&serde_json::from_str(&question).unwrap_or_default()).await;
            reply(serde_json::to_string(&report).expect("plain data can be written"));
        });
    }
}

/// All clients that wait share one round of questions, so that many of them cost the other brokers no more than one.
async fn answer_clients(shared: Arc<Shared>) {
    loop {
        let replies = shared.link.troubles.all().await;
        let mut troubles = page::cluster_troubles(&shared).await;
        troubles.truncate(TROUBLES_SENT_MAX);
        let json = Bytes::from(serde_json::to_vec(&troubles).expect("plain data can be written"));
        replies.into_iter().for_each(|reply| _ = reply.send(json.clone()));
    }
}

fn router(shared: Arc<Shared>) -> Router {
    Router::new()
        .route("/", get(status))
        .route("/page.css", get(([(header::CONTENT_TYPE, "text/css")], include_str!("page/page.css"))))
        .route("/page.js", get(([(header::CONTENT_TYPE, "text/javascript")], include_str!("page/page.js"))))
        .route("/metrics", get(metrics))
        .route("/live", get(|| async { "live\n" }))
        .route("/ready", get(ready))
        .route("/stoppable", get(stoppable))
        .layer(middleware::from_fn_with_state(shared.clone(), guard::guard))
        .with_state(shared)
}

async fn status(State(shared): State<Arc<Shared>>, RawQuery(query): RawQuery) -> impl IntoResponse {
    let headers = [(header::CONTENT_SECURITY_POLICY, PAGE_POLICY), (header::CACHE_CONTROL, "no-store")];
    (headers, Html(page::status(&shared, &query.unwrap_or_default()).await))
}

async fn metrics(State(shared): State<Arc<Shared>>, Extension(shown): Extension<Shown>) -> impl IntoResponse {
    let troubles = page::local_troubles(&shared);
    let counts = KINDS.iter().map(|(kind, severity, _)| {
        (*kind, severity.name(), troubles.iter().filter(|trouble| trouble.kind == *kind).count())
    });
    let groups = lag::show::figures(&lock(&shared.reporter).watch);
    let links = lock(&shared.reporter).links.verdicts();
    let mut renderer = lock(&shared.renderer);
    renderer.groups = groups;
    renderer.links = links;
    renderer.troubles = counts.collect();
    let text = if shown == Shown::NoNames { renderer.render_without_names() } else { renderer.render() };
    let bytes = u32::try_from(text.len()).unwrap_or(u32::MAX);
    let Ok(held) = shared.unsent_bytes.clone().try_acquire_many_owned(bytes) else {
        return Err((StatusCode::SERVICE_UNAVAILABLE, "other clients have not read their metrics yet: try again\n"));
    };
    let page = Bytes::from_owner(Unsent { text, _held: held });
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], page))
}

async fn ready(State(shared): State<Arc<Shared>>) -> impl IntoResponse {
    let state = report::state(&shared.metrics);
    (if state == report::READY { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, format!("{state}\n"))
}

/// Can this broker be stopped without losing the controller, or making any partition refuse writes with acks=-1?
async fn stoppable(State(shared): State<Arc<Shared>>, Extension(shown): Extension<Shown>) -> impl IntoResponse {
    let Some(image) = shared.image() else {
        return (StatusCode::SERVICE_UNAVAILABLE, "the broker does not know its cluster yet\n".to_owned());
    };
    if image.controller().is_none() {
        return (StatusCode::SERVICE_UNAVAILABLE, "no majority of brokers\n".to_owned());
    }
    let me = shared.config.process.node_id;
    let obstacles = stoppable::obstacles(&image, me, &Running::of(&shared.config, &image, me).broker());
    if obstacles.is_empty() {
        return (StatusCode::OK, "stoppable\n".to_owned());
    }
    if shown == Shown::NoNames {
        return (StatusCode::SERVICE_UNAVAILABLE, "not stoppable; with a login, this route says why\n".to_owned());
    }
    let mut text: String = obstacles.iter().take(OBSTACLES_NAMED_MAX).map(|line| format!("{line}\n")).collect();
    if obstacles.len() > OBSTACLES_NAMED_MAX {
        text += &format!("and {} partitions more\n", obstacles.len() - OBSTACLES_NAMED_MAX);
    }
    (StatusCode::SERVICE_UNAVAILABLE, text)
}

#[cfg(test)]
mod tests;
