//! One session of a member, which accepts, releases, rejects and renews records, stalls, and crashes on the poisoned
//! record. It reports all that to the checkers.
//!
//! *Why* it sends ListOffsets: a share fetch names no leader epoch. If the broker leads in the same epoch before and
//! after a fetch, the deliveries and their locks belong to that epoch.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context, Result, anyhow, ensure};
use kafka_protocol::ResponseError::{self, InvalidRecordState};
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use records::batch::batches;

use super::protocol::{Ack, Acks, Session, Then, acquired, succeeded};
use crate::check::Checker;
use crate::check::queue::{Delivery, Queue, Verdict};
use crate::check::transactions::filter::Filter;
use crate::client::Client;
use crate::client::transactions::sample;
use crate::mix::LOCK_NS;
use crate::record::Record;
use crate::world::{MS, SECOND};

/// In each partition.
const POISONED_OFFSET: i64 = 20;
/// Half of the group's session timeout, so that only a member that stalls misses its heartbeat.
const SESSION_NS: u64 = 3 * SECOND / 2;

struct Work<'a> {
    client: &'a Client,
    session: Session,
    leader_started_ns: u64,
    /// By partition and offset.
    locks: BTreeMap<(i32, i64), Lock>,
}

struct Lock {
    /// The index among the record's deliveries.
    delivery: usize,
    /// The lock does not expire earlier.
    expiry_ns: u64,
    has_record: bool,
}

pub(super) async fn run(
    client: &Client,
    session: Session,
    leader_started_ns: u64,
    goes_on: &impl Fn() -> bool,
) -> Result<()> {
    let mut work = Work { client, session, leader_started_ns, locks: BTreeMap::new() };
    let end_ns = client.rt.now().0 + SESSION_NS;
    work.confirm_leader_epochs().await?;
    work.call(Acks::new(), work.draw_fetch()).await?;
    loop {
        ensure!(work.locks.keys().all(|(_, offset)| *offset != POISONED_OFFSET), "crashes on the poisoned record");
        if client.status.is_busy() && !work.locks.is_empty() {
            work.dawdle().await?;
        }
        let acks = work.draw_acks();
        if client.rt.now().0 >= end_ns || !goes_on() {
            return work.call(acks, Then::Close).await;
        }
        let then = if !acks.is_empty() && client.random(4) == 0 { Then::Nothing } else { work.draw_fetch() };
        work.call(acks, then).await?;
    }
}

