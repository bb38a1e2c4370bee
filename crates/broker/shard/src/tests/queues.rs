//! The leader's side of share groups. The tests play the coordinator.

use std::ops::Range;
use std::time::Duration;

use futures_lite::future::{block_on, poll_once};
use groups::Response;
use mesh::message::*;
use mesh::{Caller, ReplyFuture};
use metadata::change::{
    Action, ConfigChange, ConfigOwner, ConfigRecord, CreateTopics, PartitionRecord, SetConfigs, TopicRecord,
};
use model::share::{Loaded, Progress, ProgressError, StateEpoch, Unfinished};
use model::transaction::{Marker, Outcome, Producer};
use model::{Id, LeaderEpoch, ProducerId, ShardId};
use records::Records;
use records::batch::{self, BatchBuilder, Compression, NewRecord};

use super::rig::{Rig, id};

/// Shorter than a turn.
const MOMENT: Duration = Duration::from_millis(1);

fn session(number: u64) -> ShareSession {
    ShareSession { group_id: "group".into(), holder: Holder(ShardId(0), number) }
}

fn acquire(by: u64, records_max: usize) -> AcquireShares {
    let (partitions, mode, bytes_max) = (vec![id(0)], AcquireMode::RecordLimit, 1 << 20);
    AcquireShares {
        session: session(by),
        partitions,
        mode,
        records_max,
        bytes_max,
        first_batch_bytes_max: Some(bytes_max),
    }
}

fn acknowledge(by: u64, offsets: Range<i64>, verdict: Verdict) -> AcknowledgeShares {
    AcknowledgeShares { session: session(by), parts: vec![(id(0), vec![Acknowledgement { offsets, verdict }])] }
}

impl Rig {
    /// One batch of ten large records, and sessions that have joined at its start.
    fn with_sessions(sessions: u64) -> Rig {
        let rig = Rig::new(1);
        let topic = TopicRecord {
            id: Id { high: 1, low: 2 },
            name: "__consumer_offsets".into(),
            partitions: vec![PartitionRecord { replicas: vec![1], isr: vec![1], leader: 1, ..Default::default() }],
            configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
            ..Default::default()
        };
        rig.run(rig.change(Action::CreateTopics(CreateTopics { topics: vec![topic] }))).unwrap();
        let batch = (0..10).fold(BatchBuilder::new(rig.shard.cx.rt.wall_ms()), |batch, byte| {
            batch.with(NewRecord::value(&[byte; 4_000]))
        });
        rig.run(rig.begin_append(0, batch)).unwrap();
        (0..sessions).for_each(|by| rig.join(by, 1, Some(Progress::starting_at(0))));
        rig
    }

    fn send<C: Call<To = ShardRequest>>(&self, call: C) -> ReplyFuture<C> {
        let (caller, reply) = Caller::here();
        self.shard.serve(call.into_request(), caller);
        reply
    }

    fn reply<C: Call>(&self, reply: &mut ReplyFuture<C>) -> Option<C::Reply> {
        self.pass(MOMENT);
        block_on(poll_once(reply)).map(Result::unwrap)
    }

    fn take(&self, by: u64, records_max: usize) -> Vec<(Range<i64>, u16)> {
        let acquired = self.run(self.send(acquire(by, records_max))).unwrap().remove(0).unwrap();
        acquired.deliveries.into_iter().map(|it| (it.offsets, it.count)).collect()
    }

    fn wait(&self, by: u64) -> (ReplyFuture<AwaitShares>, tokio::sync::oneshot::Sender<()>) {
        let (waits, is_over) = tokio::sync::oneshot::channel();
        (self.send(AwaitShares { session: session(by), partitions: vec![id(0)], is_over }), waits)
    }

    fn answer(&self, response: Response) {
        self.pass(10 * MOMENT);
        let [caller] = <[Caller; 1]>::try_from(self.group_calls.take()).ok().expect("one call is in flight");
        caller.reply::<CoordinateGroup>(Ok(response));
        self.pass(MOMENT);
    }

    fn join(&self, by: u64, state_epoch: i64, progress: Option<Progress>) {
        assert_eq!(self.take(by, 99), []);
        self.answer(Response::LoadProgress(Ok(Loaded { state_epoch: StateEpoch(state_epoch), number: 0, progress })));
    }

