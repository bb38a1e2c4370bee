//! The broker that tests share, unless `CHRONIK_TEST_BOOTSTRAP` names one that is already running.
//!
//! Invariants: it is started once, at the first use, and is stopped when the test binary ends.

use std::path::PathBuf;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use super::broker::{Broker, Options};

static OURS: OnceLock<Mutex<Option<Broker>>> = OnceLock::new();

/// `host:port` of the shared broker.
pub(crate) fn bootstrap() -> String {
    match foreign() {
        Some(address) => address,
        None => with_ours(|broker| broker.bootstrap()),
    }
}

/// Creates a topic on the shared broker. Returns the broker's address and the topic's name.
pub(crate) fn new_topic(prefix: &str, partitions: i32, configs: &[(&str, &str)]) -> (String, String) {
    let (bootstrap, topic) = (bootstrap(), super::fresh_name(prefix));
    super::load::create_topic(&bootstrap, &topic, partitions, configs);
    (bootstrap, topic)
}

/// The address of the broker that is already running, if the environment names one.
pub(crate) fn foreign() -> Option<String> {
    std::env::var("CHRONIK_TEST_BOOTSTRAP").ok()
}

/// The folder of a partition of the shared broker. If the tests did not start that broker, `CHRONIK_TEST_DATA_DIR` must
/// name the folder with its partitions.
pub(crate) fn partition_dir(topic: &str, partition: i32) -> PathBuf {
    if foreign().is_none() {
        return with_ours(|broker| broker.partition_dir(topic, partition));
    }
    let data = std::env::var_os("CHRONIK_TEST_DATA_DIR").expect("CHRONIK_TEST_DATA_DIR names the broker's data");
    PathBuf::from(data).join(format!("{topic}-{partition}"))
}

/// Gives access to the shared broker's process and files.
pub(crate) fn with_ours<T>(look: impl FnOnce(&Broker) -> T) -> T {
    let ours = OURS.get_or_init(|| {
        // SAFETY: the handler touches only what lives as long as the process.
        unsafe { libc::atexit(stop) };
        // The first member of a group must not wait for others.
        Mutex::new(Some(Broker::start_with(Options::with(&["group.initial.rebalance.delay.ms=0"]))))
    });
    let ours = ours.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    look(ours.as_ref().expect("it is stopped only at the end"))
}

extern "C" fn stop() {
    let Some(ours) = OURS.get() else { return };
    if let Some(mut broker) = ours.lock().unwrap_or_else(std::sync::PoisonError::into_inner).take() {
        broker.stop(Duration::from_secs(20));
    }
}
