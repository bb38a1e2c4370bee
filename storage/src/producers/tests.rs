//! How retries and gaps of a producer are treated.

use model::LeaderEpoch;
use proptest::prelude::*;

use super::*;

fn of(producer_id: i64, epoch: i16, base_sequence: i32, count: i32, base_offset: i64) -> BatchHeader {
    BatchHeader {
        base_offset,
        batch_bytes: 61,
        leader_epoch: LeaderEpoch(0),
        crc: 0,
        attributes: 0,
        last_offset_delta: count - 1,
        base_timestamp: 0,
        max_timestamp: base_offset + 1_000,
        producer_id: ProducerId(producer_id),
        producer_epoch: epoch,
        base_sequence,
        record_count: count,
    }
}

fn batch(epoch: i16, base_sequence: i32, count: i32, base_offset: i64) -> BatchHeader {
    of(7, epoch, base_sequence, count, base_offset)
}

fn table(batches: &[BatchHeader]) -> ProducerTable {
    let mut table = ProducerTable::default();
    batches.iter().for_each(|batch| table.advance(batch, 0));
    table
}

fn expected_of(result: Result<ProducerVerdict, SequenceError>) -> Option<i32> {
    match result {
        Err(SequenceError::OutOfOrderSequence { expected, .. }) => Some(expected),
        _ => None,
    }
}

fn is_taken(result: Result<ProducerVerdict, SequenceError>) -> bool {
    matches!(result, Ok(ProducerVerdict::Append | ProducerVerdict::First))
}

fn in_transaction(header: BatchHeader) -> BatchHeader {
    BatchHeader { attributes: 0x10, ..header }
}

fn end(table: &mut ProducerTable, epoch: i16, offset: i64) {
    let producer = model::transaction::Producer { id: ProducerId(7), epoch };
    let marker =
        model::transaction::Marker { producer, coordinator_epoch: 3, outcome: model::transaction::Outcome::Commit };
    table.apply(&BatchHeader { attributes: 0x30, ..batch(epoch, -1, 1, offset) }, Some(marker), 0);
}

#[test]
fn sequences_go_on_after_a_marker_unless_it_raises_the_epoch() {
    let mut table = table(&[in_transaction(batch(0, 0, 2, 0))]);
    assert_eq!(table.check(&batch(0, 2, 1, 0)), Err(SequenceError::InTransaction { producer_id: ProducerId(7) }));
    end(&mut table, 0, 2);
    assert!(is_taken(table.check(&batch(0, 2, 1, 0))));
    end(&mut table, 1, 3);
    let table = ProducerTable::from_bytes(&table.to_bytes()).unwrap();
    let (id, last_timestamp_ms) = (ProducerId(7), 1_003);
    let state =
        ProducerState { id, epoch: 1, last_sequence: -1, last_timestamp_ms, coordinator_epoch: 3, open_since: None };
    assert_eq!(table.states(), [state]);
    assert_eq!(table.check(&in_transaction(batch(1, 0, 1, 0))), Ok(ProducerVerdict::Append));
    assert_eq!(table.check(&in_transaction(batch(1, -1, 1, 0))), Ok(ProducerVerdict::Append), "a coordinator's batch");
    std::assert_matches!(
        table.check(&in_transaction(batch(0, -1, 1, 0))),
        Err(SequenceError::InvalidProducerEpoch { .. })
    );
}

#[test]
fn a_producer_with_an_open_transaction_is_not_evicted() {
    let (_budget, mut tables) = tables(1, 10 * Producer::new(0).bytes());
    tables[0].advance(&in_transaction(batch(0, 0, 1, 0)), 0);
    (10..100).for_each(|id| tables[0].advance(&of(id, 0, 0, 1, id), 0));
    assert!(tables[0].len() <= 10);
    assert_eq!(tables[0].state(ProducerId(7)).and_then(|state| state.open_since), Some(0));
}

