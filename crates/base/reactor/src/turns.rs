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

/// After a step (one poll of a future) that took at least this long, the thread's processor time is read. This serves
/// to subtract from the step any time in which the thread was descheduled.
const LONG_STEP_THRESHOLD: Duration = Duration::from_millis(1);
/// The thread's processor time is read at least once in this many turns of the event loop. Descheduled time is computed
/// as the steps' elapsed time minus the processor time. The processor time also counts the kernel's work between turns,
/// so over too many turns it would cancel out the descheduled time.
const TURNS_PER_CPU_READING_MAX: u32 = 64;
/// The metric of the longest turn of the event loop covers the current period of this length, and the previous one.
const LONGEST_TURN_PERIOD: Duration = Duration::from_secs(60);
/// A turn of the event loop that takes at least this long is reported as a stall.
const STALL_THRESHOLD: Duration = Duration::from_millis(50);

/// The timing of one turn, which is one iteration of an executor's event loop. A turn consists of steps, and each step
/// is one poll of a future that [`named`] has wrapped.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoopTurn {
    pub duration: Duration,
    pub poll_count: u32,
    pub longest_poll: Duration,
    /// The name of the future whose poll was the longest step.
    pub longest_poll_name: &'static str,
}

/// Times the iterations of one executor's event loop.
pub(crate) struct TurnTimer {
    current_turn: LoopTurn,
    step_begun_at: Instant,
    /// The thread's processor time when it was last read.
    last_cpu_time: Duration,
    /// The total duration of the polls of futures since `last_cpu_time` was read.
    step_time_since_cpu_reading: Duration,
    /// The number of iterations of the event loop since `last_cpu_time` was read.
    turns_since_cpu_reading: u32,
    period_ends_at: Instant,
    longest_turn_of_period: Duration,
    longest_turn_of_previous_period: Duration,
    on_stall: Box<dyn Fn(LoopTurn)>,
}

impl TurnTimer {
    pub(crate) fn new(now: Instant) -> TurnTimer {
        TurnTimer {
            current_turn: LoopTurn::default(),
            step_begun_at: now,
            last_cpu_time: thread_cpu_time(),
            step_time_since_cpu_reading: Duration::ZERO,
            turns_since_cpu_reading: 0,
            period_ends_at: now + LONGEST_TURN_PERIOD,
            longest_turn_of_period: Duration::ZERO,
            longest_turn_of_previous_period: Duration::ZERO,
            on_stall: Box::new(drop),
        }
    }

    pub(crate) fn begin_turn(&mut self, now: Instant) {
        self.step_begun_at = now;
        self.turns_since_cpu_reading += 1;
        if self.turns_since_cpu_reading >= TURNS_PER_CPU_READING_MAX {
            self.take_descheduled_time();
        }
        if now >= self.period_ends_at {
            self.period_ends_at = now + LONGEST_TURN_PERIOD;
            self.longest_turn_of_previous_period = std::mem::take(&mut self.longest_turn_of_period);
        }
    }

    fn end_step(&mut self, work_name: &'static str) {
        let now = Instant::now();
        let mut time = now - std::mem::replace(&mut self.step_begun_at, now);
        self.step_time_since_cpu_reading += time;
        if time >= LONG_STEP_THRESHOLD {
            time = time.saturating_sub(self.take_descheduled_time());
        }
        let turn = &mut self.current_turn;
        turn.duration += time;
        turn.poll_count += 1;
        if time > turn.longest_poll {
            turn.longest_poll = time;
            turn.longest_poll_name = work_name;
        }
    }

    /// Returns for how long the thread was descheduled during the steps since the last call.
    fn take_descheduled_time(&mut self) -> Duration {
        let before = std::mem::replace(&mut self.last_cpu_time, thread_cpu_time());
        self.turns_since_cpu_reading = 0;
        std::mem::take(&mut self.step_time_since_cpu_reading).saturating_sub(self.last_cpu_time.saturating_sub(before))
    }

    pub(crate) fn end_turn(&mut self, activity: &Activity) {
        let turn = std::mem::take(&mut self.current_turn);
        if turn.duration > self.longest_turn_of_period {
            self.longest_turn_of_period = turn.duration;
            activity.set_longest_loop_turn(turn.duration.max(self.longest_turn_of_previous_period));
        }
        if turn.duration >= STALL_THRESHOLD {
            (self.on_stall)(turn);
        }
    }
}

/// Wraps `work` so that the executor times each of its polls under `name`. If the executor stalls, its log shows the
/// name of the longest poll. If such wrappers are nested, the inner name gets the time. Outside a real executor, this
/// reads no clock.
pub fn named<F: Future + Unpin>(name: &'static str, mut work: F) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let polled = Pin::new(&mut work).poll(context);
        end_step(name);
        polled
    })
}

/// Ends a timed step of the executor's work: the time since the previous step ended is attributed to `work_name`. If
/// the executor stalls, its log names the longest step.
pub fn end_step(work_name: &'static str) {
    Reactor::if_running(|reactor| reactor.turn_timer.end_step(work_name));
}

/// Makes this executor call `report` after each turn of its event loop that was long enough to be a stall. `report`
/// must neither use the executor nor wake its tasks.
pub fn on_stall(report: impl Fn(LoopTurn) + 'static) {
    Reactor::with(|reactor| reactor.turn_timer.on_stall = Box::new(report));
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
        let absent = async || std::thread::sleep(3 * STALL_THRESHOLD);
        let busy = async {
            let begun = thread_cpu_time();
            while thread_cpu_time() - begun < STALL_THRESHOLD + 2 * LONG_STEP_THRESHOLD {}
        };
        crate::block_on(async {
            on_stall(move |turn| report.send(turn).unwrap());
            named("absent", pin!(absent())).await;
            crate::poll_io().await;
            assert!(Activity::of_this_thread().longest_loop_turn() < STALL_THRESHOLD);
            named("absent", pin!(absent())).await;
            named("busy", pin!(busy)).await;
            crate::poll_io().await;
        });
        assert_eq!(Vec::from_iter(stalls.try_iter().map(|turn| turn.longest_poll_name)), ["busy"]);
        assert!((STALL_THRESHOLD..3 * STALL_THRESHOLD).contains(&Activity::of_this_thread().longest_loop_turn()));
    }

    #[test]
    fn the_longest_turn_is_forgotten_after_two_periods() {
        let start = Instant::now();
        let activity = Activity::default();
        let mut turns = TurnTimer::new(start);
        for (period, turn_ms, longest_ms) in [(0, 9, 9), (0, 1, 9), (1, 2, 9), (2, 1, 2), (2, 3, 3)] {
            turns.begin_turn(start + period * LONGEST_TURN_PERIOD);
            turns.current_turn.duration = Duration::from_millis(turn_ms);
            turns.end_turn(&activity);
            assert_eq!(activity.longest_loop_turn().as_millis(), longest_ms);
        }
    }
}
