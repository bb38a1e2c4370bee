//! Injects random faults into a world: the world's seed determines which faults happen, and when.
//!
//! *Invariants*: every fault is repaired some time later, except that a wrong wall clock stays wrong. After the last
//! repair, the clients must be able to finish their work.

mod disk;
mod network;

use rand::Rng;
use storage::disk::{Fault, FaultOn};

use crate::world::{Crash, MachineId, Stopped, World};

const MS: u64 = 1_000_000;
const SECOND: u64 = 1000 * MS;
/// How long faults are injected.
const TORMENT_NS: u64 = 20 * SECOND;
/// How long a world has to finish its work after the last fault.
const GRACE_NS: u64 = 120 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strike {
    Kill,
    Power,
    /// All machines that may crash lose power at the same time.
    PowerOfAll,
    /// No packet gets from one machine to another; the other direction works.
    CutOneWay,
    Cut,
    /// One machine is disconnected from all others, or only from the other brokers.
    Isolate,
    /// A broker cannot reach another one, in one direction or both, for long enough that their connections time out.
    LongCut,
    /// A broker's traffic from the other brokers, to them, or both is dropped for long enough that the connections time
    /// out.
    LongIsolate,
    /// The brokers form a line in which each reaches only its neighbours, for long enough that all other connections
    /// time out.
    Chain,
    /// Packets from one machine to another are lost, and sent again.
    Lose,
    /// Packets from one machine to another are delayed.
    Delay,
    Reset,
    /// One executor of a process, or its disk, stalls.
    Stall,
    /// A whole process is suspended while the world continues. Afterwards, it still acts on its old state for a moment.
    Freeze,
    SlowDisk,
    /// A disk completes no operations for a while, and then completes the whole backlog.
    StallDisk,
    BreakDisk,
    /// A disk has little or no space left.
    FillDisk,
    /// The wall clock jumps by up to an hour, forward or back.
    Clock,
    /// The wall clock is set up to 9 days ahead, or up to 12 hours back.
    ClockByDays,
}

/// The faults for worlds with one broker. A fault that is listed more often is drawn more often.
pub(crate) const WITH_ONE: [Strike; 13] = [
    Strike::Kill,
    Strike::Kill,
    Strike::Power,
    Strike::Power,
    Strike::CutOneWay,
    Strike::Cut,
    Strike::Reset,
    Strike::Stall,
    Strike::BreakDisk,
    Strike::BreakDisk,
    Strike::BreakDisk,
    Strike::FillDisk,
    Strike::Clock,
];

/// Additional faults for worlds in which retention may delete records.
pub(crate) const WITH_CLOCKS_OFF_BY_DAYS: [Strike; 3] = [Strike::ClockByDays; 3];
/// The clock is set back by at most 12 hours. The producers' timestamps are a day old, so they are never in the future,
/// even if [`Strike::Clock`] sets the clock back by some more hours.
const DAYS_OFF_MS: std::ops::RangeInclusive<i64> = -12 * 3_600_000..=9 * 24 * 3_600_000;

/// A repair that is planned for a later time.
enum Mend {
    Restart(MachineId),
    /// The machine's disk works again, and its process is killed and restarted.
    ReplaceDisk(MachineId),
    GiveSpace(MachineId),
    SpeedUp(MachineId),
    WakeDisk(MachineId),
    Heal(MachineId, MachineId),
}

pub(crate) struct Nemesis {
    /// Machines that may crash. Each has a list of executor counts to choose from when it restarts.
    victims: Vec<(MachineId, Vec<usize>)>,
    /// Machines whose connections may break: victims and others.
    all: Vec<MachineId>,
    /// The faults to draw from; each entry is equally likely.
    repertoire: Vec<Strike>,
    /// Mean time between two faults.
    pause_ns: u64,
    next_strike_ns: u64,
    strikes_once: bool,
    mends: Vec<(u64, Mend)>,
    /// Whether log flushes fail soon after some restarts. This exposes bugs where an interrupted recovery leaves a log
    /// in a wrong state.
    interrupts_recoveries: bool,
}

