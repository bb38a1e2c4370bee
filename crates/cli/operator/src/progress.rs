//! Waits for long work, and shows its rate, the time left, and what holds it up.
//!
//! *Invariants*: only an answer ends a wait with success. A wait is limited by the time without progress, and only a
//! state that is better than before counts as progress, so work that goes back and forth does not prolong it for ever.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::{Duration, Instant};

use kafka_client::Client;
use serde::Serialize;
use units::{parse_time_limit, size, time};

use crate::{Failure, note};

/// The pause between two looks grows with the time that a look takes, because each reads all partitions.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);
const REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// Rates are measured over this much time.
pub(crate) const WINDOW_MIN: Duration = Duration::from_secs(1);
const WINDOW_MAX: Duration = Duration::from_secs(30);
const REASONS_NAMED_MAX: usize = 10;

#[derive(Debug, clap::Args)]
pub(crate) struct Patience {
    /// Stops waiting, and fails, after this time without progress, unless it is `unlimited`
    #[arg(long, value_name = "DURATION", default_value = "10min", value_parser = parse_time_limit)]
    max_wait: Duration,
}

/// The work that one look has found undone.
#[derive(Default)]
pub(crate) struct Left {
    pub(crate) summary: String,
    /// How many things are undone.
    pub(crate) steps: usize,
    pub(crate) reasons: Vec<String>,
    pub(crate) copies: Copies,
}

/// By the name of the partition.
pub(crate) type Copies = BTreeMap<String, Copying>;

#[derive(Clone, Copy, Default)]
pub(crate) struct Copying {
    pub(crate) done_bytes: u64,
    pub(crate) left_bytes: u64,
}

impl Patience {
    /// Calls `look` until nothing is left. `afterwards` tells the user what holds if the wait fails.
    pub(crate) fn watch(
        &self,
        client: &mut Client,
        afterwards: &str,
        mut look: impl FnMut(&mut Client) -> Result<Option<Left>, Failure>,
    ) -> Result<(), Failure> {
        let (begun, mut meter) = (Instant::now(), Meter::default());
        let (mut shown_line, mut shown_reasons, mut report_at) = (String::new(), Vec::new(), Duration::ZERO);
        loop {
            let asked_at = begun.elapsed();
            let (line, mut reasons) = match look(client) {
                Ok(None) => return Ok(()),
                Ok(Some(Left { summary, steps, reasons, copies })) => match meter.add(begun.elapsed(), steps, copies) {
                    Pace { left_bytes: 0, .. } => (summary, reasons),
                    pace => (format!("{summary}; {pace}"), reasons),
                },
                Err(Failure::Transient(why)) => {
                    client.move_on();
                    (format!("waiting: {why}"), Vec::new())
                }
                Err(failure) => return Err(failure),
            };
            if let more @ 1.. = reasons.len().saturating_sub(REASONS_NAMED_MAX) {
                reasons.truncate(REASONS_NAMED_MAX);
                reasons.push(format!("and {more} more"));
            }
            let now = begun.elapsed();
            let is_over = now - meter.advanced_at >= self.max_wait;
            if (is_over || now >= report_at) && (line != shown_line || reasons != shown_reasons) {
                note(&line);
                if reasons != shown_reasons {
                    reasons.iter().for_each(|reason| note(format_args!("  {reason}")));
                }
                (shown_line, shown_reasons, report_at) = (line, reasons, now + REPORT_INTERVAL);
            }
            if is_over {
                let limit = time(self.max_wait.as_millis() as u64);
                let why = (!self.max_wait.is_zero()).then(|| format!("no progress for {limit} (--max-wait): "));
                return Err((why.unwrap_or_default() + afterwards).into());
            }
            std::thread::sleep(((now - asked_at) * 4).clamp(PAUSE_MIN, PAUSE_MAX));
        }
    }
}

#[derive(Default)]
pub(crate) struct Meter {
    advanced_at: Duration,
    steps: usize,
    seen_steps: BTreeSet<usize>,
    copies: Copies,
    least_left_bytes: BTreeMap<String, u64>,
    /// The sums of the recent looks, the oldest first.
    window: VecDeque<(Duration, Copying)>,
}

#[derive(Default, Serialize)]
pub(crate) struct Pace {
    pub(crate) left_bytes: u64,
    bytes_per_second: Option<u64>,
    /// Allows for what producers write meanwhile. `None` if the copies do not gain on them.
    left_ms: Option<u64>,
}

impl Meter {
    pub(crate) fn add(&mut self, now: Duration, steps: usize, copies: Copies) -> Pace {
        let mut has_advanced = self.seen_steps.insert(steps) && steps < self.steps;
        // A log grows while its copy waits for its turn.
        for (name, copy) in copies.iter().filter(|(_, it)| it.done_bytes > 0) {
            let least = self.least_left_bytes.entry(name.clone()).or_insert(u64::MAX);
            has_advanced |= copy.left_bytes < *least;
            *least = copy.left_bytes.min(*least);
        }
        if has_advanced {
            self.advanced_at = now;
        }
        let gains = self.copies.iter().map(|(name, before)| {
            copies.get(name).map_or(before.left_bytes, |it| it.done_bytes.saturating_sub(before.done_bytes))
        });
        let done_bytes = self.window.back().map_or(0, |(_, sum)| sum.done_bytes) + gains.sum::<u64>();
        let left_bytes = copies.values().map(|it| it.left_bytes).sum();
        (self.steps, self.copies) = (steps, copies);
        self.window.retain(|(at, _)| now - *at <= WINDOW_MAX);
        self.window.push_back((now, Copying { done_bytes, left_bytes }));
        let (since, first) = self.window[0];
        let seconds = (now - since >= WINDOW_MIN).then(|| (now - since).as_secs_f64());
        let gained = first.left_bytes.saturating_sub(left_bytes) as f64;
        Pace {
            left_bytes,
            bytes_per_second: seconds.map(|it| ((done_bytes - first.done_bytes) as f64 / it) as u64),
            left_ms: seconds.filter(|_| gained > 0.0).map(|it| (1000.0 * it * left_bytes as f64 / gained) as u64),
        }
    }
}

impl fmt::Display for Pace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to copy", size(self.left_bytes))?;
        match (self.bytes_per_second, self.left_ms) {
            (None | Some(0), _) => Ok(()),
            (Some(rate), None) => write!(f, " at {}/s, not yet gaining on the producers", size(rate)),
            (Some(rate), Some(ms)) => write!(f, " at {}/s, about {} left", size(rate), time(ms.max(1000))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(meter: &mut Meter, seconds: u64, steps: usize, done_bytes: u64, left_bytes: u64) -> String {
        let copies = [("t-0".to_owned(), Copying { done_bytes, left_bytes })].into();
        meter.add(Duration::from_secs(seconds), steps, copies).to_string()
    }

    #[test]
    fn the_time_left_allows_for_the_producers() {
        let meter = &mut Meter::default();
        assert_eq!(add(meter, 0, 1, 0, 900), "900 B to copy");
        assert_eq!(add(meter, 10, 1, 200, 800), "800 B to copy at 20 B/s, about 80 s left");
        assert!(add(meter, 20, 1, 400, 950).ends_with("not yet gaining on the producers"));
    }

    #[test]
    fn going_back_and_forth_is_no_progress() {
        let meter = &mut Meter::default();
        for second in 0..10 {
            add(meter, second, 2 - second as usize % 2, second, 100 - second % 2);
        }
        assert_eq!(meter.advanced_at, Duration::from_secs(1));
    }
}
