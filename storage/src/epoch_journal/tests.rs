//! Tests the epoch journal on the simulated disk, and its file format.

use model::epochs::EpochCache;
use model::{LeaderEpoch, TopicId};
use proptest::prelude::*;
use uuid::Uuid;

use super::record::decode;
use super::*;
use crate::disk::{BLOCK_BYTES, Fault, FaultOn, SimDisk, SimDiskOptions, sim_block_on};

const DIR: &str = "/data";
const BYTES: u64 = 8 * BLOCK_BYTES as u64;

fn new_disk(seed: u64) -> (SimDisk, Disk) {
    let sim = SimDisk::new(seed, SimDiskOptions::default());
    (sim.clone(), Disk::Sim(sim))
}

fn id(partition: i32) -> PartitionId {
    PartitionId { topic_id: TopicId(Uuid::from_u128(1)), partition }
}

fn begin(epoch: i32, start_offset: i64) -> EpochChange {
    EpochChange::Begin { epoch: LeaderEpoch(epoch), start_offset }
}

fn cut(end_offset: i64) -> EpochChange {
    EpochChange::Truncate { end_offset }
}

async fn replayed(disk: &Disk) -> Replayed {
    replay(disk, Path::new(DIR)).await.unwrap()
}

async fn new_journal(disk: &Disk, carried: EpochChanges) -> EpochJournal {
    let generation = replayed(disk).await.generation;
    journal_of(disk, generation, 0, BYTES, carried).await
}

/// Creates a journal and its file.
async fn journal_of(disk: &Disk, generation: u64, number: u32, bytes: u64, carried: EpochChanges) -> EpochJournal {
    disk.create_dir_all(&dir_of(Path::new(DIR))).await.unwrap();
    let journal = EpochJournal::new(disk, Path::new(DIR), generation, number, bytes, carried);
    journal.make_file().await.unwrap();
    journal
}

#[test]
fn the_bytes_of_a_record_are_these() {
    let records = [(id(2), begin(3, 0x0102)), (id(2), cut(7))];
    let bytes = encode(&records);
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let topic = "00000000000000000000000000000001";
    let golden = [
        format!("1c9cd55201000000{topic}00000002000000030000000000000102"),
        format!("a3aad37602000000{topic}00000002ffffffff0000000000000007"),
    ];
    assert_eq!(hex, golden.concat());
    let read: Vec<_> = bytes.chunks(RECORD_BYTES).map_while(decode).collect();
    assert_eq!(read, records);
}

#[test]
fn no_damaged_record_is_read() {
    let good = encode(&[(id(0), begin(1, 9))]);
    for bit in 0..RECORD_BYTES * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(decode(&bad), None, "bit {bit}");
    }
    assert_eq!(decode(&[0; RECORD_BYTES]), None);
    assert_eq!(decode(&good[..39]), None);
}

#[test]
fn durable_epoch_changes_survive_every_crash() {
    for seed in 0..60 {
        let (sim, disk) = new_disk(seed);
        sim_block_on(&sim, async {
            let journal = new_journal(&disk, EpochChanges::new()).await;
            let lsns = (0..3).map(|round| journal.queue((0..150).map(|p| (id(p), begin(round, round.into())))));
            let all = lsns.map(|lsn| journal.durable(lsn));
            futures_util::future::try_join_all(all).await.unwrap();
            journal.queue([(id(0), begin(9, 9))]);
        });
        sim.crash(seed);
        let replayed = sim_block_on(&sim, replayed(&disk));
        assert_eq!(replayed.damage, Vec::<String>::new());
        assert_eq!(replayed.changes.len(), 150);
        for changes in replayed.changes.values() {
            assert_eq!(changes[..3], [begin(0, 0), begin(1, 1), begin(2, 2)]);
        }
    }
}

#[test]
fn a_thousand_epochs_take_one_write_and_one_flush() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let journal = journal_of(&disk, 1, 0, 1 << 20, EpochChanges::new()).await;
        sim.fail(Fault::every(FaultOn::Write, "").after(1));
        sim.fail(Fault::every(FaultOn::Flush, "").after(1));
        let lsn = journal.queue((0..1000).map(|partition| (id(partition), begin(1, 0))));
        let (one, other) = futures_util::join!(journal.durable(lsn), journal.durable(lsn));
        one.and(other).unwrap();
    });
}

