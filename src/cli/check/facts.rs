//! The facts that `chronik-server check` gathers about a machine. They are plain data, so tests can invent machines.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

pub(super) struct Facts {
    pub(super) host: Host,
    /// Why a broker would not find its metadata among `log.dirs`.
    pub(super) layout_error: Option<String>,
    pub(super) directories: Vec<Directory>,
    pub(super) network: Network,
    pub(super) keys: Keys,
    /// The trial of `--remote-storage`.
    pub(super) remote: Option<Result<StoreTrial, remote_store::StoreError>>,
}

#[derive(Default)]
pub(super) struct Keys {
    pub(super) certificates: Vec<Certificate>,
    /// For each certificate of a client and each listener: the user that it logs in, or why it is refused.
    pub(super) clients: Vec<Result<String, String>>,
    /// Those of them that are admitted, and have CA:TRUE.
    pub(super) signing_clients: Vec<PathBuf>,
    /// Each file of users, or why it cannot be used.
    pub(super) users: Vec<Result<PathBuf, String>>,
    /// Each keytab, or why it cannot be used.
    pub(super) keytabs: Vec<Result<PathBuf, String>>,
    pub(super) kerberos_warnings: Vec<String>,
    /// The files with keys or passwords that every user may read.
    pub(super) exposed: Vec<PathBuf>,
}

pub(super) struct Certificate {
    /// Its listener.
    pub(super) owner: String,
    /// The time until it expires, or why the listener's stores cannot be used.
    pub(super) left_ms: Result<i64, String>,
    pub(super) flaws: Vec<tls::Flaw>,
}

pub(super) struct Host {
    /// As `uname -r` prints it.
    pub(super) kernel: String,
    pub(super) user: User,
    pub(super) io_uring: IoUring,
    /// By how many tasks the system's limit (such as `pids.max`) is too low for full speed; zero if it suffices.
    pub(super) task_limit_shortfall: usize,
    /// The hard limits, to which a broker raises its own.
    pub(super) open_files: u64,
    pub(super) memlock_bytes: u64,
    pub(super) memory_bytes: u64,
    /// The distinct governors of the processors that this process may use.
    pub(super) governors: Vec<String>,
    /// `None`: the kernel does not tell this process.
    pub(super) is_clock_synchronised: Option<bool>,
    pub(super) clock_source: Option<String>,
    pub(super) devices: Vec<Device>,
}

/// A network card, or a drive's controller.
pub(super) struct Device {
    /// The device's name, such as `eth0` or `nvme0`, or else its PCI address.
    pub(super) name: String,
    /// The number of each interrupt, and the processors that get it.
    pub(super) cpus_by_irq: Vec<(usize, Vec<usize>)>,
    pub(super) numa_local_cpus: Vec<usize>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct User {
    pub(super) id: u32,
    /// The id as text, if the user has no name.
    pub(super) name: String,
}

pub(super) enum IoUring {
    /// All executors of the broker could start with io_uring.
    Works,
    Missing(runtime::NoIoUring),
    /// The executors could start neither with io_uring nor with epoll.
    Failed(String),
}

pub(super) struct Directory {
    pub(super) path: PathBuf,
    /// The directory itself, or else its nearest ancestor that exists. All further facts are about this one.
    pub(super) existing: PathBuf,
    pub(super) owner: User,
    pub(super) obstacle: Option<Obstacle>,
    /// An entry that belongs to root, although the directory does not.
    pub(super) entry_of_root: Option<PathBuf>,
    /// The process that holds the directory's lock.
    pub(super) broker_pid: Option<u32>,
    pub(super) file_system: Result<FileSystem, String>,
    /// `None`: not tried, because of the obstacle.
    pub(super) direct_io: Option<Result<(), String>>,
    /// `None`: not wanted, or not possible.
    pub(super) disk_test: Option<DiskTest>,
}

pub(super) enum Obstacle {
    NotADirectory,
    ReadOnly,
    /// This user may not write to this path.
    Denied(PathBuf),
    /// The directory lies inside this data directory.
    Inside(PathBuf),
    /// This data directory lies inside the directory.
    Around(PathBuf),
    /// Why `meta.properties` does not fit this broker.
    Foreign(String),
    Other(String),
}

pub(super) struct FileSystem {
    pub(super) kind: String,
    pub(super) source: String,
    pub(super) mount_point: String,
    pub(super) options: String,
    /// How acknowledged records can be lost here, and the remedy.
    pub(super) risk: Option<(String, String)>,
    /// Whether the broker can make small writes durable by a synchronous write.
    pub(super) sync_writes: bool,
    pub(super) total_bytes: u64,
    pub(super) free_bytes: u64,
    /// `None` if the file system has no block device of its own.
    pub(super) drive: Option<Drive>,
}

impl FileSystem {
    /// The bytes that can be written until the disk is full, or `log.dir.usage.max.percent` is reached.
    pub(super) fn room_bytes(&self, usage_max_percent: i32) -> u64 {
        let reserved_percent = u64::try_from(usage_max_percent).map_or(0, |percent| 100 - percent);
        self.free_bytes.saturating_sub(self.total_bytes / 100 * reserved_percent)
    }
}

pub(super) struct Drive {
    pub(super) has_volatile_cache: bool,
    pub(super) has_fua: bool,
    pub(super) is_rotational: bool,
}

pub(super) enum DiskTest {
    Measured(Speed),
    /// This directory is on the same file system, and was measured.
    SameAs(PathBuf),
    TooLittleSpace,
    Failed(String),
}

pub(super) struct Speed {
    pub(super) bytes_per_second: f64,
    /// Measured with many writes in flight at a time.
    pub(super) small_writes_per_second: f64,
    /// Of a small durable write.
    pub(super) median: Duration,
    pub(super) p99: Duration,
    /// Whether io_uring would hand most small writes to a thread of the kernel, because they cannot begin at once.
    pub(super) needs_worker: bool,
}

pub(super) struct Network {
    pub(super) ports: Vec<Port>,
    /// For each listener for clients.
    pub(super) advertised: Vec<Result<Resolved, String>>,
    pub(super) peers: Vec<Peer>,
}

pub(super) struct Port {
    pub(super) listener: Listener,
    pub(super) address: SocketAddr,
    pub(super) state: PortState,
}

pub(super) enum Listener {
    Kafka,
    /// One of `listeners`.
    Named(String),
    Admin,
    Peer,
}

pub(super) enum PortState {
    Free,
    /// By these processes, as far as this user may see them: their ids and names. A wildcard address can have several.
    Held(Vec<(u32, String)>),
    /// No interface of this machine has the address.
    NotLocal,
    /// The host that it binds to has no address.
    Unresolved(String),
    Privileged,
    Other(String),
}

pub(super) struct Resolved {
    pub(super) addresses: Vec<IpAddr>,
    /// Whether an interface of this machine has one of them.
    pub(super) is_local: bool,
}

pub(super) struct Peer {
    /// `None` for what SRV records name.
    pub(super) id: Option<i32>,
    /// `HOST:PORT`, or `srv:NAME` if that lookup has failed.
    pub(super) address: String,
    pub(super) reach: Reach,
}

pub(super) enum Reach {
    Connected(Duration),
    Unresolved(String),
    Refused,
    NoAnswer,
    /// The system's error, such as a missing route.
    Other(String),
}

pub(super) struct StoreTrial {
    /// How long the requests took together.
    pub(super) time: Duration,
    pub(super) is_versioned: bool,
}
