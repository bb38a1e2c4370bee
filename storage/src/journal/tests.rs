//! A journal on a simulated disk, and the segments that its entries belong to.

mod erasure;
mod spares;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::task::{Context, Waker};

use model::{PartitionId, TopicId};
use uuid::Uuid;

use super::*;
use crate::disk::{Fault, FaultOn, SimDisk, SimDiskOptions, sim_block_on};
use crate::flush_cycle::{self, Barrier};

const DATA: &str = "/data";
const FILE_BYTES: u64 = ENTRY_BYTES_MAX as u64 + (256 << 10);

fn id(partition: i32) -> PartitionId {
    PartitionId { topic_id: TopicId(Uuid::from_u64_pair(1, 2)), partition }
}

/// A journal and its target segments. Each segment starts as two blocks filled with the byte 7.
struct Rig {
    sim: SimDisk,
    disk: Disk,
    journal: Journal,
    homes: BTreeMap<PartitionId, PathBuf>,
}

impl Rig {
    fn new(partitions: i32) -> Rig {
        Rig::on(SimDiskOptions::default(), partitions)
    }
    fn on(options: SimDiskOptions, partitions: i32) -> Rig {
        let sim = SimDisk::new(1, options);
        let disk = Disk::Sim(sim.clone());
        let homes: BTreeMap<_, _> = (0..partitions).map(|p| (id(p), PathBuf::from(format!("{DATA}/t-{p}")))).collect();
        let journal = sim_block_on(&sim, async {
            for home in homes.values() {
                disk.create_dir_all(home).await?;
                let file = disk.open(&home.join("00000000000000000000.log"), OpenMode::CreateNew).await?;
                let mut sevens = IoBuffer::zeroed(2 * BLOCK_BYTES);
                sevens.fill(7);
                file.write_at(sevens.into(), 0).await?;
                file.flush().await?;
                disk.sync_dir(home).await?;
            }
            Journal::create(&disk, &Default::default(), Path::new(DATA), 3, FILE_BYTES, 99).await
        });
        Rig { journal: journal.expect("the disk works"), sim, disk, homes }
    }
    /// Plans an entry. Each element of `shares` is (partition, position, fill byte, length).
    fn plan(&mut self, shares: &[(i32, u64, u8, usize)]) -> (EntryPlan, Lease) {
        let mut entry = self.journal.begin().expect("there is room");
        let lease = entry.lease().clone();
        for (partition, position, byte, count) in shares {
            assert!(entry.add(id(*partition), 0, *position, *count, [&vec![*byte; *count][..]]));
        }
        (self.journal.end(entry), lease)
    }
    /// Writes an entry durably.
    fn enter(&mut self, shares: &[(i32, u64, u8, usize)]) -> Lease {
        let (plan, lease) = self.plan(shares);
        let barrier = sim_block_on(&self.sim, Barrier::open(&self.disk, Path::new(DATA))).expect("it opens");
        let outcome = sim_block_on(&self.sim, flush_cycle::flush(&barrier, Vec::new(), Some(plan)));
        assert!(outcome.entry.is_ok());
        lease
    }
    fn replay(&self) -> Result<u64, ReplayError> {
        sim_block_on(&self.sim, replay(&self.disk, Path::new(DATA), &self.homes, |_| 0))
    }
    fn segment(&self, partition: i32) -> Vec<u8> {
        let path = self.homes[&id(partition)].join("00000000000000000000.log");
        sim_block_on(&self.sim, self.disk.read_small(&path)).expect("it is there")
    }
    fn path(&self, half: usize) -> PathBuf {
        dir_of(Path::new(DATA)).join(format!("0003-{half}-{:016x}", 99))
    }
}

#[test]
fn replay_restores_the_bytes_of_many_logs_after_a_power_loss() {
    let mut rig = Rig::new(100);
    let shares: Vec<_> = (0..100).map(|p| (p, 4000 + p as u64, p as u8, 200)).collect();
    rig.enter(&shares);
    let next: Vec<_> = (0..100).map(|p| (p, 4200 + p as u64, 200, 50)).collect();
    rig.enter(&next);
    rig.sim.crash(5);
    let foreign = dir_of(Path::new(DATA)).join(".nfs0001");
    rig.sim.set_file_bytes(&foreign, b"of another tool");
    rig.sim.fail(Fault::every(FaultOn::Read, ".nfs0001"));
    assert_eq!(rig.replay(), Ok(100 * 250));
    rig.sim.heal();
    rig.sim.crash(6);
    for partition in 0..100 {
        let (segment, start) = (rig.segment(partition), 4000 + partition as usize);
        assert!(segment[..start].iter().all(|&byte| byte == 7), "what lies before stays");
        assert!(segment[start..start + 200].iter().all(|&byte| byte == partition as u8));
        assert!(segment[start + 200..start + 250].iter().all(|&byte| byte == 200));
        assert!(segment[start + 250..].iter().all(|&byte| byte == 7) && segment.len() == 2 * BLOCK_BYTES);
    }
    assert_eq!(rig.replay(), Ok(0), "it is done once");
}

