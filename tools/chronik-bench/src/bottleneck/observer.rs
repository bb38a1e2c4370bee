//! Takes readings of each broker and of this process during the measured time.
//!
//! Invariants: each broker is read by a thread of its own, so a silent broker delays neither the load nor other
//!   readings. It delays the report by at most [`LAST_READING_TIMEOUT`].
//! Why there are readings between the first and the last: a run may end at any time, and a reading after its end would
//!   include idle time. They become rarer as the run goes on.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use super::facts::{BrokerLoad, ClientMeasurements, ProcessUsage, RunMeasurements, UnmeasuredReason};
use super::{Changes, brokers, changes, generator, judge};
use crate::clock::now_ns;
use crate::figures::Figures;
use crate::load::Window;
use crate::options::Options;
use crate::topic::Topics;

/// The shortest time between two readings of the counters. The kernel counts idle time in coarse ticks, so the usage
/// over a shorter time would be imprecise.
const READING_INTERVAL_NS_MIN: u64 = 500_000_000;
const READING_INTERVAL_NS_MAX: u64 = 5_000_000_000;
/// The last reading is taken this long before the measured time ends, because the clients' threads exit at the end, and
/// their counters vanish with them.
const LAST_READING_BEFORE_END_NS: u64 = 100_000_000;
const LAST_READING_TIMEOUT: Duration = Duration::from_secs(1);

type PendingUsage<T> = Receiver<Result<T, UnmeasuredReason>>;

/// The threads that read the counters of the load generator and of each broker while a run is measured.
pub(crate) struct Observer {
    generator: ObserverThread<ProcessUsage>,
    brokers: BTreeMap<i32, ObserverThread<BrokerLoad>>,
    /// Nothing is ever sent: the thread that counts the changes stops when this sender is dropped.
    stop_changes_on_drop: Sender<Infallible>,
    changes: Receiver<Changes>,
}

impl Observer {
    /// Starts the threads that take readings during `window`, and does not wait for them.
    pub(crate) fn start(options: &Options, topics: &Topics, window: Window) -> Self {
        let generator = ObserverThread::start(window, |schedule| {
            let [first, last] = schedule
                .first_and_last_reading(|| generator::read_cpu_counters().ok_or(UnmeasuredReason::CountersMissing))?;
            Ok(generator::usage_between(&first, &last))
        });
        let brokers = topics.brokers.clone().into_iter().map(|(id, address)| {
            let login = options.login();
            let watch = ObserverThread::start(window, move |schedule| {
                let mut wire = brokers::connect(&address, &login)?;
                let [first, last] = schedule.first_and_last_reading(|| {
                    brokers::read_counters(&mut wire).or_else(|_| {
                        // The broker may have closed the connection for being idle, or have restarted.
                        wire = brokers::connect(&address, &login)?;
                        brokers::read_counters(&mut wire)
                    })
                })?;
                brokers::load_between(id, &first, &last)
            });
            (id, watch)
        });
        let (stop_changes_on_drop, stop_signal) = channel::<Infallible>();
        let changes = changes::watch(options, topics, move |time| sleep_unless_stopped(&stop_signal, time));
        Self { generator, brokers: brokers.collect(), stop_changes_on_drop, changes }
    }

    /// Stops the readings. Call this as soon as the load has ended, so that they include no idle time.
    pub(crate) fn stop(self) -> StoppedObserver {
        drop(self.stop_changes_on_drop);
        let brokers = self.brokers.into_iter().map(|(id, watch)| (id, watch.stop()));
        StoppedObserver { generator: self.generator.stop(), brokers: brokers.collect(), changes: self.changes }
    }
}

/// The results of an [`Observer`] that has stopped. A last reading may still be on its way.
pub(crate) struct StoppedObserver {
    generator: PendingUsage<ProcessUsage>,
    brokers: BTreeMap<i32, PendingUsage<BrokerLoad>>,
    changes: Receiver<Changes>,
}

impl StoppedObserver {
    /// Returns `figures` with the changes and the verdict added. All other figures must already be filled in.
    pub(crate) fn add_verdict(self, options: &Options, figures: Figures) -> Figures {
        let deadline = Instant::now() + LAST_READING_TIMEOUT;
        let next_count = || self.changes.recv_timeout(deadline.saturating_duration_since(Instant::now())).ok();
        let figures = Figures { changes: std::iter::from_fn(next_count).last(), ..figures };
        let mut facts = RunMeasurements {
            run: ClientMeasurements::new(options, &figures),
            generator: await_usage(&self.generator, deadline).ok(),
            brokers: Vec::new(),
            unmeasured_brokers: BTreeMap::new(),
        };
        for (id, usage) in self.brokers {
            match await_usage(&usage, deadline) {
                Ok(broker) => facts.brokers.push(broker),
                Err(reason) => facts.unmeasured_brokers.extend([(id, reason)]),
            }
        }
        Figures { bottleneck: Some(judge::judge(&facts)), ..figures }
    }
}

