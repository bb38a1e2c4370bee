//! Measures an executor's turns, and finds the work that has made one long.
//!
//! A *turn* is one iteration of the executor's event loop, from one check for I/O events to the next. It consists of
//! *steps*, each of which is one poll of a named future.
//!
//! *Invariants*: time in which the thread was descheduled counts for no step, so an overloaded machine does not make
//! any work look slow.
//! *Why* two clocks: reading the thread's processor time takes a system call. So the monotonic clock times each step,
//! and the processor time only corrects that now and then, which includes the end of every long step.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::{Activity, Reactor};

/// After a step that took at least this long, the thread's processor time is read, to subtract any time in which the
/// thread was descheduled.
const LONG_STEP: Duration = Duration::from_millis(1);
/// The thread's processor time is read at least once in this many turns. It includes the kernel's work between turns,
/// which would otherwise add up and hide time in which the thread was descheduled.
const TURNS_PER_READING_MAX: u32 = 64;
/// The longest turn is remembered for one to two of these periods.
const PERIOD: Duration = Duration::from_secs(60);
/// A turn of the event loop that takes at least this long is reported as a stall.
const STALL: Duration = Duration::from_millis(50);

/// What was measured in one iteration of an executor's event loop. A step is one poll of a named future.
#[derive(Clone, Copy, Debug, Default)]
pub struct Turn {
    pub time: Duration,
    pub steps: u32,
    pub longest_step: Duration,
    /// The name of the work that has taken the longest step.
    pub longest_work: &'static str,
}

/// Times the iterations of one executor's event loop.
pub(crate) struct TurnTimer {
    current: Turn,
    step_begun: Instant,
    /// The thread's processor time when it was last read.
    cpu_time: Duration,
    /// The total duration of the steps since `cpu_time` was read.
    time_since_reading: Duration,
    /// The number of turns since `cpu_time` was read.
    turns_since_reading: u32,
    period_ends: Instant,
    longest_of_period: Duration,
    longest_of_previous_period: Duration,
    on_stall: Box<dyn Fn(Turn)>,
}

impl TurnTimer {
    pub(crate) fn new(now: Instant) -> TurnTimer {
        TurnTimer {
            current: Turn::default(),
            step_begun: now,
            cpu_time: thread_cpu_time(),
            time_since_reading: Duration::ZERO,
            turns_since_reading: 0,
            period_ends: now + PERIOD,
            longest_of_period: Duration::ZERO,
            longest_of_previous_period: Duration::ZERO,
            on_stall: Box::new(drop),
        }
    }

    pub(crate) fn begin(&mut self, now: Instant) {
        self.step_begun = now;
        self.turns_since_reading += 1;
        if self.turns_since_reading >= TURNS_PER_READING_MAX {
            self.take_descheduled_time();
        }
        if now >= self.period_ends {
            self.period_ends = now + PERIOD;
            self.longest_of_previous_period = std::mem::take(&mut self.longest_of_period);
        }
    }

    fn end_step(&mut self, work: &'static str) {
        let now = Instant::now();
        let mut time = now - std::mem::replace(&mut self.step_begun, now);
        self.time_since_reading += time;
        if time >= LONG_STEP {
            time = time.saturating_sub(self.take_descheduled_time());
        }
        let turn = &mut self.current;
        turn.time += time;
        turn.steps += 1;
        if time > turn.longest_step {
            turn.longest_step = time;
            turn.longest_work = work;
        }
    }

    /// Returns for how long the thread was descheduled during the steps since the last call.
    fn take_descheduled_time(&mut self) -> Duration {
        let before = std::mem::replace(&mut self.cpu_time, thread_cpu_time());
        self.turns_since_reading = 0;
        std::mem::take(&mut self.time_since_reading).saturating_sub(self.cpu_time.saturating_sub(before))
    }

    pub(crate) fn end(&mut self, activity: &Activity) {
        let turn = std::mem::take(&mut self.current);
        if turn.time > self.longest_of_period {
            self.longest_of_period = turn.time;
            activity.set_longest_turn(turn.time.max(self.longest_of_previous_period));
        }
        if turn.time >= STALL {
            (self.on_stall)(turn);
        }
    }
}

/// Wraps `work` so that the time of each poll is attributed to `name`, which reports of stalls show. If such wrappers
/// are nested, the inner name gets the time. Outside a real executor, this reads no clock.
pub fn named<F: Future + Unpin>(name: &'static str, mut work: F) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let polled = Pin::new(&mut work).poll(context);
        end_step(name);
        polled
    })
}

/// Attributes the time since the previous step ended to the name `work`, which reports of stalls show.
pub fn end_step(work: &'static str) {
    Reactor::if_running(|reactor| reactor.turns.end_step(work));
}

/// Makes this executor call `report` after each turn of its event loop that was long enough to be a stall. `report`
/// must neither use the executor nor wake its tasks.
pub fn on_stall(report: impl Fn(Turn) + 'static) {
    Reactor::with(|reactor| reactor.turns.on_stall = Box::new(report));
}

pub fn thread_cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[test]
    fn a_stall_names_the_step_that_has_worked_and_not_one_that_had_no_processor() {
        let (report, stalls) = std::sync::mpsc::channel();
        let absent = async || std::thread::sleep(3 * STALL);
        let busy = async {
            let begun = thread_cpu_time();
            while thread_cpu_time() - begun < STALL + 2 * LONG_STEP {}
        };
        crate::block_on(async {
            on_stall(move |turn| report.send(turn).unwrap());
            named("absent", pin!(absent())).await;
            crate::poll_io().await;
            assert!(Activity::of_this_thread().longest_turn() < STALL);
            named("absent", pin!(absent())).await;
            named("busy", pin!(busy)).await;
            crate::poll_io().await;
        });
        assert_eq!(Vec::from_iter(stalls.try_iter().map(|turn| turn.longest_work)), ["busy"]);
        assert!((STALL..3 * STALL).contains(&Activity::of_this_thread().longest_turn()));
    }

    #[test]
    fn the_longest_turn_is_forgotten_after_two_periods() {
        let start = Instant::now();
        let activity = Activity::default();
        let mut turns = TurnTimer::new(start);
        for (period, turn_ms, longest_ms) in [(0, 9, 9), (0, 1, 9), (1, 2, 9), (2, 1, 2), (2, 3, 3)] {
            turns.begin(start + period * PERIOD);
            turns.current.time = Duration::from_millis(turn_ms);
            turns.end(&activity);
            assert_eq!(activity.longest_turn().as_millis(), longest_ms);
        }
    }
}