#[test]
fn a_retry_of_any_of_the_last_five_batches_is_a_duplicate_at_its_first_offsets() {
    let batches: Vec<_> = (0..6).map(|n| batch(0, n * 10, 10, i64::from(n) * 10 + 100)).collect();
    let table = table(&batches);
    for n in 1..6 {
        let base_offset = i64::from(n) * 10 + 100;
        let (last_offset, timestamp) = (base_offset + 9, base_offset + 1_000);
        let verdict = table.check(&batch(0, n * 10, 10, 0));
        assert_eq!(verdict, Ok(ProducerVerdict::Duplicate { base_offset, last_offset, timestamp }));
    }
    // Only the last five batches are remembered, and resending part of a batch does not count as a retry.
    assert_eq!(expected_of(table.check(&batch(0, 0, 10, 0))), Some(60));
    assert_eq!(expected_of(table.check(&batch(0, 50, 9, 0))), Some(60));
    assert_eq!(expected_of(table.check(&batch(0, 51, 9, 0))), Some(60));
}

#[test]
fn a_gap_is_refused_and_the_next_sequence_is_taken() {
    let table = table(&[batch(0, 0, 10, 0)]);
    assert_eq!(table.check(&batch(0, 10, 1, 0)), Ok(ProducerVerdict::Append));
    assert_eq!(expected_of(table.check(&batch(0, 11, 1, 0))), Some(10));
}

/// As in Kafka since 2.5: the records of an unknown producer may have been deleted, or the producer forgotten.
#[test]
fn an_unknown_producer_may_begin_anywhere() {
    let mut table = table(&[]);
    assert_eq!(table.check(&batch(3, 500, 1, 0)), Ok(ProducerVerdict::First));
    table.advance(&batch(3, 500, 1, 0), 0);
    assert_eq!(table.check(&batch(3, 501, 1, 0)), Ok(ProducerVerdict::Append));
    assert_eq!(table.check(&of(-1, -1, -1, 1, 0)), Ok(ProducerVerdict::NotIdempotent));
}

fn restarted(table: &ProducerTable) -> ProducerTable {
    ProducerTable::from_bytes(&table.to_bytes()).unwrap()
}

#[test]
fn a_producer_that_was_met_in_mid_sequence_is_refused_only_after_six_batches() {
    let mut table = table(&[]);
    for sequence in 10..15 {
        table.advance(&batch(0, sequence, 1, sequence.into()), 0);
        table = restarted(&table);
        assert_eq!([9, 20].map(|it| table.check(&batch(0, it, 1, 0))), [Ok(ProducerVerdict::First); 2]);
        assert_eq!(table.states()[0].coordinator_epoch, -1);
    }
    table.advance(&batch(0, 15, 1, 15), 0);
    assert!(table.truncate_to(13));
    assert_eq!([9, 20].map(|it| expected_of(restarted(&table).check(&batch(0, it, 1, 0)))), [Some(13); 2]);
}

/// Batch 1 was acknowledged, but batch 0 was not.
#[test]
fn an_evicted_producer_goes_on_after_the_retry_of_an_older_batch() {
    let (_budget, mut tables) = tables(1, 10 * Producer::new(0).bytes());
    let mut log = vec![batch(0, 0, 1, 0), batch(0, 1, 1, 1)];
    log.extend((10..30).map(|id| of(id, 0, 0, 1, id)).chain([batch(0, 0, 1, 30)]));
    log.iter().for_each(|batch| tables[0].advance(batch, 0));
    for replica in [&tables[0], &table(&log)] {
        assert_eq!(replica.check(&batch(0, 2, 1, 0)), Ok(ProducerVerdict::First));
    }
}

