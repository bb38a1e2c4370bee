//! A broker's process in the simulated world, with the executors, mesh and settings that `chronik-server` would use.

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use chronik::server::{self, LargeBatches, Setup, metadata_core, shard_core};
use config::process::Machine;
use config::{Config, Given, Origin, Sources};
use metadata::image::Image;
use metrics::{Metrics, State};
use model::ShardId;
use runtime::stop_pair;

use crate::injected::InjectedFaults;
use crate::replicas::journal;
use crate::world::{Boot, Process};

pub(crate) const KAFKA_PORT: u16 = 9092;
pub(crate) const SASL_PORT: u16 = 9093;
pub(crate) const PEER_PORT: u16 = 9192;
/// The setting that gives a broker the world's store. A URL that begins otherwise gives it an empty one.
pub(crate) const WITH_STORE: (&str, &str) = ("remote-storage", "file:///simulated");

/// What a machine's current or most recent process shows to its admin thread.
#[derive(Clone, Default)]
pub(crate) struct Running(Rc<RefCell<Option<Shown>>>);

struct Shown {
    setup: Setup,
    signal: Box<dyn Fn()>,
    has_stopped: Rc<Cell<bool>>,
    started_ns: u64,
    /// The process publishes each image only once.
    image: Option<Arc<Image>>,
    /// The newest image of the earlier processes.
    earlier: Option<Arc<Image>>,
}

impl Running {
    pub(crate) fn metrics(&self) -> Option<Arc<Metrics>> {
        self.0.borrow().as_ref().map(|shown| shown.setup.metrics.clone())
    }

    pub(crate) fn started_ns(&self) -> u64 {
        self.0.borrow().as_ref().map_or(0, |shown| shown.started_ns)
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.metrics().is_some_and(|metrics| metrics.process.health.state() == State::Ready)
    }

    /// Does what SIGTERM does. The caller ends the process once it [has stopped](Running::has_stopped).
    pub(crate) fn begin_stop(&self) {
        self.0.borrow().iter().for_each(|shown| (shown.signal)());
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.0.borrow().as_ref().is_none_or(|shown| shown.has_stopped.get())
    }

    /// The metadata that the process uses.
    pub(crate) fn image(&self) -> Option<Arc<Image>> {
        let mut shown = self.0.borrow_mut();
        let Shown { setup, image, .. } = shown.as_mut()?;
        *image = setup.admin.images.take().or(image.take());
        image.clone()
    }

    /// The newest metadata that any process of these machines has used. No broker has acted on a later change.
    pub(crate) fn newest_image<'a>(all: impl IntoIterator<Item = &'a Running>) -> Option<Arc<Image>> {
        let earlier = |running: &Running| running.0.borrow().as_ref()?.earlier.clone();
        all.into_iter().flat_map(|it| [earlier(it), it.image()]).flatten().max_by_key(|image| image.version())
    }
}

#[derive(Clone, Default)]
pub(crate) struct Broker {
    /// The node id, from 1. Brokers must be the first machines of their world, in this order: their IP addresses depend
    /// on it.
    pub number: usize,
    /// How many brokers the cluster has; 1: a standalone broker.
    pub count: usize,
    /// How many of the brokers join only after the others have created the cluster: the last ones.
    pub latecomers: usize,
    /// Set once the cluster exists: the broker then lists all others as its peers, and has no `--bootstrap`.
    pub only_joins: Rc<Cell<bool>>,
    /// Whether it starts with `--replace`.
    pub replaces: Rc<Cell<bool>>,
    pub rack: Option<String>,
    /// Whether it finds its peers by DNS.
    pub uses_dns: bool,
    /// Whether it has an authorizer and a second listener, with SASL. Clients of the first are super users.
    pub is_secure: bool,
    /// Settings in addition to those of every simulated broker, or in their place.
    pub settings: Vec<(&'static str, &'static str)>,
    /// Settings that it gets in addition, at every start after the operator has edited its configuration. An empty
    /// value removes a setting.
    pub edited_settings: Rc<Cell<&'static [(&'static str, &'static str)]>>,
    pub injected: InjectedFaults,
    pub first_producer_epoch: i16,
    pub producer_bytes_max: Option<usize>,
    pub has_tiny_log_limits: bool,
    pub fetched_bytes_max: Option<usize>,
    pub window_bytes_max: Option<usize>,
    pub heavy_traffic_min: Option<usize>,
    pub running: Running,
    /// When its newest process started.
    pub started_ns: Rc<Cell<u64>>,
}

