//! Consumes records with librdkafka. The caller assigns the partitions and their start offsets.
//!
//! Invariants: a reader joins no group and commits no offsets. It finishes when it has read each of its partitions up
//!   to the end offset.
//! Why: with a consumer group the figures would include its rebalances.

use std::time::Duration;

use anyhow::{Context, Result};
use rdkafka::ClientContext;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::{Offset, TopicPartitionList};

use super::{complain, consumer_config, with_properties};
use crate::options::{Mode, Options};
use crate::topic::Topic;

pub(crate) struct Reader {
    consumer: BaseConsumer<Logged>,
    topic: String,
    ends: Vec<Option<i64>>,
}

pub(crate) enum Reading<'a> {
    Record(BorrowedMessage<'a>),
    /// No record came within the time-out.
    Nothing,
    /// Every partition has been read to its end.
    Finished,
    /// An error. librdkafka retries, so the caller can continue to read.
    Trouble(KafkaError),
}

struct Logged;

impl ClientContext for Logged {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(&self, config: Option<&str>) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        super::token(config)
    }

    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        if (level as i32) <= RDKafkaLogLevel::Error as i32 {
            complain(&format!("{facility}: {message}"));
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        // Reaching the end of a partition is not an error; `read` handles it.
        if error.rdkafka_error_code() == Some(RDKafkaErrorCode::PartitionEOF) {
            return;
        }
        complain(&format!("{error}: {reason}"));
    }
}

impl ConsumerContext for Logged {}

impl Reader {
    pub(crate) fn connect(options: &Options, topic: &Topic) -> Result<Self> {
        let mut config = consumer_config(options)?;
        if options.mode == Mode::Consume {
            config = with_properties(config, options);
        }
        let consumer = config.create_with_context(Logged).context("cannot make a librdkafka consumer")?;
        Ok(Self { consumer, topic: topic.name.clone(), ends: vec![None; topic.leaders.len()] })
    }

    /// Starts to read these partitions: (partition, first offset, end offset). With an end of `i64::MAX`, the partition
    /// is read until the reader is dropped.
    pub(crate) fn assign(&mut self, partitions: &[(u32, i64, i64)]) -> Result<()> {
        let mut list = TopicPartitionList::new();
        for (partition, start_offset, end_offset) in partitions {
            if start_offset < end_offset {
                list.add_partition_offset(&self.topic, *partition as i32, Offset::Offset(*start_offset))?;
                self.ends[*partition as usize] = Some(*end_offset);
            }
        }
        self.consumer.assign(&list).context("cannot assign partitions")
    }

    /// Returns the next record; waits for up to `timeout`.
    pub(crate) fn read(&mut self, timeout: Duration) -> Reading<'_> {
        if self.unfinished() == 0 {
            return Reading::Finished;
        }
        match self.consumer.poll(timeout) {
            None => Reading::Nothing,
            Some(Ok(message)) => {
                let end = &mut self.ends[message.partition() as usize];
                if end.is_some_and(|end_offset| message.offset() + 1 >= end_offset) {
                    *end = None;
                }
                Reading::Record(message)
            }
            // The consumer has caught up with this partition. The partition counts as finished, unless it was assigned
            // without an end offset.
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                let end = &mut self.ends[partition as usize];
                if end.is_some_and(|end_offset| end_offset != i64::MAX) {
                    *end = None;
                }
                Reading::Nothing
            }
            Some(Err(error)) => Reading::Trouble(error),
        }
    }

    /// Number of partitions that have not been read to their end.
    pub(crate) fn unfinished(&self) -> u64 {
        self.ends.iter().flatten().count() as u64
    }
}