    fn store(&self, outcome: Result<(), ProgressError>) {
        self.answer(Response::StoreProgress(vec![outcome]));
    }
}

#[test]
fn an_acknowledgement_is_confirmed_by_a_write_that_has_it() {
    let rig = Rig::with_sessions(1);
    assert_eq!(rig.take(0, 99), [(0..10, 1)]);
    let first = &mut rig.send(acknowledge(0, 0..2, Verdict::Accept));
    rig.store(Err(ProgressError::Unavailable));
    rig.pass(10 * MOMENT);
    let second = &mut rig.send(acknowledge(0, 2..4, Verdict::Accept));
    assert_eq!(rig.reply(first), None);
    rig.store(Ok(()));
    assert_eq!([rig.reply(first), rig.reply(second)], [Some(vec![Ok(())]), None]);
    rig.store(Err(ProgressError::Fenced));
    assert_eq!((rig.reply(second), rig.shard.cx.metrics.share_locks.get()), (Some(vec![Err(ShareError::Fenced)]), 0));
}

#[test]
fn the_pause_after_a_refused_write_holds_up_no_other_group() {
    let rig = Rig::with_sessions(1);
    let other = || ShareSession { group_id: "other".into(), ..session(1) };
    let fetch = || drop(rig.run(rig.send(AcquireShares { session: other(), ..acquire(1, 9) })));
    fetch();
    let progress = Some(Progress::starting_at(0));
    rig.answer(Response::LoadProgress(Ok(Loaded { state_epoch: StateEpoch(1), number: 0, progress })));
    fetch();
    rig.take(0, 99);
    let refused = &mut rig.send(acknowledge(0, 0..2, Verdict::Accept));
    for _ in 0..8 {
        rig.pass(200 * MOMENT);
        rig.store(Err(ProgressError::Unavailable));
    }
    let served = &mut rig.send(AcknowledgeShares { session: other(), ..acknowledge(1, 0..2, Verdict::Accept) });
    rig.store(Ok(()));
    assert_eq!([rig.reply(served), rig.reply(refused)], [Some(vec![Ok(())]), None]);
}

#[test]
fn a_chosen_start_and_a_truncation_are_stored_before_the_first_delivery() {
    for progress in [None, Some(Progress::reset_to(50, LeaderEpoch(0)))] {
        let rig = Rig::with_sessions(0);
        rig.join(0, 1, progress);
        rig.produce(0, 10);
        assert_eq!(rig.take(0, 99), []);
        rig.store(Ok(()));
        assert_eq!(rig.take(0, 99), [(10..11, 1)]);
    }
}

#[test]
fn the_first_fetch_decides_the_start_even_if_its_session_closes_during_the_load() {
    let rig = Rig::with_sessions(0);
    assert_eq!(rig.take(0, 99), []);
    drop(rig.send(CloseShare(session(0))));
    rig.produce(0, 10);
    rig.answer(Response::LoadProgress(Ok(Loaded { state_epoch: StateEpoch(1), number: 0, progress: None })));
    assert_eq!(rig.take(1, 99), []);
    rig.store(Ok(()));
    rig.join(1, 1, None);
    assert_eq!(rig.take(1, 99), [(10..11, 1)]);
}

#[test]
fn a_transaction_that_commits_during_the_load_is_not_skipped() {
    let rig = Rig::with_sessions(0);
    let configs = vec![ConfigRecord { name: "share.isolation.level".into(), value: Some("read_committed".into()) }];
    let changes = vec![ConfigChange { owner: Some(ConfigOwner::Group("group".into())), configs }];
    rig.run(rig.change(Action::SetConfigs(SetConfigs { changes }))).unwrap();
    let producer = Producer { id: ProducerId(7), epoch: 0 };
    let batch = BatchBuilder::new(0).with(NewRecord::value(b"job")).in_transaction(producer);
    let transaction = Some(InTransaction { id: "shop".into(), is_v2: false });
    let appended = rig.begin_append_in(0, batch.producer(producer.id, producer.epoch, 0), transaction);
    rig.shard.replicas.produces.enlist_requests.take().iter().for_each(|it| rig.shard.replicas.on_enlisted(it, Ok(())));
    assert!(rig.run(appended).unwrap()[0].is_ok());
    assert_eq!(rig.take(0, 99), []);

    let marker = Marker { producer, coordinator_epoch: 0, outcome: Outcome::Commit };
    let commit =
        WriteMarker { partition: id(0), leader_epoch: LeaderEpoch(0), marker, is_v2: false, prepare_offset: Some(0) };
    rig.run(rig.send(commit)).unwrap().unwrap();
    rig.join(0, 1, None);
    rig.store(Ok(()));
    assert_eq!(rig.take(0, 99), [(10..11, 1)]);
}

