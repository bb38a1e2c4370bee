//! Injects random faults into a world: the world's seed determines which faults happen, and when.
//!
//! *Invariants*: every fault is repaired some time later, except that a wrong wall clock stays wrong. After the last
//! repair, the clients must be able to finish their work.

mod disk;
mod network;
mod restart;
mod restore;
mod rot;
mod store;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use rand::RngExt;
use storage::disk::{Fault, SimDisk};

use crate::mix::{Feature, Mix};
use crate::process::Running;
use crate::world::{Crash, MS, MachineId, SECOND, World};
use restart::StoppingBroker;
use restore::Restore;
pub(crate) use restore::Restored;

pub(crate) use rot::Rot;
pub(crate) use store::StoreFault;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strike {
    Kill,
    Power,
    /// All machines that may crash lose power at the same time.
    PowerOfAll,
    /// A broker is shut down cleanly and started again. It may crash during the shutdown or the start.
    Restart,
    /// A process is killed, and stays down for longer than tombstones are kept.
    Absence,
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
    /// The link between the two sites is cut for long enough that the connections time out.
    CutSites,
    /// DNS names only some of the brokers, or none, and not the same ones to every broker.
    HideNames,
    /// Packets from one machine to another are lost, and sent again.
    Lose,
    /// Large packets to and from a broker are dropped, for long enough that its connections time out.
    DropLarge,
    /// Packets from one machine to another are delayed.
    Delay,
    Reset,
    /// One executor of a process, or its disk, stalls.
    Stall,
    /// A whole process is suspended while the world continues. Afterwards, it still acts on its old state for a moment.
    Freeze,
    SlowDisk,
    /// A disk is slow for long enough that its replicas leave the ISR, if `replica.lag.slow.ms` is set.
    LongSlowDisk,
    /// A disk stays slow, and after a long time another broker is killed. The slow replicas are then needed.
    SlowDiskThenKill,
    /// A disk completes no operations for a while, and then completes the whole backlog.
    StallDisk,
    BreakDisk,
    /// Every operation of a broker's second disk fails.
    FailSecondDisk,
    /// A disk has little or no space left.
    FillDisk,
    /// A disk has no space at all, for longer than its partitions may be unavailable.
    LongFillDisk,
    /// One broker is killed, and one fails to write the next leader epoch.
    BreakEpochJournals,
    /// A bit flips in a sealed segment.
    Rot,
    /// A broker loses power, and the oldest segment of a log.
    RemoveOldest,
    /// The wall clock jumps by up to an hour, forward or back.
    Clock,
    /// The wall clock is set up to 9 days ahead, or up to 12 hours back.
    ClockByDays,
    Store(StoreFault),
}

/// The faults for worlds with one broker. A fault that is listed more often is drawn more often.
pub(crate) const OF_ONE_BROKER: [Strike; 15] = [
    Strike::Restart,
    Strike::Kill,
    Strike::Kill,
    Strike::Power,
    Strike::Power,
    Strike::CutOneWay,
    Strike::Cut,
    Strike::Reset,
    Strike::Stall,
    Strike::SlowDisk,
    Strike::BreakDisk,
    Strike::BreakDisk,
    Strike::BreakDisk,
    Strike::FillDisk,
    Strike::Clock,
];

pub(crate) const OF_CLUSTERS: [Strike; 22] = [
    Strike::Restart,
    Strike::BreakEpochJournals,
    Strike::Kill,
    Strike::Power,
    Strike::PowerOfAll,
    Strike::CutOneWay,
    Strike::Cut,
    Strike::Isolate,
    Strike::LongCut,
    Strike::LongIsolate,
    Strike::Chain,
    Strike::Lose,
    Strike::Delay,
    Strike::Reset,
    Strike::Stall,
    Strike::Freeze,
    Strike::SlowDisk,
    Strike::LongSlowDisk,
    Strike::StallDisk,
    Strike::BreakDisk,
    Strike::FillDisk,
    Strike::Clock,
];

/// Faults that leave at least two of three brokers working and connected to each other and to all clients.
pub(crate) const LONE: [Strike; 5] =
    [Strike::LongCut, Strike::LongIsolate, Strike::Chain, Strike::StallDisk, Strike::SlowDiskThenKill];

const ABSENCE_NS: RangeInclusive<u64> = 5 * SECOND..=20 * SECOND;
/// The clock is set back by at most 12 hours. The producers' timestamps are a day old, so they are never in the future,
/// even if [`Strike::Clock`] sets the clock back by some more hours.
const DAYS_OFF_MS: RangeInclusive<i64> = -12 * 3_600_000..=9 * 24 * 3_600_000;

