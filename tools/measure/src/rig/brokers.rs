//! The running brokers of one side, and how a load reaches them.
//!
//! Invariants: every broker has a listener in plain text, for topics and ACLs. A secure load uses a second listener.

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
use crate::clusters::{self, PROMPT};
use crate::topics::{LIMIT, Offsets, Topics};

const FIRST_PORT: u16 = 27_192;
/// Kafka keeps deleted files for a minute, and deletes none in its first half minute. They would fill the disk.
const PROMPT_DELETION: [&str; 2] = ["log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=100"];

pub(crate) struct Brokers {
    /// The side that has its turn on these brokers.
    pub side: Side,
    pub nodes: u16,
    pub cluster: Cluster,
    pub secure: Option<Secure>,
}

/// The listener with TLS or logins.
pub(crate) struct Secure {
    pub address: String,
    pub secrets: Secrets,
    /// The client's properties file.
    properties: String,
}

impl Brokers {
    /// Only the side Chronik gets `own_settings`.
    pub(super) fn start(side: Side, setup: &Setup, own_settings: &[String], parent: &Path) -> Result<Self> {
        let folder = workspace::empty_folder(parent.join(side.name()))?;
        let port = FIRST_PORT + 10 * side as u16;
        let of_setup = setup.settings.iter().filter(|_| side != Side::Baseline);
        let mut settings = Vec::from_iter(PROMPT.iter().chain(of_setup).map(ToString::to_string));
        let secure = setup.protocol.map(|it| Secure::add_to(&mut settings, it, side, port, &folder)).transpose()?;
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

    /// Runs chronik-bench.
    pub(crate) fn load(&self, arguments: &str) -> Result<Figures> {
        match &self.secure {
            Some(it) => chronik_bench::run_with(&it.address, arguments, &["--command-config", &it.properties]),
            None => chronik_bench::run(&self.cluster.bootstrap(), arguments),
        }
    }

    /// Returns the new topic's name when each broker has its replicas, and all leaders serve.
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

    /// Gives `work` a new topic. Afterwards the topic is gone, and the file system has no dirty pages.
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

    fn delete_topic(&self, name: &str) -> Result<()> {
        Topics::at(&self.cluster.brokers[0])?.delete(name)?;
        // Deleting first spares the disk most of Kafka's dirty pages, and the next side the deletion.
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

impl Secure {
    /// Adds the listener to the settings of the broker at `port`.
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

/// Whether the name of anything below the folder begins with `prefix`.
fn has_entry(folder: &Path, prefix: &str) -> bool {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with(prefix) || has_entry(&entry.path(), prefix))
}