/// After the abort, franz-go keeps its epoch and uses the refused sequence number again.
#[test]
fn a_retry_that_cannot_be_recognised_costs_only_its_transaction() {
    let (mut table, retry) = (table(&[]), in_transaction(batch(0, 8, 1, 0)));
    end(&mut table, 0, 0);
    table.advance(&in_transaction(batch(0, 9, 1, 1)), 0);
    let mut table = restarted(&table);
    assert_eq!(table.check(&retry), Err(SequenceError::Uncertain { producer_id: ProducerId(7) }));
    end(&mut table, 0, 2);
    assert_eq!(table.check(&retry), Ok(ProducerVerdict::First));
}

#[test]
fn a_marker_alone_says_nothing_about_the_sequence() {
    let mut table = table(&[]);
    end(&mut table, 0, 20);
    assert_eq!(table.check(&in_transaction(batch(0, 20, 1, 0))), Ok(ProducerVerdict::First));
    assert_eq!(expected_of(table.check(&in_transaction(batch(1, 20, 1, 0)))), Some(0));
}

#[test]
fn a_producer_may_have_gone_on_in_offsets_that_compaction_has_emptied() {
    let copied = table(&[batch(0, 0, 2, 0), BatchHeader::gap(2..5, LeaderEpoch(0))]);
    for mut table in [ProducerTable::from_bytes(&copied.to_bytes()).unwrap(), copied] {
        assert_eq!(table.len(), 1);
        for next in [batch(0, 3, 1, 0), batch(0, 5, 1, 0), batch(1, 3, 1, 0)] {
            assert_eq!(table.check(&next), Ok(ProducerVerdict::First));
        }
        std::assert_matches!(table.check(&batch(0, 0, 2, 0)), Ok(ProducerVerdict::Duplicate { .. }));
        assert_eq!([1, 6].map(|sequence| expected_of(table.check(&batch(0, sequence, 1, 0)))), [Some(2); 2]);
        table.advance(&batch(0, 3, 1, 5), 0);
        assert_eq!(expected_of(table.check(&batch(0, 5, 1, 0))), Some(4), "the table has proof again");
    }
}

#[test]
fn a_follower_forgets_the_batches_that_its_leader_had_forgotten() {
    let table = table(&[batch(0, 0, 1, 0), batch(0, 1, 1, 1), batch(0, 0, 1, 2)]);
    assert_eq!(table.check(&batch(0, 1, 1, 0)), Ok(ProducerVerdict::Append), "or 2 would be refused as a gap");
}

#[test]
fn a_follower_inherits_deleted_batches_wherever_its_log_ends() {
    let log = Vec::from_iter((0..4).map(|n| batch(0, n, 1, n.into())));
    let leader = table(&log);
    assert_eq!(leader.with_deleted_batches(0..4), None);
    for end in 2..=4 {
        let (mut follower, snapshot) = (table(&log[2..end]), leader.with_deleted_batches(2..end as i64).unwrap());
        assert_eq!(follower.inherit(&snapshot, 1), Err(SnapshotError::Content));
        assert_eq!([(); 2].map(|()| follower.inherit(&snapshot, end as i64)), [Ok(true), Ok(false)]);
        assert_eq!(follower, table(&log[..end]));
    }
}

#[test]
fn the_oldest_open_transaction_ages_from_the_first_look_on() {
    let mut table = table(&[in_transaction(batch(0, 0, 1, 4))]);
    assert_eq!([100, 350].map(|ms| table.watch_oldest_open(ms)), [Some((4, 0)), Some((4, 250))]);
    end(&mut table, 0, 5);
    table.advance(&in_transaction(batch(0, 1, 1, 6)), 0);
    assert_eq!(table.watch_oldest_open(400), Some((6, 0)));
    end(&mut table, 0, 7);
    assert_eq!(table.watch_oldest_open(500), None);
}

