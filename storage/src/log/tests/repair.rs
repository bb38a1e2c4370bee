//! Repairs of damaged logs, open and closed, from other logs on disks of their own.

use std::ops::Range;
use std::path::PathBuf;

use model::LeaderEpoch;
use records::batch::{self, HEADER_BYTES, batches};

use super::compaction::run_some;
use super::rig::{Rig, batch};
use crate::data_dir::home::Home;
use crate::disk::{Fault, FaultOn, sim_block_on};
use crate::log::file::segment_name;
use crate::log::{
    CutTail, Donor, Excerpt, LogConfig, LogFiles, Obstacle, OpenError, Repair, RepairError, Sources, Standing,
};

const BATCH_BYTES: usize = 100;
/// Each batch has two offsets.
const SEGMENT_OFFSETS: i64 = 20;
const END_OFFSET: i64 = 70;

/// Another replica; `None`: it does not answer.
pub(super) struct Other<'a>(pub(super) Option<&'a Rig>);

impl Donor for Other<'_> {
    async fn read(&mut self, offsets: Range<i64>) -> Result<Excerpt, String> {
        let rig = self.0.ok_or("it is down")?;
        let files = rig.log.as_ref().map_or_else(|| closed_files(rig), |log| log.files_at(offsets.start));
        sim_block_on(&rig.sim, files.excerpt(offsets, 250)).map_err(|error| error.to_string())
    }

    fn standing(&self) -> Standing {
        Standing::Decisive
    }
}

impl Donor for (Other<'_>, Standing) {
    async fn read(&mut self, offsets: Range<i64>) -> Result<Excerpt, String> {
        self.0.read(offsets).await
    }

    fn standing(&self) -> Standing {
        self.1
    }
}

fn closed_files(rig: &Rig) -> LogFiles {
    let listed = LogFiles::of_closed(&rig.disk, Home::at(&rig.dir), rig.config.clone(), &rig.known);
    sim_block_on(&rig.sim, listed).expect("the disk works")
}

impl Rig {
    /// Repairs the segment with this base offset. `None`: the disk has handled `events` events before that was done.
    pub(super) fn repair_some(
        &mut self,
        base_offset: i64,
        Sources { donors, accepted }: Sources<'_, impl Donor>,
        events: &mut u32,
    ) -> Option<Result<(), RepairError>> {
        let (sim, pace, mut repair) = (self.sim.clone(), async |_| true, Repair::of(base_offset));
        let files = self.claim(base_offset);
        run_some(&sim, repair.survey(&files, &pace), events)?.expect("the disk works");
        drop(files);
        while !repair.is_done() {
            let files = self.claim(base_offset);
            let replacement =
                match run_some(&sim, repair.write_next(&files, Sources { donors, accepted }, &pace), events)? {
                    Ok(replacement) => replacement,
                    Err(error) => return Some(Err(error)),
                };
            let Some(log) = &mut self.log else {
                run_some(&sim, replacement.install_in_closed(), events)?.expect("the disk works");
                continue;
            };
            let installed = log.replace(replacement);
            while let Some(step) = log.maintenance_plan(self.now_ms) {
                log.apply_maintenance(run_some(&sim, step.execute(), events)?).expect("the disk works");
            }
            sim_block_on(&sim, installed).expect("it is installed");
        }
        Some(Ok(()))
    }

    pub(super) fn repair(&mut self, base: i64, others: &[&Rig], accepted: &[Range<i64>]) -> Result<(), RepairError> {
        let donors = &mut others.iter().map(|other| Other(Some(other))).collect::<Vec<_>>();
        self.repair_some(base, Sources { donors, accepted }, &mut { u32::MAX }).expect("it ends")
    }

    pub(super) fn loss_risks_outcomes(&mut self, base_offset: i64) -> bool {
        let (files, mut repair) = (self.claim(base_offset), Repair::of(base_offset));
        sim_block_on(&self.sim, repair.survey(&files, &async |_| true)).expect("the disk works");
        repair.risks_outcomes(&Obstacle::Lost)
    }

    fn claim(&mut self, base_offset: i64) -> LogFiles {
        if self.log.is_none() {
            return closed_files(self);
        }
        let attempt = |_| {
            self.maintain();
            let now_ms = self.now_ms;
            self.log().claim_for_repair(base_offset, now_ms)
        };
        (0..4).find_map(attempt).expect("the segment can be replaced")
    }

    pub(super) fn segment_path(&self, base_offset: i64) -> PathBuf {
        self.dir.join(segment_name(base_offset, "log"))
    }

    /// Flips a bit in the byte at `index` of the batch that holds `offset`.
    fn damage(&self, offset: i64, index: usize) {
        let position = (offset % SEGMENT_OFFSETS / 2) as usize * BATCH_BYTES + index;
        let path = self.segment_path(offset - offset % SEGMENT_OFFSETS);
        assert!(self.sim.flip_bit(&path, position as u64, (index % 8) as u8));
    }

