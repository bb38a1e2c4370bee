//! Per-thread counters. The progress line reads them during a run, and they are merged when the run ends.
//!
//! Invariants: a record counts toward throughput if its response arrived within the measurement window. It counts
//!   toward latency if it was due within the window.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use super::{Latency, Pause, Timeline};
use crate::clock::{now_ns, unix_ms};
use crate::load::Window;

/// Shortest time between two answers that counts as a pause.
const PAUSE_NS_MIN: u64 = 10_000_000;
const PAUSES_MAX: usize = 4096;
/// The failures that a client reports when it gets no response. All other failures are refusals.
const FAILURES_WITHOUT_RESPONSE: [&str; 5] =
    ["ConnectionLost", "MessageTimedOut", "NetworkException", "NotAnswered", "QueueFull"];

/// A number of records and the total size of their values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub messages: u64,
    pub bytes: u64,
}

impl Counts {
    fn add(&mut self, other: Self) {
        self.messages += other.messages;
        self.bytes += other.bytes;
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Recorder {
    pub(super) window: Window,
    /// Totals for the records answered within the measurement window.
    pub window_counts: Counts,
    /// Totals for the records answered during the whole run.
    pub all_counts: Counts,
    /// Latencies of records that were due in the window.
    pub latency: Latency,
    /// How late records were sent, compared with their schedule.
    pub send_late: Latency,
    pub probe: Latency,
    /// Number of failures for each error code, over the whole run.
    pub errors: BTreeMap<String, u64>,
    /// Number of records that were due during the window but were never sent.
    pub unsent: u64,
    pub last_answer_ns: u64,
    last_refusal_ns: u64,
    /// The periods in which no successful response arrived.
    pub pauses: Vec<Pause>,
    /// Totals for the records answered since the last progress line.
    pub recent: Counts,
    /// Latencies since the last progress line.
    pub recent_latency: Latency,
    /// The run over time. Each thread adds only its failures here. The progress thread adds the responses of all
    /// threads to the first recorder's timeline, so that a run has one histogram for each interval, however many
    /// threads it has.
    pub timeline: Timeline,
}

impl Recorder {
    pub(crate) fn new(window: Window) -> Self {
        Self {
            window,
            window_counts: Counts::default(),
            all_counts: Counts::default(),
            latency: Latency::default(),
            send_late: Latency::default(),
            probe: Latency::default(),
            errors: BTreeMap::new(),
            unsent: 0,
            last_answer_ns: 0,
            last_refusal_ns: 0,
            pauses: Vec::new(),
            recent: Counts::default(),
            recent_latency: Latency::coarse(),
            timeline: Timeline::default(),
        }
    }

    /// Counts successful records that share a due time and a response, and records their latency.
    pub(crate) fn on_answer(&mut self, due_ns: u64, now_ns: u64, counts: Counts) {
        let latency_ns = now_ns.saturating_sub(due_ns);
        self.on_counted(now_ns, counts);
        self.recent_latency.record(latency_ns, counts.messages);
        if self.window.contains(due_ns) {
            self.latency.record(latency_ns, counts.messages);
        }
    }

    /// Adds records to the throughput counters without recording a latency.
    pub(crate) fn on_counted(&mut self, now_ns: u64, counts: Counts) {
        self.all_counts.add(counts);
        self.recent.add(counts);
        self.note_pause(now_ns);
        self.last_answer_ns = self.last_answer_ns.max(now_ns);
        if self.window.contains(now_ns) {
            self.window_counts.add(counts);
        }
    }

    fn note_pause(&mut self, now_ns: u64) {
        let pause_ns = now_ns.saturating_sub(self.last_answer_ns);
        if self.last_answer_ns > 0 && pause_ns >= PAUSE_NS_MIN && self.pauses.len() < PAUSES_MAX {
            let ms = pause_ns as f64 / 1e6;
            self.pauses.push(Pause { from_unix_ms: unix_ms() - ms as i64, ms });
        }
    }

    pub(crate) fn on_failure(&mut self, code: &str, records: u64) {
        let now_ns = now_ns();
        if !FAILURES_WITHOUT_RESPONSE.contains(&code) {
            self.last_refusal_ns = now_ns;
        }
        self.timeline.record_failures(now_ns.saturating_sub(self.window.start_ns) as f64 / 1e9, records);
        match self.errors.get_mut(code) {
            Some(count) => *count += records,
            None => {
                self.errors.insert(code.to_owned(), records);
            }
        }
    }

    /// Open loop: notes how late records were sent.
    pub(crate) fn on_sent(&mut self, due_ns: u64, now_ns: u64, records: u64) {
        if self.window.contains(due_ns) {
            self.send_late.record(now_ns.saturating_sub(due_ns), records);
        }
    }

    /// Counts records that were due in the window and never sent. Their latency is recorded as the time from `due_ns`
    /// to `now_ns`.
    pub(crate) fn on_unsent(&mut self, due_ns: u64, now_ns: u64, count: u64) {
        self.unsent += count;
        self.latency.record(now_ns.saturating_sub(due_ns), count);
        self.send_late.record(now_ns.saturating_sub(due_ns), count);
    }

    pub(crate) fn on_probe(&mut self, sent_ns: u64, now_ns: u64) {
        if self.window.contains(sent_ns) {
            self.probe.record(now_ns.saturating_sub(sent_ns), 1);
        }
    }

    /// The time since a broker last accepted or refused a record, or since the run's start if none has.
    pub(crate) fn silence_ns(&self, now_ns: u64) -> u64 {
        now_ns.saturating_sub(self.last_answer_ns.max(self.last_refusal_ns).max(self.window.start_ns))
    }

    pub(crate) fn failed(&self) -> u64 {
        self.errors.values().sum()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.window_counts.add(other.window_counts);
        self.all_counts.add(other.all_counts);
        self.recent.add(other.recent);
        self.latency.add(&other.latency);
        self.send_late.add(&other.send_late);
        self.probe.add(&other.probe);
        self.recent_latency.add(&other.recent_latency);
        self.unsent += other.unsent;
        self.pauses.extend_from_slice(&other.pauses);
        self.last_answer_ns = self.last_answer_ns.max(other.last_answer_ns);
        for (code, count) in &other.errors {
            *self.errors.entry(code.clone()).or_default() += count;
        }
        self.timeline.add(&other.timeline, 0.0);
    }

    /// Returns the counts since the last call, and adds their latencies to `into`.
    pub(crate) fn take_recent(&mut self, into: &mut Latency) -> Counts {
        into.add(&self.recent_latency);
        self.recent_latency.clear();
        std::mem::take(&mut self.recent)
    }
}

/// A recorder that one thread writes and the progress line reads.
#[derive(Clone)]
pub(crate) struct SharedRecorder(Arc<Mutex<Recorder>>);

impl SharedRecorder {
    pub(crate) fn new(window: Window) -> Self {
        Self(Arc::new(Mutex::new(Recorder::new(window))))
    }

    /// Locks the recorder. The caller must not block while it holds the lock.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Recorder> {
        self.0.lock().expect("no thread panics while it holds a recorder")
    }
}

pub(crate) fn merged(recorders: &[SharedRecorder], window: Window) -> Recorder {
    let mut sum = Recorder::new(window);
    for recorder in recorders {
        sum.add(&recorder.lock());
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Figures;

    const SECOND: u64 = 1_000_000_000;
    const WINDOW: Window = Window { start_ns: 0, from_ns: SECOND, until_ns: 3 * SECOND };
    const ONE: Counts = Counts { messages: 1, bytes: 100 };

    #[test]
    fn the_rate_counts_by_answer_time_and_the_latency_by_due_time() {
        let mut recorder = Recorder::new(WINDOW);
        recorder.on_answer(0, SECOND / 2, ONE);
        recorder.on_answer(SECOND / 2, 2 * SECOND, ONE);
        recorder.on_answer(2 * SECOND, 2 * SECOND + 5_000_000, ONE);
        recorder.on_answer(2 * SECOND, 9 * SECOND, ONE);
        assert_eq!((recorder.window_counts.messages, recorder.all_counts.messages), (2, 4));
        assert_eq!(recorder.latency.count(), 2);
        let figures = Figures::new(&recorder, 2.0);
        assert_eq!((figures.msgs_per_s, figures.mb_per_s), (1.0, 0.0001));
        assert!((figures.max_ms.unwrap() - 7000.0).abs() < 7.0);
    }

    #[test]
    fn failures_are_counted_by_code_and_make_a_run_unclean() {
        let mut one = Recorder::new(WINDOW);
        let mut other = Recorder::new(WINDOW);
        one.on_failure("NotLeaderOrFollower", 2);
        other.on_failure("NotLeaderOrFollower", 1);
        other.on_failure("RequestTimedOut", 1);
        other.on_answer(SECOND, SECOND + 1, ONE);
        one.add(&other);
        let figures = Figures::new(&one, 2.0);
        assert_eq!((figures.failed, figures.errors["NotLeaderOrFollower"]), (4, 3));
        assert!(!figures.is_clean());
        let received = Figures::default().with_producer_figures(figures);
        assert_eq!(received.timeline.intervals.iter().map(|interval| interval.failed).sum::<u64>(), 4);
        assert!(!Figures::new(&Recorder::new(WINDOW), 2.0).is_clean(), "nothing measured is not clean");
    }

    #[test]
    fn unsent_records_count_in_the_latency_but_not_in_the_rate() {
        let mut recorder = Recorder::new(WINDOW);
        recorder.on_unsent(SECOND, 3 * SECOND, 1);
        assert_eq!((recorder.unsent, recorder.latency.count(), recorder.all_counts.messages), (1, 1, 0));
    }

    #[test]
    fn a_pause_is_the_time_between_two_answers() {
        let mut recorder = Recorder::new(WINDOW);
        for at_ms in [500, 501, 2501, 2505] {
            recorder.on_answer(0, at_ms * 1_000_000, ONE);
        }
        let pauses: Vec<f64> = Figures::new(&recorder, 2.0).pauses.iter().map(|pause| pause.ms).collect();
        assert_eq!(pauses, [2000.0], "the first answer has none before it");
    }

    #[test]
    fn the_progress_line_counts_only_new_answers() {
        let mut recorder = Recorder::new(WINDOW);
        recorder.on_answer(0, 10, ONE);
        let mut latency = Latency::default();
        assert_eq!(recorder.take_recent(&mut latency), ONE);
        assert_eq!(recorder.take_recent(&mut latency), Counts::default());
        assert_eq!(latency.count(), 1);
    }

    #[test]
    fn a_refusal_ends_a_silence_and_a_timeout_does_not() {
        let mut recorder = Recorder::new(Window { start_ns: 0, from_ns: 0, until_ns: u64::MAX });
        let before_ns = now_ns();
        recorder.on_failure("MessageTimedOut", 1);
        assert_eq!(recorder.silence_ns(before_ns), before_ns);
        recorder.on_failure("MessageSizeTooLarge", 1);
        assert_eq!(recorder.silence_ns(before_ns), 0);
    }
}