#[test]
fn a_newer_epoch_begins_at_zero_and_fences_the_older() {
    let mut table = table(&[batch(3, 0, 10, 0)]);
    assert_eq!(expected_of(table.check(&batch(4, 10, 1, 0))), Some(0));
    assert_eq!(table.check(&batch(4, 0, 10, 0)), Ok(ProducerVerdict::Append), "the same numbers, but no retry");
    table.advance(&batch(4, 0, 1, 10), 0);
    std::assert_matches!(
        table.check(&batch(3, 0, 10, 0)),
        Err(SequenceError::InvalidProducerEpoch { found: 3, current: 4, .. })
    );
}

#[test]
fn sequences_wrap_to_zero() {
    let mut table = table(&[7, 6, 5, 4].map(|back| batch(0, i32::MAX - back, 1, 0)));
    [batch(0, i32::MAX - 3, 2, 0), batch(0, i32::MAX - 1, 3, 2)].iter().for_each(|batch| table.advance(batch, 0));
    assert_eq!(table.check(&batch(0, 1, 1, 0)), Ok(ProducerVerdict::Append));
    assert_eq!(expected_of(table.check(&batch(0, 0, 1, 0))), Some(1));
    std::assert_matches!(
        table.check(&batch(0, i32::MAX - 1, 3, 0)),
        Ok(ProducerVerdict::Duplicate { base_offset: 2, .. })
    );
}

#[test]
fn distances_between_sequences_hold_across_the_wrap() {
    assert_eq!((sequence_distance(5, 12), sequence_distance(12, 5), sequence_distance(7, 7)), (7, -7, 0));
    assert_eq!((sequence_distance(i32::MAX, 2), sequence_distance(2, i32::MAX)), (3, -3));
}

const MINUTE: i64 = 60_000;
/// A time in 2026, ms since the Unix epoch.
const NOW: i64 = 1_797_000_000_000;

/// Expires producers once a minute until the table is empty. Returns how many minutes that took.
fn minutes_until_empty(table: &mut ProducerTable, mut wall_ms: i64, expiration_ms: i64) -> i64 {
    for minute in 0..1_000 {
        table.expire(wall_ms, expiration_ms);
        if table.is_empty() {
            return minute;
        }
        wall_ms += MINUTE;
    }
    panic!("nobody is ever forgotten");
}

#[test]
fn an_idle_producer_expires_and_frees_its_memory() {
    let mut table = table(&(0..10_000).map(|id| of(id, 0, 0, 1, id)).collect::<Vec<_>>());
    assert!(table.known.borrow().producers.allocation_size() > 500_000);
    // The first two calls only establish the length of an interval.
    assert_eq!(minutes_until_empty(&mut table, NOW, 100 * MINUTE), 101);
    assert_eq!((table.known.borrow().producers.allocation_size(), table.known.borrow().bytes), (0, 0));
}

#[test]
fn an_active_producer_does_not_expire_because_of_old_batch_timestamps() {
    let mut table = table(&[]);
    for minute in 0..50 {
        table.expire(NOW + i64::from(minute) * MINUTE, 10 * MINUTE);
        table.advance(&batch(0, minute, 1, i64::from(minute)), 0);
        assert_eq!(table.len(), 1, "a batch of 1970 in minute {minute}");
    }
}

#[test]
fn a_clock_change_does_not_expire_producers() {
    let year = 365 * 24 * 60 * MINUTE;
    for (jump, at) in
        [year, -year, NOW, -NOW, 11 * MINUTE, -11 * MINUTE].into_iter().flat_map(|j| (0..9).map(move |at| (j, at)))
    {
        let mut table = table(&[batch(0, 0, 1, 0)]);
        for minute in 0..10 {
            let wall_ms = NOW + minute * MINUTE + if minute >= at { jump } else { 0 };
            table.expire(wall_ms, 10 * MINUTE);
            assert_eq!(table.len(), 1, "forgotten in minute {minute}, {jump} ms set in minute {at}");
        }
    }
}