impl Nemesis {
    /// Injects a fault from `repertoire` about every `pause_ns`. Only `victims` crash; each has a list of executor
    /// counts to choose from when it restarts. Connections may fail between any machines.
    pub(crate) fn new(
        victims: Vec<(MachineId, Vec<usize>)>,
        others: &[MachineId],
        pause_ns: u64,
        repertoire: &[Strike],
    ) -> Nemesis {
        let all = victims.iter().map(|(victim, _)| *victim).chain(others.iter().copied()).collect();
        Nemesis {
            victims,
            all,
            repertoire: repertoire.to_vec(),
            pause_ns,
            next_strike_ns: pause_ns,
            strikes_once: false,
            mends: Vec::new(),
            interrupts_recoveries: repertoire.contains(&Strike::BreakDisk),
        }
    }

    /// Limits the faults to a single one.
    pub(crate) fn once(self) -> Nemesis {
        Nemesis { strikes_once: true, ..self }
    }

    /// Injects faults for [`TORMENT_NS`], repairs them, and waits until the world has finished its work.
    pub(crate) fn torment(mut self, world: &mut World, is_done: impl Fn() -> bool) -> Stopped {
        let mut stopped = Stopped::Time;
        while stopped == Stopped::Time && world.now_ns() < TORMENT_NS {
            stopped = world.run_until(self.next_ns(), &is_done);
            if stopped == Stopped::Time {
                self.act(world);
            }
        }
        self.relent(world);
        if stopped == Stopped::Time {
            let deadline_ns = world.now_ns() + GRACE_NS;
            stopped = world.run_until(deadline_ns, is_done);
        }
        stopped
    }

    /// The time of the next fault or repair.
    pub(crate) fn next_ns(&self) -> u64 {
        self.mends.iter().map(|(at_ns, _)| *at_ns).chain([self.next_strike_ns]).min().expect("it always has plans")
    }

    /// Performs any repairs that are due, and injects the next fault if it is due.
    pub(crate) fn act(&mut self, world: &mut World) {
        let now_ns = world.now_ns();
        self.attend_to_the_dead(world);
        while let Some(due) = self.mends.iter().position(|(at_ns, _)| *at_ns <= now_ns) {
            let (_, mend) = self.mends.remove(due);
            self.mend(world, mend);
        }
        if self.next_strike_ns <= now_ns {
            self.strike(world);
            let pause_ns = world.dice.random_range(1..=2 * self.pause_ns);
            self.next_strike_ns = if self.strikes_once { u64::MAX } else { now_ns + pause_ns };
        }
    }

    /// Plans the restart of each process that ended without being killed.
    fn attend_to_the_dead(&mut self, world: &mut World) {
        for index in 0..self.victims.len() {
            let (victim, _) = self.victims[index];
            let is_planned = |(_, mend): &(u64, Mend)| matches!(mend, Mend::Restart(id) if *id == victim);
            if !world.is_up(victim) && !self.mends.iter().any(is_planned) {
                self.plan_restart(world, victim);
            }
        }
    }

    /// Repairs everything except the wall clock, and injects no further faults.
    pub(crate) fn relent(mut self, world: &mut World) {
        world.log("nemesis", format_args!("relents"));
        self.interrupts_recoveries = false;
        self.attend_to_the_dead(world);
        while !self.mends.is_empty() {
            let (_, mend) = self.mends.remove(0);
            self.mend(world, mend);
        }
        world.net.heal_all();
    }

    fn mend(&mut self, world: &mut World, mend: Mend) {
        match mend {
            Mend::ReplaceDisk(id) => {
                world.log("nemesis", format_args!("mends the disk of {}", world.name(id)));
                world.disk(id).heal();
                self.crash(world, id, Crash::Kill);
            }
            Mend::GiveSpace(id) => {
                world.log("nemesis", format_args!("gives space to {}", world.name(id)));
                world.disk(id).set_capacity_bytes(None);
            }
            Mend::SpeedUp(id) => {
                world.log("nemesis", format_args!("the disk of {} is quick again", world.name(id)));
                world.disk(id).slow_down(1);
            }
            Mend::WakeDisk(id) => {
                world.log("nemesis", format_args!("the disk of {} answers again", world.name(id)));
                world.disk(id).stall_until(0);
            }
            Mend::Restart(id) => {
                let choices = self.victims.iter().find(|(victim, _)| *victim == id).map(|(_, choices)| &choices[..]);
                let choices = choices.expect("only victims are restarted");
                let executors = choices[world.dice.random_range(0..choices.len())];
                world.start(id, executors);
                if self.interrupts_recoveries && world.chance(2) {
                    let skip_count = world.dice.random_range(0..5);
                    self.break_disk(world, id, Fault::next(FaultOn::Flush, "/partitions/").after(skip_count));
                }
            }
            Mend::Heal(from, to) => {
                world.log("nemesis", format_args!("heals {} to {}", world.name(from), world.name(to)));
                world.net.heal(world.ip(from), world.ip(to));
            }
        }
    }

