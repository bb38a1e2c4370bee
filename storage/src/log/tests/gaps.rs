//! Logs with ranges of offsets without records, as a follower gets them from a leader that has compacted its log.

use model::LeaderEpoch;
use records::batch::{self, BatchHeader, ForConsumers};

use super::rig::{Rig, Stored, batch, producer_batch};
use crate::disk::sim_block_on;
use crate::log::CutTail;
use crate::log::LogConfig;
use crate::producers::ProducerVerdict;

const EPOCH: LeaderEpoch = LeaderEpoch(0);
const PRODUCER: (i64, i16, i32) = (1, 0, 0);

fn gap(from: i64, to: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    BatchHeader::gap(from..to, EPOCH).write(&[], &mut bytes);
    bytes
}

/// A log with records at offsets 0 to 4 and 1,000 to 1,002. Between them there are only gaps, and the last batch of a
/// producer without its records.
fn rig() -> Rig {
    let mut rig = Rig::new(3, LogConfig { tail_cache_bytes: 0, ..LogConfig::default() });
    let emptied = BatchHeader::parse(&producer_batch(4, 100, 9, 1, PRODUCER)).expect("valid").emptied();
    let mut last_of_producer = Vec::new();
    emptied.write(&[], &mut last_of_producer);
    let batches = [
        (0, batch(5, 300, 10, 1)),
        (5, gap(5, 700)),
        (700, last_of_producer),
        (704, gap(704, 1000)),
        (1000, batch(3, 300, 20, 2)),
    ];
    for (base_offset, mut bytes) in batches {
        batch::assign(&mut bytes, base_offset, EPOCH);
        let end_offset = rig.log().append_as_follower(&bytes, 10).expect("it comes next");
        rig.stored.push(Stored { base_offset, end_offset, bytes: bytes.into() });
    }
    rig
}

/// Checks that a read from any offset returns what follows. If there is no record at that offset, the first batch
/// begins exactly there.
fn check_reads(rig: &mut Rig) {
    for from in [0, 4, 5, 6, 350, 699, 700, 703, 704, 999, 1000, 1002] {
        let (records, next) = rig.read(from, 1003, 1 << 20).expect("it can be read");
        let first = batch::validate(&records).expect("a batch");
        assert_eq!(next, 1003);
        assert!(first.base_offset <= from && from < first.end_offset(), "{from} is in the first batch");
        assert!(!first.is_gap() || first.base_offset == from, "a follower whose log ends at {from} can append it");
    }
    let (records, next) = rig.read(5, 1003, 100).expect("it can be read");
    assert_eq!((records, next), (gap(5, 700), 700));
    let (records, next) = rig.read(6, 350, 100).expect("it can be read");
    assert_eq!((records, next), (gap(6, 350), 350), "a gap is cut at the limit");
}

#[test]
fn a_log_with_gaps_is_read_and_recovered_as_any_other() {
    let mut rig = rig();
    check_reads(&mut rig);
    rig.flush_all();
    rig.crash(1);
    check_reads(&mut rig);
    let last_of_producer = BatchHeader { base_offset: 700, ..BatchHeader::parse(&rig.stored[2].bytes).expect("valid") };
    let known = rig.log().producers().check(&last_of_producer);
    std::assert_matches!(known, Ok(ProducerVerdict::Duplicate { base_offset: 700, .. }));
}

#[test]
fn searches_by_time_find_records_only() {
    let mut rig = rig();
    rig.flush_all();
    let mut found = |timestamp: Option<i64>| {
        let plan = match timestamp {
            Some(timestamp) => rig.log().timestamp_plan(timestamp, 1003),
            None => rig.log().max_timestamp_plan(704),
        };
        let found = sim_block_on(&rig.sim, plan.expect("planned").execute()).expect("it can be searched");
        found.map(|found| found.offset)
    };
    assert_eq!(
        [found(Some(-1)), found(Some(10)), found(Some(11)), found(Some(21))],
        [Some(0), Some(0), Some(1000), None]
    );
    assert_eq!(found(None), Some(0), "below the second records");
}

#[test]
fn a_log_can_be_trimmed_and_truncated_within_a_gap() {
    let mut rig = rig();
    rig.flush_all();
    rig.log().trim(300);
    rig.checkpoint();
    rig.crash(2);
    assert_eq!(rig.log().offsets().log_start_offset, 300);
    let (records, _) = rig.read(300, 1003, 100).expect("it can be read");
    assert_eq!(BatchHeader::parse(&records).expect("a batch").base_offset, 300);

    rig.log().trim(800);
    let now_ms = rig.now_ms;
    let mut plan = rig
        .log()
        .truncate_plan(900, CutTail::Uncommitted, now_ms)
        .expect("nothing is in flight")
        .expect("there is more");
    let done = sim_block_on(&rig.sim, plan.execute()).expect("nothing is short");
    assert_eq!(rig.log().apply_truncate(done).expect("the disk works"), 704, "the gap goes whole");
    let end = rig.log().append_as_follower(&gap(704, 2000), 10);
    assert_eq!(end, Ok(2000), "its leader sends it again");
}

#[test]
fn consumers_get_a_batch_without_records_only_if_there_is_no_other() {
    let mut rig = rig();
    let stored: Vec<Vec<u8>> = rig.stored.iter().map(|stored| stored.bytes.to_vec()).collect();
    let mut read = |from, to| ForConsumers::of(rig.read(from, to, 1 << 20).expect("it can be read").0.into());
    assert_eq!(read(0, 1003), ForConsumers::Records([&stored[0][..], &stored[4]].concat().into()));
    assert_eq!(read(0, 1000), ForConsumers::Records(stored[0].clone().into()));
    assert_eq!(read(5, 1000), ForConsumers::OnlyOffsets(stored[3].clone().into()));
    assert_eq!(read(1003, 1003), ForConsumers::Records(Vec::new().into()));
}