/// This holds however long the restart took, and whatever the clock showed at first.
#[test]
fn a_restart_keeps_the_idle_time_of_each_producer() {
    let mut first = table(&[of(1, 0, 0, 1, 0)]);
    for minute in 0..62 {
        first.expire(NOW + minute * MINUTE, 100 * MINUTE);
    }
    first.advance(&of(2, 0, 0, 1, 1), 0);
    for start_ms in [0, NOW, 2 * NOW] {
        let mut table = ProducerTable::from_bytes(&first.to_bytes()).unwrap();
        table.expire(start_ms, 100 * MINUTE);
        table.expire(NOW, 100 * MINUTE);
        for minute in 1..=40 {
            assert_eq!(table.len(), 2, "minute {minute} after a start at {start_ms}");
            table.expire(NOW + minute * MINUTE, 100 * MINUTE);
        }
        table.expire(NOW + 41 * MINUTE, 100 * MINUTE);
        assert_eq!(table.len(), 1, "the one that was idle for an hour before has gone");
        std::assert_matches!(table.check(&of(2, 0, 0, 1, 0)), Ok(ProducerVerdict::Duplicate { .. }));
    }
}

#[test]
fn control_batches_without_a_marker_do_not_change_the_producer_table() {
    let mut marker = batch(0, -1, 1, 10);
    marker.attributes = 0x30;
    let mut table = table(&[batch(0, 0, 10, 0)]);
    let before = table.clone();
    table.advance(&marker, 5);
    assert_eq!(table, before);
}

/// Tables that share one budget.
fn tables(count: usize, bytes_max: usize) -> (Rc<Budget>, Vec<ProducerTable>) {
    let budget = Rc::new(Budget::new(bytes_max));
    let tables = (0..count).map(|_| ProducerTable::within(Rc::clone(&budget), Known::default())).collect();
    (budget, tables)
}

#[test]
fn over_the_memory_budget_the_longest_idle_producers_are_removed() {
    let one = Producer::new(0).bytes();
    let (budget, mut tables) = tables(2, 100 * one);
    for id in 0..1_000 {
        tables[id as usize % 2].advance(&of(id, 0, 0, 1, id), 0);
        tables[0].advance(&of(7_777, 0, id as i32, 1, id), 0);
        assert!(budget.usage().bytes <= 100 * one);
        assert_eq!(budget.usage().bytes, tables.iter().map(|table| table.known.borrow().bytes).sum::<usize>());
    }
    assert!(tables[0].len() + tables[1].len() >= 80);
    for id in 930..1_000 {
        let verdict = tables[id as usize % 2].check(&of(id, 0, 0, 1, 0));
        assert!(matches!(verdict, Ok(ProducerVerdict::Duplicate { .. })), "{id}");
    }
    assert_eq!(expected_of(tables[0].check(&of(7_777, 0, 0, 1, 0))), Some(1_000), "who writes is not forgotten");
    assert_eq!(budget.usage().forgotten, 1_001 - (tables[0].len() + tables[1].len()) as u64);
    tables.clear();
    assert_eq!(budget.usage().bytes, 0, "closed logs take nothing");
}

#[test]
fn among_many_producers_about_the_idlest_eighth_is_removed() {
    let (budget, mut tables) = tables(3, 16_000 * Producer::new(0).bytes());
    (0..=16_000).for_each(|id| tables[id as usize % 3].advance(&of(id, 0, 0, 1, id), 0));
    let forgotten = budget.usage().forgotten as i64;
    assert!((1_600..2_400).contains(&forgotten), "{forgotten}");
    assert!((0..=16_000).all(|id| tables[id as usize % 3].state(ProducerId(id)).is_none() == (id < forgotten)));
}

#[test]
fn a_large_table_may_change_while_another_thread_encodes_its_earlier_state() {
    let (budget, mut tables) = tables(1, BYTES_MAX);
    let table = &mut tables[0];
    (0..6_000).for_each(|offset| table.advance(&of(offset / 2, 0, offset as i32 % 2, 1, offset), 0));
    let expected = table.to_bytes();
    let frozen = table.freeze();
    table.advance(&of(7, 0, 2, 1, 6_000), 0);
    table.expire(NOW, 0);
    assert_eq!(budget.usage().bytes, 0);
    reactor::block_on(async {
        let disk = crate::disk::Disk::Ring;
        let decoded = ProducerTable::decode(&disk, frozen.encode(&disk).await).await.unwrap();
        assert!(decoded.to_bytes() == expected);
    });
}