impl Work<'_> {
    async fn dawdle(&mut self) -> Result<()> {
        match self.client.random(40) {
            0 => return Err(anyhow!("vanishes with its records")),
            1 => self.client.pause(2 * LOCK_NS / MS).await,
            2 => {
                self.client.pause(LOCK_NS / MS).await;
                self.call(self.acks(|_| Some(Ack::Renew)), Then::Nothing).await?;
                self.client.pause(LOCK_NS / MS).await;
            }
            _ => self.client.pause(if self.client.mix.queue.is_slow { 600 } else { 150 }).await,
        }
        Ok(())
    }

    fn draw_fetch(&self) -> Then {
        let client = self.client;
        let pick = |all: [i32; 3]| all[if client.status.is_busy() { client.random(3) as usize } else { 2 }];
        if client.mix.queue.is_slow && client.status.is_busy() {
            return Then::Fetch { records: 1, is_exact: true, bytes: 1 << 20, wait_ms: 500 };
        }
        let (records, bytes) = (pick([3, 20, 500]), pick([500, 10_000, 1 << 20]));
        Then::Fetch { records, is_exact: client.random(2) == 0, bytes, wait_ms: 500 }
    }

    /// A few records get no acknowledgement yet.
    fn draw_acks(&self) -> Acks {
        self.acks(|lock| match self.client.random(20) {
            _ if !lock.has_record => Some(Ack::Gap),
            _ if !self.client.status.is_busy() => Some(Ack::Accept),
            0 => None,
            1 => Some(Ack::Reject),
            2 | 3 => Some(Ack::Release),
            _ => Some(Ack::Accept),
        })
    }

    fn acks(&self, choose: impl Fn(&Lock) -> Option<Ack>) -> Acks {
        let mut acks = Acks::new();
        for ((partition, offset), ack) in self.locks.iter().filter_map(|(key, lock)| Some((*key, choose(lock)?))) {
            acks.entry(partition).or_default().insert(offset, ack);
        }
        acks
    }

    async fn call(&mut self, acks: Acks, then: Then) -> Result<()> {
        let (sent_ns, fetches) = (self.client.rt.now().0, usize::from(matches!(then, Then::Fetch { .. })));
        self.each_queue(|queue| queue.unanswered += fetches);
        for (partition, acks) in &acks {
            self.set_verdicts(*partition, acks, Verdict::Sent);
            let released = acks.iter().filter(|(_, ack)| **ack == Ack::Release).map(|(offset, _)| *offset);
            self.client.topic.history(*partition).borrow_mut().queue.on_released(released);
        }
        let answer = self.session.call(&acks, then).await;
        if answer.as_ref().is_err_and(|error| error.is::<ResponseError>()) {
            self.each_queue(|queue| queue.unanswered -= fetches);
        }
        let (parts, fetched_ns) = (answer?, sent_ns..self.client.rt.now().0);
        // Only the answer shows that the session was still open.
        for (key, lock) in &self.locks {
            self.report(*key, |all| all[lock.delivery].held_until_ns = sent_ns.min(lock.expiry_ns));
        }
        for (partition, acks) in &acks {
            let part = parts.iter().find(|it| it.partition_index == *partition).context("no partition")?;
            self.on_acknowledged(*partition, acks, part.acknowledge_error_code, sent_ns);
        }
        let filled = Vec::from_iter(parts.iter().filter(|part| !part.acquired_records.is_empty()));
        if !filled.is_empty() {
            self.confirm_leader_epochs().await?;
        }
        self.each_queue(|queue| queue.unanswered -= fetches);
        filled.into_iter().for_each(|part| self.on_acquired(part, &fetched_ns));
        parts.iter().try_for_each(|part| succeeded(part.error_code))
    }

    async fn confirm_leader_epochs(&mut self) -> Result<()> {
        let partitions = self.session.partitions.iter().map(|partition| {
            let earliest = ListOffsetsPartition::default().with_partition_index(*partition).with_timestamp(-2);
            earliest.with_current_leader_epoch(self.client.leader_epoch(*partition))
        });
        let topic =
            ListOffsetsTopic::default().with_name(self.client.topic_name()).with_partitions(partitions.collect());
        let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let answer = self.session.wire.ask(&request, 5).await?;
        for part in answer.topics.iter().flat_map(|topic| &topic.partitions) {
            succeeded(part.error_code).context("ListOffsets")?;
            // The group skips what retention has deleted, which no other client may have seen yet.
            self.client.topic.history(part.partition_index).borrow_mut().deleted.on_trimmed(part.offset);
        }
        Ok(())
    }

    fn on_acknowledged(&mut self, partition: i32, acks: &BTreeMap<i64, Ack>, error_code: i16, sent_ns: u64) {
        self.client.log(format_args!("{partition}: error {error_code} for {acks:?}"));
        if error_code == 0 {
            self.set_verdicts(partition, acks, Verdict::Confirmed);
        } else if error_code == InvalidRecordState.code() {
            self.set_verdicts(partition, acks, Verdict::None);
        }
        for (offset, ack) in acks {
            let lock = self.locks.remove(&(partition, *offset)).filter(|_| *ack == Ack::Renew && error_code == 0);
            self.locks.extend(lock.map(|lock| ((partition, *offset), Lock { expiry_ns: sent_ns + LOCK_NS, ..lock })));
        }
    }

    fn set_verdicts(&self, partition: i32, acks: &BTreeMap<i64, Ack>, verdict: Verdict) {
        for (offset, _) in acks.iter().filter(|(_, ack)| matches!(ack, Ack::Accept | Ack::Reject)) {
            let key = (partition, *offset);
            self.report(key, |all| all[self.locks[&key].delivery].verdict = verdict);
        }
    }

    fn on_acquired(&mut self, part: &PartitionData, fetched_ns: &Range<u64>) {
        let (client, partition, counts) = (self.client, part.partition_index, BTreeMap::from_iter(acquired(part)));
        let (leadership, held_until_ns) = ((client.leader_epoch(partition), self.leader_started_ns), fetched_ns.start);
        client.log(format_args!("{partition}: gets {counts:?} in {leadership:?}"));
        let limit = client.mix.queue.delivery_limit;
        let verdict = client.topic.history(partition).borrow_mut().queue.check_last_attempt_is_alone(&counts, limit);
        client.check(Checker::DeliveryCount, partition, verdict);
        for (offset, count) in acquired(part) {
            let new =
                Delivery { leadership, count, fetched_ns: fetched_ns.clone(), held_until_ns, verdict: Verdict::None };
            let mut lock = Lock { delivery: 0, expiry_ns: fetched_ns.start + LOCK_NS, has_record: false };
            self.report((partition, offset), |all| {
                lock.delivery = all.len();
                all.push(new);
            });
            self.locks.insert((partition, offset), lock);
        }
        client.check(Checker::Offsets, partition, self.take_records(part, counts));
    }

    /// Reports the locked records. Fails if a locked offset is in no batch with records for the application.
    fn take_records(&mut self, part: &PartitionData, mut locked: BTreeMap<i64, i16>) -> Result<()> {
        let (client, partition, fetched) =
            (self.client, part.partition_index, part.records.clone().unwrap_or_default());
        for batch in batches(&fetched) {
            let (header, batch) = batch?;
            let mut records = Record::all_of(&header, fetched.slice_ref(batch))?;
            records.retain(|(offset, _)| locked.contains_key(offset));
            // The response has no list of aborts: whatever is locked counts as committed.
            if header.record_count > 0
                && sample::admits(client, partition, &mut Filter::new(None), &header, &records, 0)
            {
                (header.base_offset..header.end_offset()).for_each(|offset| _ = locked.remove(&offset));
                for (offset, record) in records {
                    let told = client.topic.history(partition).borrow_mut().on_told(offset, &record);
                    client.check(Checker::OneValue, partition, told);
                    self.locks.entry((partition, offset)).and_modify(|lock| lock.has_record = true);
                }
            }
        }
        ensure!(locked.is_empty(), "{:?} are locked, but are markers, emptied or not sent", locked.keys());
        Ok(())
    }

    fn each_queue(&self, change: impl Fn(&mut Queue)) {
        self.session.partitions.iter().for_each(|it| change(&mut self.client.topic.history(*it).borrow_mut().queue));
    }

    /// Changes the deliveries of a record, and checks them.
    fn report(&self, (partition, offset): (i32, i64), change: impl FnOnce(&mut Vec<Delivery>)) {
        let queue = &mut self.client.topic.history(partition).borrow_mut().queue;
        change(queue.deliveries(offset));
        if let Err((checker, what)) = queue.check(offset, self.client.mix.queue.delivery_limit) {
            self.client.check(checker, partition, Err(anyhow!(what)));
        }
    }
}
