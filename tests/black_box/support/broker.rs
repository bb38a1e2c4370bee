//! A test's broker: it has a free port and a folder of its own, and a failure to start or stop it fails the test.
//!
//! Invariants: dropping a broker kills it and removes its data.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use harness::broker::ADMIN_OFFSET;
pub(crate) use harness::broker::Options;

use super::wire::Wire;
use super::{eventually, temporary_folder};

const LIMIT: Duration = Duration::from_secs(30);

/// A broker with its data. Its process may be running or not.
pub(crate) struct Broker {
    broker: harness::broker::Broker,
    /// Those of the next launch.
    pub options: Options,
    home: tempfile::TempDir,
}

impl Broker {
    pub(crate) fn start() -> Self {
        Self::start_with(Options::default())
    }

    /// Starts a broker and waits until it is ready.
    pub(crate) fn start_with(options: Options) -> Self {
        let mut broker = Self::new(options);
        broker.launch();
        broker
    }

    pub(crate) fn new(options: Options) -> Self {
        let home = temporary_folder("broker-");
        let log = home.path().join("broker.log");
        let broker = harness::broker::Broker::chronik(Command::new(server()), options.host, free_port(), log);
        Self { broker: broker.expect("the log can be written"), options, home }
    }

    /// Starts the process and waits until it is ready. Also starts it again after [`Self::kill`] or [`Self::stop`].
    pub(crate) fn launch(&mut self) {
        self.launch_only();
        self.await_ready();
    }

    /// Starts the process without waiting until it is ready.
    pub(crate) fn launch_only(&mut self) {
        self.command = self.next_command();
        self.broker.start().expect("the server binary runs");
    }

    pub(crate) fn next_command(&self) -> Command {
        without_test_variables(self.options.to_command(&server(), self.port(), &self.data_dir()))
    }

    pub(crate) fn await_ready(&mut self) {
        self.broker.await_ready().expect("the broker gets ready");
    }

    /// Runs a server that is expected to refuse to start, and waits for it to exit. Returns its exit status and its
    /// output.
    pub(crate) fn run_to_end(arguments: &[&str], limit: Duration) -> (ExitStatus, String) {
        let output = super::clients::run(without_test_variables(Command::new(server())).args(arguments), &[], limit);
        (output.status, format!("{}{}", output.stdout, output.stderr))
    }

    /// Sends SIGTERM and returns how the process ended. Panics if the process still runs after `limit`.
    pub(crate) fn stop(&mut self, limit: Duration) -> ExitStatus {
        self.signal(libc::SIGTERM);
        self.wait(limit)
    }

    /// Sends SIGKILL and waits until the process has ended.
    pub(crate) fn kill(&mut self) {
        self.signal(libc::SIGKILL);
        self.wait(LIMIT);
    }

    /// Waits until the process has ended. Panics if it still runs after `limit`.
    pub(crate) fn wait(&mut self, limit: Duration) -> ExitStatus {
        self.broker.wait(limit).expect("the broker ends")
    }

    pub(crate) fn signal(&self, signal: i32) {
        self.broker.signal(signal).expect("it runs");
    }

    pub(crate) fn connect(&self) -> Wire {
        Wire::connect(&self.bootstrap())
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.options.data_dir.clone().unwrap_or_else(|| self.home.path().join("data"))
    }

    /// The paths of the files in the data directory that contain this text.
    pub(crate) fn files_with(&self, text: &str) -> Vec<String> {
        let found = Command::new("grep").args(["-rlaF", text]).arg(self.data_dir()).output().expect("grep starts");
        String::from_utf8_lossy(&found.stdout).lines().map(str::to_owned).collect()
    }

    pub(crate) fn partition_dir(&self, topic: &str, partition: i32) -> PathBuf {
        self.data_dir().join("partitions").join(format!("{topic}-{partition}"))
    }

    pub(crate) fn await_logged(&self, text: &str) {
        eventually(LIMIT, &format!("the broker logs {text:?}"), || self.log().contains(text).then_some(()));
    }

    /// Every series of `/metrics` and its value.
    pub(crate) fn scrape(&self) -> BTreeMap<String, f64> {
        let answer = eventually(LIMIT, "/metrics answers", || self.admin_get("/metrics"));
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
        assert!(head.starts_with("HTTP/1.1 200"), "{head}");
        let samples =
            body.lines().filter_map(|line| line.rsplit_once(' ')).filter(|(series, _)| !series.starts_with('#'));
        samples.filter_map(|(series, value)| Some((series.to_owned(), value.parse().ok()?))).collect()
    }

    /// Waits until all followers have flushed all records of the partitions that this broker leads.
    pub(crate) fn await_no_lag(&self) {
        eventually(LIMIT, "no follower lags", || {
            self.scrape().into_iter().all(|(series, lag)| !series.contains("lag_entries") || lag == 0.0).then_some(())
        });
    }

    /// Memory that requests hold, in bytes, from `/metrics`; the value may be a few seconds old.
    pub(crate) fn request_bytes(&self) -> f64 {
        let is_held = |series: &str| series.starts_with("chronik_memory_used_bytes") && series.contains("\"requests\"");
        self.scrape().into_iter().filter(|(series, _)| is_held(series)).map(|(_, bytes)| bytes).sum()
    }

    /// What `work` returns, and the seconds of CPU that the process uses meanwhile.
    pub(crate) fn cpu_seconds_during<T>(&self, work: impl FnOnce() -> T) -> (T, f64) {
        let before = self.cpu_seconds().expect("it runs");
        (work(), self.cpu_seconds().expect("it runs") - before)
    }

    pub(crate) fn resident_bytes(&self) -> u64 {
        (self.resident_mib().expect("it runs") * f64::from(1 << 20)) as u64
    }
}

impl Deref for Broker {
    type Target = harness::broker::Broker;

    fn deref(&self) -> &Self::Target {
        &self.broker
    }
}

impl DerefMut for Broker {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.broker
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("-- the end of the broker's log\n{}\n--", self.log_tail());
            if std::env::var_os("CHRONIK_TEST_KEEP").is_some() {
                eprintln!("-- kept: {}", self.home.path().display());
                self.home.disable_cleanup(true);
            }
        }
        self.kill_if_running();
    }
}

/// A broker refuses environment variables that it does not know.
pub(super) fn without_test_variables(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CHRONIK_")) {
        command.env_remove(name);
    }
    command
}

/// The server under test.
pub(super) fn server() -> PathBuf {
    std::env::var_os("CHRONIK_TEST_SERVER").map_or_else(|| env!("CARGO_BIN_EXE_chronik-server").into(), PathBuf::from)
}

/// The program `chronik`. Cargo builds it with the tests of the whole workspace, but not for this package alone.
pub(crate) fn cli() -> PathBuf {
    let path = PathBuf::from(env!("CARGO_BIN_EXE_chronik-server")).with_file_name("chronik");
    assert!(path.exists(), "{} is missing: build it with `cargo build --bin chronik`", path.display());
    path
}

/// The ports that tests reserve. Their admin ports follow directly.
pub(crate) const PORTS: std::ops::Range<u16> = 20_000..24_000;

/// Returns a free port whose corresponding admin port is also free. Ports are below the ephemeral range, and no other
/// test gets the port while this process lives.
pub(crate) fn free_port() -> u16 {
    let start = u16::try_from(std::process::id() % 200).expect("below 200") * 20;
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let mut ports = PORTS.cycle().skip(start.into()).take(PORTS.len());
    let port = ports.find(|port| super::reserve(port) && is_free(*port) && is_free(port + ADMIN_OFFSET));
    port.expect("a port from 20000 to 23999 is free")
}
