//! The process's own settings: addresses, directory, cores, logging. Each can be set by a flag, a variable or a key of
//! the file.
//!
//! *Which core*: the main thread makes them; any core reads them.
//! *Invariants*: what [`resolve`] returns is complete and consistent: no other code computes a default.
//! *Not here*: Kafka's settings (`broker`); flags that are not settings (`--config`, `--print-config`, `--set`).

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use model::BrokerId;
use runtime::IoUringUse;
use runtime::topology::{Placement, Topology};
use url::Url;

use super::address::{Advertised, parse_bind};
use super::cluster::{self, ClusterConfig, Mode};
use super::security::Listener;
use super::setting::settings;
use super::value::{Kind, between};

/// The default admin port is the Kafka port plus this.
const ADMIN_PORT_DISTANCE: u16 = 4000;
/// Minimum number of physical cores for executors to be pinned by default. With fewer, a core for the metadata executor
/// and other threads would be too much of the machine.
const PIN_CORES_MIN: usize = 4;
/// Memory for each shard by default. With less, a shard refuses requests of 16 MiB.
const SHARD_BYTES_MIN: u64 = 128 << 20;
const PORT: Kind = Kind::Int(between(0, u16::MAX as i64));
pub(crate) const NODE_ID: Kind = Kind::Int(between(0, i32::MAX as i64));
const SHARDS_MAX: i64 = 1024;