    /// Cuts the power, and returns what the next start makes of the log.
    pub(super) fn restart(&mut self, seed: u64) -> Result<(), OpenError> {
        (self.log, self.barrier, self.journal) = (None, None, None);
        self.sim.crash(seed);
        self.open()
    }

    /// The offsets for which a reader gets no record.
    fn gaps(&mut self) -> Vec<Range<i64>> {
        let all = self.read_all(0, 1_000).expect("it can be read");
        let gaps = batches(&all).flatten().filter(|(header, _)| header.is_gap());
        gaps.map(|(header, _)| header.base_offset..header.end_offset()).collect()
    }
}

/// Three sealed segments and half an active one, in three leader epochs. Nothing is in memory.
fn replica() -> Rig {
    let segment_bytes = SEGMENT_OFFSETS as u64 / 2 * BATCH_BYTES as u64;
    let mut rig = Rig::new(1, LogConfig { segment_bytes, index_interval_bytes: 300, ..LogConfig::default() });
    for number in 0..END_OFFSET / 2 {
        if number % 13 == 12 {
            rig.new_epoch();
        }
        // The magic byte is in every record, so a search for the next batch has many candidates.
        rig.append(&batch(2, BATCH_BYTES, 1_000, 2)).expect("appended");
        rig.flush_all();
        rig.maintain();
    }
    rig.log().start_closing();
    rig.maintain();
    rig.checkpoint();
    rig.restart(0).expect("it opens");
    rig
}

fn lost(offsets: &[(i64, i64)]) -> Result<(), RepairError> {
    let offsets = offsets.iter().map(|(start, end)| *start..*end).collect();
    Err(RepairError::Missing { offsets, obstacle: Obstacle::Lost })
}

#[test]
fn a_bit_flipped_at_any_byte_of_a_batch_costs_only_that_batch_and_is_repaired() {
    let (mut rig, other) = (replica(), replica());
    for (offset, index) in [20, 24, 38].into_iter().flat_map(|offset| (0..BATCH_BYTES).map(move |it| (offset, it))) {
        rig.damage(offset, index);
        assert_eq!(rig.repair(20, &[], &[]), lost(&[(offset, offset + 2)]), "byte {index}");
        assert_eq!(rig.log().suspects(), [20]);
        assert_eq!(rig.repair(20, &[&other], &[]), Ok(()));
        assert_eq!(rig.log().suspects(), []);
        rig.check();
    }
}

#[test]
fn a_read_serves_the_batches_before_damage_and_the_next_one_fails() {
    for index in [5, 70] {
        let mut rig = replica();
        rig.damage(26, index);
        assert_eq!(rig.read(20, END_OFFSET, 1_000).map(|(_, next_offset)| next_offset), Ok(26));
        assert!(rig.read(26, END_OFFSET, 1_000).is_err());
    }
}

#[test]
fn the_deletion_of_another_replica_counts_only_as_far_as_its_standing_allows() {
    let (mut trimmed, intact) = (replica(), replica());
    trimmed.log().trim(30);
    // The number of gaps after the repair, if there is no third replica, if it is down, and if it is intact.
    for (standing, expected) in [
        (Standing::Stale, [None, None, Some(0)]),
        (Standing::InSync, [Some(1), None, Some(0)]),
        (Standing::Decisive, [Some(1); 3]),
    ] {
        let gaps = [None, Some(Other(None)), Some(Other(Some(&intact)))].map(|third| {
            let (mut rig, mut donors) = (replica(), vec![(Other(Some(&trimmed)), standing)]);
            donors.extend(third.map(|third| (third, Standing::Stale)));
            rig.damage(24, 70);
            assert!(!rig.loss_risks_outcomes(20), "it has no transactions");
            let repaired = rig.repair_some(20, Sources { donors: &mut donors, accepted: &[] }, &mut { u32::MAX });
            repaired.expect("it ends").ok().map(|()| rig.gaps().len())
        });
        assert_eq!(gaps, expected, "{standing:?}");
    }
}

#[test]
fn the_active_segment_is_rolled_for_its_repair() {
    let (mut rig, other) = (replica(), replica());
    rig.damage(62, 70);
    assert_eq!(rig.repair(60, &[&other], &[]), Ok(()));
    rig.append(&batch(2, BATCH_BYTES, 1_000, 2)).expect("appended");
    rig.flush_all();
    rig.crash(1);
}

