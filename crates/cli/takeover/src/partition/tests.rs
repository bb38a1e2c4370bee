//! Copies small logs in memory. Most cases are faults that other copiers have had.

use model::transaction::{Marker, Outcome, Producer};
use model::{LeaderEpoch, ProducerId};
use records::batch::{self, BatchBuilder, NewRecord};

use super::*;

const CONTROL: i16 = 0x20;

#[derive(Default)]
struct Log {
    offsets: Range<i64>,
    batches: Vec<Vec<u8>>,
}

impl Log {
    fn push(&mut self, offset: i64, mut batch: Vec<u8>) {
        batch::assign(&mut batch, offset, LeaderEpoch(7));
        self.offsets.end = batch::validate(&batch).unwrap().end_offset();
        self.batches.push(batch);
    }

    /// A batch with a record for each letter.
    fn add(&mut self, offset: i64, letters: &str) {
        let batch = BatchBuilder::new(0).producer(ProducerId(0), 0, 0);
        self.push(
            offset,
            letters.as_bytes().chunks(1).fold(batch, |it, value| it.with(NewRecord::value(value))).build(),
        );
    }

    fn lose_last(&mut self) {
        self.offsets.end = BatchHeader::parse(&self.batches.pop().unwrap()).unwrap().base_offset;
    }

    /// Ends with half a batch, as Kafka's responses do.
    fn read(&self, offset: i64) -> Vec<u8> {
        let mut from =
            self.batches.iter().filter(|it| BatchHeader::parse(it).map_or(true, |it| it.end_offset() > offset));
        let whole = from.by_ref().take(2).flatten().copied().collect::<Vec<u8>>();
        [whole, from.next().map_or(Vec::new(), |cut| cut[..cut.len() / 2].to_vec())].concat()
    }

    fn bases(&self) -> Vec<i64> {
        self.batches.iter().map(|it| batch::validate(it).unwrap().base_offset).collect()
    }
}

#[derive(Default)]
struct Rig {
    source: Log,
    here: Log,
    retention_ms: Option<i64>,
    now_ms: i64,
    redirects: bool,
    missed: Vec<Range<i64>>,
}

impl Rig {
    fn copier(&self) -> PartitionCopy {
        PartitionCopy::new(CaughtUp::new(0, self.retention_ms), self.retention_ms)
    }

    fn run_anew(&mut self) -> Result<(), Stop> {
        self.run(&mut self.copier())
    }

    fn run(&mut self, copy: &mut PartitionCopy) -> Result<(), Stop> {
        (0..100).try_for_each(|_| self.step(copy))
    }

    fn step(&mut self, copy: &mut PartitionCopy) -> Result<(), Stop> {
        let offsets = self.source.offsets.clone();
        match copy.step() {
            Step::Locate => copy.on_located(self.here.offsets.clone()),
            Step::Bound => self.missed.extend(copy.on_bounds(offsets)),
            Step::Trim(offset) => {
                self.here.offsets.start = offset;
                self.here.batches.retain(|it| BatchHeader::parse(it).unwrap().end_offset() > offset);
                copy.on_trimmed(offset);
            }
            Step::Recall(offset) => match self.here.read(offset) {
                batches if batches.is_empty() => copy.last = Last::None,
                batches => copy.on_recalled(&batches),
            },
            Step::Fetch(offset) if !(offsets.start..=offsets.end).contains(&offset) => copy.doubt_source(),
            Step::Fetch(offset) => {
                let (batches, during_ms) = (&self.source.read(offset), self.now_ms..self.now_ms);
                let is_redirected = self.redirects && !copy.insists_on_leader();
                let batches = if is_redirected { &[][..] } else { batches };
                let fetched = Fetched { offsets: offsets.clone(), batches, had_room: true, is_redirected, during_ms };
                let Some(import) = copy.on_fetched(&fetched)? else { return Ok(()) };
                if import.offsets.start != self.here.offsets.end {
                    copy.doubt_copy();
                    return Ok(());
                }
                assert!(import.offsets.start >= offsets.start || self.here.batches.is_empty(), "a hole");
                assert!(import.offsets.end - import.offsets.start <= SKIP_MAX + 10);
                self.here.batches.extend(batch::batches(&import.batches).map(|it| it.unwrap().1.to_vec()));
                self.here.offsets.end = import.offsets.end;
                copy.on_imported(import.offsets.end);
            }
        }
        Ok(())
    }
}

fn rig(batches: &[(i64, &str)]) -> Rig {
    let mut rig = Rig::default();
    batches.iter().for_each(|(offset, letters)| rig.source.add(*offset, letters));
    rig
}