settings! {
    /// The settings as given; [`resolve`] computes the missing ones.
    pub struct ProcessSettings {
        /// The port for Kafka clients. With 0, the broker takes any free port.
        kafka_port: u16 = "kafka-port", PORT, Some("9092");
        /// Clients are told to connect to this host. Add a port if it differs from the listener's, as behind a
        /// forwarded port, NAT or a load balancer.
        advertised_addr: String = "advertised-addr", Kind::Text(check_advertised), Some("localhost");
        /// The listener binds to this address, and `::` covers IPv4 and IPv6. The default is loopback if the advertised
        /// host is a loopback name, and otherwise all interfaces. In a container whose port is forwarded, give
        /// `0.0.0.0` or `::`.
        bind_addr: Option<String> = "bind-addr", Kind::Text(check_bind), None;
        /// The port for metrics, health checks and the status page. With 0, the broker takes any free port. The default
        /// is the Kafka port plus 4000.
        admin_port: Option<u16> = "admin-port", PORT, None;
        /// The address that the admin listener binds to. `admin.authentication` decides which routes need a login.
        admin_bind_addr: String = "admin-bind-addr", Kind::Text(check_bind), Some("127.0.0.1");
        /// This directory holds the metadata, and all replicas unless `log.dirs` is set. Only one process can use it at
        /// a time. The default is `./data`, or `./data/node-<node-id>` in a cluster. With `log.dirs`, the default is
        /// one of those directories.
        data_dir: Option<String> = "data-dir", Kind::Text(check_path), None;
        /// The id of this broker in its cluster. Kafka's settings `node.id` and `broker.id` set it too, and must not
        /// contradict it.
        node_id: i32 = "node-id", NODE_ID, Some("1");
        /// The broker listens for other brokers on this address and port. They are told the advertised host and this
        /// port.
        raft_addr: Option<String> = "raft-addr", Kind::Text(check_raft_addr), None;
        /// The brokers of the cluster, as `ID@HOST:PORT`, separated by commas. This broker may be among them. To create
        /// a cluster, name all its voters. To join one, any member is enough. `srv:NAME` stands for the targets of that
        /// name's SRV records.
        peers: Option<String> = "peers", Kind::Text(cluster::check_peers), None;
        /// The broker asks only this DNS server (`IP` or `IP:PORT`) for the addresses of other brokers. By default it
        /// uses the system's resolver.
        dns_server: Option<String> = "dns-server", Kind::Text(|text| cluster::parse_dns_server(text).map(drop)), None;
        /// If the peers include `srv:NAME`, a new cluster waits for this many brokers. Those with the lowest ids become
        /// voters. The default is 3.
        initial_voters: Option<usize> = "initial-voters", Kind::Int(between(1, 9)), None;
        /// Creates a cluster together with the peers, if none of them has any data. Without this flag the broker waits
        /// until one of its peers is in a cluster, and joins that cluster.
        bootstrap: bool = "bootstrap", Kind::Bool, Some("false");
        /// The broker joins only the cluster with this id. It never creates a cluster, even with `bootstrap`.
        cluster_id: Option<String> = "cluster-id", Kind::Text(cluster::check_id), None;
        /// Lets a broker without metadata take over the id of an earlier broker, even at another address or with
        /// records in its data directory.
        replace: bool = "replace", Kind::Bool, Some("false");
        /// Keeps the metadata level after an upgrade, so that the brokers can go back to the earlier build, until
        /// `chronik broker finish-upgrade` raises it.
        hold_upgrade: bool = "hold-upgrade", Kind::Bool, Some("false");
        /// Object storage for snapshots of the metadata, `s3://BUCKET/PATH` or `file:///PATH`. The controller stores
        /// the newest snapshot there, and a broker that was offline loads it. Set `AWS_ACCESS_KEY_ID`,
        /// `AWS_SECRET_ACCESS_KEY` and `AWS_REGION`, also `AWS_ENDPOINT` for other storage than Amazon's, and
        /// `AWS_ALLOW_HTTP=true` for storage without TLS. Without a key, the role of the pod, container or instance is
        /// used. Profiles and `~/.aws` are not read.
        metadata_archive: Option<String> = "metadata-archive", Kind::Text(cluster::check_archive), None;
        /// The store for the records of topics with `remote.storage.enable`, `s3://BUCKET/PATH` or `file:///PATH`. All
        /// brokers of a cluster need the same store. S3 takes the same `AWS_` variables as `metadata-archive`. A
        /// directory must contain a file named `chronik-store`, which you create once.
        remote_storage: Option<String> = "remote-storage", Kind::Text(|text| parse_remote_storage(text).map(drop)), None;
        /// The number of threads that serve connections and partitions. Changing it moves no data. By default they use
        /// all processors but one, or with `pin` all physical cores but one. The default is at least 1, and at most one
        /// for each 128 MiB of memory.
        shards: Option<usize> = "shards", Kind::Int(between(1, SHARDS_MAX)), None;
        /// Binds each shard to a processor of its own. This is the default if there are at least 4 physical cores, no
        /// CPU quota, and no peer on the same host.
        pin: Option<bool> = "pin", Kind::Bool, None;
        /// A pinned shard polls for work for this many microseconds before it sleeps. This lowers latency and costs
        /// processor time.
        spin_us: u64 = "spin-us", Kind::Long(between(0, 1_000_000)), Some("0");
        /// With `auto`, the broker runs in a slower mode where io_uring is forbidden or too old. With `required`, it
        /// refuses to start there. With `off`, it never asks for io_uring.
        io_uring: String = "io-uring", Kind::OneOf(&["auto", "required", "off"]), Some("auto");
        /// The level of the log on standard error: off, error, warn, info, debug or trace. You can add levels for the
        /// targets that log lines show, as in `info,chronik::shard=debug`. If you name only targets, nothing else is
        /// logged. `chronik broker log-level` changes levels while the broker runs.
        log_level: String = "log-level", Kind::Text(check_log_level), Some("info");
        /// Shows metrics for each partition, on the broker that leads it. Metrics for each topic are always shown.
        partition_metrics: bool = "partition-metrics", Kind::Bool, Some("true");
    }
}

/// What this process may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    pub topology: Topology,
    /// Number of processors that the process can keep busy. A CPU quota can make this fewer than the topology has.
    pub processors: usize,
    pub memory_bytes: u64,
}