#[test]
fn a_crash_during_a_write_keeps_durable_changes_and_reports_no_damage() {
    for seed in 0..60 {
        let (sim, disk) = new_disk(seed);
        let journal = sim_block_on(&sim, async {
            let journal = new_journal(&disk, EpochChanges::new()).await;
            let lsn = journal.queue((0..30).map(|partition| (id(partition), begin(1, 0))));
            journal.durable(lsn).await.unwrap();
            journal
        });
        let lsn = journal.queue((0..500).map(|partition| (id(partition), begin(2, 5))));
        let mut write = Box::pin(journal.durable(lsn));
        assert!(write.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_pending());
        sim.crash(seed);
        drop(write);
        let replayed = sim_block_on(&sim, replayed(&disk));
        assert_eq!(replayed.damage, Vec::<String>::new());
        assert!((0..30).all(|partition| replayed.changes[&id(partition)][0] == begin(1, 0)), "seed {seed}");
    }
}

#[test]
fn a_full_journal_keeps_changes_that_are_in_no_log_checkpoint() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let journal = new_journal(&disk, EpochChanges::new()).await;
        let kept = journal.queue([(id(500), begin(1, 1)), (id(501), begin(1, 1))]);
        journal.durable(kept).await.unwrap();
        journal.forget(id(501));
        for epoch in 1..2000 {
            let lsn = journal.queue([(id(epoch % 3), begin(epoch, epoch.into()))]);
            journal.durable(lsn).await.unwrap();
            journal.on_recovery_point(id(epoch % 3), i64::from(epoch) + 1);
        }
        let bytes = disk.list(&Path::new(DIR).join("epochs")).await.unwrap()[0].bytes;
        assert!(bytes <= 128 << 10, "{bytes} bytes");
    });
    sim.crash(1);
    let replayed = sim_block_on(&sim, replayed(&disk));
    assert_eq!(replayed.changes[&id(500)], [begin(1, 1)]);
    assert!(!replayed.changes.contains_key(&id(501)));
    assert_eq!(replayed.changes[&id(1999 % 3)].last(), Some(&begin(1999, 1999)));
}

#[test]
fn a_journal_grows_when_more_is_live_than_it_was_made_for() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let journal = new_journal(&disk, EpochChanges::new()).await;
        for partition in 0..5000 {
            journal.queue([(id(partition), begin(1, 1))]);
        }
        journal.durable(journal.end_lsn()).await.unwrap();
    });
    sim.crash(1);
    assert_eq!(sim_block_on(&sim, replayed(&disk)).changes.len(), 5000);
}

#[test]
fn a_journal_is_written_anew_once_most_of_it_is_outdated() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let journal = journal_of(&disk, 1, 0, 4 << 20, EpochChanges::new()).await;
        let partitions = 0..1000;
        let records = async || {
            let file = disk.open(&journal.path, OpenMode::Read).await.unwrap();
            let mut count = 0;
            assert_eq!(file::read(&file, |_, _| count += 1).await.unwrap(), None);
            count
        };
        for epoch in 0..20 {
            let start_offset = i64::from(epoch) * 10;
            let lsn = journal.queue(partitions.clone().map(|partition| (id(partition), begin(epoch, start_offset))));
            journal.durable(lsn).await.unwrap();
            // A recovery point at an epoch's start does not prove that the checkpoint has the epoch, which may have
            // begun later.
            partitions.clone().for_each(|partition| journal.on_recovery_point(id(partition), start_offset));
            journal.shrink().await.unwrap();
        }
        // With the 13th epoch the file had 13,000 records, of which only the last of each partition was needed. It was
        // rewritten with these 1,000, and 7 more epochs followed.
        assert_eq!(records().await, 1000 + 7 * 1000);
        journal.retain(|id| id.partition < 10);
        journal.shrink().await.unwrap();
        assert_eq!(records().await, 8000, "so few are read at once");
        for epoch in 20..23 {
            let lsn = journal.queue(partitions.clone().map(|partition| (id(partition), begin(epoch, 200))));
            journal.durable(lsn).await.unwrap();
        }
        journal.retain(|id| id.partition < 10);
        journal.shrink().await.unwrap();
        assert_eq!(records().await, 20);
    });
    sim.crash(1);
    let replayed = sim_block_on(&sim, replayed(&disk));
    assert_eq!(
        replayed.changes,
        (0..10).map(|partition| (id(partition), vec![begin(19, 190), begin(22, 200)])).collect()
    );
}