/// The handle of a thread that takes readings of one broker or of this process. Dropping the handle stops the thread.
struct ObserverThread<T> {
    /// Nothing is ever sent: the thread stops when this sender is dropped.
    stop_on_drop: Sender<Infallible>,
    usage: PendingUsage<T>,
}

impl<T: Send + 'static> ObserverThread<T> {
    fn start(
        window: Window,
        observe: impl FnOnce(ReadingSchedule) -> Result<T, UnmeasuredReason> + Send + 'static,
    ) -> Self {
        let (stop_on_drop, stop_signal) = channel();
        let (report, usage) = channel();
        std::thread::spawn(move || report.send(observe(ReadingSchedule { window, stop_signal })));
        Self { stop_on_drop, usage }
    }

    fn stop(self) -> PendingUsage<T> {
        drop(self.stop_on_drop);
        self.usage
    }
}

fn await_usage<T>(usage: &PendingUsage<T>, deadline: Instant) -> Result<T, UnmeasuredReason> {
    usage.recv_timeout(deadline.saturating_duration_since(Instant::now())).unwrap_or(Err(UnmeasuredReason::NoAnswer))
}

/// Tells an observing thread when to take its readings, and when to stop.
struct ReadingSchedule {
    window: Window,
    stop_signal: Receiver<Infallible>,
}

impl ReadingSchedule {
    /// Calls `read` repeatedly during the measured time, and returns the first and the last reading.
    fn first_and_last_reading<T>(
        &self,
        mut read: impl FnMut() -> Result<T, UnmeasuredReason>,
    ) -> Result<[T; 2], UnmeasuredReason> {
        if !self.sleep_until(self.window.from_ns) {
            return Err(UnmeasuredReason::TooShort);
        }
        let first = read()?;
        let first_reading_ns = now_ns();
        let mut last = None;
        while next_reading_ns(self.window, first_reading_ns, now_ns()).is_some_and(|due_ns| self.sleep_until(due_ns)) {
            last = Some(read()?);
        }
        Ok([first, last.ok_or(UnmeasuredReason::TooShort)?])
    }

    /// Sleeps until `due_ns`. Returns false if the run ends first.
    fn sleep_until(&self, due_ns: u64) -> bool {
        sleep_unless_stopped(&self.stop_signal, Duration::from_nanos(due_ns.saturating_sub(now_ns())))
    }
}

/// Returns false if the run ends within `time`.
fn sleep_unless_stopped(stop_signal: &Receiver<Infallible>, time: Duration) -> bool {
    stop_signal.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
}

/// Returns when the next reading is due, or `None` if no more readings fit into the window.
fn next_reading_ns(window: Window, first_reading_ns: u64, now_ns: u64) -> Option<u64> {
    let last_ns = window.until_ns.saturating_sub(LAST_READING_BEFORE_END_NS);
    let gap_ns = ((now_ns - first_reading_ns) / 2).clamp(READING_INTERVAL_NS_MIN, READING_INTERVAL_NS_MAX);
    (now_ns < last_ns && first_reading_ns + READING_INTERVAL_NS_MIN <= last_ns).then(|| last_ns.min(now_ns + gap_ns))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readings_become_rarer_and_end_within_the_window() {
        let readings_ms = |until_ms: u64| {
            let window = Window { start_ns: 0, from_ns: 0, until_ns: until_ms * 1_000_000 };
            let times_ns = std::iter::successors(Some(0), |now_ns| next_reading_ns(window, 0, *now_ns));
            Vec::from_iter(times_ns.map(|ns| ns / 1_000_000))
        };
        assert_eq!(readings_ms(5_000), [0, 500, 1_000, 1_500, 2_250, 3_375, 4_900]);
        assert_eq!(readings_ms(400), [0]);
    }

    #[test]
    fn a_broker_that_never_answers_is_reported() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let topics = Topics { brokers: [(7, listener.local_addr().unwrap().to_string())].into(), ..Topics::default() };
        let options = Options::from_arguments(&["chronik-bench".to_owned()]).unwrap();
        let observer = Observer::start(&options, &topics, Window::new(&options, now_ns()));
        let verdict = observer.stop().add_verdict(&options, Figures::default()).bottleneck.unwrap();
        assert_eq!(verdict.cause, None);
        assert!(verdict.unknown[0].contains("broker 7: there was no answer"), "{verdict:?}");
    }
}
