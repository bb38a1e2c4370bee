//! Zeros remove every old entry, and never one that a replay needs.

use super::*;

const SECRET: u8 = 0xa5;

fn has_secret(rig: &Rig) -> bool {
    let files = rig.sim.durable_files(&dir_of(Path::new(DATA)));
    files.values().any(|bytes| bytes.windows(32).any(|run| run == [SECRET; 32]))
}

async fn fill_with_zeros(journal: &mut Journal) -> Result<(), DiskError> {
    journal.clear().await?;
    let erasure = journal.begin_erasure();
    erasure.first_blocks().await?;
    erasure.other_blocks(&Default::default()).await
}

fn with_secrets() -> Rig {
    let mut rig = Rig::new(1);
    (0..40).for_each(|_| drop(rig.enter(&[(0, 0, SECRET, 5000)])));
    assert!(has_secret(&rig) && rig.journal.has_traces_below(2));
    rig
}

#[test]
fn an_erased_journal_has_no_old_bytes_and_takes_new_entries() {
    let mut rig = with_secrets();
    sim_block_on(&rig.sim, fill_with_zeros(&mut rig.journal)).expect("the disk works");
    assert!(!has_secret(&rig) && !rig.journal.has_traces_below(u64::MAX));
    rig.enter(&[(0, 0, 1, 10)]);
    rig.sim.crash(1);
    assert_eq!((rig.replay(), rig.segment(0)[0]), (Ok(10), 1));
}

#[test]
fn a_power_cut_during_an_erasure_is_no_damage() {
    for seed in 0..60 {
        let mut rig = with_secrets();
        let mut erasing = Box::pin(fill_with_zeros(&mut rig.journal));
        for _ in 0..6 + seed % 10 {
            if erasing.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
                break;
            }
            rig.sim.run_due(rig.sim.next_due().expect("an operation is in flight"));
        }
        rig.sim.crash(seed);
        drop(erasing);
        assert!(rig.replay().is_ok(), "seed {seed}");
    }
}

#[test]
fn a_busy_journal_needs_zeros_only_in_the_tails_of_its_files() {
    let mut rig = Rig::new(1);
    (0..4).for_each(|_| drop(rig.enter(&[(0, 0, SECRET, 200_000)])));
    let (below, mut tails) = (rig.journal.next_number(), 0);
    for _ in 0..100 {
        rig.enter(&[(0, 0, 1, 5000)]);
        if let Some(zeroing) = rig.journal.erase_tail() {
            sim_block_on(&rig.sim, zeroing).expect("the disk works");
            tails += 1;
        }
    }
    assert_eq!((tails, rig.journal.has_traces_below(below), has_secret(&rig)), (2, false, false));
    rig.sim.crash(1);
    assert!(rig.replay().is_ok());
}