/// Earlier releases let the journal grow beyond the size that they could read back.
#[test]
fn a_journal_of_any_size_is_read() {
    let (sim, disk) = new_disk(1);
    let changes = sim_block_on(&sim, async {
        let bytes = crate::disk::SMALL_FILE_BYTES_MAX + 3 * BLOCK_BYTES as u64;
        let journal = journal_of(&disk, 1, 0, bytes, EpochChanges::new()).await;
        for round in 0..40 {
            let lsn = journal.queue((0..1600).map(|partition| (id(partition), begin(round, round.into()))));
            journal.durable(lsn).await.unwrap();
        }
        replayed(&disk).await.changes
    });
    assert_eq!(changes.len(), 1600);
    let history: Vec<EpochChange> = (0..40).map(|round| begin(round, round.into())).collect();
    assert!(changes.values().all(|changes| *changes == history));
}

#[test]
fn an_open_log_needs_only_what_its_own_checkpoint_lacks() {
    let (sim, disk) = new_disk(1);
    let needed = sim_block_on(&sim, async {
        let carried = vec![begin(1, 0), begin(2, 10), begin(3, 20)];
        let journal = new_journal(&disk, (0..3).map(|partition| (id(partition), carried.clone())).collect()).await;
        // Partition 0's checkpoint has two of the three epochs. Partition 1's checkpoint was damaged, which its
        // recovery point does not show.
        for (partition, unrecorded) in [(0, &carried[2..]), (1, &carried[..])] {
            assert_eq!(journal.opened(id(partition), unrecorded, 20), None, "it is recorded");
            journal.on_recovery_point(id(partition), 20);
        }
        let needed = [0, 1, 2].map(|partition| {
            let state = journal.state.borrow();
            state.needed_records().iter().filter(|(of, _)| *of == id(partition)).count()
        });
        journal.on_recovery_point(id(1), 21);
        assert!(!journal.state.borrow().needed.contains_key(&id(1)), "it was written with the new recovery point");
        let lsn = journal.opened(id(2), &[cut(5), begin(4, 5)], 5).expect("it is to be recorded");
        assert_eq!(journal.opened(id(2), &[cut(5), begin(4, 5)], 5), Some(lsn), "who tries again waits for the same");
        journal.durable(lsn).await.unwrap();
        needed
    });
    assert_eq!(needed, [1, 3, 3]);
}

#[test]
fn the_shard_count_may_change_between_starts() {
    let (sim, disk) = new_disk(1);
    let path = Path::new(DIR);
    sim_block_on(&sim, async {
        for shard in 0..3 {
            let journal = journal_of(&disk, 1, shard, BYTES, EpochChanges::new()).await;
            let lsn = journal.queue([(id(shard as i32), begin(1, 0))]);
            journal.durable(lsn).await.unwrap();
        }
    });
    sim.crash(1);
    sim_block_on(&sim, async {
        let first = replayed(&disk).await;
        assert_eq!((first.changes.len(), first.generation), (3, 2));
        let journal = journal_of(&disk, 2, 0, BYTES, first.changes).await;
        let again = replayed(&disk).await;
        assert_eq!(again.changes.len(), 3, "both generations say the same");
        remove_replayed(&disk, path, 2).await.unwrap();
        let lsn = journal.queue([(id(0), cut(0)), (id(0), begin(2, 0))]);
        journal.durable(lsn).await.unwrap();
    });
    sim.crash(2);
    let last = sim_block_on(&sim, replayed(&disk));
    assert_eq!(last.changes[&id(0)], [cut(0), begin(2, 0)]);
    assert_eq!((last.changes[&id(2)].as_slice(), last.generation), ([begin(1, 0)].as_slice(), 3));
}

