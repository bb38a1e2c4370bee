//! The files of a journal serve the next run.

use model::injected::LogFaults;

use super::*;

async fn from_spares(disk: &Disk, bytes: u64, secret: u64) -> Option<Journal> {
    let taken = Journal::from_spares(disk, Path::new(DATA), 3, bytes..=bytes, secret, LogFaults::default());
    taken.await.expect("the disk works")
}

async fn stop(disk: &Disk, mut journal: Journal) {
    journal.clear().await.expect("the disk works");
    journal.into_spares(disk, Path::new(DATA)).await.expect("the disk works");
}

/// Both files of its journal have entries.
fn used_rig() -> Rig {
    let mut rig = Rig::new(1);
    (0..3).for_each(|_| drop(rig.enter(&[(0, 0, 7, 140 << 10)])));
    rig
}

#[test]
fn a_start_after_a_clean_stop_reads_no_journal_and_writes_no_zeros() {
    let Rig { sim, disk, journal, homes } = used_rig();
    sim_block_on(&sim, stop(&disk, journal));
    sim.fail(Fault::every(FaultOn::Write, "journal/"));
    let read_bytes = sim.read_bytes();
    assert_eq!(sim_block_on(&sim, replay(&disk, Path::new(DATA), &homes, |_| 0)), Ok(0));
    assert!(sim_block_on(&sim, from_spares(&disk, FILE_BYTES, 100)).is_some());
    assert_eq!(sim.read_bytes(), read_bytes);
}

#[test]
fn a_power_cut_at_any_step_of_a_restart_neither_loses_nor_revives_an_entry() {
    for is_clean in [true, false] {
        for steps in 0.. {
            let Rig { sim, disk, journal, homes } = used_rig();
            let mut restart = Box::pin(async {
                if is_clean {
                    stop(&disk, journal).await
                } else {
                    drop(journal)
                }
                replay(&disk, Path::new(DATA), &homes, |_| 0).await.expect("it is whole");
                assert!(from_spares(&disk, FILE_BYTES, 100).await.is_some());
            });
            let has_ended = (0..steps).any(|_| {
                sim.next_due().into_iter().for_each(|due| sim.run_due(due));
                restart.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
            });
            sim.crash(steps);
            drop(restart);
            let journal = sim_block_on(&sim, async {
                replay(&disk, Path::new(DATA), &homes, |_| 0).await.expect("it is whole");
                match from_spares(&disk, FILE_BYTES, 101).await {
                    Some(journal) => journal,
                    None => Journal::create(&disk, &Default::default(), Path::new(DATA), 3, FILE_BYTES, 101)
                        .await
                        .expect("there is space"),
                }
            });
            let mut rig = Rig { sim, disk, journal, homes };
            rig.enter(&[(0, 10, 9, 1)]);
            rig.sim.crash(steps);
            assert_eq!(rig.replay(), Ok(1), "after {steps} steps");
            if has_ended {
                break;
            }
        }
    }
}

#[test]
fn spares_that_do_not_suit_the_next_run_are_removed() {
    for case in ["other size", "hole", "half", "fewer shards", "full disk"] {
        let Rig { sim, disk, journal, .. } = Rig::new(1);
        let dir = dir_of(Path::new(DATA));
        let left = sim_block_on(&sim, async {
            stop(&disk, journal).await;
            let spare = dir.join("spare-0003-1");
            match case {
                "hole" => {
                    let file = disk.open(&spare, OpenMode::Write).await?;
                    file.set_size(FILE_BYTES / 2).await?;
                    file.set_size(FILE_BYTES).await?;
                }
                "half" => disk.remove(&spare).await?,
                "full disk" => sim.set_capacity_bytes(Some(2 * sim.used_bytes())),
                _ => {}
            }
            prune_spares(&disk, Path::new(DATA), if case == "fewer shards" { 3 } else { 4 }).await?;
            let bytes = if case == "other size" { 2 * FILE_BYTES } else { FILE_BYTES };
            assert!(from_spares(&disk, bytes, 100).await.is_none(), "{case}");
            disk.list(&dir).await
        });
        assert_eq!(left, Ok(Vec::new()), "{case}");
    }
}
