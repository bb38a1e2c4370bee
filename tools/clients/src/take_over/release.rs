//! Installs and starts the release of Kafka that a part copies from. A release before 4.0 runs with ZooKeeper.
//!
//! Invariants: every release redirects some of the copier's fetches (`tests/clients/source-kafka/Redirect.java`).

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use harness::broker::Broker;
use harness::cluster::{Cluster, ports};
use project::command::{command, quietly};
use project::install::{Need, ensure_packages, kafka, once};
use project::workspace;

use super::clusters::{KAFKA_PORT, QUICK};
use crate::{java, run_folder};

const SOURCES: &str = "tests/clients/source-kafka";
const ZOOKEEPER_PORT: u16 = 2181;

/// A version such as 3.7.2.
#[derive(Clone, Copy)]
pub(super) struct Release<'a>(pub &'a str);

impl Release<'_> {
    pub(super) fn has_zookeeper(self) -> bool {
        self.0.starts_with("2.") || self.0.starts_with("3.")
    }

    pub(super) fn install(self) -> Result<()> {
        ensure_packages(Need::Clients)?;
        let (sources, home) = (workspace::root().join(SOURCES), self.home());
        let pom = workspace::read(sources.join("pom.xml"))?.replace("${kafka.version}", self.0);
        let selector = sources.join("Redirect.java");
        once(&home, &(workspace::read(&selector)? + &pom), || {
            fs::write(home.join("pom.xml"), &pom)?;
            kafka::fetch_jars(&home.join("pom.xml"), &home)?;
            quietly(command("javac", ["-proc:none", "-cp"]).arg(home.join("*")).arg("-d").arg(&home).arg(&selector))
        })
    }

    /// Returns ZooKeeper, which must outlive the brokers, and the brokers.
    pub(super) fn start(self, nodes: u16, settings: &[&str]) -> Result<(Option<Cluster>, Cluster)> {
        let (folder, settings) =
            (run_folder("kafka")?, [&QUICK, &["replica.selector.class=Redirect"][..], settings].concat());
        if !self.has_zookeeper() {
            return Ok((None, harness::kafka::start(|_| Ok(self.java()), &folder, KAFKA_PORT, nodes, &settings)?));
        }
        let zookeeper = self.start_zookeeper()?;
        let brokers = ports(KAFKA_PORT, nodes).map(|(node, port)| {
            let own = format!(
                "broker.id={node}
zookeeper.connect=127.0.0.1:{ZOOKEEPER_PORT}
zookeeper.session.timeout.ms=9000
zookeeper.connection.timeout.ms=60000
listeners=PLAINTEXT://127.0.0.1:{port}
log.dirs={}/data-{node}
offsets.topic.replication.factor={nodes}
transaction.state.log.replication.factor={nodes}
transaction.state.log.min.isr=1
",
                folder.display()
            );
            let (file, mut server) = (folder.join(format!("server-{node}.properties")), self.java());
            fs::write(&file, own + &settings.join("\n"))?;
            server.arg("kafka.Kafka").arg(file);
            Broker::foreign(server, port, folder.join(format!("log-{port}")))
        });
        Ok((Some(zookeeper), Cluster::start(&folder, brokers.collect::<Result<_>>()?)?))
    }

    fn start_zookeeper(self) -> Result<Cluster> {
        let (folder, mut server) = (run_folder("zookeeper")?, self.java());
        server.args(["-Dzookeeper.admin.enableServer=false", "org.apache.zookeeper.server.ZooKeeperServerMain"]);
        server.arg(ZOOKEEPER_PORT.to_string()).arg(folder.join("data"));
        Cluster::start(&folder, vec![Broker::foreign(server, ZOOKEEPER_PORT, folder.join("log"))?])
    }

    /// A JVM that is small, starts quickly, and has only this release's jars.
    fn java(self) -> Command {
        let mut java = command("java", java::FLAGS);
        java.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp"]);
        java.arg(format!("{home}:{home}/*", home = self.home().display()));
        java
    }

    fn home(self) -> PathBuf {
        java::home(&format!("kafka-{}", self.0))
    }
}
