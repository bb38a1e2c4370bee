//! Consumers: each reads every partition from the start, repeatedly, and reports all records to the checkers. In
//! the topics with transactions they use read_committed, and the last stable offset takes the high watermark's place.

mod session;

use anyhow::{Result, anyhow, ensure};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use records::batch::batches;

use super::rpc::READ_COMMITTED;
use super::transactions::sample;
use super::{Client, inspect, rpc};
use crate::check::Checker;
use crate::check::import::Stage;
use crate::check::keys::{self, Table};
use crate::check::offsets::FetchedOffsets;
use crate::mix::{Feature, Sizes};
use crate::record::Record;
use crate::status::Phase;
use crate::wire::Wire;

const FETCH_VERSION: i16 = 11;
const OFFSET_OUT_OF_RANGE: i16 = 1;

/// One read of a partition, from its start to its end.
struct Read<'a> {
    client: &'a Client,
    partition: i32,
    /// The leader epoch that the client knew when the read began.
    leader_epoch: i32,
    /// The offset of the next fetch.
    due: i64,
    /// The highest high watermark that a leader has returned.
    high_watermark: i64,
    /// The leader's high watermark, if a transaction that is open since its log's start hides all local records.
    /// Otherwise 0.
    hidden_end: i64,
    table: Table,
}

/// The values that a read found without their tombstones, and the leader epoch in which all of that read happened.
type Revived = Option<(i32, Vec<(i64, i64)>)>;

/// Reads all partitions repeatedly.
pub(super) async fn run(client: Client) {
    let mut revived: Vec<Revived> = vec![None; client.topic.mix.partitions as usize];
    loop {
        let is_last = client.await_turn().await;
        let mut reads: Vec<Read> = (0..client.topic.mix.partitions).map(|it| Read::new(&client, it)).collect();
        if client.mix.has(Feature::FetchSessions)
            && let Err(error) = session::read_together(&client, &mut reads).await
        {
            client.log(format_args!("{error:#}"));
        }
        for (mut read, revived) in reads.into_iter().zip(&mut revived) {
            let partition = read.partition;
            while let Err(error) = read.continue_to_end(is_last).await {
                client.on_lost(partition);
                client.back_off(&error.context(partition)).await;
            }
            if read.must_give_way(is_last) {
                break;
            }
            read.check_keys(revived);
            if !is_last && let Err(error) = inspect::run(&client, partition).await {
                client.log(format_args!("{partition}: {error:#}"));
            }
        }
        if is_last {
            return;
        }
        client.pause(500).await;
    }
}

fn isolation_level(client: &Client) -> i8 {
    if client.topic.mix.is_read_committed() { READ_COMMITTED } else { 0 }
}

/// The first offset that the consumer may not read.
fn end_of(client: &Client, part: &PartitionData) -> i64 {
    if client.topic.mix.is_read_committed() { part.last_stable_offset } else { part.high_watermark }
}

/// Whether a fetch at this offset may return nothing although the log has more. Its records may not be downloaded yet.
/// Or a read that waits for a stalled disk may hold the whole of that broker's tiny budget for fetched records.
fn may_get_nothing(client: &Client, wire: &Wire, partition: i32, offset: i64) -> bool {
    let may_lack_memory = client.mix.fetched_bytes_max.is_some() && client.status.has_stalled_disk(wire.broker.ip());
    may_lack_memory || client.is_remote(partition, offset)
}

