//! Restarts a broker as an operator does, and lets it crash during the stop, during the start, or soon after it.

use rand::RngExt;

use super::{Mend, Nemesis};
use crate::world::{Crash, MS, MachineId, SECOND, World};

const POLL_INTERVAL_NS: u64 = MS;
/// The longest that a clean shutdown may take. A real broker ends its own process after this time.
const STOP_NS_MAX: u64 = 10 * SECOND;

/// A broker that was told to stop.
#[derive(Clone, Copy)]
pub(super) struct StoppingBroker {
    pub(super) victim: MachineId,
    pub(super) next_poll_ns: u64,
    /// The time at which the broker is crashed if it has not finished its shutdown.
    crash_ns: u64,
}

impl Nemesis {
    pub(super) fn begin_restart(&mut self, world: &mut World, victim: MachineId) {
        if self.stopping.is_some() || !world.is_up(victim) {
            return;
        }
        world.log("nemesis", format_args!("stops {}", world.name(victim)));
        self.running[&victim].begin_stop();
        let crash_ns = world.now_ns() + if world.chance(3) { random_crash_delay_ns(world) } else { STOP_NS_MAX };
        self.stopping = Some(StoppingBroker { victim, next_poll_ns: world.now_ns() + POLL_INTERVAL_NS, crash_ns });
    }

    pub(super) fn continue_restart(&mut self, world: &mut World) {
        let Some(stopping) = self.stopping.take().filter(|it| world.is_up(it.victim)) else { return };
        let victim = stopping.victim;
        if !self.running[&victim].has_stopped() && world.now_ns() < stopping.crash_ns {
            self.stopping = Some(StoppingBroker { next_poll_ns: world.now_ns() + POLL_INTERVAL_NS, ..stopping });
            return;
        }
        let crash = if world.chance(3) { Crash::Power } else { Crash::Kill };
        world.crash(victim, crash);
        let start_ns = self.plan_restart(world, victim);
        if world.chance(2) {
            self.mends.push((start_ns + random_crash_delay_ns(world), Mend::PowerCycle(victim)));
        }
    }
}

/// Draws a delay from 1 ms to about two seconds. Each order of magnitude is equally likely, because the simulated
/// disks' speeds differ as widely.
fn random_crash_delay_ns(world: &mut World) -> u64 {
    let scale_ns = MS << world.dice.random_range(0..=10_u32);
    world.dice.random_range(scale_ns..2 * scale_ns)
}
