//! Executes one benchmark run, from looking up the topic to computing the results.
//!
//! Invariants: all clients connect before the clock starts; the figures use the time that really passed, not the
//!   requested one; outstanding answers are awaited, and count as failures if they never come.
//! Not here: several runs (`sweep`), the output (`report`).

mod backlog;
mod commit;
mod consume;
mod end_to_end;
mod produce;
mod progress;
mod rebalance;

use std::sync::Arc;
use std::thread::ScopedJoinHandle;

use anyhow::{Result, anyhow};

use crate::client::librdkafka::BATCH_BYTES_DEFAULT;
use crate::client::{Plan, java_like};
use crate::figures::{Figures, Recorder};
use crate::load::Window;
use crate::options::{ClientKind, JAVA_BATCH_BYTES, JAVA_IN_FLIGHT, Mode, Options};
use crate::sys;
use crate::topic::{self, CreatedTopics, Topics};

/// Runs the selected mode, and deletes the topics if they are temporary or `--delete-topic` is set. Returns the figures
/// with the options that were in effect.
pub(crate) fn run(options: &Options) -> Result<(Options, Figures)> {
    sys::allow_many_sockets();
    let mut options = options.clone();
    if options.temporary_topic {
        options.topic += &format!("-{:08x}", rand::random::<u32>());
    }
    let mut created = CreatedTopics::new();
    let prepared = topic::prepare(&options, &mut created);
    // If preparing the topics failed, only those that this run created are deleted, never one that existed before.
    let topics_to_delete = if options.delete_topic && prepared.is_ok() {
        options.topic_names()
    } else {
        created.keys().cloned().collect()
    };
    let outcome = prepared.and_then(|topics| measure(&options, topics));
    if !(options.delete_topic || options.temporary_topic) || topics_to_delete.is_empty() {
        return outcome;
    }
    if let Err(error) = topic::delete(&options, &topics_to_delete) {
        // A failed deletion fails the command only if `--delete-topic` asked for it and the run itself has succeeded.
        // In all other cases it is printed as a warning.
        if options.delete_topic && outcome.is_ok() {
            return Err(error);
        }
        eprintln!("chronik-bench: delete the topic {} yourself: {error:#}", options.topic);
    } else if let Err(error) = topic::purge(&options, &created) {
        eprintln!(
            "chronik-bench: the deleted topic {} may keep its space until it is purged: {error:#}",
            options.topic
        );
    }
    outcome
}

fn measure(options: &Options, topics: Topics) -> Result<(Options, Figures)> {
    let options = effective_options(options, &topics);
    let plan = Arc::new(Plan::new(&options, topics));
    let figures = match options.mode {
        Mode::Produce | Mode::EndToEnd => produce::run(&plan),
        Mode::Consume => consume::run(&plan),
        Mode::Commit => commit::run(&plan),
        Mode::Rebalance => rebalance::run(&plan),
    };
    let figures = figures?.without_surplus(options.rate());
    Ok((options, figures))
}

/// Returns a copy of the options in which defaults are replaced by the values that the run uses.
fn effective_options(options: &Options, topics: &Topics) -> Options {
    let is_consume = options.mode == Mode::Consume;
    let builds_batches = options.produces() && options.client != ClientKind::Raw;
    let is_java_like = options.client == ClientKind::JavaLike;
    let batch_bytes = if is_java_like { JAVA_BATCH_BYTES } else { BATCH_BYTES_DEFAULT };
    let limits_requests = builds_batches && (is_java_like || options.idempotence);
    let outstanding_max = if is_java_like { java_like::outstanding_records_max(options) } else { u64::MAX };
    Options {
        concurrency: (options.rate.is_none() && !is_consume).then(|| options.concurrency().min(outstanding_max)),
        warm_up: Some(options.warm_up()),
        threads: if is_consume { options.threads.min(topics.partitions()) } else { options.threads },
        producers: builds_batches.then(|| options.producers()),
        partitions: Some(topics.partitions_per_topic() as i32),
        replication_factor: topics.replication_factor,
        batch_bytes: options.batch_bytes.or(builds_batches.then_some(batch_bytes)),
        in_flight: options.in_flight.or(limits_requests.then_some(JAVA_IN_FLIGHT)),
        commit_interval: options.has_consuming_groups().then(|| options.commit_interval()),
        fetch_sessions: options.consumes().then(|| options.fetch_sessions()),
        ..options.clone()
    }
}

/// Returns the duration of the measurement: the whole window or, if sending stopped early, the time up to the last
/// response.
fn elapsed_s(recorder: &Recorder, window: Window, stopped_ns: u64) -> f64 {
    let whole = stopped_ns >= window.until_ns;
    let end_ns = if whole { window.until_ns } else { recorder.last_answer_ns.min(window.until_ns) };
    end_ns.saturating_sub(window.from_ns) as f64 / 1e9
}

fn joined<T>(handle: ScopedJoinHandle<'_, T>) -> Result<T> {
    handle.join().map_err(|_| anyhow!("a client thread panicked"))
}

#[cfg(test)]
mod tests;
