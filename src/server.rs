//! The whole broker: executors, the mesh between them, startup and shutdown.
//!
//! *Which core*: the main thread, which then only waits for a signal.
//! *Invariants*: a broker is ready only once every partition it leads is open; it stops by finishing what is in flight.
//! *Not here*: what the executors do ([`metadata_core`], [`shard_core`]).
//!
//! ```text
//! main thread   config, executors, signals          admin thread   /metrics /live /ready
//! core 0        data directory, raft node, publication to shards, the acceptor
//! core 1..n     a shard each: connections, partitions, logs
//! ```

pub(crate) mod accept;
pub mod data_dirs;
mod file_times;
pub mod metadata_core;
pub mod shard_core;
mod shedding;

use std::net::{SocketAddr, ToSocketAddrs};
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

pub use api::LargeBatches;
use cluster::peer::PeerTls;
use config::{Config, JournalBounds};
use limits::ShardMemory;
use mesh::MeshEnds;
use mesh::admin_link::Link;
use mesh::cluster_clock::ClusterClock;
use mesh::copy_links::CopyLinks;
use mesh::disk_status::DiskStatus;
use metrics::Metrics;
use model::ShardId;
use net::stream::Net;
use remote_store::{RealStore, Store};
use runtime::topology::Topology;
use runtime::{ExecutorSpec, Rt, StopFlag};
use security::Security;
use storage::disk::Disk;

/// An executor's runtime, disk, network and store: real or simulated.
#[derive(Clone)]
pub struct World {
    pub rt: Rt,
    pub disk: Disk,
    pub net: Net,
    /// `None` without `--remote-storage`.
    pub store: Option<Store>,
}

/// The data that every executor of a broker gets when it starts.
#[derive(Clone)]
pub struct Setup {
    pub config: Arc<Config>,
    pub metrics: Arc<Metrics>,
    pub stop: StopFlag,
    pub shards: usize,
    pub large_batches: LargeBatches,
    pub admin: Arc<Link>,
    pub disk_status: Arc<DiskStatus>,
    pub cluster_clock: Arc<ClusterClock>,
    pub copy_links: Arc<CopyLinks>,
    pub security: Arc<Security>,
}

impl Setup {
    /// `peer.tls` for the calling executor; `None`: it is off.
    fn peer_tls(&self) -> Option<PeerTls> {
        let (settings, keys) = self.config.security.peer.as_ref().zip(self.security.peer.as_ref())?;
        let (for_server, for_client) = (keys.clone(), keys.clone());
        Some(PeerTls {
            is_required: settings.is_required,
            server: Rc::new(move || for_server.get().server.clone()),
            client: Rc::new(move || for_client.get().client.clone()),
        })
    }
}

/// Time limit for a graceful shutdown, after which the process exits regardless. It is below the 10 s after which
/// supervisors kill a process. Only a broker with thousands of leaderships takes time before it (`shedding`).
const STOP_TIME_MAX: Duration = Duration::from_millis(9_500);
/// The first part of [`STOP_TIME_MAX`], in which shards may still wait for clients and begin optional work. The rest is
/// kept for writing their checkpoints and setting the files' times.
const STOP_OPTIONAL_WORK_MAX: Duration = Duration::from_millis(6_500);