#[test]
fn replicas_with_overlapping_damage_lose_only_what_none_of_them_has() {
    let (mut one, mut other) = (replica(), replica());
    [22, 24, 26, 34].into_iter().for_each(|offset| one.damage(offset, 5));
    [26, 28, 32].into_iter().for_each(|offset| other.damage(offset, 80));
    assert_eq!(one.repair(20, &[&other], &[]), lost(&[(26, 28)]));
    assert_eq!(one.repair(20, &[&other], &[0..26, 28..99]), lost(&[(26, 28)]));

    let accepted = &[0..50, 50..99];
    let donors = &mut [Other(None), Other(Some(&other))];
    let waiting = one.repair_some(20, Sources { donors, accepted }, &mut { u32::MAX });
    std::assert_matches!(waiting, Some(Err(RepairError::Missing { obstacle: Obstacle::NoAnswer(_), .. })));

    assert_eq!(one.repair(20, &[&other], accepted), Ok(()));
    assert_eq!(other.repair(20, &[&one], &[]), Ok(()));
    assert_eq!((one.gaps().pop(), one.gaps().len()), (Some(26..28), 1));
    assert_eq!(one.read_all(0, 1_000), other.read_all(0, 1_000));
}

#[test]
fn a_batch_of_another_leader_epoch_is_neither_taken_nor_given_up() {
    let (mut rig, mut diverged) = (replica(), Rig::new(2, LogConfig::default()));
    diverged.epoch = LeaderEpoch(7);
    (0..20).for_each(|_| _ = diverged.append(&batch(2, BATCH_BYTES, 1_000, 9)).expect("appended"));
    diverged.flush_all();
    rig.damage(30, 70);
    let waiting = rig.repair(20, &[&diverged], &[]);
    std::assert_matches!(waiting, Err(RepairError::Missing { obstacle: Obstacle::NoAnswer(_), .. }));
}

#[test]
fn a_batch_within_a_damaged_record_is_not_taken_for_the_next_one() {
    let mut inner = batch(1, HEADER_BYTES, 1_000, 0);
    batch::assign(&mut inner, 1, LeaderEpoch(0));
    let mut outer = batch(2, 300, 1_000, 9);
    outer[100..100 + HEADER_BYTES].copy_from_slice(&inner);
    let crc = crc32c::crc32c(&outer[batch::CRC_START..]);
    outer[17..batch::CRC_START].copy_from_slice(&crc.to_be_bytes());
    let mut rig = Rig::new(1, LogConfig::default());
    for bytes in [outer, batch(2, BATCH_BYTES, 1_000, 9)] {
        rig.append(&bytes).expect("appended");
    }
    rig.flush_all();
    rig.damage(0, 11);
    rig.damage(0, 200);
    assert_eq!(rig.repair(0, &[], &[]), lost(&[(0, 2)]));
}

#[test]
fn logs_that_fail_to_open_repair_each_other() {
    let mut rigs = [replica(), replica()];
    rigs[0].damage(62, 70);
    let cut = rigs[1].sim.file_bytes(&rigs[1].segment_path(60)).expect("it is there");
    rigs[1].sim.set_file_bytes(&rigs[1].segment_path(60), &cut[..350]);
    for rig in &mut rigs {
        let Err(OpenError::Corrupt { path, .. }) = rig.restart(0) else { panic!("the damage is not noticed") };
        assert_eq!(closed_files(rig).suspects_from(&path), [60]);
    }
    let [one, other] = &mut rigs;
    assert_eq!(other.repair(60, &[], &[]), lost(&[(66, END_OFFSET)]));
    assert_eq!((one.repair(60, &[other], &[]), other.repair(60, &[one], &[])), (Ok(()), Ok(())));
    rigs.iter_mut().for_each(|rig| rig.crash(1));
}

#[test]
fn damage_in_an_old_segment_is_not_blamed_on_one_that_still_lacks_its_name() {
    let (mut rig, other) = (replica(), replica());
    rig.damage(2, 70);
    (rig.log, rig.known.recovery_point) = (None, 0);
    let (last, prepared) = (rig.segment_path(60), rig.dir.join("prepared.log"));
    sim_block_on(&rig.sim, rig.disk.rename(&last, &prepared)).expect("it is there");
    let Err(OpenError::Corrupt { path, .. }) = rig.try_open() else { panic!("the damage is not noticed") };
    assert_eq!(closed_files(&rig).suspects_from(&path), [0, 20, 40, 60]);
    assert_eq!(rig.repair(0, &[&other], &[]), Ok(()));
    rig.try_open().expect("it is whole");
    assert_eq!(rig.log().offsets().log_end_offset, END_OFFSET);
}

#[test]
fn a_segment_that_is_missing_is_copied_into_the_one_before_it() {
    let (mut rig, other) = (replica(), replica());
    sim_block_on(&rig.sim, rig.disk.remove(&rig.segment_path(20))).expect("it is there");
    rig.log = None;
    rig.try_open().expect("a start does not look at old segments");
    assert!(rig.read_all(0, 1_000).is_err());
    assert_eq!(rig.repair(0, &[&other], &[]), Ok(()));
    rig.crash(1);
}

