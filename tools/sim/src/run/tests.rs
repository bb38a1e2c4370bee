//! Tests that a failed flush terminates even an idle broker, and that a seed always gives the same run.

use clap::ValueEnum;
use storage::disk::{Fault, FaultOn};

use super::*;
use crate::mix::Constraints;

const FLUSH_FAILED: &str = "broker 1 exited: a flush failed, so later flushes cannot be trusted";

/// A broker whose clients have all gone.
fn left_alone() -> (World, MachineId) {
    let mix = Mix::draw(1, &Constraints { without: Feature::value_variants().to_vec(), ..Constraints::default() });
    let Run { mut world, machines, clients, .. } = Run::new(1, mix, InjectedFaults::default(), None);
    world.start(machines[0], 3);
    world.start(clients, 1);
    world.run_until(2 * SECOND, || false);
    world.crash(clients, Crash::Kill);
    (world, machines[0])
}

/// No client appends, so the checkpoint's flush may be the last one: no later flush would notice the failure.
#[test]
fn an_idle_broker_exits_when_the_flush_of_a_checkpoint_fails() {
    let (mut world, broker) = left_alone();
    world.disk(broker).fail(Fault::next(FaultOn::Flush, "checkpoints"));
    world.run_until(world.now_ns() + 5 * SECOND, || false);
    assert!(!world.is_up(broker));
    assert!(world.last_exit().starts_with(&format!("{FLUSH_FAILED}: /data/checkpoints/")), "{}", world.last_exit());
}

#[test]
fn an_idle_broker_exits_when_the_flush_of_a_recovery_fails() {
    let (mut world, broker) = left_alone();
    world.crash(broker, Crash::Kill);
    world.disk(broker).fail(Fault::next(FaultOn::Flush, "partitions"));
    world.start(broker, 3);
    world.run_until(world.now_ns() + 5 * SECOND, || false);
    assert!(!world.is_up(broker));
    // The replay of the journal may report its failed flush first.
    let reasons = [format!("{FLUSH_FAILED}: /data/partitions/"), "broker 1 exited: flush /data/partitions/".to_owned()];
    assert!(reasons.iter().any(|reason| world.last_exit().starts_with(reason)), "{}", world.last_exit());
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let all = Constraints { with: Feature::value_variants().to_vec(), ..Constraints::default() };
    let alone = Constraints { without: vec![Feature::Cluster], ..Constraints::default() };
    for constraints in [all, alone] {
        let run = |seed| run(seed, Mix::draw(1, &constraints), InjectedFaults::default(), Some(15_000));
        let first = run(1);
        assert_eq!(first, run(1));
        assert_ne!(first.digest, run(2).digest);
    }
}
