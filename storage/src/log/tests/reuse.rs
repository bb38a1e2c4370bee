//! Logs that overwrite their deleted segments.

use std::path::Path;

use records::batch;

use super::model::run_events;
use super::rig::{REUSE_MS, Rig, batch};
use crate::disk::{BLOCK_BYTES, Fault, FaultOn, OpenMode, SimDisk, SimDiskOptions, sim_block_on};
use crate::log::{LogConfig, OpenError, detached};

const SEGMENT_BYTES: usize = 16 * BLOCK_BYTES;

impl Rig {
    /// Appends a batch, and deletes all others.
    fn replace_all(&mut self, bytes: usize) {
        self.now_ms += 1_000;
        let offset = self.append(&batch(1, bytes, self.now_ms, 1)).expect("it has room");
        self.flush_all();
        self.log().trim(offset);
        self.checkpoint();
        self.maintain();
    }
    fn fill_until(&mut self, bytes: usize, is_done: impl Fn(&mut Rig) -> bool) {
        for _ in 0..1_000 {
            if is_done(self) {
                return;
            }
            self.replace_all(bytes);
        }
        panic!("no file is reused");
    }
    pub(super) fn fill_until_reused(&mut self, bytes: usize) {
        self.fill_until(bytes, |rig| rig.log().segments.active().file.is_reused());
    }
    fn names_ending(&self, suffix: &str) -> Vec<String> {
        let entries = sim_block_on(&self.sim, self.disk.list(&self.dir)).expect("the disk works");
        entries.into_iter().map(|entry| entry.name).filter(|name| name.ends_with(suffix)).collect()
    }
}

fn rig(seed: u64, batch_bytes: usize) -> Rig {
    let sim = SimDisk::new(seed, SimDiskOptions { sector_bytes: 512, ..SimDiskOptions::default() });
    let mut rig = Rig::on(sim, LogConfig { segment_bytes: SEGMENT_BYTES as u64, ..LogConfig::default() }).reusing();
    rig.fill_until_reused(batch_bytes);
    rig
}

#[test]
fn a_write_to_a_reused_file_is_cheap_only_while_the_file_is_open() {
    let mut rig = rig(1, BLOCK_BYTES);
    assert!(rig.log().overwrites());
    rig.log().segments.active().file.close();
    assert!(!rig.log().overwrites());
}

/// The old bytes are valid batches, each with the very offset, leader epoch and size of the new one in its place.
#[test]
fn old_bytes_that_imitate_the_next_batches_are_never_taken() {
    let (mut kept, mut lost) = (0, 0);
    for seed in 0..200 {
        let mut rig = rig(seed, BLOCK_BYTES);
        let (file, end_offset) = (rig.log().segments.active().file.clone(), rig.acknowledged_end);
        let mut old = batch(1, 1024, rig.now_ms, 66).repeat(40);
        old.chunks_mut(1024).zip(end_offset..).for_each(|(forged, offset)| batch::assign(forged, offset, rig.epoch));
        sim_block_on(&rig.sim, async {
            let file = rig.disk.open(&file.path(), OpenMode::Write).await.unwrap();
            file.write_at(crate::disk::IoBuffer::padded(&old).into(), BLOCK_BYTES as u64).await.unwrap();
            file.flush().await.unwrap();
        });
        (0..=seed % 5).for_each(|_| _ = rig.append(&batch(1, 1024, rig.now_ms, 2)).unwrap());
        let cycle = rig.plan_cycle(seed % 7 == 0).execute(rig.barrier.clone().unwrap());
        if let Some(done) = run_events(&rig.sim, cycle, (seed % 4) as u8) {
            rig.apply_cycle(done);
            if seed % 8 > 3 {
                rig.checkpoint();
            }
        }
        // Both compare the log with what was appended.
        if seed % 3 == 0 {
            rig.kill(seed);
        }
        rig.crash(seed);
        *if rig.log().offsets().log_end_offset > end_offset { &mut kept } else { &mut lost } += 1;
    }
    assert!(kept > 20 && lost > 20, "{kept} writes were kept, {lost} lost");
}

#[test]
fn an_overwrite_is_durable_without_a_flush_of_its_file() {
    let mut rig = rig(1, 3_000);
    rig.sim.fail(Fault::every(FaultOn::Flush, ".reused"));
    rig.append(&batch(1, 3_000, 0, 2)).unwrap();
    assert_eq!(rig.flush().unwrap().flush_error, None);
    // A defragmenter may move the blocks of a closed file.
    rig.log().segments.active().file.close();
    rig.append(&batch(1, 3_000, 0, 3)).unwrap();
    assert!(rig.flush().unwrap().flush_error.is_some());
}

#[test]
fn a_write_fails_with_its_mark() {
    let mut rig = rig(1, 3_000);
    rig.sim.fail(Fault::every(FaultOn::Write, "ends"));
    let offset = rig.append(&batch(1, 3_000, 0, 2)).unwrap();
    rig.flush();
    assert_eq!((rig.acknowledged_end, rig.log().is_offline().is_some()), (offset, true));
}