#[test]
fn a_share_without_sessions_stops_waiting_for_its_coordinator() {
    let rig = Rig::with_sessions(0);
    rig.take(0, 99);
    drop(rig.send(CloseShare(session(0))));
    rig.pass(MOMENT);
    assert!(rig.shard.cx.metrics.queue_memory.get() > 0);
    rig.pass(Duration::from_secs(61));
    assert_eq!(rig.shard.cx.metrics.queue_memory.get(), 0);
}

#[test]
fn a_new_session_finds_a_reset() {
    let rig = Rig::with_sessions(1);
    (0..2).for_each(|_| rig.join(1, 2, Some(Progress::starting_at(7))));
    assert_eq!(rig.take(1, 99), [(7..10, 1)]);
}

#[test]
fn records_that_were_delivered_after_a_deletion_of_the_group_are_not_skipped() {
    let undecided = || Response::LoadProgress(Ok(Loaded { state_epoch: StateEpoch(2), number: 0, progress: None }));
    for is_found_by_write in [true, false] {
        let rig = Rig::with_sessions(1);
        rig.produce(0, 10);
        assert_eq!(rig.take(0, 99), [(0..11, 1)]);
        if is_found_by_write {
            drop(rig.send(CloseShare(session(0))));
            rig.store(Err(ProgressError::Fenced));
        } else {
            rig.pass(Duration::from_secs(5));
            rig.answer(undecided());
        }
        rig.answer(undecided());
        assert_eq!(rig.take(1, 99), []);
        rig.store(Ok(()));
        rig.answer(undecided());
        assert_eq!(rig.take(1, 99), [(10..11, 1)]);
    }
}

/// KAFKA-19567.
#[test]
fn a_record_wakes_one_waiting_fetch_and_a_lost_leadership_all() {
    let rig = Rig::with_sessions(3);
    rig.take(0, 99);
    let mut waits = [2, 1, 0].map(|by| rig.wait(by));
    rig.produce(0, 10);
    assert_eq!((rig.take(0, 99), rig.take(2, 99)), (vec![], vec![(10..11, 1)]));
    assert_eq!(waits.each_mut().map(|(reply, _)| rig.reply(reply)), [Some(()), None, None]);
    let accepted = &mut rig.send(acknowledge(0, 0..2, Verdict::Accept));
    rig.follow(0);
    assert!(waits[1..].iter_mut().all(|(reply, _)| rig.reply(reply).is_some()));
    assert_eq!(rig.reply(accepted), Some(vec![Err(FetchError::NotLeader.into())]));
}

#[test]
fn an_expiry_wakes_a_waiting_fetch_and_spares_renewed_locks() {
    let rig = Rig::with_sessions(2);
    rig.pass(Duration::from_secs(1));
    rig.take(0, 99);
    let (mut called, _waits) = rig.wait(1);
    rig.pass(Duration::from_millis(29_900));
    assert_eq!(rig.reply(&mut rig.send(acknowledge(0, 0..4, Verdict::Renew))), Some(vec![Ok(())]));
    assert_eq!(rig.reply(&mut called), None);
    rig.pass(Duration::from_millis(100));
    assert_eq!((rig.reply(&mut called), rig.take(1, 99)), (Some(()), vec![(4..10, 2)]));
}

#[test]
fn the_pause_of_a_quota_prolongs_the_locks_of_its_session() {
    let rig = Rig::with_sessions(2);
    assert_eq!([rig.take(0, 3), rig.take(1, 7)], [[(0..3, 1)], [(3..10, 1)]]);
    drop(rig.send(ProlongShares { session: session(0), pause: Duration::from_secs(2) }));
    for (seconds, locks) in [(31, 3), (2, 0)] {
        rig.pass(Duration::from_secs(seconds));
        assert_eq!(rig.shard.cx.metrics.share_locks.get(), locks);
    }
}