/// A repair that is planned for a later time.
enum Mend {
    Restart(MachineId),
    /// The machine loses power, and starts again.
    PowerCycle(MachineId),
    /// The machine's disk works again, and its process is killed and restarted.
    ReplaceDisk(MachineId),
    GiveSpace(MachineId),
    SpeedUp(MachineId),
    WakeDisk(MachineId),
    Heal(MachineId, MachineId),
    ShowNames,
    HealStore(StoreFault),
}

pub(crate) struct Nemesis {
    /// The machines that may crash: the brokers.
    victims: Vec<MachineId>,
    /// The machines whose connections may break: brokers and clients.
    all: Vec<MachineId>,
    mix: Mix,
    next_strike_ns: u64,
    mends: Vec<(u64, Mend)>,
    /// When a broker is killed that then stays down until the faults end.
    planned_kill: Option<(u64, MachineId)>,
    restore: Option<Restore>,
    running: BTreeMap<MachineId, Running>,
    stopping: Option<StoppingBroker>,
}

impl Nemesis {
    /// Starts the brokers, and plans the faults of the mix.
    pub(crate) fn new(
        world: &mut World,
        mix: &Mix,
        brokers: &[MachineId],
        running: Vec<Running>,
        clients: MachineId,
    ) -> Nemesis {
        let mut nemesis = Nemesis {
            victims: brokers.to_vec(),
            all: [brokers, &[clients]].concat(),
            mix: mix.clone(),
            next_strike_ns: mix.strike_pause_ms * MS,
            mends: Vec::new(),
            planned_kill: None,
            running: brokers.iter().copied().zip(running).collect(),
            stopping: None,
            restore: mix.loses_records().then(|| Restore::plan(world, mix, brokers)),
        };
        nemesis.separate_sites(world);
        if mix.has(Feature::Dns) {
            nemesis.hide_names(world);
        }
        // A majority creates a cluster, so the last of several founders may come late, too.
        let is_one_late = mix.has(Feature::Growth) && mix.founders() > 1 && world.chance(2);
        let (founders, latecomers) = brokers.split_at(mix.founders() - usize::from(is_one_late));
        founders.iter().for_each(|broker| nemesis.start(world, *broker));
        let arrivals =
            latecomers.iter().map(|broker| (world.dice.random_range(MS..6 * SECOND), Mend::Restart(*broker)));
        nemesis.mends.extend(arrivals);
        nemesis
    }

    fn start(&self, world: &mut World, broker: MachineId) {
        let shards = world.dice.random_range(self.mix.shards.clone());
        world.start(broker, 1 + shards);
    }

    pub(crate) fn next_ns(&self) -> u64 {
        let plans = self.mends.iter().map(|(at_ns, _)| *at_ns).chain(self.restore.as_ref().map(Restore::next_ns));
        let plans = plans.chain(self.stopping.map(|stopping| stopping.next_poll_ns));
        plans.chain(self.planned_kill.map(|(at_ns, _)| at_ns)).fold(self.next_strike_ns, u64::min)
    }

    /// Performs any repairs that are due, and injects the next fault if it is due. Returns whether a broker got an
    /// older copy of its data directories, or an empty disk.
    pub(crate) fn act(&mut self, world: &mut World) -> Option<Restored> {
        let now_ns = world.now_ns();
        self.continue_restart(world);
        self.attend_to_the_dead(world);
        while let Some(due) = self.mends.iter().position(|(at_ns, _)| *at_ns <= now_ns) {
            let (_, mend) = self.mends.remove(due);
            self.mend(world, mend);
        }
        if let Some((_, victim)) = self.planned_kill.take_if(|(at_ns, _)| *at_ns <= now_ns)
            && world.is_up(victim)
        {
            world.crash(victim, Crash::Kill);
            self.mends.push((u64::MAX, Mend::Restart(victim)));
        }
        if self.next_strike_ns <= now_ns {
            self.strike(world);
            let pause_ns = world.dice.random_range(1..=2 * self.mix.strike_pause_ms * MS);
            self.next_strike_ns = if self.mix.has(Feature::LoneFault) { u64::MAX } else { now_ns + pause_ns };
        }
        self.restore_if_due(world)
    }

    /// Plans the restart of each process that ended without being killed.
    fn attend_to_the_dead(&mut self, world: &mut World) {
        for victim in self.victims.clone() {
            let is_planned = |(_, mend): &(u64, Mend)| matches!(mend, Mend::Restart(id) if *id == victim);
            if !world.is_up(victim) && !self.mends.iter().any(is_planned) {
                self.plan_restart(world, victim);
            }
        }
    }