#[test]
fn deleted_bytes_go_when_the_log_is_idle_or_closed_the_disk_is_tight_or_their_time_is_over() {
    let causes: [fn(&mut Rig); 4] = [
        |rig| rig.now_ms += 10_000,
        |rig| rig.log().start_closing(),
        |rig| rig.reuse.as_ref().unwrap().is_allowed.set(false),
        |rig| (0..REUSE_MS / 1_000).for_each(|_| rig.replace_all(70)),
    ];
    for (cause, suffix, count) in causes.into_iter().flat_map(|it| [(it, ".spare", 1), (it, ".reused", 2)]) {
        let mut rig = rig(1, 5_000);
        rig.fill_until(5_000, |rig| rig.names_ending(suffix).len() == count);
        cause(&mut rig);
        rig.maintain();
        assert_eq!([rig.names_ending(".spare"), rig.names_ending(".reused")].concat(), [""; 0]);
        assert!(!rig.log().has_deleted_bytes());
        rig.crash(1);
    }
}

#[test]
fn with_a_damaged_or_outdated_mark_a_file_stays_as_it_is_and_the_log_closed() {
    let mut rig = rig(1, 3_000);
    let path = rig.log().segments.active().file.path();
    let (table, outdated) = rig.sim.durable_files(Path::new("/data/ends")).pop_first().unwrap();
    rig.replace_all(3_000);
    let (before, marks) = (rig.sim.file_bytes(&path), rig.sim.file_bytes(&table).unwrap());
    let mut damaged = marks.clone();
    damaged[15] ^= 1;
    (rig.log, rig.barrier) = (None, None);
    for wrong in [damaged, outdated] {
        rig.sim.crash(1);
        rig.sim.set_file_bytes(&table, &wrong);
        assert!(rig.open().unwrap_err().to_string().contains("no current end mark"));
        assert!(sim_block_on(&rig.sim, detached::extent(&rig.disk, &rig.dir)).is_err(), "nor without a checkpoint");
        assert!(rig.sim.file_bytes(&path) == before);
    }
    rig.sim.set_file_bytes(&table, &marks);
    rig.crash(2);
    assert_eq!(rig.sim.file_bytes(&table), None, "the marks go once all files are cut");
}

#[test]
fn a_mark_from_before_the_first_write_is_outdated_under_either_name_of_the_file() {
    for is_named in [false, true] {
        let mut rig = rig(1, 5_000);
        rig.fill_until(5_000, |rig| rig.names_ending(".reused").len() == 2);
        let file = rig.log().prepared.clone().unwrap();
        let (table, outdated) = rig.sim.durable_files(Path::new("/data/ends")).pop_first().unwrap();
        while rig.log().segments.active().file.path() != file.path() {
            rig.append(&batch(1, 5_000, rig.now_ms, 2)).unwrap();
            rig.flush_all();
        }
        if is_named {
            rig.maintain();
        }
        rig.checkpoint();
        assert_eq!(file.path().to_str().unwrap().contains("prepared"), !is_named);
        (rig.log, rig.barrier) = (None, None);
        rig.sim.crash(1);
        // Only this file's mark is outdated.
        let (before, mut marks) = (rig.sim.file_bytes(&file.path()), rig.sim.file_bytes(&table).unwrap());
        let id = file.reused().unwrap().mark.id.to_be_bytes();
        let (mark, old) = marks.chunks_mut(64).zip(outdated.chunks(64)).find(|(it, _)| it.starts_with(&id)).unwrap();
        mark.copy_from_slice(old);
        rig.sim.set_file_bytes(&table, &marks);
        assert!(rig.open().unwrap_err().to_string().contains("no current end mark"));
        assert!(before.is_some() && rig.sim.file_bytes(&file.path()) == before);
    }
}

#[test]
fn a_damaged_header_in_an_acknowledged_write_costs_no_other_batch() {
    for is_set_aside in [false, true] {
        let mut rig = rig(1, BLOCK_BYTES);
        let path = rig.log().segments.active().file.path();
        (0..3).for_each(|_| _ = rig.append(&batch(1, BLOCK_BYTES, 0, 2)).unwrap());
        rig.flush_all();
        rig.checkpoint();
        (rig.log, rig.barrier) = (None, None);
        rig.sim.crash(1);
        rig.sim.flip_bit(&path, BLOCK_BYTES as u64 + 30, 0);
        if is_set_aside {
            sim_block_on(&rig.sim, detached::extent(&rig.disk, &rig.dir)).unwrap();
        } else {
            std::assert_matches!(rig.open(), Err(OpenError::Corrupt { .. }));
        }
        let left = rig.sim.file_bytes(&path.with_extension("").with_extension("")).unwrap();
        assert!(left.ends_with(&rig.stored.last().unwrap().bytes));
    }
}

#[test]
fn logs_that_are_closed_in_mid_use_do_not_use_up_the_marks() {
    let mut rig = rig(1, 20_000);
    let shared = rig.reuse.take().unwrap();
    for _ in 0..140 {
        rig.log = None;
        rig.try_open().unwrap();
        rig.log().reuse_segments(&shared);
        rig.fill_until_reused(20_000);
    }
    rig.crash(1);
}