#[test]
fn batches_keep_their_offsets_and_get_imported_producer_ids() {
    let mut rig = rig(&[(0, "ab"), (2, "c"), (9, "de"), (11, "f")]);
    let mut copy = rig.copier();
    assert_eq!(copy.lag(), None);
    rig.run(&mut copy).unwrap();
    assert_eq!((rig.here.bases(), copy.lag(), copy.is_complete()), (vec![0, 2, 9, 11], Some(0), true));
    assert_eq!(batch::validate(&rig.here.batches[0]).unwrap().producer_id, ProducerId(ProducerId::IMPORTED));
}

#[test]
fn a_first_offset_far_above_32_bits_may_lie_inside_a_batch() {
    const FAR: i64 = 1 << 37;
    let mut rig = rig(&[(FAR, "abc")]);
    rig.source.offsets.start = FAR + 1;
    rig.run_anew().unwrap();
    assert_eq!((rig.here.bases(), rig.here.offsets), (vec![FAR], FAR + 1..FAR + 3));
}

#[test]
fn a_resumed_copy_keeps_its_start_and_follows_a_trim_without_new_records() {
    let mut rig = rig(&[(0, "ab"), (2, "cd")]);
    rig.run_anew().unwrap();
    let mut copy = rig.copier();
    rig.run(&mut copy).unwrap();
    assert_eq!(rig.here.offsets, 0..4);
    rig.source.offsets.start = 3;
    rig.run(&mut copy).unwrap();
    assert_eq!(rig.here.offsets, 3..4);
}

#[test]
fn an_empty_source_gives_an_empty_copy_at_the_same_offset() {
    let mut rig = Rig { source: Log { offsets: 50..50, batches: Vec::new() }, ..Rig::default() };
    rig.run_anew().unwrap();
    assert_eq!((rig.here.offsets, rig.missed), (50..50, vec![]));
}

#[test]
fn an_overtaken_copy_is_emptied_before_it_skips() {
    let mut rig = rig(&[(0, "ab")]);
    rig.run_anew().unwrap();
    rig.source.add(20, "c");
    rig.source.offsets.start = 20;
    rig.run_anew().unwrap();
    assert_eq!((rig.here.bases(), rig.here.offsets, rig.missed.as_slice()), (vec![20], 20..21, &[2..20; 1][..]));
}

#[test]
fn a_resumption_may_begin_at_a_marker() {
    let mut rig = rig(&[(0, "a")]);
    let producer = Producer { id: ProducerId(0), epoch: 0 };
    rig.source.push(1, batch::marker(&Marker { producer, coordinator_epoch: 0, outcome: Outcome::Abort }, 0));
    rig.run_anew().unwrap();
    rig.source.add(2, "b");
    rig.run_anew().unwrap();
    assert_eq!(rig.here.bases(), [0, 1, 2]);
    assert_eq!(batch::read_marker(&rig.here.batches[1]).unwrap().producer.id, imported_id(producer.id));
}

#[test]
fn a_source_that_has_lost_copied_records_is_noticed() {
    for replacement in ["xy", "x", "xyz"] {
        let mut rig = rig(&[(0, "a"), (1, "bc")]);
        let mut copy = rig.copier();
        rig.run(&mut copy).unwrap();
        rig.source.lose_last();
        rig.source.add(1, replacement);
        rig.source.add(rig.source.offsets.end, "d");
        copy.on_source_leader_epoch(1);
        assert_eq!(rig.run(&mut copy), Err(Stop::Diverged(2)));
        assert_eq!(rig.run_anew(), Err(Stop::Diverged(2)));
        assert_eq!(rig.here.offsets, 0..3);
    }
}

#[test]
fn a_shorter_source_is_waited_for_and_must_then_prove_itself() {
    for (retention_ms, offset, outcome) in [(None, 1, Ok(())), (Some(99), 5, Err(Stop::Diverged(2)))] {
        let mut rig = Rig { retention_ms, ..rig(&[(0, "a"), (1, "bc")]) };
        let mut copy = rig.copier();
        rig.run(&mut copy).unwrap();
        rig.source.lose_last();
        rig.run(&mut copy).unwrap();
        assert_eq!((copy.shorter_source(), copy.lag()), (Some(1), None));
        rig.source.add(offset, "bc");
        assert_eq!(rig.run(&mut copy), outcome);
    }
}

