//! Logs the work that has kept an executor from its other tasks.
//!
//! *Why* these lines are no warnings: they explain a peak of latency, but nothing has failed.

use std::time::Duration;

use crate::{LogLimit, clock, process};

/// An executor logs the stalls that one kind of task causes at most once in this interval.
const REPEAT_LOG_INTERVAL: Duration = Duration::from_secs(600);

/// Makes the calling executor log whenever its tasks run for long without a check for I/O. It must not be a simulated
/// executor.
pub fn log_stalls() {
    let lines = LogLimit::new(1, REPEAT_LOG_INTERVAL);
    reactor::on_stall(move |turn| {
        let Some(left_out) = lines.admit_about(turn.longest_poll_name, clock::now()) else { return };
        tracing::info!(
            "{} has worked for {} ms without a pause, which delays its requests. The longest of {} steps took {} ms, in {}{left_out}",
            process::executor_name().unwrap_or("an executor"),
            turn.duration.as_millis(),
            turn.poll_count,
            turn.longest_poll.as_millis(),
            // Most names are type names of futures, which end in `::{{closure}}`. That suffix tells the reader nothing.
            turn.longest_poll_name.replace("::{{closure}}", ""),
        );
    });
}