    fn strike(&mut self, world: &mut World) {
        let (victim, _) = self.victims[world.dice.random_range(0..self.victims.len())];
        match self.repertoire[world.dice.random_range(0..self.repertoire.len())] {
            Strike::Kill => self.crash(world, victim, Crash::Kill),
            Strike::Power => self.crash(world, victim, Crash::Power),
            Strike::PowerOfAll => {
                for index in 0..self.victims.len() {
                    self.crash(world, self.victims[index].0, Crash::Power);
                }
            }
            Strike::CutOneWay => self.cut(world, false),
            Strike::Cut => self.cut(world, true),
            Strike::Isolate => self.isolate(world, victim),
            Strike::LongCut => self.cut_for_long(world, victim),
            Strike::LongIsolate => self.isolate_for_long(world, victim),
            Strike::Chain => self.chain(world),
            Strike::Lose => self.lose(world),
            Strike::Delay => self.delay(world),
            Strike::Reset => self.reset(world),
            Strike::Stall => stall(world, victim),
            Strike::Freeze => freeze(world, victim),
            Strike::SlowDisk => self.slow_disk(world, victim),
            Strike::StallDisk => self.stall_disk(world, victim),
            Strike::BreakDisk => self.break_something_of_disk(world, victim),
            Strike::FillDisk => self.fill_disk(world, victim),
            Strike::Clock => {
                let by_ms = world.dice.random_range(-3_600_000..=3_600_000);
                world.log("nemesis", format_args!("sets the wall clock {by_ms} ms on"));
                world.set_wall_clock(world.wall_offset_ms() + by_ms);
            }
            Strike::ClockByDays => {
                let offset_ms = world.dice.random_range(DAYS_OFF_MS);
                world.log("nemesis", format_args!("sets the wall clock {offset_ms} ms off"));
                world.set_wall_clock(offset_ms);
            }
        }
    }

    fn crash(&mut self, world: &mut World, victim: MachineId, crash: Crash) {
        if world.is_up(victim) {
            world.crash(victim, crash);
            self.plan_restart(world, victim);
        }
    }

    fn plan_restart(&mut self, world: &mut World, victim: MachineId) {
        let down_ns = world.dice.random_range(MS..=2000 * MS);
        self.mends.push((world.now_ns() + down_ns, Mend::Restart(victim)));
    }
}

/// Suspends all executors of a process. Disk and network operations that it has started continue.
fn freeze(world: &mut World, victim: MachineId) {
    let until_ns = world.now_ns() + world.dice.random_range(MS..=6000 * MS);
    world.log("nemesis", format_args!("freezes {} until {} ms", world.name(victim), until_ns / MS));
    for executor in world.executors(victim) {
        world.runtime.stall_executor(*executor, until_ns);
    }
}

/// Stalls one executor or the disk for up to a second.
fn stall(world: &mut World, victim: MachineId) {
    if !world.is_up(victim) {
        return;
    }
    let until_ns = world.now_ns() + world.dice.random_range(MS..=1000 * MS);
    if world.chance(2) {
        world.log("nemesis", format_args!("stalls the disk of {}", world.name(victim)));
        world.disk(victim).stall_until(until_ns);
    } else {
        let index = world.dice.random_range(0..world.executors(victim).len());
        world.log("nemesis", format_args!("stalls executor {index} of {}", world.name(victim)));
        let executor = world.executors(victim)[index];
        world.runtime.stall_executor(executor, until_ns);
    }
}
