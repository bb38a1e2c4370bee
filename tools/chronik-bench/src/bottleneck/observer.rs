//! Takes readings of each broker and of this process during the measured time.
//!
//! Invariants: each source has a thread of its own, so a silent broker delays neither the load nor other readings. It
//!   delays the report by at most [`LAST_ANSWER`].
//! Why there are readings between the first and the last: a run may end at any time, and a reading after its end would
//!   include idle time. They become rarer as the run goes on.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use super::facts::{Broker, Facts, Process, Run, Unseen};
use super::{brokers, generator, judge};
use crate::clock::now_ns;
use crate::figures::Figures;
use crate::load::Window;
use crate::options::Options;

/// The kernel counts idle time in ticks, so a shorter time says little.
const GAP_NS_MIN: u64 = 500_000_000;
const GAP_NS_MAX: u64 = 5_000_000_000;
/// The last reading comes this long before the window ends, while the clients' threads still exist.
const MARGIN_NS: u64 = 100_000_000;
const LAST_ANSWER: Duration = Duration::from_secs(1);

type Pending<T> = Receiver<Result<T, Unseen>>;

pub(crate) struct Observer {
    generator: Watch<Process>,
    brokers: BTreeMap<i32, Watch<Broker>>,
}

impl Observer {
    /// Returns at once. `addresses` has the `host:port` of each broker, by id.
    pub(crate) fn start(options: &Options, addresses: &BTreeMap<i32, String>, window: Window) -> Self {
        let generator = Watch::start(window, |schedule| {
            let [first, last] = schedule.first_and_last(|| generator::read().ok_or(Unseen::Incomplete))?;
            Ok(generator::between(&first, &last))
        });
        let brokers = addresses.clone().into_iter().map(|(id, address)| {
            let login = options.login();
            let watch = Watch::start(window, move |schedule| {
                let mut wire = brokers::connect(&address, &login)?;
                let [first, last] = schedule.first_and_last(|| {
                    brokers::read(&mut wire).or_else(|_| {
                        // The broker may have closed the connection for being idle, or have restarted.
                        wire = brokers::connect(&address, &login)?;
                        brokers::read(&mut wire)
                    })
                })?;
                brokers::between(id, &first, &last)
            });
            (id, watch)
        });
        Self { generator, brokers: brokers.collect() }
    }

    /// To be called as soon as the load has ended.
    pub(crate) fn stop(self) -> Observed {
        let brokers = self.brokers.into_iter().map(|(id, watch)| (id, watch.stop()));
        Observed { generator: self.generator.stop(), brokers: brokers.collect() }
    }
}

/// The results of an [`Observer`] that has stopped. A last reading may still be on its way.
pub(crate) struct Observed {
    generator: Pending<Process>,
    brokers: BTreeMap<i32, Pending<Broker>>,
}

impl Observed {
    /// Adds the verdict to the figures, which must be complete otherwise.
    pub(crate) fn explain(self, options: &Options, figures: Figures) -> Figures {
        let deadline = Instant::now() + LAST_ANSWER;
        let mut facts = Facts {
            run: Run::new(options, &figures),
            generator: receive(&self.generator, deadline).ok(),
            brokers: Vec::new(),
            unseen: BTreeMap::new(),
        };
        for (id, result) in self.brokers {
            match receive(&result, deadline) {
                Ok(broker) => facts.brokers.push(broker),
                Err(reason) => facts.unseen.extend([(id, reason)]),
            }
        }
        Figures { bottleneck: Some(judge::judge(&facts)), ..figures }
    }
}

/// A thread that observes one source. Dropping this stops the thread.
struct Watch<T> {
    running: Sender<Infallible>,
    result: Pending<T>,
}

impl<T: Send + 'static> Watch<T> {
    fn start(window: Window, observe: impl FnOnce(Schedule) -> Result<T, Unseen> + Send + 'static) -> Self {
        let (running, stopped) = channel();
        let (report, result) = channel();
        std::thread::spawn(move || report.send(observe(Schedule { window, stopped })));
        Self { running, result }
    }

    fn stop(self) -> Pending<T> {
        drop(self.running);
        self.result
    }
}

fn receive<T>(result: &Pending<T>, deadline: Instant) -> Result<T, Unseen> {
    result.recv_timeout(deadline.saturating_duration_since(Instant::now())).unwrap_or(Err(Unseen::Silent))
}

struct Schedule {
    window: Window,
    stopped: Receiver<Infallible>,
}

impl Schedule {
    fn first_and_last<T>(&self, mut read: impl FnMut() -> Result<T, Unseen>) -> Result<[T; 2], Unseen> {
        if !self.sleep_until(self.window.from_ns) {
            return Err(Unseen::TooShort);
        }
        let first = read()?;
        let first_ns = now_ns();
        let mut last = None;
        while next_ns(self.window, first_ns, now_ns()).is_some_and(|due_ns| self.sleep_until(due_ns)) {
            last = Some(read()?);
        }
        Ok([first, last.ok_or(Unseen::TooShort)?])
    }

    /// Returns false if the run ends first.
    fn sleep_until(&self, due_ns: u64) -> bool {
        let time = Duration::from_nanos(due_ns.saturating_sub(now_ns()));
        self.stopped.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
    }
}

/// When the next reading is due, if there is another.
fn next_ns(window: Window, first_ns: u64, now_ns: u64) -> Option<u64> {
    let last_ns = window.until_ns.saturating_sub(MARGIN_NS);
    let gap_ns = ((now_ns - first_ns) / 2).clamp(GAP_NS_MIN, GAP_NS_MAX);
    (now_ns < last_ns && first_ns + GAP_NS_MIN <= last_ns).then(|| last_ns.min(now_ns + gap_ns))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readings_become_rarer_and_end_within_the_window() {
        let readings_ms = |until_ms: u64| {
            let window = Window { start_ns: 0, from_ns: 0, until_ns: until_ms * 1_000_000 };
            let times_ns = std::iter::successors(Some(0), |now_ns| next_ns(window, 0, *now_ns));
            Vec::from_iter(times_ns.map(|ns| ns / 1_000_000))
        };
        assert_eq!(readings_ms(5_000), [0, 500, 1_000, 1_500, 2_250, 3_375, 4_900]);
        assert_eq!(readings_ms(400), [0]);
    }

    #[test]
    fn a_broker_that_never_answers_is_reported() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [(7, listener.local_addr().unwrap().to_string())].into();
        let options = Options::from_arguments(&["chronik-bench".to_owned()]).unwrap();
        let observer = Observer::start(&options, &addresses, Window::new(&options, now_ns()));
        let verdict = observer.stop().explain(&options, Figures::default()).bottleneck.unwrap();
        assert_eq!(verdict.cause, None);
        assert!(verdict.unknown[0].contains("broker 7: there was no answer"), "{verdict:?}");
    }
}
