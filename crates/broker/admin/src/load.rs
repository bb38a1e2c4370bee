//! Measures this broker's load, for `chronik top`, the status page and the benchmark. `extensions::load` has the answers.
//!
//! ```text
//! a connection's account -> its shard's tally -> an interval -> the window of the last intervals -> the busiest
//! the shards' metrics, /proc, the cgroup -> counters
//! ```
//!
//! *Which core*: the admin thread. *Invariants*: a question waits for no shard, and changes no figure.

pub(crate) mod counters;
mod pauses;
pub(crate) mod saturation;
pub(crate) mod window;

use std::sync::Arc;

use extensions::load::{Answer, Question};
use runtime::Rt;

use crate::history::INTERVAL;
use crate::{Shared, lock, now};

pub(crate) async fn measure_periodically(shared: Arc<Shared>) {
    while !shared.has_started() {
        tokio::time::sleep(INTERVAL / 20).await;
    }
    // A blocked shard delays the answer, and so the next sample. The load window then stops reporting its figures,
    // because they are too old.
    while let Some(tallies) = shared.link.client_usage.ask(()).await {
        lock(&shared.reporter).load_window.add_sample(tallies, lock(&shared.renderer).lists(), now());
        tokio::time::sleep(INTERVAL).await;
    }
}

pub(crate) async fn answer_load_requests(shared: Arc<Shared>) {
    let process_id = format!("{:032x}", Rt::Ring.random_u128());
    let mut pause_meter = pauses::PauseMeter::new();
    loop {
        let (Question { wants_counters: counters, busiest }, reply) = shared.link.broker_load.next().await;
        let answer = Answer {
            broker: shared.config.process.node_id.0,
            counters: counters.then(|| counters::read_all(&shared, &process_id, pause_meter.read())),
            busiest: busiest.and_then(|selection| lock(&shared.reporter).busiest(selection)),
        };
        reply(serde_json::to_vec(&answer).expect("plain data can be written").into());
        tokio::task::yield_now().await;
    }
}
