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
use harness::{PAUSE, poll};
use project::build::SERVER;
use project::install::kafka;
use project::workspace;

use super::secure::SecureListener;
use super::{Setup, Side};
use crate::chronik_bench::{self, Figures};
use crate::clusters::{self, SHORT_DELAYS};
use crate::disk::LimitedDrives;
use crate::topics::{LIMIT, Offsets, Topics};

/// The release of Apache Kafka that is measured.
pub(super) const KAFKA_RELEASE: &str = "4.4.0";
const FIRST_PORT: u16 = 27_192;
/// Settings that make Kafka remove deleted files at once. By default it keeps them for a minute, and removes none in
/// the first 30 s after its start, so they would fill the disk.
const PROMPT_DELETION: [&str; 2] = ["log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=100"];

/// The running cluster of one system under test.
pub(crate) struct Brokers {
    /// The side that these brokers currently stand for. Kafka's brokers serve several sides.
    pub side: Side,
    pub nodes: u16,
    pub cluster: Cluster,
    pub secure: Option<SecureListener>,
}

impl Brokers {
    /// Starts a side's brokers in a new folder below `parent`. `own_settings` are the user's `--set` options, which
    /// the baseline and Kafka do not get.
    pub(super) fn start(
        side: Side,
        setup: &Setup,
        own_settings: &[String],
        parent: &Path,
        drives: &LimitedDrives,
    ) -> Result<Self> {
        let folder = workspace::empty_folder(parent.join(side.name()))?;
        drives.link_data_dirs(&folder)?;
        let port = FIRST_PORT + 10 * side as u16;
        let secure = setup.protocol.map(|it| SecureListener::create(it, port, setup.nodes, &folder)).transpose()?;
        let settings = |node| {
            let of_setup = setup.settings.iter().filter(|_| side != Side::Baseline);
            let of_kafka = PROMPT_DELETION.iter().filter(|_| side == Side::Kafka);
            let mut settings =
                Vec::from_iter(SHORT_DELAYS.iter().chain(of_setup).chain(of_kafka).map(ToString::to_string));
            settings.extend(secure.iter().flat_map(|listener| listener.settings(side, node)));
            settings.extend(own_settings.iter().filter(|_| matches!(side, Side::Chronik | Side::Chronik15)).cloned());
            settings
        };
        let cluster = if side == Side::Kafka {
            let jars = kafka::install_release(KAFKA_RELEASE)?;
            harness::kafka::start_each(|flags| kafka::java_in(&jars, flags, ""), &folder, port, setup.nodes, settings)?
        } else {
            let io_uring = ["--io-uring", if side == Side::Baseline { "required" } else { "off" }];
            let arguments = if setup.is_without_io_uring { &io_uring[..] } else { &[] };
            let options = |node| Options::with(&settings(node)).shards(setup.shards_of(side)).arguments(arguments);
            Cluster::chronik(&SERVER.path(), &folder, port, setup.nodes, options)?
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
            Some(it) => chronik_bench::run_with(&it.address(), arguments, &["--command-config", &it.properties]),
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

/// Whether any file or directory below `folder` has a name that begins with `prefix`.
fn has_entry(folder: &Path, prefix: &str) -> bool {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with(prefix) || has_entry(&entry.path(), prefix))
}
