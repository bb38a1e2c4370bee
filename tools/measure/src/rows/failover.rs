//! Measures how long clients wait when a leader fails: one of three brokers is killed or stopped under idempotent
//! acks=-1 load.
//!
//! Owns: finding the pause in acknowledgements that the failure caused.
//! Invariants: every round is audited: all acknowledged records are there, once, in order. The next round begins when
//!   the restarted broker is ready, which implies that its replicas are in sync.
//! Not here: measuring the pauses (chronik-bench does that).
//! Why one partition: with more partitions, acknowledgements from the remaining leaders would hide the pause.

use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use harness::broker::Broker;
use harness::process::Process;

use super::observe_during;
use crate::chronik_bench::{self, Figures};
use crate::rig::Rig;
use crate::topics::Topics;
use crate::turns::{Figure, PAUSE, Turns};

/// This figure is 1 if the lost leader was also the active controller, and otherwise 0.
pub(super) const WAS_CONTROLLER: Figure = Figure::new("was_controller", "");
/// Time from the start of the load until the leader is killed or stopped.
const FAILURE_DELAY: Duration = Duration::from_millis(2_500);
const LOAD: &str = "--idempotence --audit --warm-up 1s --duration 7s";

/// Measures the pause after the leader is killed.
pub(crate) fn kill(rig: &mut Rig) -> Result<Turns> {
    Ok(measure(rig, Process::kill_if_running, 100))
}

/// Measures the pause after a clean stop of the leader. The client's `retry_backoff_ms` is a parameter, because
/// librdkafka's default of 100 ms is longer than the brokers need to hand the leadership over.
pub(crate) fn stop(rig: &mut Rig, retry_backoff_ms: u32) -> Result<Turns> {
    Ok(measure(rig, Process::shut_down, retry_backoff_ms))
}

fn measure(rig: &mut Rig, end: fn(&mut Process), retry_backoff_ms: u32) -> Turns {
    rig.rounds(|brokers| {
        let topic = brokers.new_topic(1, &[])?;
        let cluster = &mut brokers.cluster;
        let bootstrap = cluster.bootstrap();
        let arguments = format!("{LOAD} --topic {topic} --property retry.backoff.ms={retry_backoff_ms}");
        let load = || chronik_bench::run(&bootstrap, &arguments);
        let (figures, (victim, was_controller, gone_unix_ms)) = observe_during(load, |_| {
            thread::sleep(FAILURE_DELAY);
            let (victim, was_controller) = leader(&cluster.brokers, &topic)?;
            let gone_unix_ms = unix_ms()?;
            end(&mut cluster.brokers[victim]);
            Ok((victim, was_controller, gone_unix_ms))
        })?;
        cluster.brokers[victim].start()?;
        cluster.await_ready()?;
        Ok(figures.turn().with(PAUSE, gap_ms(&figures, gone_unix_ms)?).with(WAS_CONTROLLER, f64::from(was_controller)))
    })
}

/// Index of the node that leads the topic's partition, and whether that node is also the active controller.
pub(crate) fn leader(nodes: &[Broker], topic: &str) -> Result<(usize, bool)> {
    let leader = Topics::at(&nodes[0])?.leaders(topic)?.first().and_then(|id| usize::try_from(id - 1).ok());
    let leader = leader.context("the partition has no leader")?;
    Ok((leader, nodes[leader].metric("chronik_raft_active_controller") == Some(1.0)))
}

/// The current time in milliseconds since 1970, like the times in chronik-bench's figures.
pub(crate) fn unix_ms() -> Result<f64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64() * 1e3)
}

/// Returns the longest pause in acknowledgements that ended after the broker went down; 0 if there was none.
pub(crate) fn gap_ms(figures: &Figures, gone_unix_ms: f64) -> Result<f64> {
    let number = |pause: &serde_json::Value, name: &str| pause[name].as_f64().context("a pause without figures");
    let mut longest = 0.0_f64;
    for pause in figures.list("pauses")? {
        let from = number(pause, "from_unix_ms")?;
        let ms = number(pause, "ms")?;
        if from + ms >= gone_unix_ms {
            longest = longest.max(ms);
        }
    }
    Ok(longest)
}
