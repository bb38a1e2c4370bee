//! Members of a consumer group that join, leave and stall, on a cluster whose brokers crash, stall and are
//! disconnected.
//!
//! *Invariants* (the promises that are checked): in a generation, each partition belongs to the member that the group's
//! leader assigned it to; committed offsets never move back; and the group makes progress on every partition, at the
//! latest once the faults stop.
//! *Not here*: records. Members commit offsets without reading.

mod ledger;
mod member;

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;

use anyhow::Result;

use crate::injected::InjectedFaults;
use crate::nemesis::{Nemesis, Strike};
use crate::process::{Broker, KAFKA_PORT, Running};
use crate::scenario::{Report, finished};
use crate::world::{MachineId, Process, World, WorldOptions};
use ledger::Ledger;
use member::Member;

const MS: u64 = 1_000_000;
const BROKERS: usize = 3;
const MEMBERS: usize = 4;
const PARTITIONS: i32 = 3;
/// How many commits each partition must get before the run ends.
const COMMITS: u64 = 60;

const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "3"),
    ("group.min.session.timeout.ms", "1000"),
    ("group.initial.rebalance.delay.ms", "0"),
];

const STRIKES: [Strike; 10] = [
    Strike::Kill,
    Strike::Kill,
    Strike::Power,
    Strike::Cut,
    Strike::Isolate,
    Strike::LongIsolate,
    Strike::Reset,
    Strike::Delay,
    Strike::Stall,
    Strike::Freeze,
];

/// Runs one seed. If a guarantee was violated, the error says which one.
pub(crate) fn run(seed: u64, steps_max: Option<u64>, injected: InjectedFaults) -> (Report, Result<()>) {
    let disk = injected.of_disk(Default::default());
    let mut world = World::new(seed, WorldOptions { steps_max, disk, ..WorldOptions::default() });
    let ids: Vec<MachineId> = (1..=BROKERS)
        .map(|number| {
            let broker = Broker { number, count: BROKERS, settings: SETTINGS, injected, running: Running::default() };
            world.add_machine(&format!("broker {number}"), broker.boot())
        })
        .collect();
    let brokers: Vec<SocketAddr> = ids.iter().map(|id| SocketAddr::new(world.ip(*id), KAFKA_PORT)).collect();
    let ledger = Rc::new(RefCell::new(Ledger::default()));
    let (of_members, trace) = (ledger.clone(), world.trace.clone());
    let boot = move |process: Process| {
        for (number, rt) in process.executors.into_iter().enumerate() {
            let (net, brokers, trace) = (process.net.clone(), brokers.clone(), trace.clone());
            let member = Member { rt: rt.clone(), net, brokers, trace, number, ledger: of_members.clone() };
            rt.spawn(member.run());
        }
    };
    let members = world.add_machine("members", Rc::new(boot));
    for id in &ids {
        world.start(*id, 2);
    }
    world.start(members, MEMBERS);

    let victims = ids.iter().map(|id| (*id, vec![2])).collect();
    let nemesis = Nemesis::new(victims, &[members], 2_000 * MS, &STRIKES);
    let is_done = || ledger.borrow().breach().is_some() || ledger.borrow().commits_min() >= COMMITS;
    let stopped = nemesis.torment(&mut world, is_done);
    let told = finished(ledger.borrow().breach(), stopped);
    (Report::of(&world), told)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::GROUPS;

    #[test]
    fn a_group_continues_after_coordinator_faults() {
        for seed in 1..4 {
            run(seed, None, InjectedFaults::default()).1.expect("no promise is broken");
        }
    }

    #[test]
    fn injected_coordinator_faults_are_detected() {
        for (name, seed) in GROUPS.planted {
            let injected = InjectedFaults::planted(name).expect("it is one of them");
            assert!(run(*seed, None, injected).1.is_err(), "{name} is not found by seed {seed}");
        }
    }
}