#[test]
fn a_copy_that_has_become_shorter_is_filled_again() {
    let mut rig = rig(&[(0, "a"), (1, "b")]);
    let mut copy = rig.copier();
    rig.run(&mut copy).unwrap();
    rig.here.lose_last();
    copy.doubt_copy();
    rig.run(&mut copy).unwrap();
    assert_eq!(rig.here.bases(), [0, 1]);
}

#[test]
fn two_copiers_import_each_batch_once() {
    let mut rig = rig(&Vec::from_iter((0..20).map(|offset| (offset, "a"))));
    let mut copiers = [rig.copier(), rig.copier()];
    (0..200).for_each(|turn| rig.step(&mut copiers[turn % 2]).unwrap());
    assert_eq!(rig.here.bases(), rig.source.bases());
}

#[test]
fn a_late_copy_stops_only_where_the_source_was_compacted() {
    for (now_ms, offset, outcome) in [(99, 5, Ok(())), (100, 1, Ok(())), (100, 5, Err(Stop::Stale(1)))] {
        let mut rig = Rig { retention_ms: Some(100), ..rig(&[(0, "a")]) };
        rig.run_anew().unwrap();
        rig.source.add(offset, "b");
        rig.now_ms = now_ms;
        assert_eq!(rig.run_anew(), outcome);
    }
}

#[test]
fn a_late_copy_stops_also_if_compaction_was_switched_off_meanwhile() {
    let mut rig = Rig { retention_ms: Some(100), ..rig(&[(0, "a")]) };
    rig.run_anew().unwrap();
    rig.source.add(5, "b");
    (rig.now_ms, rig.retention_ms) = (100, None);
    assert_eq!(rig.run(&mut PartitionCopy::new(CaughtUp::new(0, Some(100)), None)), Err(Stop::Stale(1)));
}

#[test]
fn a_copy_that_keeps_up_never_gets_late() {
    let mut rig = Rig { retention_ms: Some(100), now_ms: 1_000, ..Rig::default() };
    let mut copy = rig.copier();
    for round in 1..10 {
        rig.source.add(5 * round, "a");
        rig.now_ms += 60;
        rig.run(&mut copy).unwrap();
    }
    assert_eq!(copy.caught_up(), CaughtUp::new(rig.now_ms, Some(100)));
}

#[test]
fn offsets_are_skipped_only_when_a_later_batch_proves_them_absent() {
    let mut rig = Rig { retention_ms: Some(i64::MAX), ..rig(&[(0, "a")]) };
    rig.source.offsets.end = 9;
    let mut copy = rig.copier();
    rig.run(&mut copy).unwrap();
    rig.now_ms += SILENCE_MS_MAX;
    assert_eq!((rig.run(&mut copy), rig.here.offsets.end, copy.is_complete()), (Err(Stop::Silent(1)), 1, false));
    rig.source.add(9, "b");
    rig.run(&mut copy).unwrap();
    assert_eq!((rig.here.bases(), copy.is_complete()), (vec![0, 9], true));
}

#[test]
fn a_redirected_copy_insists_on_the_leader() {
    let mut rig = Rig { retention_ms: Some(100), redirects: true, ..rig(&[(0, "a"), (1, "b")]) };
    rig.run_anew().unwrap();
    assert_eq!(rig.here.bases(), [0, 1]);
}

#[test]
fn an_unknown_control_batch_becomes_a_gap_but_an_unreadable_marker_stops_the_copy() {
    let control = |kind: u8| {
        let record = NewRecord { key: Some(&[0, 0, 0, kind]), ..NewRecord::default() };
        BatchBuilder::new(0).producer(ProducerId(0), 0, 0).attributes(CONTROL).with(record).build()
    };
    let mut rig = rig(&[(0, "a")]);
    rig.source.push(1, control(99));
    rig.source.add(2, "b");
    rig.source.push(3, control(1));
    assert_eq!(rig.run_anew(), Err(Stop::Unfit(3, ImportedError::NoMarker)));
    assert_eq!(rig.here.bases(), [0, 2]);
}

#[test]
fn old_and_damaged_batches_stop_the_copy_at_their_offsets() {
    for (position, byte) in [(16, 1), (62, 0xff)] {
        let mut rig = rig(&[(0, "a"), (1, "b")]);
        rig.source.batches[1][position] = byte;
        let stop = rig.run_anew().unwrap_err();
        assert!(matches!((&stop, byte), (Stop::OldFormat(1), 1) | (Stop::Damaged(1, _), 0xff)), "{stop}");
        assert_eq!((rig.here.bases(), stop.is_final()), (vec![0], false));
        assert_eq!(Stop::within(&rig.source.read(0)), Some(stop));
    }
}