impl Broker {
    /// Runs the metadata core on the first executor, and a shard on each of the others.
    pub(crate) fn boot(self) -> Boot {
        Rc::new(move |process: Process| {
            let Process { executors, ip, net, disk, store } = process;
            let (shards, empty) = (executors.len() - 1, remote_store::sim::SimStore::default());
            let metrics = Arc::new(Metrics::new(shards));
            self.started_ns.set(executors[0].now().0);
            let ((signal, stop), has_stopped) = (stop_pair(), Rc::new(Cell::new(false)));
            let config = Arc::new(self.config(ip, shards));
            let security = security::Security::start(&config, &metrics.security, [0; 32]).expect("it has no files");
            let setup = Setup {
                config,
                metrics,
                stop,
                shards,
                large_batches: LargeBatches::new(u64::MAX, shards),
                admin: Arc::default(),
                disk_status: Arc::default(),
                cluster_clock: Arc::default(),
                copy_links: Arc::default(),
                security,
            };
            let earlier = Running::newest_image([&self.running]);
            let signal = Box::new(move || signal.raise());
            let shown = Shown {
                setup: setup.clone(),
                signal,
                has_stopped: has_stopped.clone(),
                started_ns: self.started_ns.get(),
                image: None,
                earlier,
            };
            self.running.0.replace(Some(shown));
            for (executor, (rt, ends)) in executors.into_iter().zip(mesh::full_mesh(shards)).enumerate() {
                let url = setup.config.process.remote_storage.as_ref();
                let store =
                    url.map(|url| if url.as_str().starts_with(WITH_STORE.1) { &store } else { &empty }.attach(&rt));
                let world = server::World { rt: rt.clone(), disk: disk.clone(), net: net.clone(), store };
                match executor.checked_sub(1) {
                    None => {
                        let (core, has_stopped) = (metadata_core::run(world, setup.clone(), ends), has_stopped.clone());
                        rt.spawn(async move {
                            core.await;
                            has_stopped.set(true);
                        });
                    }
                    Some(shard) => rt.spawn(shard_core::run(world, setup.clone(), ShardId(shard), ends)),
                }
            }
        })
    }

    fn config(&self, ip: IpAddr, shards: usize) -> Config {
        let given = |name: &str, text: &str| Given { name: name.into(), text: text.into(), origin: Origin::Default };
        let mut flags = vec![
            given("data-dir", "/data"),
            given("pin", "false"),
            given("shards", &shards.to_string()),
            given("log.segment.bytes", "1048576"),
            // The broker checks often, so that it also deletes records and forgets idempotent producers while the clock
            // is wrong.
            given("log.retention.check.interval.ms", "1000"),
            given("group.min.session.timeout.ms", "1000"),
            given("group.consumer.session.timeout.ms", "1500"),
            given("group.consumer.max.session.timeout.ms", "3000"),
            given("group.consumer.min.session.timeout.ms", "1500"),
            given("group.consumer.heartbeat.interval.ms", "400"),
            given("group.consumer.min.heartbeat.interval.ms", "400"),
            given("group.initial.rebalance.delay.ms", "0"),
        ];
        let host = ip.to_string();
        if self.is_secure {
            let listeners = |host| format!("PLAINTEXT://{host}:{KAFKA_PORT},SASL_PLAINTEXT://{host}:{SASL_PORT}");
            flags.extend([
                given("listeners", &listeners("0.0.0.0")),
                given("advertised.listeners", &listeners(&host)),
                given("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
                given("super.users", "User:ANONYMOUS"),
                // The simulated network has no TLS.
                given("peer.tls", "off"),
            ]);
        } else {
            flags.extend([given("bind-addr", "0.0.0.0"), given("advertised-addr", &host)]);
        }
        if self.count > 1 {
            flags.extend([
                given("node-id", &self.number.to_string()),
                given("raft-addr", &format!("0.0.0.0:{PEER_PORT}")),
                given("peers", &self.peers()),
                given("bootstrap", &(self.number <= self.founders() && !self.only_joins.get()).to_string()),
                given("replace", &self.replaces.get().to_string()),
                given("replica.lag.time.max.ms", "3000"),
            ]);
        }
        flags.extend(self.rack.iter().map(|rack| given("broker.rack", rack)));
        flags.extend(self.uses_dns.then(|| given("initial-voters", &self.founders().to_string())));
        let edited = self.edited_settings.get();
        let unedited = || self.settings.iter().filter(|(name, _)| edited.iter().all(|(other, _)| other != name));
        let own = || unedited().chain(edited).filter(|(_, value)| !value.is_empty());
        flags.retain(|flag| own().all(|(name, _)| flag.name != *name));
        flags.extend(own().map(|(name, value)| given(name, value)));
        let machine = Machine::with_processors(1);
        let loaded = Config::load(&Sources { flags, ..Sources::default() }, &machine);
        let mut config = loaded.unwrap_or_else(|errors| panic!("{errors}"));
        config.injected = self.injected.broker;
        config.first_producer_epoch = self.first_producer_epoch;
        config.producer_bytes_max = self.producer_bytes_max;
        config.fetched_bytes_max = self.fetched_bytes_max;
        config.window_bytes_max = self.window_bytes_max;
        config.heavy_traffic_min = self.heavy_traffic_min;
        config.log_limits = self.has_tiny_log_limits.then_some(model::log::LogLimits::TINY);
        config.journal = journal::BOUNDS;
        config
    }

    fn founders(&self) -> usize {
        self.count - self.latecomers
    }

    fn peers(&self) -> String {
        if self.uses_dns {
            return "srv:brokers".to_owned();
        }
        let listed = if self.only_joins.get() { self.count } else { self.founders() };
        let others = (1..=listed).filter(|other| *other != self.number);
        others.map(|other| format!("{other}@10.0.0.{other}:{PEER_PORT}")).collect::<Vec<_>>().join(",")
    }
}
