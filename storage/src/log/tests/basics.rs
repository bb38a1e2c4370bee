//! Append, flush, read, reopen.

use model::LeaderEpoch;
use records::batch::assign;

use super::rig::{Rig, batch};
use crate::epoch_journal::EpochChange;
use crate::log::{CutTail, FollowError, LogConfig, OpenError, ReadError};

fn config() -> LogConfig {
    LogConfig { segment_bytes: 64 << 10, tail_cache_bytes: 16 << 10, ..LogConfig::default() }
}

#[test]
fn appended_records_are_readable_before_and_after_the_flush() {
    let mut rig = Rig::new(1, config());
    for n in 0..10 {
        rig.append(&batch(3, 300, 5, n)).expect("appended");
    }
    assert_eq!(rig.log().offsets().log_end_offset, 30);
    assert_eq!(rig.log().offsets().flushed_end_offset, 0);
    rig.check();
    let outcome = rig.flush().expect("there is something to flush");
    assert!(outcome.flush_error.is_none());
    assert_eq!(rig.log().offsets().flushed_end_offset, 30);
    rig.check();
}

#[test]
fn flushed_batches_survive_power_loss_and_others_may_not() {
    for seed in 0..200 {
        let mut rig = Rig::new(seed, config());
        for n in 0..40_u8 {
            rig.append(&batch(2, 61 + usize::from(n) * 37, 5, n)).expect("appended");
            if n % 3 == seed as u8 % 3 {
                rig.flush();
            }
            if n % 5 == seed as u8 % 5 {
                rig.maintain();
            }
        }
        rig.crash(seed);
        rig.append(&batch(1, 100, 5, 9)).expect("appended");
        rig.flush_all();
        rig.crash(seed + 1);
        rig.check();
    }
}

#[test]
fn the_epoch_of_the_last_record_is_found_again_if_the_saved_epochs_lack_it() {
    let mut rig = Rig::new(1, LogConfig::default());
    (0..3).for_each(|_| _ = rig.append(&batch(1, 100, 1_000, 0)).expect("appended"));
    rig.flush_all();
    rig.log().start_closing();
    rig.maintain();
    rig.checkpoint();
    rig.known.epoch_changes.clear();
    let mut trimmed = rig.log().epochs().clone();
    trimmed.truncate_from_start(3);
    for text in [trimmed.to_text(), "damaged".to_owned()] {
        rig.sim.set_file_bytes(&rig.path("leader-epoch-checkpoint"), text.as_bytes());
        rig.kill(1);
        assert_eq!(rig.log().epochs().epoch_at(2), Some(LeaderEpoch(0)), "{text}");
    }
}

#[test]
fn all_epochs_are_found_again_if_their_file_is_lost() {
    let mut rig = Rig::new(1, config());
    for _ in 0..4 {
        (0..20).for_each(|_| _ = rig.append(&batch(1, 3_000, 1_000, 0)).expect("appended"));
        rig.flush_all();
        rig.new_epoch();
    }
    rig.append(&batch(1, 100, 1_000, 0)).expect("appended");
    rig.flush_all();
    rig.log().start_closing();
    rig.maintain();
    rig.checkpoint();
    let expected = rig.log().epochs().clone();
    assert_eq!(expected.entries().len(), 5);
    // The epoch journal has shrunk to the latest change.
    rig.known.epoch_changes.drain(..rig.known.epoch_changes.len() - 1);
    for text in ["damaged", ""] {
        let path = rig.path("leader-epoch-checkpoint");
        rig.sim.set_file_bytes(&path, text.as_bytes());
        rig.kill(1);
        assert_eq!(rig.log().epochs(), &expected, "{text:?}");
        assert_eq!(rig.sim.file_bytes(&path), Some(expected.to_text().into_bytes()), "the file is replaced");
    }
}

