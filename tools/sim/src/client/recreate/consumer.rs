//! A consumer that keeps its position, and has it checked whenever the leader epoch changes (KIP-320).
//!
//! It reports to the checkers `no-skip` and `deleted-topics`.
//!
//! `no-skip` excuses a position from before a recovery of the metadata, and one that an outdated broker checks
//! against an earlier topic.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kafka_client::requests::{self, EARLIEST};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::records::RecordBatchDecoder;
use model::TopicId;

use super::{BY_ID, TOPIC, User};
use crate::check::Checker;
use crate::client::rpc;
use crate::wire::Wire;

/// A recovery of the metadata raises all leader epochs by more than this.
const RECOVERY_JUMP: i32 = 50_000;

struct Consumer {
    user: User,
    offset: i64,
    /// The leader epoch of the record before `offset`.
    offset_epoch: i32,
    /// The leader epoch in which the position was last checked.
    checked_in: i32,
    /// Only for the checker: how far each topic was read.
    read_ends: BTreeMap<TopicId, i64>,
}

pub(super) async fn run(user: User) {
    let mut consumer = Consumer { user, offset: 0, offset_epoch: 0, checked_in: 0, read_ends: BTreeMap::new() };
    while consumer.user.goes_on().await {
        if let Err(error) = consumer.consume().await {
            consumer.user.client.log(format_args!("{error:#}"));
        }
    }
}

impl Consumer {
    async fn consume(&mut self) -> Result<()> {
        let (mut wire, id) = self.user.connect(false).await?;
        let epoch = self.user.leaders.leader_epoch(0).context("no partition")?;
        if epoch != self.checked_in {
            // An outdated broker cannot place a position from a later topic, and none can place one from before a recovery.
            let is_placed = (0..RECOVERY_JUMP).contains(&(epoch - self.offset_epoch));
            self.check_position(&mut wire, epoch).await?;
            if !is_placed {
                self.note_read(id);
            }
        }
        loop {
            self.fetch(&mut wire, id, epoch).await?;
            if !self.user.goes_on().await {
                return Ok(());
            }
        }
    }

    async fn check_position(&mut self, wire: &mut Wire, epoch: i32) -> Result<()> {
        let answer = wire.ask(&requests::offset_for_leader_epoch(TOPIC, 0, epoch, self.offset_epoch), 3).await?;
        let end = answer.topics.iter().flat_map(|topic| &topic.partitions).next().context("no partition")?;
        ensure!(end.error_code == 0 && end.end_offset >= 0, "OffsetForLeaderEpoch: error {}", end.error_code);
        self.user.client.log(format_args!("in epoch {epoch}, epoch {} ends at {}", self.offset_epoch, end.end_offset));
        if end.end_offset < self.offset {
            (self.offset, self.offset_epoch) = (end.end_offset, end.leader_epoch);
        }
        self.checked_in = epoch;
        Ok(())
    }

    async fn fetch(&mut self, wire: &mut Wire, id: TopicId, epoch: i32) -> Result<()> {
        let wanted = FetchPartition::default().with_current_leader_epoch(epoch).with_partition_max_bytes(4_000);
        let topic = FetchTopic::default().with_topic_id(id.0);
        let part = rpc::fetch(wire, topic, wanted.with_fetch_offset(self.offset), BY_ID, 0).await?;
        if part.error_code == ResponseError::OffsetOutOfRange.code() {
            return self.reset(wire, epoch).await;
        }
        ensure!(part.error_code == 0, "Fetch: error {}", part.error_code);
        for record in
            RecordBatchDecoder::decode_all(&mut part.records.unwrap_or_default())?.into_iter().flat_map(|it| it.records)
        {
            let client = &self.user.client;
            let due = self.read_ends.get(&id).map_or(0, |end| *end).max(part.log_start_offset);
            if record.offset > due {
                let skip =
                    format_args!("{} goes on at {} of {id:?}, and has not read {due}", client.name, record.offset);
                client.status.note(Err(Checker::NoSkip.breach(skip)));
            }
            client.status.note(
                Checker::DeletedTopics
                    .of(TOPIC, self.check_value((id, record.offset), &record.value.unwrap_or_default())),
            );
            (self.offset, self.offset_epoch) = (record.offset + 1, record.partition_leader_epoch);
            self.note_read(id);
            self.user.on_served(Some(id));
        }
        Ok(())
    }

    async fn reset(&mut self, wire: &mut Wire, epoch: i32) -> Result<()> {
        let answer = wire.ask(&requests::list_offsets_in_leader_epoch(TOPIC, 0, epoch, EARLIEST), 4).await?;
        let start = answer.topics.iter().flat_map(|topic| &topic.partitions).next().context("no partition")?;
        ensure!(start.error_code == 0, "ListOffsets: error {}", start.error_code);
        (self.offset, self.offset_epoch) = (start.offset, epoch);
        Ok(())
    }

    fn note_read(&mut self, id: TopicId) {
        let end = self.read_ends.entry(id).or_default();
        *end = self.offset.max(*end);
    }

    /// A value begins with the name or the id that it was sent to.
    fn check_value(&self, place @ (id, _): (TopicId, i64), value: &Bytes) -> Result<()> {
        let is_here = [TOPIC, &id.0.to_string()].iter().any(|target| value.starts_with(target.as_bytes()));
        let acknowledged = self.user.ledger.acknowledged.borrow().get(&place).cloned();
        ensure!(
            is_here && acknowledged.as_ref().is_none_or(|it| it == value),
            "{place:?} holds {value:?}, and not {acknowledged:?}"
        );
        Ok(())
    }
}