#[test]
fn a_closed_session_leaves_no_locks_even_of_a_fetch_under_way() {
    let rig = Rig::with_sessions(2);
    rig.take(0, 3);
    drop((rig.send(acquire(0, 3)), rig.send(CloseShare(session(0)))));
    rig.store(Ok(()));
    assert_eq!(rig.take(1, 99), [(0..3, 2), (3..10, 1)]);
}

#[test]
fn an_idle_share_returns_its_memory() {
    let rig = Rig::with_sessions(1);
    assert!(rig.shard.cx.metrics.queue_memory.get() > 0);
    rig.pass(Duration::from_secs(61));
    assert_eq!(rig.shard.cx.metrics.queue_memory.get(), 0);
}

#[test]
fn a_full_budget_refuses_new_shares_and_serves_the_others() {
    let rig = Rig::with_sessions(1);
    let _all = rig.shard.queues.fill_budget();
    let other = AcquireShares { session: ShareSession { group_id: "other".into(), ..session(1) }, ..acquire(1, 9) };
    assert_eq!(rig.run(rig.send(other)).unwrap().remove(0).err(), Some(ShareError::OverBudget));
    (0..10).for_each(|_| rig.produce(0, 10));
    assert_eq!(rig.take(0, 99), [(0..16, 1)]);
}

#[test]
fn a_full_budget_loads_many_unfinished_records_but_not_many_ranges() {
    for (ranges, outcome) in [(1, Ok(16)), (30, Err(ShareError::OverBudget))] {
        let (rig, length) = (Rig::with_sessions(0), 30 / ranges);
        (0..20).for_each(|_| rig.produce(0, 10));
        rig.take(0, 99);
        let _all = rig.shard.queues.fill_budget();
        let range = |it: i64| Unfinished { offsets: it * length..(it + 1) * length, deliveries: (it % 2) as u16 };
        let unfinished = (0..ranges).map(range).collect();
        rig.join(0, 1, Some(Progress { end_offset: 30, unfinished, ..Progress::default() }));
        assert_eq!(rig.run(rig.send(acquire(0, 99))).unwrap().remove(0).map(|it| it.count()), outcome);
    }
}

#[test]
fn deleted_records_are_skipped_but_can_be_acknowledged() {
    let rig = Rig::with_sessions(1);
    rig.take(0, 2);
    let parts = vec![DeleteRecordsPart { partition: id(0), before_offset: Some(6), is_import: false }];
    assert_eq!(rig.run(rig.send(DeleteRecords { parts, timeout: Duration::from_secs(4) })), Ok(vec![Ok(6)]));
    rig.store(Ok(()));
    assert_eq!(rig.take(0, 99), [(6..10, 1)]);
    let accepted = &mut rig.send(acknowledge(0, 0..2, Verdict::Accept));
    rig.store(Ok(()));
    assert_eq!(rig.reply(accepted), Some(vec![Ok(())]));
}

#[test]
fn a_large_batch_is_sent_with_only_the_locked_records_and_withheld_without_room() {
    let rig = Rig::with_sessions(1);
    for start in [0, 3] {
        let small = AcquireShares { bytes_max: 100, first_batch_bytes_max: Some(100), ..acquire(0, 3) };
        assert!(rig.run(rig.send(small)).unwrap().remove(0).unwrap().withheld_bytes > Some(40_000));
        let bytes = rig.run(rig.send(acquire(0, 3))).unwrap().remove(0).unwrap().records.joined();
        batch::validate(&bytes).unwrap();
        let records = Records::of(&bytes, usize::MAX).unwrap();
        let got = records.iter().map(Result::unwrap).map(|it| (it.offset, it.value.unwrap()[0]));
        assert!(got.eq((start..start + 3).map(|offset| (offset, offset as u8))));
    }
}