impl Machine {
    /// A machine with plain processors and plenty of memory.
    pub fn with_processors(processors: usize) -> Machine {
        let topology = Topology::read(&Vec::from_iter(0..processors), |_| None);
        Machine { topology, processors, memory_bytes: u64::MAX }
    }
}

/// The process's settings, with all defaults resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessConfig {
    pub node_id: BrokerId,
    /// The listeners for clients; at least one.
    pub listeners: Vec<Listener>,
    /// Address of the admin listener.
    pub admin_bind: SocketAddr,
    /// The data directory that holds the metadata, as given; may be relative.
    pub data_dir: PathBuf,
    /// The directories that get new replicas, as given.
    pub log_dirs: Vec<PathBuf>,
    /// Only `log_dirs` were given: `data_dir` is the first of them, until the server has looked at them.
    pub seeks_data_dir: bool,
    /// `None` for a standalone broker.
    pub cluster: Option<ClusterConfig>,
    /// Whether this broker keeps the metadata level from rising by itself.
    pub hold_upgrade: bool,
    /// The store for tiered topics.
    pub remote_storage: Option<Url>,
    /// Number of executors for connections and partitions.
    pub shards: usize,
    pub placement: Placement,
    /// How long an executor polls for work before it sleeps; zero unless it is pinned.
    pub spin_before_park: Duration,
    pub io_uring: IoUringUse,
    /// Log levels, as for `--log-level`.
    pub log_level: String,
    /// Are metrics shown for each partition?
    pub partition_metrics: bool,
}

impl ProcessConfig {
    /// The address of the first listener for clients.
    pub fn kafka_bind(&self) -> SocketAddr {
        self.listeners[0].bind
    }

    /// What the clients of the first listener are told to connect to. Other brokers are told its host.
    pub fn advertised(&self) -> &Advertised {
        &self.listeners[0].advertised
    }

    /// All data directories; the first holds the metadata.
    pub fn data_dirs(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.data_dir).chain(self.log_dirs.iter().filter(|path| **path != self.data_dir))
    }

    /// Applies `log.dirs`.
    pub(crate) fn set_log_dirs(&mut self, text: &str, derived: &mut [Derived]) {
        self.log_dirs = super::broker::split_paths(text).map(PathBuf::from).collect();
        if let Some(default) = derived.iter_mut().find(|derived| derived.name == "data-dir") {
            (self.data_dir, self.seeks_data_dir) = (self.log_dirs[0].clone(), true);
            (default.value, default.from) = (self.data_dir.display().to_string(), "one of log.dirs".into());
        }
    }
}

/// A setting whose value was derived from other settings or from the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Derived {
    pub name: &'static str,
    pub value: String,
    /// What the value was derived from, for `--print-config`.
    pub from: String,
}

/// A setting that conflicts with others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The setting that the error message names.
    pub name: &'static str,
    pub why: String,
}