#[test]
fn a_file_is_reused_once_no_log_needs_it_and_its_old_entries_are_ignored() {
    let mut rig = Rig::new(1);
    // An entry of more than a quarter MiB fills a file: the next one might not fit.
    let mut leases = vec![rig.enter(&[(0, 0, 1, 300 << 10)])];
    leases.push(rig.enter(&[(0, 0, 2, 300 << 10)]));
    assert!(!leases[0].is(&leases[1]) && rig.journal.begin().is_none(), "both are needed");
    assert!(rig.journal.awaited().expect("the older one").is(&leases[0]));
    leases.remove(0);
    assert!(rig.journal.awaited().is_none() && !rig.journal.is_free());
    rig.enter(&[(0, 10, 3, 20)]);
    rig.sim.crash(1);
    assert_eq!(rig.replay(), Ok((300 << 10) + 20));
    let segment = rig.segment(0);
    assert_eq!((segment[0], segment[10], segment[30]), (2, 3, 2));
}

#[test]
fn entries_count_as_overwritten_once_the_first_entry_over_them_cannot_be_in_flight() {
    let mut rig = Rig::new(1);
    // A file takes 33 of these entries.
    for _ in 0..=66 + ENTRIES_IN_FLIGHT_MAX {
        assert!(rig.journal.entries_overwritten_below() <= 1);
        rig.enter(&[(0, 0, 1, 5000)]);
    }
    assert_eq!(rig.journal.entries_overwritten_below(), 34);
    assert_eq!(rig.replay(), Ok((rig.journal.next_number() - 34) * 5000));
}

#[test]
fn only_entries_written_after_a_clear_are_replayed() {
    for entries_before in 1..4 {
        let mut rig = Rig::new(1);
        for entry in 0..entries_before {
            rig.enter(&[(0, 0, entry, 300 << 10)]);
        }
        // An entry that was dropped empty leaves no trace.
        drop(rig.journal.begin());
        sim_block_on(&rig.sim, rig.journal.clear()).expect("the disk works");
        if entries_before == 2 {
            rig.sim.crash(2);
            assert_eq!(rig.replay(), Ok(0));
            continue;
        }
        rig.enter(&[(0, 10, 9, 1)]);
        rig.sim.crash(1);
        assert_eq!(rig.replay(), Ok(1), "after {entries_before} entries");
    }
}

#[test]
fn a_damaged_entry_before_a_good_one_keeps_the_broker_from_starting() {
    for half in [0, 1] {
        let mut rig = Rig::new(1);
        for entry in 0..3 {
            rig.enter(&[(0, 0, entry, 140 << 10)]);
        }
        // The first file has two entries, the second has one.
        assert!(rig.sim.flip_bit(&rig.path(half), 100, 3));
        let damaged = rig.replay();
        match half {
            0 => std::assert_matches!(damaged, Err(ReplayError::Damaged { .. })),
            // The damaged entry is the last one, so it looks like an unfinished write that was never acknowledged.
            _ => assert_eq!(damaged, Ok(2 * (140 << 10))),
        }
    }
}

#[test]
fn a_damaged_entry_is_reported_unless_it_may_have_been_in_flight() {
    for damaged in 0..10 {
        let mut rig = Rig::new(1);
        for entry in 0..10 {
            rig.enter(&[(0, entry, 1, 1)]);
        }
        assert!(rig.sim.flip_bit(&rig.path(0), damaged * BLOCK_BYTES as u64 + 50, 3));
        let was_in_flight = damaged + ENTRIES_IN_FLIGHT_MAX as u64 >= 10;
        assert_eq!(rig.replay().ok(), was_in_flight.then_some(damaged));
    }
}

/// The entries in flight overwrite older ones, of which any part may be left.
#[test]
fn a_power_cut_among_entries_in_flight_loses_no_earlier_entry() {
    for seed in 0..150 {
        let mut rig = Rig::new(1);
        // A file takes 33 of these entries. Some runs end just before the first file is used again.
        let durable = 63 + seed % 5;
        for entry in 0..durable {
            rig.enter(&[(0, 0, entry as u8, 5000)]);
        }
        for in_flight in 0..ENTRIES_IN_FLIGHT_MAX {
            if in_flight == 0 || !rig.journal.changes_file() {
                let (plan, _) = rig.plan(&[(0, 1, 0, 600 + 9000 * (seed as usize % 2))]);
                sim_block_on(&rig.sim, plan.write()).expect("the disk works");
            }
        }
        rig.sim.crash(seed);
        assert!(rig.replay().is_ok(), "seed {seed}");
        assert_eq!(u64::from(rig.segment(0)[0]), durable - 1, "seed {seed}");
    }
}