#[test]
fn a_failed_write_is_final_and_a_full_disk_is_not() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let journal = new_journal(&disk, EpochChanges::new()).await;
        let lsn = journal.queue((0..3000).map(|partition| (id(partition), begin(1, 0))));
        sim.set_capacity_bytes(Some(BYTES));
        assert_eq!(journal.durable(lsn).await.unwrap_err().reason, DiskErrorReason::NoSpace);
        sim.set_capacity_bytes(None);
        journal.durable(lsn).await.unwrap();
        sim.fail(Fault::next(FaultOn::Flush, "epochs"));
        let lsn = journal.queue([(id(0), begin(2, 0))]);
        let error = journal.durable(lsn).await.unwrap_err();
        assert_eq!(error.operation, "flush");
        assert_eq!(
            journal.durable(lsn).await.unwrap_err(),
            error,
            "the disk is well again, but nobody knows what it lost"
        );
    });
}

#[test]
fn a_start_on_a_full_disk_keeps_old_changes_and_makes_its_file_later() {
    let (sim, disk) = new_disk(1);
    sim_block_on(&sim, async {
        let journal = new_journal(&disk, EpochChanges::new()).await;
        journal.durable(journal.queue([(id(0), begin(1, 0))])).await.unwrap();
    });
    sim.kill(1);
    sim_block_on(&sim, async {
        let before = replayed(&disk).await;
        let journal = EpochJournal::new(&disk, Path::new(DIR), before.generation, 0, BYTES, before.changes);
        journal.durable(journal.end_lsn()).await.expect("what is carried over is durable");
        let room = 3 * BLOCK_BYTES as u64;
        sim.set_capacity_bytes(Some(sim.used_bytes() + room));
        let lsn = journal.queue([(id(1), begin(2, 5))]);
        assert_eq!(journal.queue([(id(1), begin(2, 5))]), lsn, "who tries again waits for the same");
        for error in [journal.make_file().await.unwrap_err(), journal.durable(lsn).await.unwrap_err()] {
            assert_eq!(error.reason, DiskErrorReason::NoSpace);
        }
        assert_eq!(
            disk.space(Path::new(DIR)).await.map(|space| space.free_bytes),
            Ok(room),
            "half a file takes nothing"
        );
        assert_eq!(replayed(&disk).await.changes[&id(0)], [begin(1, 0)]);
        sim.set_capacity_bytes(None);
        journal.make_file().await.unwrap();
        journal.durable(lsn).await.unwrap();
        remove_replayed(&disk, Path::new(DIR), before.generation).await.unwrap();
    });
    sim.crash(1);
    let changes = sim_block_on(&sim, replayed(&disk)).changes;
    assert_eq!((changes[&id(0)].as_slice(), changes[&id(1)].as_slice()), (&[begin(1, 0)][..], &[begin(2, 5)][..]));
}

#[test]
fn damage_is_reported_but_a_torn_end_is_not() {
    let (sim, disk) = new_disk(1);
    let path = Path::new(DIR).join("epochs/00000000000000000001-0000");
    sim_block_on(&sim, async {
        let journal = journal_of(&disk, 1, 0, 1 << 20, EpochChanges::new()).await;
        for round in 0..3 {
            let lsn = journal.queue((0..1500).map(|partition| (id(partition), begin(round, round.into()))));
            journal.durable(lsn).await.unwrap();
        }
    });
    let whole = sim.file_bytes(&path).unwrap();
    let damage = |position: u64| {
        sim.set_file_bytes(&path, &whole);
        sim.flip_bit(&path, position, 0);
        sim_block_on(&sim, replayed(&disk)).damage
    };
    assert!(damage(BLOCK_BYTES as u64 + 40 * 100)[0].contains("record 100 is damaged"));
    assert!(damage(3)[0].contains("header"));
    assert_eq!(damage(BLOCK_BYTES as u64 + 40 * 4000), Vec::<String>::new(), "as a torn last write would look");
}

/// Random changes of a log: (is it a truncation?, offset). Epochs rise from change to change.
fn histories() -> impl Strategy<Value = Vec<(bool, i64)>> {
    proptest::collection::vec((any::<bool>(), 0..50_i64), 0..30)
}