/// Truncating a log copies its producer table, which doubles the table's memory usage.
#[test]
fn a_copied_table_counts_against_the_budget_and_may_evict_producers() {
    let (budget, mut tables) = tables(1, 100 * Producer::new(0).bytes());
    (0..90).for_each(|id| tables[0].advance(&of(id, 0, 0, 1, id), 0));
    let copy = tables[0].clone();
    assert!(budget.usage().forgotten > 0 && copy.len() + tables[0].len() <= 100);
}

/// One log was open while its producer was idle; the other was just read from the disk.
#[test]
fn idle_time_outranks_batch_order_in_eviction() {
    let (_budget, mut tables) = tables(2, 7 * Producer::new(0).bytes());
    tables[1].advance(&of(1, 0, 0, 1, 0), 0);
    tables[0].advance(&of(2, 0, 0, 1, 0), 0);
    (0..5).for_each(|minute| tables[0].expire(NOW + minute * MINUTE, 100 * MINUTE));
    (10..16).for_each(|id| tables[1].advance(&of(id, 0, 0, 1, 0), 0));
    assert_eq!((tables[0].len(), tables[1].len()), (0, 7), "one had to go");
}

#[test]
fn the_budget_counts_the_actual_size_of_copies_and_truncated_tables() {
    let (budget, mut tables) = tables(1, 1 << 20);
    (0..5).for_each(|n| tables[0].advance(&batch(0, n, 1, i64::from(n)), 0));
    assert!(tables[0].truncate_to(1));
    let mut copy = tables[0].clone();
    copy.advance(&batch(0, 1, 1, 1), 0);
    assert!(!copy.truncate_to(0));
    assert_eq!(budget.usage().bytes, tables[0].known.borrow().bytes);
}

#[test]
fn a_truncation_removes_later_batches_or_reports_that_a_rebuild_is_needed() {
    let batches: Vec<_> = (0..8).map(|n| batch(0, n * 10, 10, i64::from(n) * 10)).collect();
    let mut cut = table(&batches);
    assert!(cut.truncate_to(60));
    assert_eq!(expected_of(cut.check(&batch(0, 70, 10, 0))), Some(60));
    std::assert_matches!(cut.check(&batch(0, 50, 10, 0)), Ok(ProducerVerdict::Duplicate { .. }));
    assert!(cut.truncate_to(60));
    assert!(!cut.truncate_to(30), "batches 0 to 2 are in the log, and no longer here");
    assert!(cut.is_empty());
    let mut fenced = table(&[batch(0, 0, 10, 0), batch(1, 0, 10, 10)]);
    assert!(!fenced.truncate_to(10), "epoch 0 has written, and is no longer here");
}

/// Kafka's own reader reads these bytes up to our part, and its tools print them (checked with Kafka 4.3).
#[test]
fn the_snapshot_has_these_bytes() {
    let table = table(&[of(2, 1, 0, 1, 4), of(2, 1, 1, 3, 5), of(1, 0, 9, 1, 8)]);
    let partial = table.to_bytes();
    for state in table.states() {
        table.known.borrow_mut().producers.get_mut(&state.id.0).unwrap().is_partial = false;
    }
    let changed =
        (0..).zip(partial).zip(table.to_bytes()).filter_map(|(byte, whole)| (byte.1 != whole).then_some(byte));
    assert_eq!(
        Vec::from_iter(changed.skip_while(|(at, _)| *at < 6)),
        [(47, 0xfe)],
        "the coordinator epoch -2, after the CRC"
    );
    let hex: String = table.to_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
    let kafkas = concat!(
        "00010462887600000002",
        "0000000000000001000000000009000000000000000800000000",
        "00000000000003f0ffffffffffffffffffffffff",
        "0000000000000002000100000003000000000000000700000002",
        "00000000000003edffffffffffffffffffffffff",
    );
    let ours = concat!(
        "01",
        "00000000000003f0",
        "00",
        "00000000000003f0",
        "01",
        "00000000000000000000000400000000",
        "00000000000003ec",
    );
    assert_eq!(hex, [kafkas, ours].concat());
    assert_eq!(ProducerTable::from_bytes(&table.to_bytes()), Ok(table));
    assert_eq!(ProducerTable::from_bytes(&ProducerTable::default().to_bytes()), Ok(ProducerTable::default()));
}