#[test]
fn an_old_truncation_in_the_journal_does_not_remove_the_epoch_of_a_later_log_start() {
    for (log_start_offset, has_next_epoch) in [(2, false), (2, true), (3, false), (3, true)] {
        let mut rig = Rig::new(1, LogConfig::default());
        for offset in 0..6 {
            match offset {
                2 => rig.note_change(EpochChange::Truncate { end_offset: 2 }),
                5 if has_next_epoch => rig.new_epoch(),
                _ => {}
            }
            rig.append(&batch(1, 100, 1_000, 0)).expect("appended");
        }
        rig.flush_all();
        rig.log().trim(log_start_offset);
        let epochs = rig.log().epochs().clone();
        rig.log().start_closing();
        rig.maintain();
        rig.checkpoint();
        for _ in 0..2 {
            rig.restart(0).expect("it opens");
            assert_eq!(*rig.log().epochs(), epochs, "from {log_start_offset}");
        }
    }
}

/// A former leader that wrote nothing in its epoch now follows a leader whose last records have an older epoch.
#[test]
fn truncation_at_the_log_end_removes_an_epoch_without_records() {
    let mut rig = Rig::new(1, config());
    rig.append(&batch(2, 300, 5, 1)).expect("appended");
    rig.flush_all();
    let before = rig.log().epochs().latest().expect("it has a record");
    rig.new_epoch();
    let mut older = batch(1, 300, 5, 2);
    assign(&mut older, 2, before);
    let refused = rig.log().append_as_follower(&older, 0);
    std::assert_matches!(refused, Err(FollowError::EpochFell { .. }));
    assert!(rig.log().truncate_plan(2, CutTail::Uncommitted, 0).expect("all is flushed").is_none());
    assert_eq!(rig.log().epochs().latest(), Some(before));
    assert_eq!(rig.log().append_as_follower(&older, 0), Ok(3));
}

#[test]
fn a_log_goes_on_over_many_segments_and_restarts() {
    let mut rig = Rig::new(7, config());
    for round in 0..30_u8 {
        for n in 0..20 {
            rig.append(&batch(1, 900, 5, n)).expect("appended");
        }
        rig.flush_all();
        rig.maintain();
        if round % 4 == 0 {
            rig.kill(u64::from(round));
        }
    }
    assert!(rig.disk_names().len() > 5, "it has rolled");
    rig.check();
    for from in [0, 1, 17, 100, 599] {
        let (records, next) = rig.read(from, 600, 1000).expect("read");
        assert_eq!((records.len(), next), (900, from + 1));
    }
}

#[test]
fn a_read_never_goes_beyond_its_limits() {
    let mut rig = Rig::new(3, config());
    for n in 0..100 {
        rig.append(&batch(5, 500, 5, n)).expect("appended");
    }
    rig.flush_all();
    for (from, limit, bytes_max) in [(0, 500, 1), (3, 500, 1200), (0, 14, 1 << 20), (499, 500, 1 << 20), (250, 251, 99)]
    {
        let (records, next) = rig.read(from, limit, bytes_max).expect("read");
        assert!(next <= limit.max(from), "{from} {limit}: {next}");
        assert!(records.len() <= bytes_max.max(500));
    }
    assert_eq!(rig.read(501, 600, 10), Err(ReadError::OutOfRange));
    assert_eq!(rig.read(-1, 600, 10), Err(ReadError::OutOfRange));
    assert_eq!(rig.read(500, 600, 10), Ok((Vec::new(), 500)));
}

#[test]
fn damage_below_the_high_watermark_is_corruption_and_above_it_a_torn_tail() {
    let mut rig = Rig::new(4, config());
    for n in 0..10 {
        rig.append(&batch(1, 1000, 5, n)).expect("appended");
        rig.flush();
    }
    let name = rig.path("00000000000000000000.log");
    rig.known.high_watermark = 10;
    rig.log = None;
    rig.sim.flip_bit(&name, 5500, 3);
    let error = rig.try_open().expect_err("a batch is damaged");
    std::assert_matches!(error, OpenError::Corrupt { position: 5000, .. });
    rig.known.high_watermark = 5;
    rig.try_open().expect("a torn tail");
    assert_eq!(rig.log().offsets().log_end_offset, 5);
}