#[expect(clippy::disallowed_methods, reason = "the simulator has no main thread")]
pub fn run(mut config: Config) -> ExitCode {
    tracing::info!("chronik-server {} starts", program::version::text());
    if let Err(reason) = data_dirs::resolve(&mut config.process) {
        return fail(&reason);
    }
    data_dirs::keep_private(&config.process);
    let shards = config.process.shards;
    let topology = Topology::of_this_process();
    let memory_mib = Rt::Ring.memory_bytes() >> 20;
    tracing::info!("{topology}, memory: {memory_mib} MiB; {}", config.process.placement);
    if let Err(host) = config.resolve_hosts(|host| Some((host, 0).to_socket_addrs().ok()?.next()?.ip())) {
        return fail(&format!("listeners: {host} has no address; give an IP address, or no host for all interfaces"));
    }
    fit_memory(&mut config);
    config.process.cluster.iter().filter_map(|cluster| cluster.dns_server).for_each(net::dns::use_server);
    let (stop, stop_flag) = runtime::stop_pair();
    let metrics = Arc::new(Metrics::new(shards));
    let random = std::array::from_fn(|_| Rt::Ring.random_u64() as u8);
    let security = match Security::start(&config, &metrics.security, random) {
        Ok(security) => security,
        Err(reason) => return fail(&reason),
    };
    if let Err(error) = start_login_threads(&config) {
        return fail(&spawn_error_message(&error));
    }
    let open = |url| RealStore::open(url, &remote_store::Options::from_environment());
    let store = match config.process.remote_storage.as_ref().map(open).transpose() {
        Ok(store) => store,
        Err(error) => return fail(&format!("--remote-storage: {error}")),
    };
    let setup = Setup {
        metrics,
        security,
        stop: stop_flag.clone(),
        large_batches: LargeBatches::new(Rt::Ring.memory_bytes(), shards),
        shards,
        config: Arc::new(config),
        admin: Arc::default(),
        disk_status: Arc::default(),
        cluster_clock: Arc::default(),
        copy_links: Arc::default(),
    };
    // The executors open these listeners later, but their addresses are checked here: a second broker on the same ports would
    // otherwise fail on the admin port first, with a less clear error.
    for address in setup.config.process.listeners.iter().map(|listener| listener.bind) {
        if let Err(error) = wait_until_free(address) {
            return fail(&cannot_listen(&setup.config, address, &error));
        }
    }
    let admin = match admin::start(&setup.config, setup.metrics.clone(), setup.admin.clone(), setup.security.clone()) {
        Ok(admin) => admin,
        Err(error) => return fail(&error.to_string()),
    };
    let has_begun_to_stop = match start_shutdown_watchdog() {
        Ok(sender) => sender,
        Err(error) => return fail(&spawn_error_message(&error)),
    };
    let executors = match runtime::start(executors(&setup, store), &setup.config.executor_options()) {
        Ok(executors) => executors,
        Err(error) => return fail(&error.to_string()),
    };
    if let Some(why) = &executors.without_io_uring {
        tracing::warn!("{}. {}", why.describe("the broker"), why.remedy);
        setup.metrics.without_io_uring.get_or_init(|| why.clone());
    }
    setup.config.notices().iter().for_each(|notice| tracing::warn!("{notice}"));
    setup.config.doubts().iter().for_each(|doubt| tracing::warn!("{doubt}"));
    let signal = runtime::wait_for_stop_signal();
    tracing::info!("{signal:?}: stopping");
    shedding::shed_leaders(&setup);
    let shutdown_begun_at = Instant::now();
    stop.raise();
    let _watchdog_runs = has_begun_to_stop.send(());
    executors.join();
    admin.stop();
    setup.security.audit.iter().for_each(|audit| audit.flush());
    let data_dirs = setup.config.process.data_dirs().cloned().collect();
    file_times::advance(data_dirs, STOP_TIME_MAX.saturating_sub(shutdown_begun_at.elapsed()) * 3 / 4);
    tracing::info!("stopped");
    ExitCode::SUCCESS
}

/// Starts a thread that ends the process [`STOP_TIME_MAX`] after a message on the returned channel. It is started
/// before the executors, because their workers may use up the limit on threads.
#[expect(clippy::disallowed_methods, reason = "the simulator has no main thread")]
fn start_shutdown_watchdog() -> std::io::Result<mpsc::Sender<()>> {
    let (sender, stop) = mpsc::channel();
    runtime::spawn_unpinned("watchdog", move || {
        if stop.recv().is_ok() {
            std::thread::sleep(STOP_TIME_MAX);
            eprintln!("FATAL: the stop took too long; what was not flushed was not acknowledged");
            std::process::exit(1);
        }
    })?;
    Ok(sender)
}

fn start_login_threads(config: &Config) -> std::io::Result<()> {
    if config.is_protected() {
        runtime::start_compute_threads()?;
    }
    if config.process.listeners.iter().flat_map(|listener| &listener.sasl).any(|sasl| sasl.kerberos.is_some()) {
        runtime::start_library_threads()?;
    }
    Ok(())
}

