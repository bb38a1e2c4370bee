//! Restarts a broker as an operator does, and lets it crash during the stop, during the start, or soon after it.

use rand::Rng;

use super::{Mend, Nemesis};
use crate::world::{Crash, MS, MachineId, SECOND, World};

const POLL_NS: u64 = MS;
/// A real process ends itself if its stop takes this long.
const STOP_NS_MAX: u64 = 10 * SECOND;

/// A broker that was told to stop.
#[derive(Clone, Copy)]
pub(super) struct Stopping {
    pub(super) victim: MachineId,
    pub(super) next_poll_ns: u64,
    /// When it crashes unless it has stopped.
    crash_ns: u64,
}

impl Nemesis {
    pub(super) fn begin_restart(&mut self, world: &mut World, victim: MachineId) {
        if self.stopping.is_some() || !world.is_up(victim) {
            return;
        }
        world.log("nemesis", format_args!("stops {}", world.name(victim)));
        self.running[&victim].begin_stop();
        let crash_ns = world.now_ns() + if world.chance(3) { short_time_ns(world) } else { STOP_NS_MAX };
        self.stopping = Some(Stopping { victim, next_poll_ns: world.now_ns() + POLL_NS, crash_ns });
    }

    pub(super) fn continue_restart(&mut self, world: &mut World) {
        let Some(stopping) = self.stopping.take().filter(|it| world.is_up(it.victim)) else { return };
        let victim = stopping.victim;
        if !self.running[&victim].has_stopped() && world.now_ns() < stopping.crash_ns {
            self.stopping = Some(Stopping { next_poll_ns: world.now_ns() + POLL_NS, ..stopping });
            return;
        }
        let crash = if world.chance(3) { Crash::Power } else { Crash::Kill };
        world.crash(victim, crash);
        let start_ns = self.plan_restart(world, victim);
        if world.chance(2) {
            self.mends.push((start_ns + short_time_ns(world), Mend::PowerCycle(victim)));
        }
    }
}

/// Up to two seconds. Each order of magnitude is equally likely, because the disks' speeds differ as much.
fn short_time_ns(world: &mut World) -> u64 {
    let scale_ns = MS << world.dice.random_range(0..=10_u32);
    world.dice.random_range(scale_ns..2 * scale_ns)
}