proptest! {
    #[test]
    fn replaying_changes_onto_any_later_checkpoint_gives_the_same_epochs(
        history in histories(), split in any::<prop::sample::Index>(), from in any::<prop::sample::Index>(),
    ) {
        let changes: Vec<_> = (1..).zip(&history).map(|(epoch, (is_cut, offset))| {
            if *is_cut { cut(*offset) } else { begin(epoch, *offset) }
        }).collect();
        let apply = |cache: &mut EpochCache, changes: &[EpochChange]| for change in changes {
            match *change {
                EpochChange::Begin { epoch, start_offset } => cache.assign(epoch, start_offset),
                EpochChange::Truncate { end_offset } => cache.truncate_from_end(end_offset),
            }
        };
        let mut whole = EpochCache::default();
        apply(&mut whole, &changes);
        // Build a checkpoint from the first `split` changes, and a journal from the changes after `from`, omitting
        // superseded changes.
        let split = split.index(changes.len() + 1);
        let from = from.index(split + 1);
        let mut cache = EpochCache::default();
        apply(&mut cache, &changes[..split]);
        let mut kept = Vec::new();
        changes[from..].iter().for_each(|change| change.append_to(&mut kept));
        apply(&mut cache, &kept);
        prop_assert_eq!(cache, whole);
    }
}

fn epochs(entries: &[(i32, i64)]) -> EpochCache {
    EpochCache::new(entries.iter().map(|(epoch, at)| (LeaderEpoch(*epoch), *at)))
}

fn applied(written: &EpochCache, changes: &[EpochChange]) -> EpochCache {
    let mut epochs = written.clone();
    changes.iter().for_each(|change| change.apply(&mut epochs));
    epochs
}

/// Simulates opening a log whose epochs are `recovered`, and adds the unrecorded changes to the journal's `changes`.
/// Returns the epochs that the next startup would see before reading any batch.
fn opened(written: &EpochCache, changes: &mut Vec<EpochChange>, recovered: &EpochCache) -> EpochCache {
    let unrecorded = unrecorded(written, changes, recovered);
    assert_eq!(applied(written, &unrecorded), *recovered, "once the journal is written anew");
    if !changes.ends_with(&unrecorded) {
        changes.extend(unrecorded);
    }
    applied(written, changes)
}

proptest! {
    #[test]
    fn replaying_the_journal_gives_the_epochs_that_recovery_found(
        written in histories(), recorded in histories(), recovered in histories(),
    ) {
        let changes = |history: Vec<(bool, i64)>| -> Vec<EpochChange> {
            let changes = (1..).zip(history);
            changes.map(|(epoch, (is_cut, offset))| if is_cut { cut(offset) } else { begin(epoch, offset) }).collect()
        };
        let [written, recovered] = [written, recovered].map(|history| applied(&EpochCache::default(), &changes(history)));
        let mut journal = Vec::new();
        changes(recorded).into_iter().for_each(|change| change.append_to(&mut journal));
        for _ in 0..2 {
            prop_assert_eq!(opened(&written, &mut journal, &recovered), recovered.clone());
        }
        let again = unrecorded(&written, &journal, &recovered);
        prop_assert!(journal.ends_with(&again), "{:?} after {:?}", again, journal);
    }
}

/// Recovery reads the batches above the checkpoint again, and with them the epochs that the truncation had removed.
#[test]
fn a_truncation_undone_by_a_crash_removes_no_epoch_at_a_later_start() {
    let mut changes = vec![begin(1, 0), cut(10)];
    let recovered = epochs(&[(1, 0), (3, 10), (4, 12)]);
    assert_eq!(opened(&recovered, &mut changes, &recovered), recovered);
}

/// The killed process had not recorded the epoch yet, but its batches were in the file.
#[test]
fn an_epoch_found_in_the_batches_is_recorded_before_a_later_one() {
    let (written, mut changes) = (epochs(&[(0, 0)]), vec![]);
    let recovered = epochs(&[(0, 0), (1, 29)]);
    assert_eq!(opened(&written, &mut changes, &recovered), recovered);
    begin(4, 44).append_to(&mut changes);
    assert_eq!(applied(&written, &changes), epochs(&[(0, 0), (1, 29), (4, 44)]));
}

/// The reverse case: the epoch was recorded, but its batches are lost. Another leader's epoch may cover that offset
/// later.
#[test]
fn an_epoch_whose_records_were_lost_in_a_crash_is_not_replayed() {
    let (written, mut changes) = (epochs(&[(1, 0)]), vec![begin(2, 10)]);
    let recovered = epochs(&[(1, 0)]);
    assert_eq!(opened(&written, &mut changes, &recovered), recovered);
}
