//! Looks up the addresses of hosts, and the targets of SRV records.
//!
//! *Which core*: any executor asks; the lookups run on a thread of their own, which starts with the first one.
//! *Invariants*: only the given server or those of `/etc/resolv.conf` are asked. A host that was found once keeps its
//! addresses while lookups fail or are slow, so a running cluster does not depend on DNS.
//! *Why* the C library looks hosts up unless a server is given: only it knows `nsswitch.conf`.

#![allow(clippy::disallowed_methods, reason = "this is the interface to the real system")]

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolverConfig};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::RData;
use model::boxed;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::stream::Net;

/// How long a lookup may take. It is shorter than a dial, so that the error names the host.
const LOOKUP_MAX: Duration = Duration::from_millis(1_500);
/// After this time, a host that was found before keeps its addresses. The lookup goes on, for the next caller.
const PATIENCE: Duration = Duration::from_millis(200);
/// Answers are cached for no longer than this, whatever their time to live: a broker may have just moved.
const CACHED_MAX: Duration = Duration::from_secs(1);
/// Maximum number of hosts whose last addresses are kept.
const HOSTS_MAX: usize = 4096;

static SERVER: OnceLock<SocketAddr> = OnceLock::new();
static LAST_FOUND: Mutex<BTreeMap<String, Vec<IpAddr>>> = Mutex::new(BTreeMap::new());

/// A host and a port from an SRV record.
pub type Target = (String, u16);

/// Makes this process ask only `server`. Call it before the first lookup.
pub fn use_server(server: SocketAddr) {
    SERVER.get_or_init(|| server);
}

impl Net {
    /// The addresses of a host, which may be an address itself.
    ///
    /// # Errors
    /// The host has never been found. The error names it.
    #[boxed(?Send)]
    pub async fn resolve(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        match (host.parse(), self) {
            (Ok(ip), _) => Ok(vec![ip]),
            (Err(_), Net::Ring) => thread()?.spawn(addresses(host.to_owned())).await?,
            (Err(_), Net::Sim(_)) => Err(failure(host, "simulated hosts have no names")),
        }
    }

    /// Notes an address from which a host has connected. It stands in until the host's name is found.
    pub fn suggest(&self, host: &str, ip: IpAddr) {
        if matches!(self, Net::Ring) && !last_found().contains_key(host) {
            remember(host, &[ip]);
        }
    }

    /// The targets of the SRV records of `name`, in ascending order.
    ///
    /// # Errors
    /// There is none, or no answer. The error names `name`.
    #[boxed(?Send)]
    pub async fn lookup_service(&self, name: &str) -> io::Result<Vec<Target>> {
        let mut targets = match self {
            Net::Ring => thread()?.spawn(targets(name.to_owned())).await??,
            Net::Sim(host) => host.service_targets(),
        };
        targets.sort_unstable();
        targets.dedup();
        if targets.is_empty() { Err(failure(name, "it has no SRV record")) } else { Ok(targets) }
    }
}

async fn addresses(host: String) -> io::Result<Vec<IpAddr>> {
    let lookup = tokio::spawn(look_up(host.clone()));
    let last = last_found().get(&host).cloned();
    match (timeout(if last.is_some() { PATIENCE } else { LOOKUP_MAX }, lookup).await, last) {
        (Ok(Ok(Ok(found))), _) | (_, Some(found)) => Ok(found),
        (Ok(failed), None) => failed?,
        (Err(_), None) => Err(failure(&host, "no answer from DNS")),
    }
}

async fn look_up(host: String) -> io::Result<Vec<IpAddr>> {
    let found: Vec<IpAddr> = if SERVER.get().is_some() {
        let found = resolver(&host)?.lookup_ip(host.as_str()).await;
        found.map_err(|error| failure(&host, explain(&error)))?.iter().collect()
    } else {
        let found = tokio::net::lookup_host((host.as_str(), 0)).await;
        found.map_err(|error| failure(&host, error))?.map(|address| address.ip()).collect()
    };
    remember(&host, &found);
    Ok(found)
}

async fn targets(name: String) -> io::Result<Vec<Target>> {
    let found = timeout(LOOKUP_MAX, resolver(&name)?.srv_lookup(name.as_str())).await;
    let found = found.map_err(|_| failure(&name, "no answer from DNS"))?.map_err(|it| failure(&name, explain(&it)))?;
    let targets = found.answers().iter().filter_map(|record| match &record.data {
        // A target of "." says that there is no such service.
        RData::SRV(srv) if !srv.target.is_root() => {
            Some((srv.target.to_ascii().trim_end_matches('.').to_owned(), srv.port))
        }
        _ => None,
    });
    Ok(targets.collect())
}

fn last_found() -> MutexGuard<'static, BTreeMap<String, Vec<IpAddr>>> {
    LAST_FOUND.lock().unwrap_or_else(PoisonError::into_inner)
}

fn remember(host: &str, addresses: &[IpAddr]) {
    let mut hosts = last_found();
    if hosts.insert(host.to_owned(), addresses.to_vec()).is_none() && hosts.len() > HOSTS_MAX {
        hosts.pop_first();
    }
}

/// `name` is the one to look up, for the error.
fn resolver(name: &str) -> io::Result<&'static TokioResolver> {
    static RESOLVER: OnceLock<TokioResolver> = OnceLock::new();
    if let Some(resolver) = RESOLVER.get() {
        return Ok(resolver);
    }
    let mut builder = match SERVER.get() {
        None => TokioResolver::builder_tokio().map_err(|error| failure(name, format!("/etc/resolv.conf: {error}")))?,
        Some(address) => {
            let mut server = NameServerConfig::udp_and_tcp(address.ip());
            server.connections.iter_mut().for_each(|connection| connection.port = address.port());
            let config = ResolverConfig::from_name_servers(vec![server]);
            TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
        }
    };
    let options = builder.options_mut();
    (options.positive_max_ttl, options.negative_max_ttl) = (Some(CACHED_MAX), Some(CACHED_MAX));
    options.timeout = LOOKUP_MAX;
    let built = builder.build().map_err(|error| failure(name, error))?;
    Ok(RESOLVER.get_or_init(|| built))
}

fn thread() -> io::Result<Handle> {
    static THREAD: Mutex<Option<Handle>> = Mutex::new(None);
    let mut thread = THREAD.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(handle) = &*thread {
        return Ok(handle.clone());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(8).build()?;
    let handle = runtime.handle().clone();
    reactor::spawn_unpinned("dns", move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(thread.insert(handle).clone())
}

fn explain(error: &NetError) -> String {
    if error.is_no_records_found() { "DNS has no such record".to_owned() } else { error.to_string() }
}

fn failure(name: &str, why: impl Display) -> io::Error {
    let server = SERVER.get().map_or_else(String::new, |server| format!(" at {server}"));
    io::Error::new(io::ErrorKind::NotFound, format!("cannot resolve {name}{server}: {why}"))
}
