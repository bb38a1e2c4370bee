//! Support for the tests: broker processes, third-party clients, waiting with a time limit.
//!
//! Not here: any test.

pub(crate) mod access;
pub(crate) mod background;
pub(crate) mod bad_disk;
pub(crate) mod broker;
mod busy_wait;
pub(crate) mod cgroup;
pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod commits;
pub(crate) mod damage;
pub(crate) mod delay;
pub(crate) mod expensive;
pub(crate) mod heartbeats;
pub(crate) mod image;
pub(crate) mod imports;
pub(crate) mod latency;
pub(crate) mod load;
pub(crate) mod log_dirs;
pub(crate) mod manual;
pub(crate) mod members;
pub(crate) mod network;
pub(crate) mod pump;
pub(crate) mod reader;
pub(crate) mod replicas;
pub(crate) mod reused;
pub(crate) mod session;
pub(crate) mod share_sessions;
pub(crate) mod share_workers;
pub(crate) mod shared;
pub(crate) mod store;
pub(crate) mod transactional_ids;
pub(crate) mod trimmer;
pub(crate) mod updates;
pub(crate) mod wire;

use std::fmt::Display;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, SystemTime};

use rand::{SeedableRng, rngs::SmallRng};

/// Waits until `condition` returns a value, and panics with `what` after `limit`.
pub(crate) fn eventually<T>(limit: Duration, what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    harness::poll(limit, harness::PAUSE, what, || Ok(condition())).unwrap_or_else(|error| panic!("{error}"))
}

/// Panics in a test that lacks `#[ignore]`. It would pass here, and fail on a machine that does not meet the `need`.
fn require_mark(need: &str, used: &str) {
    let runs_ignored = std::env::args().any(|argument| argument == "--ignored" || argument == "--include-ignored");
    assert!(runs_ignored, r#"this test uses {used}: mark it with #[ignore = "needs {need}"]"#);
}

/// A topic name that no other test uses.
pub(crate) fn fresh_name(prefix: &str) -> String {
    use std::sync::atomic::{AtomicU32, Ordering};
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("{prefix}-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Takes a name for the rest of this process's life, unless a test of this or another process has it.
pub(crate) fn reserve(name: impl Display) -> bool {
    let address = SocketAddr::from_abstract_name(format!("chronik-test-{name}")).expect("the name is short");
    UnixDatagram::bind_addr(&address).map(std::mem::forget).is_ok()
}

/// A folder that is deleted when it is dropped. It lies in the build folder, because `/tmp` may be a tmpfs.
pub(crate) fn temporary_folder(prefix: &str) -> tempfile::TempDir {
    tempfile::Builder::new().prefix(prefix).tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder")
}

/// Parses an environment variable as a number. Returns `None` if it is not set.
pub(crate) fn number_from_environment(name: &str) -> Option<u32> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name}={value} is no number")))
}

/// Creates a random number generator and prints its seed. The seed comes from the environment variable `name`, or from
/// the clock if that is not set.
pub(crate) fn random_from_environment(name: &str) -> SmallRng {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
    let seed = number_from_environment(name).unwrap_or(now.subsec_nanos());
    println!("{name}={seed}");
    SmallRng::seed_from_u64(seed.into())
}
