//! Tests of setting aside the tail of an overruled log, and of opening it as another partition.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use model::{LeaderEpoch, TopicId};
use uuid::Uuid;

use super::rig::{Rig, Stored, batch};
use crate::data_dir::aside::{Cause, home_of_tail};
use crate::disk::{Fault, FaultOn, sim_block_on};
use crate::log::detached::{self, Extent};
use crate::log::{CutTail, KnownPoints, LogConfig, TruncatePlan};

/// Twelve batches of ten records in three segments. The leader epoch 1 begins at offset 60.
fn filled(seed: u64) -> Rig {
    let mut rig = Rig::new(seed, LogConfig { segment_bytes: 401_000, ..LogConfig::default() });
    for fill in 0..12 {
        if fill == 6 {
            rig.new_epoch();
        }
        rig.append(&batch(10, 100_001, 0, fill)).expect("there is space");
        rig.flush_all();
        rig.maintain();
    }
    assert_eq!(rig.log().segments.len(), 3);
    rig
}

fn plan(rig: &mut Rig, to_offset: i64, random: u64) -> (TruncatePlan, PathBuf) {
    let home = home_of_tail(&rig.dir, TopicId(Uuid::nil()), Cause::Overruled, (1, random));
    let path = home.to_path_buf();
    let plan = rig.log().truncate_plan(to_offset, CutTail::SetAside(home, Cause::Overruled), 0).expect("it is idle");
    (plan.expect("there is more"), path)
}

/// Opens the log in `dir` with nothing known about it, and checks that it has the batches of `all` for its offsets.
fn open_as_new(rig: &mut Rig, dir: &Path, all: &[Stored]) -> Option<Extent> {
    sim_block_on(&rig.sim, rig.disk.exists(dir)).unwrap().then_some(())?;
    let mut extent = sim_block_on(&rig.sim, detached::extent(&rig.disk, dir)).unwrap()?;
    sim_block_on(&rig.sim, detached::prepare(&rig.disk, dir)).unwrap();
    (rig.dir, rig.known) = (dir.to_owned(), KnownPoints { has_donors: true, ..KnownPoints::default() });
    rig.try_open().expect("it has no gap");
    // If the zeroing of the tail was torn, recovery ends the log before its last intact batch.
    extent.offsets.end = extent.offsets.end.min(rig.log().offsets().log_end_offset);
    rig.stored = all.iter().filter(|stored| extent.offsets.contains(&stored.base_offset)).cloned().collect();
    rig.check();
    Some(extent)
}

#[test]
fn an_overruled_tail_becomes_a_log_with_its_offsets() {
    for (to_offset, first_offset) in [(0, 0), (15, 10), (40, 40), (110, 110)] {
        let mut rig = filled(1);
        let (all, (mut plan, aside)) = (rig.stored.clone(), plan(&mut rig, to_offset, 0));
        let done = sim_block_on(&rig.sim, plan.execute()).unwrap();
        assert_eq!(rig.log().apply_truncate(done), Ok(first_offset));
        rig.stored.retain(|stored| stored.end_offset <= first_offset);
        rig.check();
        rig.sim.crash(2);
        let extent = open_as_new(&mut rig, &aside, &all);
        assert_eq!(extent, Some(Extent { offsets: first_offset..120, last_epoch: LeaderEpoch(1) }));
    }
}

#[test]
fn no_record_of_the_tail_is_lost_if_its_truncation_is_interrupted() {
    let faults = [FaultOn::Write, FaultOn::Flush, FaultOn::Name];
    let places = ["-overruled", "00040.log", "00010.log", "00000.log", "topic-0/"];
    for (seed, (on, place)) in (0..).zip(faults.into_iter().flat_map(|on| places.map(|place| (on, place)))) {
        let mut rig = filled(seed);
        let (all, (mut plan, aside)) = (rig.stored.clone(), plan(&mut rig, 10, seed));
        rig.sim.fail(Fault::next(on, place));
        let _failed_or_done = sim_block_on(&rig.sim, plan.execute());
        (rig.log, rig.barrier) = (None, None);
        rig.sim.crash(seed);
        rig.sim.heal();
        let extents = [rig.dir.clone(), aside].map(|dir| open_as_new(&mut rig, &dir, &all));
        let offsets = BTreeSet::from_iter(extents.into_iter().flatten().flat_map(|extent| extent.offsets));
        assert_eq!(offsets.len(), 120, "{on:?} at {place}");
    }
}
