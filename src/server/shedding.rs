//! Has the controller take thousands of leaderships from this broker in rounds, before the stop begins.
//!
//! *Which core*: the main thread. The heartbeats ask for the rounds while the broker's state is `Stopping`.
//! *Why*: a stop hands over all leaderships in one change. Each partition then has no leader until its next one has worked
//! off those before it, and with 100,000 partitions the stop ends first.

use std::time::{Duration, Instant};

use metadata::controller::BALANCED_AT_ONCE_MAX;
use metrics::State;

use super::Setup;

/// With the stop itself, this stays below the 30 s that systemd and Kubernetes allow.
const TIME_MAX: Duration = Duration::from_secs(18);
/// No other replica may be in sync, or the controller may be gone.
const WITHOUT_PROGRESS_MAX: Duration = Duration::from_secs(4);
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

#[expect(clippy::disallowed_methods, reason = "the simulator has no main thread")]
pub(super) fn shed_leaders(Setup { metrics, config, .. }: &Setup) {
    let led = || metrics.metadata.raft_leader_count.get(config.process.node_id.0).unwrap_or(0);
    let is_many = |count| count > BALANCED_AT_ONCE_MAX as i64;
    if config.process.cluster.is_none() || metrics.process.health.state() != State::Ready || !is_many(led()) {
        return;
    }
    let (begun, mut fewest) = (Instant::now(), led());
    tracing::info!("handing over {fewest} leaderships in rounds");
    metrics.process.set_state(State::Stopping);
    let mut progress_at = begun;
    while is_many(fewest) && begun.elapsed() < TIME_MAX && progress_at.elapsed() < WITHOUT_PROGRESS_MAX {
        std::thread::sleep(LOOK_INTERVAL);
        if led() < fewest {
            (fewest, progress_at) = (led(), Instant::now());
        }
    }
}
