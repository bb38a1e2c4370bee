//! Reads the records that topics already hold. In consume mode, those are all records that they have when the run
//! begins.
//!
//! Invariants: the clock starts before the first fetch; errors of the consumer count as failures, by code.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Result, ensure};

use super::progress::ProgressLine;
use super::{elapsed_s, joined};
use crate::bottleneck::Observer;
use crate::client::Plan;
use crate::client::consumer::{self, BROKER_SILENCE_MAX, Consumer};
use crate::clock::{nanoseconds, now_ns};
use crate::figures::{Counts, Figures, SharedRecorder, merged};
use crate::interrupt;
use crate::load::{Window, share_of_thread};
use crate::topic::{self, OffsetKind};
use crate::traffic::Traffic;

/// Reads until the backlog is consumed, the window closes or `--records` is reached, whichever comes first.
pub(crate) fn run(plan: &Arc<Plan>) -> Result<Figures> {
    let options = &plan.options;
    let start_offsets = topic::offsets(options, &plan.topics, OffsetKind::Start)?;
    let mut readers = BacklogReaders::connect(plan, &start_offsets, options.threads)?;
    ensure!(readers.records_to_read > 0, "topic {} is empty: fill it with a produce run first", options.topic);
    let window = Window::new(options, now_ns());
    let recorders = readers.new_recorders(window);
    let observer = Observer::start(&plan.options, &plan.topics, window);
    let progress = ProgressLine::new(plan, window, recorders.clone());
    let (stopped_ns, client_cpu_s) = thread::scope(|scope| {
        let progress = progress.start(scope);
        let stopped_ns = readers.read(window, &recorders, options.records, &AtomicBool::new(false));
        (stopped_ns, progress.stop())
    });
    let sum = merged(&recorders, window);
    let figures = Figures { client_cpu_s, ..Figures::new(&sum, elapsed_s(&sum, window, stopped_ns?)) };
    Ok(observer.stop().add_verdict(options, Figures { traffic: Some(readers.close()), ..figures }))
}

pub(super) struct BacklogReaders {
    consumers: Vec<Box<dyn Consumer>>,
    /// The number of records to read, computed from the start and end offsets.
    pub records_to_read: u64,
}

impl BacklogReaders {
    /// Creates `count` consumers, which together will read from `start_offsets` to the partitions' current ends.
    pub(super) fn connect(plan: &Arc<Plan>, start_offsets: &[i64], count: u32) -> Result<Self> {
        let end_offsets = topic::offsets(&plan.options, &plan.topics, OffsetKind::End)?;
        let assignments = consumer::assign_round_robin(start_offsets, &end_offsets, count);
        Ok(Self {
            consumers: assignments.into_iter().map(|it| consumer::connect(plan, it)).collect::<Result<_>>()?,
            records_to_read: start_offsets
                .iter()
                .zip(end_offsets)
                .map(|(start, end)| (end - start).max(0) as u64)
                .sum(),
        })
    }

    pub(super) fn new_recorders(&self, window: Window) -> Vec<SharedRecorder> {
        self.consumers.iter().map(|_| SharedRecorder::new(window)).collect()
    }

    /// Runs each consumer on a thread. Returns the time at which the last one stopped.
    pub(super) fn read(
        &mut self,
        window: Window,
        recorders: &[SharedRecorder],
        records_max: Option<u64>,
        must_stop: &AtomicBool,
    ) -> Result<u64> {
        thread::scope(|scope| {
            let threads = (0..).zip(&mut self.consumers).zip(recorders).map(|((index, consumer), recorder)| {
                let records_max = share_of_thread(records_max.unwrap_or(u64::MAX), index, recorders.len() as u32);
                scope.spawn(move || read_with_consumer(&mut **consumer, window, recorder, records_max, must_stop))
            });
            Vec::from_iter(threads).into_iter().try_fold(0, |last_ns, thread| Ok(joined(thread)??.max(last_ns)))
        })
    }

    pub(super) fn close(self) -> Traffic {
        // The consumers close in parallel, because each librdkafka consumer waits for its last statistics report.
        let closing = Vec::from_iter(self.consumers.into_iter().map(|it| thread::spawn(move || it.close())));
        closing.into_iter().filter_map(|thread| thread.join().ok()).sum()
    }
}

fn read_with_consumer(
    consumer: &mut dyn Consumer,
    window: Window,
    recorder: &SharedRecorder,
    mut records_left: u64,
    must_stop: &AtomicBool,
) -> Result<u64> {
    let mut last_ns = now_ns();
    while consumer.unfinished_partition_count() > 0 && records_left > 0 && now_ns() < window.until_ns {
        interrupt::check()?;
        if must_stop.load(Ordering::Relaxed) {
            break;
        }
        let polled = consumer.poll(&mut |record| {
            if records_left > 0 {
                last_ns = now_ns();
                recorder.lock().on_counted(last_ns, Counts { messages: 1, bytes: record.value.len() as u64 });
                records_left -= u64::from(window.contains(last_ns));
            }
        });
        if let Err(error) = polled {
            recorder.lock().on_failure(&error, 1);
            // A missing ACL ends the reading, because librdkafka would retry until the run ends.
            if error == "TopicAuthorizationFailed" {
                break;
            }
        }
        if now_ns() - last_ns > nanoseconds(BROKER_SILENCE_MAX) {
            recorder.lock().on_failure("NothingMoreCame", 1);
            break;
        }
    }
    Ok(now_ns())
}
