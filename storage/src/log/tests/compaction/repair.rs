//! Repairs between replicas that are compacted to different offsets.

use super::*;
use crate::log::tests::repair::Other;
use crate::log::{Obstacle, RepairError, Sources, parse_segment_name};

const VICTIM: u8 = 200;
/// The offsets of its value and its tombstone. They are several segments apart.
const VALUE: i64 = 0;
const TOMBSTONE: i64 = 101;

/// Replicas with the same records. The first has removed the victim's value and tombstone; the second has both.
fn ahead_and_behind() -> (Compacted, Compacted) {
    let [mut ahead, mut behind] = [1, 2].map(|seed| Compacted::new(seed, config()));
    for log in [&mut ahead, &mut behind] {
        log.append(&[(VICTIM, false)], Compression::None, 0);
        (0..100).for_each(|key| log.append(&[(key, false)], Compression::None, 0));
        log.append(&[(VICTIM, true)], Compression::None, 0);
    }
    for _ in 0..4 {
        (0..30).for_each(|_| {
            [&mut ahead, &mut behind].into_iter().for_each(|it| it.append(&[(255, false)], Compression::None, 0))
        });
        assert!(ahead.compact(u32::MAX, 0));
        behind.settle();
    }
    assert_eq!((ahead.offsets_of(VICTIM), behind.offsets_of(VICTIM)), (vec![], vec![VALUE, TOMBSTONE]));
    [&mut ahead, &mut behind].into_iter().for_each(|log| _ = log.crash(0));
    (ahead, behind)
}

impl Compacted {
    /// Damages the batch that holds `offset`. Returns the base offset of its segment.
    fn damage(&self, offset: i64) -> i64 {
        let names = self.rig.disk_names();
        let bases = names.iter().filter_map(|name| parse_segment_name(name, "log"));
        let base_offset = bases.filter(|base_offset| *base_offset <= offset).max().expect("a segment");
        let path = self.rig.segment_path(base_offset);
        let bytes = self.rig.sim.file_bytes(&path).expect("it was listed");
        let before = batches(&bytes).flatten().take_while(|(header, _)| header.end_offset() <= offset);
        assert!(self.rig.sim.flip_bit(&path, before.map(|(_, batch)| batch.len() as u64).sum::<u64>() + 30, 0));
        base_offset
    }

    /// Asserts that no value is lost, and that the victim stays deleted, also after further compactions.
    fn check_deleted(&mut self) {
        for _ in 0..2 {
            self.check();
            assert_ne!(self.newest(VICTIM), Some(VALUE));
            self.compact_until_tombstones_expire();
        }
    }
}

/// Repairs `offset` of one of the two replicas. The power fails after each number of disk events in turn.
fn repair_with_power_cuts(offset: i64, choose: fn((Compacted, Compacted)) -> (Compacted, Compacted)) {
    for events in (0..).step_by(7) {
        let (mut log, other) = choose(ahead_and_behind());
        let base_offset = log.damage(offset);
        let sources = Sources { donors: &mut [Other(Some(&other.rig))], accepted: &[] };
        let outcome = log.rig.repair_some(base_offset, sources, &mut { events });
        log.crash(events.into());
        assert_eq!(log.rig.repair(base_offset, &[&other.rig], &[]), Ok(()), "after {events} events");
        log.check_deleted();
        if let Some(outcome) = outcome {
            return assert_eq!(outcome, Ok(()));
        }
    }
}

#[test]
fn a_value_comes_back_only_with_the_tombstone_that_this_log_has_removed() {
    repair_with_power_cuts(VALUE, |(ahead, behind)| (ahead, behind));
}

#[test]
fn a_tombstone_that_the_other_replica_has_removed_takes_its_value_with_it() {
    repair_with_power_cuts(TOMBSTONE, |(ahead, behind)| (behind, ahead));
}

#[test]
fn the_repair_of_a_closed_log_takes_back_tombstones_of_several_segments() {
    let (mut ahead, behind) = ahead_and_behind();
    let base_offset = ahead.damage(VALUE);
    ahead.rig.log = None;
    let sources = Sources { donors: &mut [Other(Some(&behind.rig))], accepted: &[] };
    assert_eq!(ahead.rig.repair_some(base_offset, sources, &mut 20_000), Some(Ok(())));
    ahead.crash(0);
    ahead.check_deleted();
}

#[test]
fn if_each_replica_needs_what_the_other_lacks_the_operator_decides() {
    let (mut ahead, mut behind) = ahead_and_behind();
    let (of_ahead, of_behind) = (ahead.damage(50), behind.damage(TOMBSTONE));
    for outcome in [ahead.rig.repair(of_ahead, &[&behind.rig], &[]), behind.rig.repair(of_behind, &[&ahead.rig], &[])] {
        std::assert_matches!(outcome, Err(RepairError::Missing { obstacle: Obstacle::Compacted, .. }));
    }
    let sources = Sources { donors: &mut [Other(Some(&behind.rig)), Other(None)], accepted: &[50..51, 60..61] };
    let waiting = ahead.rig.repair_some(of_ahead, sources, &mut { u32::MAX });
    std::assert_matches!(waiting, Some(Err(RepairError::Missing { obstacle: Obstacle::NoAnswer(_), .. })));
    assert_eq!(ahead.rig.repair(of_ahead, &[&behind.rig], &[50..51, 60..61]), Ok(()));
    // It has taken records that were never compacted, and can help only once it has compacted them.
    ahead.check_deleted();
    assert_eq!(behind.rig.repair(of_behind, &[&ahead.rig], &[]), Ok(()));
    behind.check_deleted();
}

#[test]
fn a_loss_that_was_accepted_earlier_brings_no_deleted_key_back() {
    let (mut ahead, behind) = ahead_and_behind();
    let base_offset = ahead.damage(VALUE);
    assert_eq!(ahead.rig.repair(base_offset, &[&behind.rig], &[VALUE..VALUE + 1, 500..501]), Ok(()));
    ahead.check_deleted();
}
