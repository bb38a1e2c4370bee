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
use crate::client::consumer::{Assignment, Consumer, POLL_TIME, ReceivedRecord};
use crate::traffic::Traffic;

/// The most records that one poll delivers, like Java's `max.poll.records`. librdkafka itself returns one record at a
/// time.
const POLL_RECORDS_MAX: usize = 500;

pub(crate) struct Reader {
    plan: Arc<Plan>,
    consumer: BaseConsumer<Callbacks<Membership>>,
    /// The partitions to read. A fixed range is removed once it has been read to its end.
    assignment: Assignment,
    has_started: bool,
    has_uncommitted: bool,
    committed_at: Instant,
}

#[derive(Default)]
struct Membership {
    partitions: AtomicUsize,
}

impl ConsumerContext for Callbacks<Membership> {
    fn post_rebalance(&self, consumer: &BaseConsumer<Self>, _: &Rebalance<'_>) {
        self.state.partitions.store(consumer.assignment().map_or(0, |list| list.count()), Ordering::Relaxed);
    }
}

impl Reader {
    pub(crate) fn connect(plan: &Arc<Plan>, assignment: Assignment) -> Result<Self> {
        let group = match &assignment {
            Assignment::Fixed(_) => None,
            Assignment::ByGroup(group) => Some(group.name.as_str()),
        };
        let consumer = consumer_config(plan, group)?
            .create_with_context(Callbacks::new(Membership::default()))
            .context("cannot make a librdkafka consumer")?;
        let committed_at = Instant::now();
        Ok(Self { plan: plan.clone(), consumer, assignment, has_started: false, has_uncommitted: false, committed_at })
    }

    fn start(&self) -> KafkaResult<()> {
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
    fn read(&mut self, timeout: Duration, on_record: &mut dyn FnMut(ReceivedRecord<'_>)) -> KafkaResult<bool> {
        let message = match (self.consumer.poll(timeout), &mut self.assignment) {
            (None, _) => return Ok(false),
            // If a range's last offset holds a transaction marker, no record shows that the range is read, but this
            // event does. The event names no topic, so it is used only with a single topic. The numbered topics of
            // `--topics` have no markers.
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
            Assignment::ByGroup(_) => self.has_uncommitted = true,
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
        if !std::mem::replace(&mut self.has_started, true) {
            self.start()?;
        }
        for count in 0..POLL_RECORDS_MAX {
            if !self.read(if count == 0 { POLL_TIME } else { Duration::ZERO }, on_record)? {
                break;
            }
        }
        if self.has_uncommitted && self.committed_at.elapsed() >= self.plan.options.commit_interval() {
            self.has_uncommitted = false;
            self.committed_at = Instant::now();
            self.consumer.commit_consumer_state(CommitMode::Async)?;
        }
        Ok(())
    }
}

impl Consumer for Reader {
    fn poll(&mut self, on_record: &mut dyn FnMut(ReceivedRecord<'_>)) -> Result<(), String> {
        use RDKafkaErrorCode::{AllBrokersDown, BrokerTransportFailure};
        self.read_and_commit(on_record).or_else(|error| match error.rdkafka_error_code() {
            // librdkafka reconnects by itself. If that fails, the run counts the missing records.
            Some(BrokerTransportFailure | AllBrokersDown) => Ok(()),
            _ => Err(error_name(&error)),
        })
    }

    fn partitions(&self) -> usize {
        match &self.assignment {
            Assignment::Fixed(ranges) => ranges.len(),
            Assignment::ByGroup(_) => self.consumer.context().state.partitions.load(Ordering::Relaxed),
        }
    }

    fn close(self: Box<Self>) -> Traffic {
        // Pauses all partitions, because further fetches would count in the statistics although the run is over.
        let _ = self.consumer.assignment().and_then(|all| self.consumer.pause(&all));
        let callbacks = self.consumer.context();
        let final_report = FinalReportWait::from_now(&self.plan);
        while final_report.is_awaited(&callbacks.statistics) {
            self.consumer.poll(POLL_TIME);
        }
        callbacks.statistics.consumer_traffic()
    }
}