impl Read<'_> {
    fn new(client: &Client, partition: i32) -> Read<'_> {
        let leader_epoch = client.leader_epoch(partition);
        Read { client, partition, leader_epoch, due: 0, high_watermark: 0, hidden_end: 0, table: Table::default() }
    }

    /// The last read needs all the time of its phase: with tiny limits, a fetch from the store brings only one batch.
    fn must_give_way(&self, is_last: bool) -> bool {
        !is_last && self.client.status.phase() == Phase::LastRead
    }

    async fn continue_to_end(&mut self, is_last: bool) -> Result<()> {
        let mut wire = self.client.connect(self.partition).await?;
        let mut offsets = FetchedOffsets::default();
        while self.fetch(&mut wire, &mut offsets).await? {
            if self.must_give_way(is_last) {
                return Ok(());
            }
        }
        // This fails if a new leader's high watermark is still lower than its predecessor's was. The caller then retries.
        let told_end = self.client.topic.history(self.partition).borrow().told_end();
        let end = if is_last { told_end } else { self.high_watermark };
        // In a stopped copy, that transaction never ends. An earlier leader may have served more, if it has never seen the
        // transaction's deleted batches.
        let reached =
            if self.client.topic.stage() == Stage::Stopped { self.due.max(self.hidden_end) } else { self.due };
        ensure!(reached >= end, "the log ends at {reached}, but clients were told of all below {end}");
        Ok(())
    }

    fn wanted(&self) -> FetchPartition {
        FetchPartition::default()
            .with_partition(self.partition)
            .with_current_leader_epoch(self.client.leader_epoch(self.partition))
            .with_fetch_offset(self.due)
            .with_partition_max_bytes(if self.client.topic.mix.sizes == Sizes::Small { 10_000 } else { 60_000 })
    }

    /// Sends one fetch. Returns whether there are more records.
    async fn fetch(&mut self, wire: &mut Wire, offsets: &mut FetchedOffsets) -> Result<bool> {
        let Read { client, partition, due: before, .. } = *self;
        let deleted_end = client.deleted_end(partition);
        let topic = FetchTopic::default().with_topic(client.topic_name());
        let part = rpc::fetch(wire, topic, self.wanted(), FETCH_VERSION, isolation_level(client)).await?;
        let has_more = self.on_fetched(wire, part, offsets, deleted_end).await?;
        if has_more && self.due == before {
            client.pause(200).await;
        }
        Ok(has_more)
    }

    /// Takes a response. `deleted_end` is as of the request. Returns whether there are more records.
    async fn on_fetched(
        &mut self,
        wire: &mut Wire,
        part: PartitionData,
        offsets: &mut FetchedOffsets,
        deleted_end: i64,
    ) -> Result<bool> {
        let Read { client, partition, due: before, .. } = *self;
        let end = end_of(client, &part);
        if part.error_code == OFFSET_OUT_OF_RANGE {
            let log_start = inspect::log_start(client, wire, partition).await?;
            if log_start > before {
                client.log(format_args!("{partition}: {before} to {log_start} is deleted"));
                self.due = log_start;
                return Ok(true);
            }
            // The log starts at or below the offset, and this client has read all records below it.
            let breach = anyhow!("all below {before} was read, and now that is out of range");
            client.check(Checker::Offsets, partition, Err(breach));
        }
        ensure!(part.error_code == 0, "error {}", part.error_code);
        client.check(Checker::Offsets, partition, offsets.on_fetched(part.log_start_offset, end));
        client.on_log_start(partition, part.log_start_offset, deleted_end);
        self.high_watermark = self.high_watermark.max(end);
        let is_local_start = client.is_remote(partition, end - 1) && !client.is_remote(partition, end);
        self.hidden_end = if end == part.log_start_offset || is_local_start { part.high_watermark } else { 0 };
        let taken = self.take(&part, offsets);
        client.check(Checker::OneValue, partition, taken);
        client.log(format_args!("{partition}: {before} to {} of {end}", self.due));
        if self.due > before || !may_get_nothing(client, wire, partition, before) {
            client.check(Checker::ReaderEnds, partition, offsets.on_advanced(before, self.due));
        }
        Ok(self.due < end)
    }

    /// Reports the records of a response. Fails if one cannot be decoded, or is not what other clients were told.
    fn take(&mut self, part: &PartitionData, offsets: &FetchedOffsets) -> Result<()> {
        let Read { client, partition, due: before, .. } = *self;
        let (history, has_gaps) = (client.topic.history(partition), client.topic.mix.has_gaps());
        let fetched = part.records.clone().unwrap_or_default();
        let mut filter = sample::filter_of(client, partition, part);
        for batch in batches(&fetched) {
            let (header, batch) = batch?;
            if header.end_offset() <= before {
                let breach = anyhow!("a fetch at {before} returns a batch that ends at {}", header.end_offset());
                client.check(Checker::Offsets, partition, Err(breach));
            }
            let records = Record::all_of(&header, fetched.slice_ref(batch))?;
            let is_admitted = sample::admits(client, partition, &mut filter, &header, &records, before);
            for (offset, record) in records {
                if offset >= before {
                    client.check(Checker::Offsets, partition, offsets.on_record(offset, self.due, has_gaps));
                    if is_admitted {
                        history.borrow_mut().on_told(offset, &record)?;
                        self.table.add(offset, &record);
                    }
                    self.due = offset + 1;
                }
            }
            if has_gaps {
                self.due = self.due.max(header.end_offset());
            }
        }
        Ok(())
    }

    /// Checks the keys of a finished read. One read may see a value just before
    /// compaction removes it, and then be too slow for its tombstone. The next read of the same replica cannot see that
    /// value again.
    fn check_keys(&self, earlier: &mut Revived) {
        let Read { client, partition, leader_epoch, due, .. } = *self;
        let history = &*client.topic.history(partition).borrow();
        client.check(Checker::NewestValue, partition, keys::check_newest(history, &self.table, due));
        let is_of_one_leader = client.leader_epoch(partition) == leader_epoch;
        let revived = is_of_one_leader.then(|| (leader_epoch, keys::revived(history, &self.table, due)));
        if let (Some((earlier_epoch, earlier)), Some((_, revived))) = (&*earlier, &revived) {
            let again = revived.iter().find(|value| *earlier_epoch == leader_epoch && earlier.contains(value));
            client.check(Checker::DeletedKeys, partition, keys::check_none_revived(history, again));
        }
        *earlier = revived;
    }
}
