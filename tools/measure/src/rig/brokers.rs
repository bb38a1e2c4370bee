//! Starts the brokers of one system under test, creates their topics, and runs chronik-bench against them.
//!
//! Invariants: every broker has a plaintext listener, through which topics and ACLs are created. A load with TLS or
//!   SASL uses a second listener.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Result;
use harness::broker::Options;
use harness::cluster::Cluster;
use harness::secrets::Secrets;
use harness::{PAUSE, poll};
use project::build::SERVER;
use project::install::kafka;
use project::workspace;

use super::{Setup, Side};
use crate::chronik_bench::{self, Figures};
use crate::clusters::{self, SHORT_DELAYS};
use crate::topics::{LIMIT, Offsets, Topics};

const FIRST_PORT: u16 = 27_192;
/// Settings that make Kafka remove deleted files at once. By default it keeps them for a minute, and removes none in
/// the first 30 s after its start, so they would fill the disk.
const PROMPT_DELETION: [&str; 2] = ["log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=100"];

/// The running cluster of one system under test.
pub(crate) struct Brokers {
    /// The side that these brokers currently stand for. Kafka's brokers alternate between `Kafka` and `KafkaFlush`.
    pub side: Side,
    pub nodes: u16,
    pub cluster: Cluster,
    pub secure: Option<SecureListener>,
}

/// A broker's second listener, which needs TLS or SASL, and the credentials for it.
pub(crate) struct SecureListener {
    pub address: String,
    pub secrets: Secrets,
    /// The path of a properties file with which a client can connect to this listener.
    properties: String,
}

impl Brokers {
    /// Starts a side's brokers in a new folder below `parent`. `own_settings` are the user's `--set` options, which
    /// only the side Chronik gets.
    pub(super) fn start(side: Side, setup: &Setup, own_settings: &[String], parent: &Path) -> Result<Self> {
        let folder = workspace::empty_folder(parent.join(side.name()))?;
        let port = FIRST_PORT + 10 * side as u16;
        let of_setup = setup.settings.iter().filter(|_| side != Side::Baseline);
        let mut settings = Vec::from_iter(SHORT_DELAYS.iter().chain(of_setup).map(ToString::to_string));
        let secure =
            setup.protocol.map(|it| SecureListener::add_to(&mut settings, it, side, port, &folder)).transpose()?;
        settings.extend(own_settings.iter().filter(|_| side == Side::Chronik).cloned());
        let cluster = if side == Side::Kafka {
            kafka::install()?;
            let settings = Vec::from_iter(settings.iter().map(String::as_str).chain(PROMPT_DELETION));
            harness::kafka::start(|flags| kafka::java(flags, ""), &folder, port, setup.nodes, &settings)?
        } else {
            let mut options = Options::with(&settings).shards(setup.shards);
            if setup.is_without_io_uring {
                options = options.arguments(&["--io-uring", if side == Side::Baseline { "required" } else { "off" }]);
            }
            Cluster::chronik(&SERVER.path(), &folder, port, setup.nodes, |_| options.clone())?
        };
        // Kafka listens before its brokers have registered.
        let mut topics = Topics::at(&cluster.brokers[0])?;
        let has_all = || Ok((topics.broker_count()? == cluster.brokers.len()).then_some(()));
        poll(LIMIT, PAUSE, "all brokers have registered", has_all)?;
        Ok(Self { side, nodes: setup.nodes, cluster, secure })
    }

    /// Runs chronik-bench against these brokers, through the secure listener if there is one.
    pub(crate) fn load(&self, arguments: &str) -> Result<Figures> {
        match &self.secure {
            Some(it) => chronik_bench::run_with(&it.address, arguments, &["--command-config", &it.properties]),
            None => chronik_bench::run(&self.cluster.bootstrap(), arguments),
        }
    }

    /// Creates a topic with a new name, and returns that name once every replica exists and every leader answers.
    pub(crate) fn new_topic(&self, partitions: i32, configs: &[(&str, &str)]) -> Result<String> {
        static TOPICS: AtomicU32 = AtomicU32::new(0);
        let name = format!("load-{:05}", TOPICS.fetch_add(1, Ordering::Relaxed));
        self.create_topic(&name, partitions, configs).map(|()| name)
    }

    pub(crate) fn create_topic(&self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<()> {
        let mut configs = configs.to_vec();
        configs.extend((self.side == Side::KafkaFlush).then_some(("flush.messages", "1")));
        let mut each = Topics::at_each(&self.cluster)?;
        each[0].create_with(name, partitions, self.nodes, &configs)?;
        each.iter_mut().try_for_each(|broker| broker.await_replicas(name, partitions.try_into()?))?;
        Offsets::of(name, partitions, &self.cluster)?.high_watermark().map(drop)
    }

    /// Creates a topic, calls `work` with its name, and then deletes the topic and syncs the file system.
    pub(crate) fn on_new_topic<T>(
        &self,
        partitions: i32,
        configs: &[(&str, &str)],
        work: impl FnOnce(&str) -> Result<T>,
    ) -> Result<T> {
        let name = self.new_topic(partitions, configs)?;
        let outcome = work(&name);
        let deleted = self.delete_topic(&name);
        outcome.and_then(|outcome| deleted.map(|()| outcome))
    }

    /// Deletes a topic, and waits until its files are gone.
    pub(crate) fn delete_topic(&self, name: &str) -> Result<()> {
        Topics::at(&self.cluster.brokers[0])?.delete(name)?;
        // The sync waits until the files are gone, so that Kafka's dirty pages are dropped instead of written. The
        // wait also keeps the deletion out of the next side's measurement.
        let is_gone = || Ok((!has_entry(self.cluster.folder(), name)).then_some(()));
        poll(LIMIT, PAUSE, &format!("the files of {name} are deleted"), is_gone)?;
        workspace::sync(self.cluster.folder())
    }
}

impl Drop for Brokers {
    fn drop(&mut self) {
        clusters::kill(&mut self.cluster);
    }
}

impl SecureListener {
    /// Creates credentials, and adds a listener for `protocol` to the `settings` of the broker whose first port is
    /// `port`.
    fn add_to(settings: &mut Vec<String>, protocol: &str, side: Side, port: u16, folder: &Path) -> Result<Self> {
        let secrets = Secrets::create(folder)?;
        let address = format!("127.0.0.1:{}", port + 2);
        let mut listeners = format!("PLAINTEXT://127.0.0.1:{port},{protocol}://{address}");
        if side == Side::Kafka {
            settings.push(format!("advertised.listeners={listeners}"));
            settings.push("listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL".into());
            listeners += &format!(",CONTROLLER://127.0.0.1:{}", port + 1);
        }
        settings.push(format!("listeners={listeners}"));
        settings.extend(secrets.tls_settings().into_iter().filter(|_| protocol.ends_with("SSL")));
        settings.extend(secrets.sasl_settings().into_iter().filter(|_| protocol.starts_with("SASL")));
        Ok(Self { address, properties: secrets.write(protocol, &secrets.for_java(protocol))?, secrets })
    }
}

/// Whether any file or directory below `folder` has a name that begins with `prefix`.
fn has_entry(folder: &Path, prefix: &str) -> bool {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with(prefix) || has_entry(&entry.path(), prefix))
}
