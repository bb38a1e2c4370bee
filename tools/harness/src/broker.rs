//! One broker: its command line, its process, and its admin listener.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::ops::{Deref, DerefMut};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::process::Process;

/// Added to the Kafka port to get the admin listener's port.
pub const ADMIN_OFFSET: u16 = 4000;

/// How a broker differs from the defaults.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Passed as `--set name=value`.
    pub settings: Vec<String>,
    /// The data directory, if it is not the one that the caller of [`Options::to_command`] suggests.
    pub data_dir: Option<PathBuf>,
    /// The subcommand and its options; empty: `standalone`.
    pub command: Vec<String>,
    /// Further arguments, passed unchanged.
    pub arguments: Vec<String>,
    /// The address of the broker's network namespace; `None`: loopback.
    pub host: Option<Ipv4Addr>,
    /// A program that execs the server, with its own arguments. The server's path and arguments are appended.
    pub launcher: Vec<String>,
    /// Another build, instead of the server under test.
    pub server: Option<PathBuf>,
    /// A function that restricts the broker's process, for example by forbidding io_uring. It runs between `fork` and
    /// `exec`, so it may only make system calls.
    pub confinement: Option<fn() -> io::Result<()>>,
}

impl Options {
    /// The defaults, with these `name=value` settings.
    pub fn with(settings: &[impl AsRef<str>]) -> Self {
        Self { settings: words(settings), ..Self::default() }
    }

    pub fn arguments(mut self, arguments: &[&str]) -> Self {
        self.arguments.extend(words(arguments));
        self
    }

    pub fn shards(self, count: u32) -> Self {
        self.arguments(&["--shards", &count.to_string()])
    }

    pub fn data_dir(self, data_dir: impl Into<PathBuf>) -> Self {
        Self { data_dir: Some(data_dir.into()), ..self }
    }

    pub fn launcher(self, launcher: &[&str]) -> Self {
        Self { launcher: words(launcher), ..self }
    }

    /// Makes it broker `node` of a cluster. `listeners` has the id, host and peer port of this broker and its peers.
    pub fn in_cluster(self, node: i32, listeners: &[(i32, Option<Ipv4Addr>, u16)]) -> Self {
        let (mut own, mut peers) = (String::new(), Vec::new());
        for (id, host, port) in listeners {
            match host {
                _ if *id == node => own = format!("{}:{port}", host.unwrap_or(Ipv4Addr::LOCALHOST)),
                Some(host) => peers.push(format!("{id}@{host}:{port}")),
                None => peers.push(format!("{id}@localhost:{port}")),
            }
        }
        let command =
            ["--node-id", &node.to_string(), "raft-cluster", "--raft-addr", &own, "--peers", &peers.join(",")];
        Self { command: words(&command), ..self }
    }

    /// The command that starts the broker. `server` and `data_dir` apply unless the options name others.
    pub fn to_command(&self, server: &Path, port: u16, data_dir: &Path) -> Command {
        let server = self.server.as_deref().unwrap_or(server);
        let mut programs = self.launcher.iter().map(Path::new).chain([server]);
        let mut command = Command::new(programs.next().unwrap_or(server));
        // A broker refuses environment variables that it does not know.
        command.args(programs).env_remove("CHRONIK_TEST_SERVER").env_remove("CHRONIK_TEST_BENCH");
        match &self.command[..] {
            [] => command.arg("standalone"),
            given => command.args(given),
        };
        // Named listeners replace the flag. The first of them must have `port`.
        if !self.settings.iter().any(|setting| setting.starts_with("listeners=")) {
            command.args(["--kafka-port", &port.to_string()]);
        }
        command.arg("--data-dir").arg(self.data_dir.as_deref().unwrap_or(data_dir));
        if let Some(host) = self.host {
            command.args(["--advertised-addr", &host.to_string(), "--admin-bind-addr", &host.to_string()]);
        }
        command.args(self.settings.iter().flat_map(|setting| ["--set", setting])).args(&self.arguments);
        if let Some(confine) = self.confinement {
            // SAFETY: system calls are safe between `fork` and `exec`.
            unsafe { command.pre_exec(confine) };
        }
        command
    }
}

fn words(words: &[impl AsRef<str>]) -> Vec<String> {
    words.iter().map(|word| word.as_ref().to_owned()).collect()
}

/// A broker's process, and where it listens.
pub struct Broker {
    process: Process,
    address: SocketAddr,
    /// Apache Kafka has no admin listener. It counts as ready once it listens for clients.
    has_admin: bool,
}

impl Broker {
    /// One of our brokers, not started yet. `command` comes from [`Options::to_command`].
    pub fn chronik(command: Command, host: Option<Ipv4Addr>, port: u16, log: PathBuf) -> Result<Self> {
        let address = (host.unwrap_or(Ipv4Addr::LOCALHOST), port).into();
        Ok(Self { process: Process::new(command, log)?, address, has_admin: true })
    }

    /// Another kind of server on loopback, not started yet.
    pub fn foreign(command: Command, port: u16, log: PathBuf) -> Result<Self> {
        Ok(Self { has_admin: false, ..Self::chronik(command, None, port, log)? })
    }

    pub fn await_ready(&mut self) -> Result<()> {
        let (address, has_admin) = (self.address, self.has_admin);
        self.process.await_until(|| if has_admin { is_ok(address, "/ready") } else { listens(address) })
    }

    pub fn listens(&self) -> bool {
        listens(self.address)
    }

    pub fn is_ready(&self) -> bool {
        is_ok(self.address, "/ready")
    }

    pub fn is_stoppable(&self) -> bool {
        is_ok(self.address, "/stoppable")
    }

    /// The response of the admin listener, including its headers; `None`: there was none.
    pub fn admin_get(&self, path: &str) -> Option<String> {
        admin_get(self.address, path)
    }

    /// A value of `/metrics`. `series` is the metric's name with its labels.
    pub fn metric(&self, series: &str) -> Option<f64> {
        self.admin_get("/metrics")?.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    /// `host:port` for clients.
    pub fn bootstrap(&self) -> String {
        self.address.to_string()
    }

    pub fn port(&self) -> u16 {
        self.address.port()
    }
}

impl Deref for Broker {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl DerefMut for Broker {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.process
    }
}

fn listens(address: SocketAddr) -> bool {
    TcpStream::connect(address).is_ok()
}

fn is_ok(address: SocketAddr, path: &str) -> bool {
    admin_get(address, path).is_some_and(|response| response.starts_with("HTTP/1.1 200"))
}

fn admin_get(kafka: SocketAddr, path: &str) -> Option<String> {
    let address = SocketAddr::new(kafka.ip(), kafka.port() + ADMIN_OFFSET);
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response)
}