    /// Repairs everything except the wall clock, and injects no further faults.
    pub(crate) fn relent(mut self, world: &mut World) {
        world.log("nemesis", format_args!("relents"));
        self.mix.fails_after_restart = None;
        if let Some(stopping) = self.stopping.take() {
            self.crash(world, stopping.victim, Crash::Kill);
        }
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
                world.disks(id).iter().for_each(SimDisk::heal);
                self.crash(world, id, Crash::Kill);
            }
            Mend::GiveSpace(id) => {
                world.log("nemesis", format_args!("gives space to {}", world.name(id)));
                world.disks(id).iter().for_each(|disk| disk.set_capacity_bytes(None));
            }
            Mend::SpeedUp(id) => {
                world.log("nemesis", format_args!("the disk of {} is quick again", world.name(id)));
                world.disks(id).iter().for_each(|disk| disk.slow_down(1));
            }
            Mend::WakeDisk(id) => {
                world.log("nemesis", format_args!("the disk of {} answers again", world.name(id)));
                world.disks(id).iter().for_each(|disk| disk.stall_until(0));
            }
            Mend::Restart(id) => {
                self.start(world, id);
                if let Some((on, path)) = self.mix.fails_after_restart
                    && world.chance(2)
                {
                    let skip_count = world.dice.random_range(0..5);
                    self.break_disk(world, id, Fault::next(on, path).after(skip_count));
                }
            }
            Mend::PowerCycle(id) => self.crash(world, id, Crash::Power),
            Mend::HealStore(fault) => fault.end(world),
            Mend::ShowNames => self.show_names(world),
            Mend::Heal(from, to) => {
                world.log("nemesis", format_args!("heals {} to {}", world.name(from), world.name(to)));
                world.net.heal(world.ip(from), world.ip(to));
            }
        }
    }

    fn strike(&mut self, world: &mut World) {
        let victim = self.victims[world.dice.random_range(0..self.victims.len())];
        match self.mix.strikes[world.dice.random_range(0..self.mix.strikes.len())] {
            Strike::Kill => self.crash(world, victim, Crash::Kill),
            Strike::Power => self.crash(world, victim, Crash::Power),
            Strike::PowerOfAll => self.crash_all(world, Crash::Power),
            Strike::Restart => self.begin_restart(world, victim),
            Strike::Absence => self.redirect_clients(world, victim),
            Strike::CutOneWay => self.cut(world, false),
            Strike::Cut => self.cut(world, true),
            Strike::Isolate => self.isolate(world, victim),
            Strike::LongCut => self.cut_for_long(world, victim),
            Strike::LongIsolate => self.isolate_for_long(world, victim),
            Strike::Chain => self.chain(world),
            Strike::CutSites => self.cut_all(world, self.between_sites()),
            Strike::HideNames => self.hide_names(world),
            Strike::Lose => self.lose(world),
            Strike::DropLarge => self.drop_large(world, victim),
            Strike::Delay => self.delay(world),
            Strike::Reset => self.reset(world),
            Strike::Stall => stall(world, victim),
            Strike::Freeze => freeze(world, victim),
            Strike::SlowDisk => self.slow_disk(world, victim, MS..=5 * SECOND, 2..=200),
            Strike::LongSlowDisk => self.slow_disk(world, victim, 6 * SECOND..=15 * SECOND, 50..=200),
            Strike::SlowDiskThenKill => self.slow_disk_then_kill(world, victim),
            Strike::StallDisk => self.stall_disk(world, victim),
            Strike::BreakDisk => self.break_something_of_disk(world, victim),
            Strike::FailSecondDisk => self.fail_second_disk(world, victim),
            Strike::FillDisk => self.fill_disk(world, victim),
            Strike::LongFillDisk => self.fill_disk_for_long(world, victim),
            Strike::BreakEpochJournals => self.break_epoch_journals(world, victim),
            Strike::Rot => self.rot(world, victim),
            Strike::RemoveOldest => self.remove_oldest(world, victim),
            Strike::Store(fault) => self.break_store(world, fault),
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

    fn crash_all(&mut self, world: &mut World, crash: Crash) {
        self.victims.clone().into_iter().for_each(|victim| self.crash(world, victim, crash));
    }

    /// Kills a broker for long, unless one is down already: the others should go on working meanwhile.
    fn redirect_clients(&mut self, world: &mut World, victim: MachineId) {
        if self.victims.iter().all(|broker| world.is_up(*broker)) {
            world.crash(victim, Crash::Kill);
            self.mends.push((world.now_ns() + world.dice.random_range(ABSENCE_NS), Mend::Restart(victim)));
        }
    }

    /// Schedules the start of the victim's process after a random downtime, and returns the time of that start.
    fn plan_restart(&mut self, world: &mut World, victim: MachineId) -> u64 {
        let start_ns = world.now_ns() + world.dice.random_range(MS..=self.mix.down_ms_max * MS);
        self.mends.push((start_ns, Mend::Restart(victim)));
        start_ns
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