#[test]
fn a_compressed_batch_is_sent_about_once_and_a_retry_has_only_its_records() {
    let value = |offset: i64| format!("job {} of the batch", offset.wrapping_mul(0x1e37_79b9_7f4a_7c15));
    for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        let rig = Rig::with_sessions(1);
        rig.take(0, 99);
        let whole = || {
            let empty = BatchBuilder::new(rig.shard.cx.rt.wall_ms()).compression(codec);
            (10..1_010).fold(empty, |batch, offset| batch.with(NewRecord::value(value(offset).as_bytes())))
        };
        rig.run(rig.begin_append(0, whole())).unwrap();
        let fetch = |offsets: Vec<i64>| {
            let bytes = rig.run(rig.send(acquire(0, 125))).unwrap().remove(0).unwrap().records.joined();
            batch::validate(&bytes).unwrap();
            let records = Records::of(&bytes, usize::MAX).unwrap();
            let got = records.iter().map(Result::unwrap).map(|it| (it.offset, it.value.unwrap().to_vec()));
            assert!(got.eq(offsets.into_iter().map(|offset| (offset, value(offset).into_bytes()))), "{codec:?}");
            bytes.len()
        };
        let sent: usize = (10..1_010).step_by(125).map(|start| fetch((start..start + 125).collect())).sum();
        assert!(sent < 2 * whole().build().len(), "{codec:?}: {sent} bytes");
        for offset in [20, 900] {
            drop(rig.send(acknowledge(0, offset..offset + 1, Verdict::Release)));
        }
        fetch(vec![20, 900]);
    }
}

#[test]
fn a_batch_that_exceeds_the_budget_without_its_compression_is_cut_too() {
    let rig = Rig::with_sessions(1);
    rig.take(0, 99);
    let padding = "-".repeat(20_000);
    let value = |offset: i64| format!("{}{padding}", offset.wrapping_mul(0x1e37_79b9_7f4a_7c15));
    let empty = BatchBuilder::new(rig.shard.cx.rt.wall_ms()).compression(Compression::Zstd);
    let whole = (10..1_010).fold(empty, |batch, offset| batch.with(NewRecord::value(value(offset).as_bytes())));
    rig.run(rig.begin_append(0, whole)).unwrap();
    for _ in 0..10 {
        let acquired = rig.run(rig.send(acquire(0, 100))).unwrap().remove(0).unwrap();
        assert!(acquired.records.headers().map(|it| it.record_count).eq([100]));
    }
}

#[test]
fn a_batch_that_a_retry_keeps_decompressed_is_charged() {
    let rig = Rig::with_sessions(1);
    let value = Vec::from_iter((0..2_000u32).flat_map(|number| number.wrapping_mul(0x9e37_79b9).to_be_bytes()));
    for _ in 0..4 {
        let empty = BatchBuilder::new(rig.shard.cx.rt.wall_ms()).compression(Compression::Zstd);
        rig.run(rig.begin_append(0, (0..10).fold(empty, |batch, _| batch.with(NewRecord::value(&value))))).unwrap();
    }
    assert_eq!(rig.take(0, 99), [(0..50, 1)]);
    // So many records are compressed on another thread, which gives the test a moment to look.
    for offset in [10, 20, 30, 40] {
        drop(rig.send(acknowledge(0, offset..offset + 5, Verdict::Release)));
    }
    let is_charged = || {
        // Any call brings the metric up to date.
        drop(rig.send(MeasureShares { session: session(0), partitions: vec![id(0)] }));
        rig.shard.cx.metrics.queue_memory.get() > 80_000
    };
    let mut retry = rig.send(acquire(0, 99));
    while !is_charged() {
        assert!(block_on(poll_once(&mut retry)).is_none(), "the retry has ended without a charge");
        rig.pass(MOMENT / 100);
    }
    rig.run(retry).unwrap();
    assert!(!is_charged());
}

#[test]
fn a_fetch_reads_on_until_it_has_its_bytes() {
    let rig = Rig::with_sessions(1);
    for _ in 0..8 {
        let batch = BatchBuilder::new(rig.shard.cx.rt.wall_ms()).with(NewRecord::value(&vec![7; 400_000]));
        rig.run(rig.begin_append(0, batch)).unwrap();
    }
    for count in [1, 2] {
        let call = AcquireShares { bytes_max: 2_500_000, ..acquire(0, 99) };
        let acquired = rig.run(rig.send(call)).unwrap().remove(0).unwrap();
        assert_eq!(acquired.deliveries, [Delivery { offsets: 0..16, count }]);
        assert!(acquired.records.headers().map(|it| it.end_offset()).eq(10..=16));
        drop(rig.send(acknowledge(0, 0..16, Verdict::Release)));
    }
}