#[test]
fn a_snapshot_with_two_transactions_at_one_offset_is_refused() {
    let restore = |second_offset| {
        let open = [of(1, 0, 0, 1, 4), of(2, 0, 0, 1, second_offset)].map(in_transaction);
        ProducerTable::from_bytes(&table(&open).to_bytes()).map(|table| table.open_transactions())
    };
    assert_eq!([restore(5), restore(4)], [Ok(2), Err(SnapshotError::Content)]);
}

#[test]
fn a_snapshot_that_is_cut_flipped_or_of_another_version_is_refused() {
    let bytes = table(&[of(2, 1, 0, 1, 4), of(2, 1, 1, 3, 5), of(1, 0, 9, 1, 8)]).to_bytes();
    for cut in 0..bytes.len() {
        assert!(ProducerTable::from_bytes(&bytes[..cut]).is_err(), "cut at {cut}");
    }
    for (byte, bit) in (0..bytes.len()).flat_map(|byte| (0..8).map(move |bit| (byte, bit))) {
        let mut flipped = bytes.clone();
        flipped[byte] ^= 1 << bit;
        assert!(ProducerTable::from_bytes(&flipped).is_err(), "byte {byte} bit {bit}");
    }
    let mut newer = bytes.clone();
    newer[1] = 2;
    assert_eq!(ProducerTable::from_bytes(&newer), Err(SnapshotError::Version));
}

proptest! {
    /// After any history, a snapshot restores the same table. Whenever `truncate_to` reports that no rebuild is needed,
    /// the truncated table agrees with one rebuilt from the log.
    #[test]
    fn snapshots_and_truncations_agree_with_the_log(
        steps in prop::collection::vec((0..4_i64, 1..5_i32, prop::bool::weighted(0.05)), 1..60),
        cut in 0..60_usize,
    ) {
        let mut log = Vec::new();
        let mut next = [(0_i16, 0_i32); 4];
        let mut end = 0;
        for (id, count, bump) in steps {
            let (epoch, sequence) = &mut next[id as usize];
            if bump {
                (*epoch, *sequence) = (*epoch + 1, 0);
            }
            let header = of(id, *epoch, *sequence, count, end);
            prop_assert!(is_taken(table(&log).check(&header)));
            log.push(header);
            *sequence += count;
            end += i64::from(count);
        }
        let mut whole = table(&log);
        prop_assert_eq!(ProducerTable::from_bytes(&whole.to_bytes()), Ok(whole.clone()));
        log.truncate(cut);
        let anew = table(&log);
        if whole.truncate_to(log.last().map_or(0, BatchHeader::end_offset)) {
            prop_assert_eq!(whole.len(), anew.len());
            for header in log.iter().rev().take(1) {
                prop_assert_eq!(whole.check(header), anew.check(header));
            }
            for (id, (epoch, _)) in next.iter().enumerate() {
                for sequence in 0..30 {
                    let probe = of(id as i64, *epoch, sequence, 1, 0);
                    prop_assert_eq!(is_taken(whole.check(&probe)), is_taken(anew.check(&probe)));
                }
            }
        }
    }
}