fn spawn_error_message(error: &std::io::Error) -> String {
    format!("cannot start a thread: {error}. Raise the limit on tasks: `ulimit -u`, or `TasksMax` in a systemd unit")
}

/// Limits the size of journal files according to the available memory. Warns the operator if there is too little memory
/// for the configured maximum request size.
fn fit_memory(config: &mut Config) {
    let (memory_bytes, shards) = (Rt::Ring.memory_bytes(), config.process.shards);
    let memory = ShardMemory::new(memory_bytes, shards);
    config.journal.file_bytes = JournalBounds::file_bytes_for(shards).min(memory.journal_file as u64);
    if memory.produce_request_max < config.broker.socket_request_max_bytes {
        tracing::warn!(
            "{} MiB of memory for {shards} shards: requests of more than {} bytes are refused (more memory, or fewer --shards, \
             allow larger ones)",
            memory_bytes >> 20,
            memory.produce_request_max
        );
    }
}

/// Retries for about two seconds while the address is in use: the kernel closes a killed broker's sockets only after
/// its io_uring instances have been torn down.
#[expect(clippy::disallowed_methods, reason = "the simulator has no main thread")]
fn wait_until_free(address: SocketAddr) -> std::io::Result<()> {
    const TRIES: u32 = 40;
    const PAUSE: Duration = Duration::from_millis(50);
    for _ in 1..TRIES {
        match std::net::TcpListener::bind(address) {
            Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => std::thread::sleep(PAUSE),
            bound => return bound.map(drop),
        }
    }
    std::net::TcpListener::bind(address).map(drop)
}

fn cannot_listen(config: &Config, address: SocketAddr, error: &std::io::Error) -> String {
    let settings = if config.configured("listeners").is_some() { "listeners" } else { "--kafka-port, --bind-addr" };
    format!("cannot listen on {address}: {error} ({settings})")
}

fn fail(message: &str) -> ExitCode {
    eprintln!("FATAL: {message}");
    ExitCode::FAILURE
}

fn executors(setup: &Setup, store: Option<RealStore>) -> Vec<ExecutorSpec> {
    let mut ends = mesh::full_mesh(setup.shards).into_iter();
    let placement = &setup.config.process.placement;
    let mut specs = Vec::with_capacity(setup.shards + 1);
    let metadata_ends = ends.next().expect("the mesh has the metadata core's ends");
    specs.push(ExecutorSpec {
        name: "metadata".into(),
        placement: placement.metadata,
        main: metadata_main(setup.clone(), store.clone(), metadata_ends),
    });
    for (index, ends) in ends.enumerate() {
        specs.push(ExecutorSpec {
            name: format!("shard-{index}"),
            placement: placement.shards.get(index).copied().flatten(),
            main: shard_main(setup.clone(), store.clone(), ShardId(index), ends),
        });
    }
    specs
}

fn world(rt: Rt, store: Option<RealStore>) -> World {
    World { rt, disk: Disk::Ring, net: Net::Ring, store: store.map(Store::Real) }
}

/// Exits the process as soon as a flush fails, even if no task waits for that flush. The devices of further data
/// directories are isolated, and do not count.
async fn end_with_a_failed_flush(world: World) {
    let what = world.disk.flush_failed().await;
    world.rt.die(&format!("a flush failed, so later flushes cannot be trusted: {what}"));
}

fn metadata_main(setup: Setup, store: Option<RealStore>, ends: MeshEnds) -> runtime::Main {
    Box::new(move |rt| {
        runtime::log_stalls();
        metadata_core::run(world(rt, store), setup, ends)
    })
}

fn shard_main(setup: Setup, store: Option<RealStore>, id: ShardId, ends: MeshEnds) -> runtime::Main {
    Box::new(move |rt| {
        setup.metrics.shard(id.0).cpu.attach();
        runtime::log_stalls();
        Box::pin(shard_core::run(world(rt, store), setup, id, ends))
    })
}
