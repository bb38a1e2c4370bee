//! Brokers that are tested or measured: Apache Kafka and ours, one node or a cluster, with a data folder of their own.
//!
//! Invariants: the brokers exit when this process does, even if it is killed. Dropping a peer deletes its data.
//! Not here: the load.

mod chronik;
pub(crate) mod cores;
mod home;
mod kafka;
mod node;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::command::{cargo, run};
use crate::wire::Wire;
pub(crate) use chronik::{binary, metric, metrics_page};
pub(crate) use home::{Disk, Home};
pub(crate) use kafka::{java_tool, tool};
pub(crate) use node::{Node, Start};

const START_LIMIT: Duration = Duration::from_secs(90);
const STOP_LIMIT: Duration = Duration::from_secs(20);

/// Builds chronik-bench, and our server unless CHRONIK_TEST_SERVER names one.
pub(crate) fn build() -> Result<()> {
    let mut build = cargo(["build", "--quiet", "--release", "--bin", "chronik-bench"]);
    if std::env::var_os("CHRONIK_TEST_SERVER").is_none() {
        build.args(["--bin", "chronik-server"]);
    }
    run(&mut build)
}

/// A running broker or cluster. Node `n` (counting from 1) listens for clients on `port + 2 * (n - 1)`, and for other
/// brokers on the following port.
pub(crate) struct Peer {
    nodes: Vec<Node>,
    home: Home,
}

impl Peer {
    /// Starts Apache Kafka with its defaults. With `flush` it syncs every append, as our broker does.
    pub(crate) fn kafka(home: Home, port: u16, nodes: u16, flush: bool) -> Result<Self> {
        let commands = kafka::commands(home.path(), port, nodes, flush)?;
        Self::start(home, port, commands, kafka::is_ready)
    }

    /// Starts our broker, release build, with these `name=value` settings.
    pub(crate) fn chronik(port: u16, nodes: u16, settings: &[String]) -> Result<Self> {
        Self::chronik_of(&chronik::binary(), Home::fresh("chronik", None)?, port, nodes, settings)
    }

    /// Starts the given build of our broker, with its data in `home`.
    pub(crate) fn chronik_of(binary: &Path, home: Home, port: u16, nodes: u16, settings: &[String]) -> Result<Self> {
        let commands = chronik::commands(binary, home.path(), port, nodes, settings);
        Self::start(home, port, commands, chronik::is_ready)
    }

    /// Starts a cluster of our brokers. Clients reach each of them through a proxy at one of these ports.
    pub(crate) fn chronik_behind(port: u16, settings: &[String], proxies: std::ops::Range<u16>) -> Result<Self> {
        let home = Home::fresh("chronik", None)?;
        let nodes = u16::try_from(proxies.len())?;
        let mut commands = chronik::commands(&chronik::binary(), home.path(), port, nodes, settings);
        for (command, proxy) in commands.iter_mut().zip(proxies) {
            command.args(["--advertised-addr", &format!("127.0.0.1:{proxy}")]);
        }
        Self::start(home, port, commands, chronik::is_ready)
    }

    fn start(home: Home, port: u16, commands: Vec<std::process::Command>, is_ready: fn(u16) -> bool) -> Result<Self> {
        let mut peer = Self { nodes: Vec::new(), home };
        for (port, command) in client_ports(port).zip(commands) {
            let log = peer.home.path().join(format!("log-{port}"));
            peer.nodes.push(Node::start(Start { name: peer.home.name, port, command, is_ready, log })?);
        }
        peer.await_ready()?;
        Ok(peer)
    }

    /// The peer's name in tables.
    pub(crate) fn name(&self) -> &'static str {
        self.home.name
    }

    /// Waits until every node is ready.
    pub(crate) fn await_ready(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::await_ready)
    }

    /// Stops the peer and starts it again on the same data. Returns the time from the start until it was ready.
    pub(crate) fn restart(&mut self) -> Result<Duration> {
        self.stop();
        let started = Instant::now();
        self.nodes.iter_mut().try_for_each(Node::start_again)?;
        self.await_ready()?;
        Ok(started.elapsed())
    }

    /// The broker processes, in order of node id.
    pub(crate) fn nodes(&mut self) -> &mut [Node] {
        &mut self.nodes
    }

    /// Sends SIGTERM to all nodes, and SIGKILL to those that do not end in time.
    fn stop(&mut self) {
        self.nodes.iter_mut().for_each(Node::ask_to_stop);
        self.nodes.iter_mut().for_each(Node::await_end);
    }

    pub(crate) fn first_port(&self) -> u16 {
        self.nodes[0].port()
    }

    /// Waits until every node names a leader for all partitions of a topic.
    pub(crate) fn await_leaders(&self, topic: &str, partitions: i32) -> Result<()> {
        let begun = Instant::now();
        for node in &self.nodes {
            let mut wire = Wire::connect(node.port())?;
            while wire.led_partitions(topic)? < partitions {
                ensure!(begun.elapsed() < START_LIMIT, "{topic} has no leaders");
                std::thread::sleep(Duration::from_millis(20));
            }
        }
        Ok(())
    }

    /// Addresses for clients: `host:port,...`.
    pub(crate) fn bootstrap(&self) -> String {
        self.nodes.iter().map(Node::bootstrap).collect::<Vec<_>>().join(",")
    }

    /// Total CPU time (user and system) that the nodes have used, in seconds.
    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        self.nodes.iter().map(Node::cpu_seconds).sum()
    }

    /// Total number of bytes that the nodes have written to disk.
    pub(crate) fn written_bytes(&self) -> Result<f64> {
        self.nodes.iter().map(Node::written_bytes).sum()
    }

    /// Total resident memory of the nodes, in MiB.
    pub(crate) fn resident_mib(&self) -> Result<f64> {
        self.nodes.iter().map(Node::resident_mib).sum()
    }

    /// Sum of the largest resident memory that each node has had, in MiB.
    pub(crate) fn peak_resident_mib(&self) -> Result<f64> {
        self.nodes.iter().map(|node| node.status_mib("VmHWM:")).sum()
    }

    /// Total number of files and sockets that the nodes have open.
    pub(crate) fn open_files(&self) -> Result<f64> {
        self.nodes.iter().map(Node::open_files).sum()
    }

    /// Disk space used by the data folder, in MiB.
    pub(crate) fn disk_mib(&self) -> Result<f64> {
        Ok(self.home.space_bytes()? as f64 / f64::from(1 << 20))
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Returns the client port of each node. The port after each client port is that node's peer listener.
fn client_ports(first: u16) -> impl Iterator<Item = u16> {
    (first..).step_by(2)
}
