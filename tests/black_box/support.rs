//! Support for the tests: broker processes, third-party clients, waiting with a time limit.
//!
//! Not here: any test.

pub(crate) mod bad_disk;
pub(crate) mod broker;
pub(crate) mod cgroup;
pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod commits;
pub(crate) mod guard;
pub(crate) mod image;
pub(crate) mod load;
pub(crate) mod members;
pub(crate) mod network;
pub(crate) mod pump;
pub(crate) mod reader;
pub(crate) mod replicas;
pub(crate) mod shared;
pub(crate) mod trimmer;
pub(crate) mod wire;

use std::time::{Duration, Instant, SystemTime};

use rand::{SeedableRng, rngs::SmallRng};

/// Waits until `condition` returns a value, and panics with `what` after `limit`.
pub(crate) fn eventually<T>(limit: Duration, what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < deadline, "not within {limit:?}: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A topic name that no other test uses.
pub(crate) fn fresh_name(prefix: &str) -> String {
    use std::sync::atomic::{AtomicU32, Ordering};
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("{prefix}-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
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