#[test]
fn missing_oldest_segments_are_copied_from_the_log_start_on() {
    // Offset 5 lies within a batch.
    for log_start_offset in [0, 5] {
        let [mut rig, mut other] = [replica(), replica()];
        for rig in [&mut rig, &mut other] {
            rig.log().trim(log_start_offset);
            rig.checkpoint();
        }
        rig.known.has_donors = true;
        [0, 20]
            .iter()
            .for_each(|base| sim_block_on(&rig.sim, rig.disk.remove(&rig.segment_path(*base))).expect("there"));
        rig.log = None;
        let Err(OpenError::Corrupt { path, .. }) = rig.try_open() else { panic!("it looks like retention") };
        assert_eq!(closed_files(&rig).suspects_from(&path), [0]);
        assert_eq!(rig.repair(0, &[], &[]), lost(&[(log_start_offset, 40)]));
        assert_eq!(rig.repair(0, &[&other], &[]), Ok(()));
        rig.restart(0).expect("it is whole");
        assert_eq!(rig.log().offsets().log_start_offset, log_start_offset);
        assert_eq!(rig.read_all(log_start_offset, 1_000), other.read_all(log_start_offset, 1_000));
    }
}

#[test]
fn a_deletion_that_no_checkpoint_knows_is_not_taken_for_damage() {
    for (events, is_full) in (0..60).flat_map(|events| [(events, false), (events, true)]) {
        let (mut rig, mut left) = (replica(), events);
        rig.known.has_donors = true;
        rig.sim.set_capacity_bytes(is_full.then_some(0));
        rig.log().trim(60);
        let (sim, now_ms) = (rig.sim.clone(), rig.now_ms);
        while let Some(done) = rig.log().maintenance_plan(now_ms).and_then(|it| run_some(&sim, it.execute(), &mut left))
        {
            rig.log().apply_maintenance(done).expect("the disk works");
        }
        assert!(events < 59 || !rig.disk_names().contains(&segment_name(40, "log")), "all three are removed");
        rig.sim.set_capacity_bytes(None);
        assert_eq!(rig.restart(events.into()), Ok(()), "after {events} events");
    }
}

#[test]
fn a_power_cut_at_any_step_leaves_the_damaged_segment_or_the_repaired_one() {
    let other = replica();
    for (offset, base_offset) in [(30, 20), (64, 60)] {
        for events in 0.. {
            let mut rig = replica();
            rig.damage(offset, 70);
            assert_eq!(rig.restart(0).is_ok(), base_offset == 20);
            let sources = Sources { donors: &mut [Other(Some(&other))], accepted: &[] };
            let is_complete = rig.repair_some(base_offset, sources, &mut { events }).is_some();
            let _may_be_damaged = rig.restart(events.into());
            let left = rig.repair(base_offset, &[], &[]);
            assert!(left == Ok(()) || !is_complete && left == lost(&[(offset, offset + 2)]), "{events}: {left:?}");
            assert_eq!(rig.repair(base_offset, &[&other], &[]), Ok(()));
            rig.crash(1);
            if is_complete {
                break;
            }
        }
    }
}

#[test]
fn a_block_that_cannot_be_read_is_a_hole_but_a_disk_that_reads_nothing_is_not() {
    let mut rig = Rig::new(1, LogConfig::default());
    (0..10).for_each(|_| _ = rig.append(&batch(1, 4_096, 1_000, 9)).expect("appended"));
    rig.flush_all();
    let holes = |rig: &mut Rig, fault: Fault| {
        let (files, mut repair) = (rig.claim(0), Repair::of(0));
        rig.sim.fail(fault);
        sim_block_on(&rig.sim, repair.survey(&files, &async |_| true)).map(|holes| (holes[0].clone(), holes.len()))
    };
    // The first operation asks for the size, and the second reads all blocks.
    let first_blocks = Fault { fail_count: 3, ..Fault::next(FaultOn::Read, ".log").after(1) };
    assert_eq!(holes(&mut rig, first_blocks), Ok((0..2, 1)));
    assert!(holes(&mut rig, Fault::every(FaultOn::Read, ".log").after(1)).is_err());
}

#[test]
fn a_truncation_keeps_the_intact_batches_after_damage() {
    let (mut rig, other) = (replica(), replica());
    rig.damage(26, 70);
    let mut plan =
        rig.log().truncate_plan(30, CutTail::Uncommitted, 1_000).expect("it is idle").expect("there is more");
    let done = sim_block_on(&rig.sim, plan.execute()).expect("nothing is short");
    assert_eq!(rig.log().apply_truncate(done), Ok(30));
    assert_eq!(rig.repair(20, &[&other], &[]), Ok(()));
    rig.stored.retain(|stored| stored.end_offset <= 30);
    rig.check();
}
