//! Consumes records with librdkafka, from fixed ranges or as a member of a group.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::{Offset, TopicPartitionList};

use super::callbacks::Callbacks;
use super::statistics::FinalReportWait;
use super::{consumer_config, error_name};
use crate::client::Plan;
use crate::client::consumer::{Assignment, Consumer, POLL_TIMEOUT, ReceivedRecord};
use crate::traffic::Traffic;

/// The most records that one poll delivers, like Java's `max.poll.records`. librdkafka itself returns one record at a
/// time.
const POLL_RECORDS_MAX: usize = 500;

pub(crate) struct LibrdkafkaConsumer {
    plan: Arc<Plan>,
    consumer: BaseConsumer<Callbacks<GroupAssignment>>,
    /// The partitions to read. A fixed range is removed once it has been read to its end.
    assignment: Assignment,
    is_assigned_or_subscribed: bool,
    has_uncommitted_offsets: bool,
    committed_at: Instant,
}

#[derive(Default)]
struct GroupAssignment {
    partition_count: AtomicUsize,
}

impl ConsumerContext for Callbacks<GroupAssignment> {
    fn post_rebalance(&self, consumer: &BaseConsumer<Self>, _: &Rebalance<'_>) {
        self.role_state.partition_count.store(consumer.assignment().map_or(0, |list| list.count()), Ordering::Relaxed);
    }
}

impl LibrdkafkaConsumer {
    pub(crate) fn connect(plan: &Arc<Plan>, assignment: Assignment) -> Result<Self> {
        let group = match &assignment {
            Assignment::Fixed(_) => None,
            Assignment::ByGroup(group) => Some(group.name.as_str()),
        };
        let consumer = consumer_config(plan, group)?
            .create_with_context(Callbacks::new(GroupAssignment::default()))
            .context("cannot make a librdkafka consumer")?;
        let committed_at = Instant::now();
        Ok(Self {
            plan: plan.clone(),
            consumer,
            assignment,
            is_assigned_or_subscribed: false,
            has_uncommitted_offsets: false,
            committed_at,
        })
    }

    fn assign_or_subscribe(&self) -> KafkaResult<()> {
        let topics = &self.plan.topics;
        let Assignment::Fixed(ranges) = &self.assignment else {
            return self.consumer.subscribe(&Vec::from_iter(topics.names.iter().map(String::as_str)));
        };
        let mut list = TopicPartitionList::new();
        for (partition, range) in ranges {
            let (topic, index) = topics.locate(*partition);
            list.add_partition(topic, index).set_offset(Offset::Offset(range.start))?;
        }
        self.consumer.assign(&list)
    }

    /// Handles the next record or event, and returns whether there was one.
    fn poll_one(&mut self, timeout: Duration, on_record: &mut dyn FnMut(ReceivedRecord<'_>)) -> KafkaResult<bool> {
        let message = match (self.consumer.poll(timeout), &mut self.assignment) {
            (None, _) => return Ok(false),
            // The end-of-partition event also finishes a fixed range. This is needed if the range's last offset holds a
            // transaction marker, because no record with that offset ever arrives. The event does not name its topic,
            // so it is used only if the run has one topic. The topics that `--topics` creates have no transaction
            // markers.
            (Some(Err(KafkaError::PartitionEOF(index))), Assignment::Fixed(ranges)) => {
                let partition = index.unsigned_abs();
                if self.plan.options.topics == 1 && ranges.get(&partition).is_some_and(|it| it.end != i64::MAX) {
                    ranges.remove(&partition);
                }
                return Ok(true);
            }
            (Some(message), _) => message?,
        };
        let Some(partition) = self.plan.topics.partition_number(message.topic(), message.partition()) else {
            return Ok(true);
        };
        let offset = message.offset();
        match &mut self.assignment {
            Assignment::ByGroup(_) => self.has_uncommitted_offsets = true,
            Assignment::Fixed(ranges) => match ranges.get(&partition) {
                None => return Ok(true),
                Some(range) if offset + 1 >= range.end => {
                    ranges.remove(&partition);
                }
                Some(_) => {}
            },
        }
        on_record(ReceivedRecord { partition, offset, value: message.payload().unwrap_or_default() });
        Ok(true)
    }

    fn read_and_commit(&mut self, on_record: &mut dyn FnMut(ReceivedRecord<'_>)) -> KafkaResult<()> {
        if !std::mem::replace(&mut self.is_assigned_or_subscribed, true) {
            self.assign_or_subscribe()?;
        }
        for count in 0..POLL_RECORDS_MAX {
            if !self.poll_one(if count == 0 { POLL_TIMEOUT } else { Duration::ZERO }, on_record)? {
                break;
            }
        }
        if self.has_uncommitted_offsets && self.committed_at.elapsed() >= self.plan.options.commit_interval() {
            self.has_uncommitted_offsets = false;
            self.committed_at = Instant::now();
            self.consumer.commit_consumer_state(CommitMode::Async)?;
        }
        Ok(())
    }
}

impl Consumer for LibrdkafkaConsumer {
    fn poll(&mut self, on_record: &mut dyn FnMut(ReceivedRecord<'_>)) -> Result<(), String> {
        use RDKafkaErrorCode::{AllBrokersDown, BrokerTransportFailure};
        self.read_and_commit(on_record).or_else(|error| match error.rdkafka_error_code() {
            // librdkafka reconnects by itself. If that fails, the run counts the missing records.
            Some(BrokerTransportFailure | AllBrokersDown) => Ok(()),
            _ => Err(error_name(&error)),
        })
    }

    fn unfinished_partition_count(&self) -> usize {
        match &self.assignment {
            Assignment::Fixed(ranges) => ranges.len(),
            Assignment::ByGroup(_) => self.consumer.context().role_state.partition_count.load(Ordering::Relaxed),
        }
    }

    fn close(self: Box<Self>) -> Traffic {
        // Pauses all partitions, because further fetches would count in the statistics although the run is over.
        let _ = self.consumer.assignment().and_then(|all| self.consumer.pause(&all));
        let callbacks = self.consumer.context();
        let final_report = FinalReportWait::from_now(&self.plan);
        while final_report.must_keep_waiting(&callbacks.statistics) {
            self.consumer.poll(POLL_TIMEOUT);
        }
        callbacks.statistics.consumer_traffic()
    }
}
