//! One broker process: start, wait until it is ready, stop, kill, start again on the same data.
//!
//! Invariants: only our own process is ever signalled; dropping a broker kills it and removes its data.
//! Not here: requests to the broker.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use super::network::Machine;
use super::{eventually, guard};

/// Added to the Kafka port to get the admin listener's port.
const ADMIN_OFFSET: u16 = 4000;
const LIMIT: Duration = Duration::from_secs(30);
/// A start includes the recovery of the logs, and catching up with a load that goes on.
const READY_LIMIT: Duration = Duration::from_secs(120);

/// How a broker differs from the defaults.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    /// Passed as `--set name=value`.
    pub settings: Vec<String>,
    /// The data directory, if it is not in the broker's own folder.
    pub data_dir: Option<PathBuf>,
    /// The subcommand and its options; empty: `standalone`.
    pub command: Vec<String>,
    /// Further arguments, passed unchanged.
    pub arguments: Vec<String>,
    /// The network namespace that the broker runs in. `None` means the test's own namespace.
    pub machine: Option<Machine>,
    /// A wrapper program that execs the server, followed by the wrapper's arguments. The server's path and arguments
    /// are appended.
    pub launcher: Vec<String>,
    /// Another build, instead of the server under test.
    pub server: Option<PathBuf>,
}

/// A broker with its data. Its process may be running or not.
pub(crate) struct Broker {
    options: Options,
    port: u16,
    home: tempfile::TempDir,
    child: Option<Child>,
}

impl Broker {
    /// Starts a broker with the defaults.
    pub(crate) fn start() -> Self {
        Self::start_with(Options::default())
    }

    /// Starts a broker and waits until it is ready.
    pub(crate) fn start_with(options: Options) -> Self {
        let mut broker = Self::new(options);
        broker.launch();
        broker
    }

    /// A broker that is not started yet.
    pub(crate) fn new(options: Options) -> Self {
        let home =
            tempfile::Builder::new().prefix("broker-").tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
        Self { options, port: free_port(), home, child: None }
    }

    /// Starts the process and waits until it is ready. Also starts it again after [`Self::kill`] or [`Self::stop`].
    pub(crate) fn launch(&mut self) {
        self.launch_only();
        self.await_ready();
    }

    /// Uses the server under test from the next launch on.
    pub(crate) fn upgrade(&mut self) {
        self.options.server = None;
    }

    /// Waits until the launched process is ready.
    pub(crate) fn await_ready(&mut self) {
        eventually(READY_LIMIT, "the broker is ready", || {
            let child = self.child.as_mut().expect("it was just started");
            let ended = child.try_wait().expect("our own child");
            assert!(ended.is_none(), "the broker ended at start: {ended:?}\n{}", self.log_tail());
            self.is_ready().then_some(())
        });
    }

    /// Starts the process without waiting until it is ready.
    pub(crate) fn launch_only(&mut self) {
        assert!(self.child.is_none(), "it runs already");
        let log = File::options().create(true).append(true).open(self.log_path()).expect("the log can be written");
        let mut command = server_command(&self.options);
        match &self.options.command[..] {
            [] => command.arg("standalone"),
            given => command.args(given),
        };
        command.args(["--kafka-port", &self.port.to_string(), "--data-dir"]).arg(self.data_dir());
        if let Some(Machine { address, .. }) = &self.options.machine {
            command.args(["--advertised-addr", &address.to_string(), "--admin-bind-addr", &address.to_string()]);
        }
        command.args(self.options.settings.iter().flat_map(|setting| ["--set", setting]));
        command.args(&self.options.arguments);
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle")).stderr(log);
        self.child = Some(guard::spawn(command).expect("the server binary runs"));
    }

    /// Runs a server that is expected to refuse to start, and waits for it to exit. Returns its exit status and its
    /// output.
    pub(crate) fn run_to_end(arguments: &[&str], limit: Duration) -> (ExitStatus, String) {
        let mut command = server_command(&Options::default());
        command.args(arguments).stdin(Stdio::null());
        let output = super::clients::run(command, &[], limit);
        (output.status, format!("{}{}", output.stdout, output.stderr))
    }