/// Computes the settings that were not given, and checks that all settings are consistent.
pub(crate) fn resolve(
    given: &ProcessSettings,
    mode: Mode,
    machine: &Machine,
) -> Result<(ProcessConfig, Vec<Derived>), Conflict> {
    let cluster = cluster::resolve(given, mode)?;
    let mut derived = Vec::new();
    let mut derive = |name, value: String, from: &str| derived.push(Derived { name, value, from: from.into() });

    let advertised: Advertised = given.advertised_addr.parse().expect("checked by its kind");
    let bind_addr = given.bind_addr.as_ref().map_or_else(
        || {
            let bind_addr = advertised.default_bind();
            let from = if bind_addr.is_loopback() { "advertised-addr is loopback" } else { "all interfaces" };
            derive("bind-addr", bind_addr.to_string(), from);
            bind_addr
        },
        |text| parse_bind(text).expect("checked by its kind"),
    );
    if given.bind_addr.is_some() && bind_addr.is_loopback() && !advertised.is_loopback() && advertised.port.is_none() {
        let why = format!("{bind_addr} is loopback, where clients that are told {advertised} cannot connect");
        return Err(Conflict { name: "bind-addr", why });
    }
    let admin_port = match given.admin_port {
        Some(port) => port,
        None => {
            let port = derived_admin_port(given.kafka_port)?;
            derive("admin-port", port.to_string(), "kafka-port + 4000");
            port
        }
    };
    let pin = given.pin.unwrap_or_else(|| {
        let shares_machine = cluster.as_ref().is_some_and(|cluster| cluster.has_peer_on(&advertised));
        let (pin, from) = default_pin(machine, shares_machine);
        derive("pin", pin.to_string(), &from);
        pin
    });
    let shards = given.shards.unwrap_or_else(|| {
        let (shards, from) = default_shards(machine, pin);
        derive("shards", shards.to_string(), &from);
        shards
    });
    if given.spin_us > 0 && !pin {
        let why = "only pinned executors spin; give --pin too".into();
        return Err(Conflict { name: "spin-us", why });
    }
    let data_dir = given.data_dir.clone().unwrap_or_else(|| {
        let (data_dir, from) = match mode {
            Mode::Standalone => ("./data".to_owned(), "standalone"),
            Mode::Cluster => (format!("./data/node-{}", given.node_id), "node-id"),
        };
        derive("data-dir", data_dir.clone(), from);
        data_dir
    });
    let admin_addr = parse_bind(&given.admin_bind_addr).expect("checked by its kind");
    let config = ProcessConfig {
        node_id: BrokerId(given.node_id),
        listeners: vec![Listener::plain(SocketAddr::new(bind_addr, given.kafka_port), advertised)],
        admin_bind: SocketAddr::new(admin_addr, admin_port),
        log_dirs: vec![PathBuf::from(&data_dir)],
        data_dir: PathBuf::from(data_dir),
        seeks_data_dir: false,
        cluster,
        hold_upgrade: given.hold_upgrade,
        remote_storage: given
            .remote_storage
            .as_deref()
            .map(|it| parse_remote_storage(it).expect("checked by its kind")),
        shards,
        placement: if pin { machine.topology.place(shards) } else { Placement::unpinned(shards) },
        spin_before_park: Duration::from_micros(given.spin_us),
        io_uring: match given.io_uring.as_str() {
            "required" => IoUringUse::Required,
            "off" => IoUringUse::Off,
            _ => IoUringUse::Auto,
        },
        log_level: given.log_level.clone(),
        partition_metrics: given.partition_metrics,
    };
    Ok((config, derived))
}

/// The default admin port for a Kafka port. If the Kafka port is 0 (any free port), so is the admin port.
fn derived_admin_port(kafka_port: u16) -> Result<u16, Conflict> {
    if kafka_port == 0 {
        return Ok(0);
    }
    kafka_port.checked_add(ADMIN_PORT_DISTANCE).ok_or_else(|| Conflict {
        name: "kafka-port",
        why: format!("the admin port would be {kafka_port} + 4000, and ports end at 65535; give --admin-port too"),
    })
}

/// Whether to pin executors, and why. Only a broker that has its processors to itself gains from it.
fn default_pin(machine: &Machine, shares_machine: bool) -> (bool, String) {
    let cores = machine.topology.cores();
    if machine.processors < machine.topology.processors() {
        (false, "CPU quota".into())
    } else if shares_machine {
        (false, "a peer runs on this machine".into())
    } else {
        (cores >= PIN_CORES_MIN, format!("physical cores: {cores}"))
    }
}

/// The number of shards, and why: one for each processor that the metadata executor leaves, if the memory allows.
fn default_shards(machine: &Machine, pin: bool) -> (usize, String) {
    let processors = machine.processors.min(machine.topology.processors());
    let left = processors.saturating_sub(if pin { machine.topology.metadata_processors() } else { 1 }).max(1);
    match usize::try_from(machine.memory_bytes / SHARD_BYTES_MIN).unwrap_or(usize::MAX).max(1) {
        fitting if fitting < left => (fitting, format!("memory: {} MiB", machine.memory_bytes >> 20)),
        _ => (left, format!("processors: {processors}")),
    }
}