#[test]
fn a_power_cut_while_the_journal_is_cleared_is_no_damage() {
    for seed in 0..150 {
        let mut rig = Rig::new(1);
        for entry in 0..40 {
            rig.enter(&[(0, 0, entry, 5000)]);
        }
        let mut clearing = Box::pin(rig.journal.clear());
        for _ in 0..seed % 6 {
            assert!(clearing.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            rig.sim.run_due(rig.sim.next_due().expect("an operation is in flight"));
        }
        rig.sim.crash(seed);
        assert!(rig.replay().is_ok(), "seed {seed}");
    }
}

#[test]
fn replay_leaves_removed_and_sealed_segments_alone() {
    let mut rig = Rig::new(3);
    rig.enter(&[(0, 0, 1, 10), (1, 0, 1, 10), (2, 4096, 1, 4)]);
    let segment = |partition: i32| rig.homes[&id(partition)].join("00000000000000000000.log");
    let gone = sim_block_on(&rig.sim, async {
        rig.disk.remove(&segment(0)).await?;
        rig.disk.open(&segment(2), OpenMode::Write).await?.set_size(4100).await
    });
    gone.expect("the disk works");
    rig.homes.remove(&id(1));
    assert_eq!(rig.replay(), Ok(0));
    assert_eq!(rig.segment(2).len(), 4100);
}

/// Producers control the data in the journal, even at block boundaries, where an entry could begin.
#[test]
fn a_forged_entry_is_not_replayed_without_the_secret() {
    for (secret, replayed) in [(98, 0), (99, 6)] {
        let mut rig = Rig::new(1);
        // The next number after the journal was cleared.
        let mut forged = Entry::new(3, Lease(Rc::new(())), 0);
        forged.add(id(0), 0, 0, 6, [&b"forged"[..]]);
        let mut entry = rig.journal.begin().expect("there is room");
        let headers = 32 + 40;
        let sent = [vec![0; BLOCK_BYTES - headers], forged.into_buffer(secret).to_vec()].concat();
        entry.add(id(0), 0, 0, sent.len(), [&sent[..]]);
        let plan = rig.journal.end(entry);
        sim_block_on(&rig.sim, plan.write()).expect("the disk works");
        // A short entry replaces the long one. The rest of the long one, with the forged entry, still follows it.
        sim_block_on(&rig.sim, rig.journal.clear()).expect("the disk works");
        assert_eq!(rig.replay(), Ok(replayed), "by one who knows that the secret is {secret}");
    }
}

#[test]
fn a_start_succeeds_after_a_crash_during_the_removal_of_journals() {
    for operations in 0..8 {
        let mut rig = Rig::new(1);
        // Each file takes two entries. The last entry is damaged below, as if its write was not finished. Its file
        // still has an older entry after it, so without the other file it would look damaged.
        for entry in 1..8 {
            drop(rig.enter(&[(0, 0, entry, 140 << 10)]));
        }
        assert!(rig.sim.flip_bit(&rig.path(1), 100, 3));
        rig.sim.fail(Fault::every(FaultOn::Name, "journal").after(operations));
        let cut_short = rig.replay();
        rig.sim.heal();
        rig.sim.crash(operations);
        let again = rig.replay();
        assert!(again.is_ok(), "after {operations} operations: {cut_short:?}, then {again:?}");
        assert_eq!(rig.segment(0)[0], 6);
        assert_eq!(rig.replay(), Ok(0));
    }
}

#[test]
fn an_entry_has_these_bytes() {
    let mut entry = Entry::new(0x0102, Lease(Rc::new(())), 0);
    entry.add(id(5), 0x10, 0x2000, 3, [&b"ab"[..], b"c"]);
    let buffer = entry.into_buffer(0xff);
    assert_eq!(buffer.len(), BLOCK_BYTES);
    let expected = [
        &b"CHRTURN1\0\0\0\0\0\0\0\xff\0\0\0\0\0\0\x01\x02\0\0\0\x4b"[..],
        &[0xde, 0xcc, 0x2a, 0x14],
        &b"\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\x05\0\0\0\0\0\0\0\x10\0\0\0\0\0\0\x20\0\0\0\0\x03abc"[..],
    ];
    assert_eq!(buffer[..75], expected.concat());
    assert!(buffer[75..].iter().all(|&byte| byte == 0));
}

/// The simulated disk has no clones. A block beyond the end of a file needs space in the same way.
#[test]
fn a_replay_that_needs_space_on_a_full_disk_gets_the_reserve() {
    for barrier_holds in [false, true] {
        let mut rig = Rig::on(SimDiskOptions { barrier_holds, ..SimDiskOptions::default() }, 20);
        rig.enter(&Vec::from_iter((0..20).map(|partition| (partition, 8100, 1, 200))));
        rig.sim.crash(1);
        rig.sim.set_capacity_bytes(Some(rig.sim.used_bytes()));
        if barrier_holds {
            assert!(matches!(rig.replay(), Err(ReplayError::NoSpace(_))), "there is no reserve");
            rig.sim.set_capacity_bytes(None);
        }
        assert_eq!(rig.replay(), Ok(20 * 200));
        assert_eq!(rig.segment(19)[8100..8300], [1; 200]);
    }
}