    /// Changes the options for the next launch.
    pub(crate) fn reconfigure(&mut self, change: impl FnOnce(Options) -> Options) {
        self.options = change(self.options.clone());
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| child.try_wait().expect("our own child").is_none())
    }

    /// Whether `/stoppable` answers with status 200.
    pub(crate) fn is_stoppable(&self) -> bool {
        self.admin_get("/stoppable").is_some_and(|answer| answer.starts_with("HTTP/1.1 200"))
    }

    /// Whether `/ready` answers with status 200.
    pub(crate) fn is_ready(&self) -> bool {
        self.admin_get("/ready").is_some_and(|answer| answer.starts_with("HTTP/1.1 200"))
    }

    /// The response of the admin listener, including its headers; `None`: there was none.
    pub(crate) fn admin_get(&self, path: &str) -> Option<String> {
        let address = SocketAddr::from((self.address(), self.port + ADMIN_OFFSET));
        let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        Some(answer)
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

    /// Sends SIGKILL, unless the process has already ended.
    pub(crate) fn kill_if_running(&mut self) {
        if self.is_running() {
            self.kill();
        }
        self.child = None;
    }

    /// Waits until the process has ended. Panics if it still runs after `limit`.
    pub(crate) fn wait(&mut self, limit: Duration) -> ExitStatus {
        let status = eventually(limit, "the broker has ended", || {
            self.child.as_mut().expect("it was started").try_wait().expect("our own child")
        });
        self.child = None;
        status
    }

    pub(crate) fn signal(&self, signal: i32) {
        let pid = i32::try_from(self.pid()).expect("a pid fits");
        // SAFETY: plain system call; the pid belongs to a child that has not been waited for.
        assert_eq!(unsafe { libc::kill(pid, signal) }, 0, "our own child can be signalled");
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").id()
    }

    /// `host:port` for clients.
    pub(crate) fn bootstrap(&self) -> String {
        format!("{}:{}", self.address(), self.port)
    }

    fn address(&self) -> Ipv4Addr {
        self.options.machine.as_ref().map_or(Ipv4Addr::LOCALHOST, |machine| machine.address)
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.options.data_dir.clone().unwrap_or_else(|| self.home.path().join("data"))
    }

    pub(crate) fn partition_dir(&self, topic: &str, partition: i32) -> PathBuf {
        self.data_dir().join("partitions").join(format!("{topic}-{partition}"))
    }

    /// Everything that the broker has logged, in all its runs.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// The last lines of [`Self::log`]; if the broker panicked, everything from the panic message on is included.
    pub(crate) fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let last = lines.len().saturating_sub(40);
        let panic = lines.iter().position(|line| line.contains(" panicked at "));
        lines[panic.map_or(last, |panic| panic.min(last))..].join("\n")
    }

    fn log_path(&self) -> PathBuf {
        self.home.path().join("broker.log")
    }

    /// CPU time that the process has used, user and system, in seconds.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid())).expect("it runs");
        let fields: Vec<&str> = stat.rsplit(") ").next().expect("a name in brackets").split(' ').collect();
        let ticks: f64 = [11, 12].iter().map(|index: &usize| fields[*index].parse::<f64>().expect("a number")).sum();
        // SAFETY: plain library call.
        ticks / unsafe { libc::sysconf(libc::_SC_CLK_TCK) } as f64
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

    /// Memory that requests hold, in bytes, from `/metrics`; the value may be a few seconds old.
    pub(crate) fn request_bytes(&self) -> f64 {
        let is_held = |series: &str| series.starts_with("chronik_memory_used_bytes") && series.contains("requests");
        self.scrape().into_iter().filter(|(series, _)| is_held(series)).map(|(_, bytes)| bytes).sum()
    }

    /// How many sockets the process has open, to clients, other brokers and itself.
    pub(crate) fn open_sockets(&self) -> usize {
        let open = fs::read_dir(format!("/proc/{}/fd", self.pid())).expect("it runs");
        // A descriptor that was closed meanwhile is skipped.
        let names = open.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        names.filter(|name| name.to_string_lossy().starts_with("socket:")).count()
    }

    pub(crate) fn resident_bytes(&self) -> u64 {
        self.memory_bytes("VmRSS:")
    }

    pub(crate) fn peak_resident_bytes(&self) -> u64 {
        self.memory_bytes("VmHWM:")
    }

    fn memory_bytes(&self, name: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("the kernel says");
        line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") * 1024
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
        if let Some(mut child) = self.child.take() {
            // The process may have ended already. It must be waited for in any case.
            let _ended = child.kill();
            let _status = child.wait();
        }
    }
}

/// The command for the server under test, without this harness's environment variables: a broker refuses variables that
/// it does not know.
fn server_command(Options { machine, launcher, server: other, .. }: &Options) -> Command {
    let server = other.clone().unwrap_or_else(server);
    let mut command = match (machine, &launcher[..]) {
        (Some(machine), _) => machine.command(&server),
        (None, []) => Command::new(server),
        (None, [program, arguments @ ..]) => {
            let mut command = Command::new(program);
            command.args(arguments).arg(server);
            command
        }
    };
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CHRONIK_")) {
        command.env_remove(name);
    }
    command
}

/// The server under test.
pub(crate) fn server() -> PathBuf {
    std::env::var_os("CHRONIK_TEST_SERVER")
        .map_or_else(|| Path::new(env!("CARGO_BIN_EXE_chronik-server")).to_path_buf(), PathBuf::from)
}

/// Returns a free port whose corresponding admin port is also free. Ports are below the ephemeral range, and no port is
/// returned twice in this process.
pub(crate) fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let start = u16::try_from(std::process::id() % 200).expect("below 200") * 20;
    for _ in 0..4000 {
        let port = 20_000 + (start + NEXT.fetch_add(1, Ordering::Relaxed)) % 4000;
        let free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        if free(port) && free(port + ADMIN_OFFSET) {
            return port;
        }
    }
    panic!("no free port from 20000 to 23999");
}