fn check_advertised(text: &str) -> Result<(), String> {
    text.parse::<Advertised>().map(|_| ())
}

fn check_bind(text: &str) -> Result<(), String> {
    parse_bind(text).map(|_| ())
}

fn check_path(text: &str) -> Result<(), String> {
    if text.is_empty() { Err("it is empty".into()) } else { Ok(()) }
}

fn parse_remote_storage(text: &str) -> Result<Url, String> {
    let url = remote_store::parse_url(text)?;
    // The store would ignore these parts, and the log shows the URL.
    let has_login = !url.username().is_empty() || url.password().is_some();
    if has_login || url.port().is_some() || url.query().or(url.fragment()).is_some() {
        let variables = "AWS_ENDPOINT, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        return Err(format!("give only a bucket and a path; the server and the credentials belong in {variables}"));
    }
    Ok(url)
}

fn check_raft_addr(text: &str) -> Result<(), String> {
    match text.parse::<SocketAddr>() {
        Ok(address) if address.port() > 0 => Ok(()),
        Ok(_) => Err("the other brokers must know the port: give one from 1 to 65535".into()),
        Err(_) => Err("it is no IP address and port, such as 0.0.0.0:9192 or [::]:9192".into()),
    }
}

/// Checks a list of levels or `module=level`, separated by commas. A module without a level is refused, because it is
/// probably a misspelt level.
fn check_log_level(text: &str) -> Result<(), String> {
    const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
    let is_level = |word: &str| LEVELS.iter().any(|level| word.eq_ignore_ascii_case(level));
    let is_module =
        |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b':');
    for directive in text.split(',') {
        let is_good = match directive.split_once('=') {
            Some((module, level)) => is_module(module) && is_level(level),
            None => is_level(directive),
        };
        if !is_good {
            return Err(format!("{directive:?} is neither one of {} nor module=level", LEVELS.join(", ")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(cpus: usize) -> Machine {
        Machine::with_processors(cpus)
    }

    fn resolved(change: impl FnOnce(&mut ProcessSettings), machine: &Machine) -> ProcessConfig {
        let mut given = ProcessSettings::default();
        change(&mut given);
        resolve(&given, Mode::Standalone, machine).expect("consistent").0
    }

    fn conflict(change: impl FnOnce(&mut ProcessSettings)) -> String {
        let mut given = ProcessSettings::default();
        change(&mut given);
        resolve(&given, Mode::Standalone, &machine(2)).expect_err("a conflict").why
    }

    #[test]
    fn without_settings_a_broker_listens_on_loopback_with_one_shard() {
        let config = resolved(|_| {}, &machine(2));
        assert_eq!(config.kafka_bind().to_string(), "127.0.0.1:9092");
        assert_eq!(config.admin_bind.to_string(), "127.0.0.1:13092");
        assert_eq!((config.shards, config.node_id), (1, BrokerId(1)));
        assert_eq!((config.data_dir, config.cluster), (PathBuf::from("./data"), None));
        assert_eq!(config.placement, Placement { metadata: None, shards: vec![None] });
    }

    #[test]
    fn a_machine_of_one_processor_has_one_shard() {
        assert_eq!(resolved(|_| {}, &machine(1)).shards, 1);
    }

    #[test]
    fn from_four_cores_on_executors_are_pinned() {
        let allowed = Machine { topology: Topology::read(&[2, 3, 5, 7], |_| None), ..machine(4) };
        let placement = resolved(|_| {}, &allowed).placement;
        assert_eq!(placement, Placement { metadata: Some(2), shards: vec![Some(3), Some(5), Some(7)] });
        assert_eq!(resolved(|given| given.pin = Some(false), &allowed).placement.metadata, None);
    }

    #[test]
    fn pinned_shards_leave_the_metadata_a_whole_core() {
        let with_threads = |count: usize| {
            let siblings = |path: &str| {
                let cpu: usize = path.strip_prefix("/sys/devices/system/cpu/cpu")?.split('/').next()?.parse().ok()?;
                Some(format!("{}-{}", cpu & !1, cpu | 1))
            };
            Machine { topology: Topology::read(&Vec::from_iter(0..count), siblings), ..machine(count) }
        };
        let placement = resolved(|_| {}, &with_threads(8)).placement;
        assert_eq!(placement, Placement { metadata: Some(0), shards: [2, 4, 6, 3, 5, 7].map(Some).into() });
        assert_eq!(resolved(|given| given.pin = Some(false), &with_threads(8)).shards, 7);
        assert_eq!(resolved(|_| {}, &with_threads(4)).placement, Placement::unpinned(3));
    }

    #[test]
    fn memory_bounds_only_the_default_number_of_shards() {
        let with_mib = |mib: u64| Machine { memory_bytes: mib << 20, ..machine(64) };
        assert_eq!([100, 1024, 65_536].map(|mib| resolved(|_| {}, &with_mib(mib)).shards), [1, 8, 63]);
        assert_eq!(resolved(|given| given.shards = Some(63), &with_mib(1024)).shards, 63);
    }

    #[test]
    fn brokers_that_share_a_machine_are_not_pinned_by_default() {
        let is_pinned = |advertised: &str, peers: &str| {
            let (raft_addr, peers) = (Some("0.0.0.0:9192".into()), Some(peers.into()));
            let given = ProcessSettings { advertised_addr: advertised.into(), raft_addr, peers, ..Default::default() };
            resolve(&given, Mode::Cluster, &machine(16)).expect("consistent").0.placement.metadata.is_some()
        };
        assert!(is_pinned("kafka1", "2@kafka2:9192,3@kafka3:9192"));
        assert!(!is_pinned("kafka1", "2@kafka2:9192,3@kafka1:9193"));
        assert!(!is_pinned("localhost", "2@127.0.0.1:9193"));
    }

    #[test]
    fn under_a_quota_nothing_is_pinned_and_shards_follow_the_quota() {
        let config = resolved(|_| {}, &Machine { processors: 8, ..machine(64) });
        assert_eq!((config.shards, config.placement.metadata), (7, None));
    }

    #[test]
    fn pinning_may_be_asked_for_on_a_small_machine() {
        let pin = |shards| {
            move |given: &mut ProcessSettings| {
                given.pin = Some(true);
                given.shards = Some(shards);
            }
        };
        let two = resolved(pin(3), &machine(2)).placement;
        assert_eq!(two, Placement { metadata: Some(0), shards: vec![Some(1); 3] });
        assert_eq!(resolved(pin(1), &machine(1)).placement.shards, [Some(0)]);
    }

    #[test]
    fn settings_that_do_not_fit_together_are_refused() {
        assert!(conflict(|given| given.spin_us = 50).contains("--pin"));
        assert!(conflict(|given| given.kafka_port = 62_000).contains("--admin-port"));
        let apart = |given: &mut ProcessSettings| {
            given.advertised_addr = "broker.example.com".into();
            given.bind_addr = Some("127.0.0.1".into());
        };
        assert!(conflict(apart).contains("cannot connect"));
    }

    #[test]
    fn kafka_port_0_makes_the_admin_port_0_too() {
        let config = resolved(|given| given.kafka_port = 0, &machine(2));
        assert_eq!((config.kafka_bind().port(), config.admin_bind.port()), (0, 0));
    }

    #[test]
    fn a_log_level_that_is_misspelt_is_refused() {
        for good in ["info", "WARN", "info,chronik::shard=debug", "chronik=trace,raft=off"] {
            assert_eq!(check_log_level(good), Ok(()));
        }
        for bad in ["inof", "", "chronik", "a=b", "=info", "info,", "chronik=info debug"] {
            assert!(check_log_level(bad).is_err(), "{bad}");
        }
    }
}
