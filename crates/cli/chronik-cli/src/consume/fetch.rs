//! Fetches from the leaders, and finds the records that a consumer may see.

use std::error::Error;
use std::time::{Duration, Instant};

use kafka_client::cluster::{Cluster, Each, Partition, by_topic};
use kafka_client::{Client, check};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use operator::{Failure, note};
use records::{Record, Records};
use takeover::batches::{Aborts, whole};

use super::cursor::Cursor;
use crate::Result;
use crate::position::Isolation;
use crate::record::BYTES_MAX;
use crate::terminal::Throttle;

/// A round ends when its slowest leader answers, so a new record can be this late.
pub(super) const WAIT: Duration = Duration::from_millis(200);
const PARTITION_BYTES_MAX: i32 = 1 << 20;
pub(super) const RESPONSE_BYTES_MAX: i32 = 16 << 20;
/// A broker whose store fails answers without records between its errors. That ends no failure until it lasts this long.
const CALM_MIN: Duration = Duration::from_secs(5);

pub(super) struct Fetcher {
    pub isolation: Isolation,
    /// The last round has brought nothing.
    is_idle: bool,
    /// Without the time between rounds, which a slow reader or a quota takes.
    failing_for: Option<Duration>,
    failed_at: Instant,
    rounds: usize,
    throttle: Throttle,
}

impl Fetcher {
    pub(super) fn new(isolation: Isolation) -> Fetcher {
        Fetcher {
            isolation,
            is_idle: false,
            failing_for: None,
            failed_at: Instant::now(),
            rounds: 0,
            throttle: Throttle::default(),
        }
    }

    /// `None`: the offset is out of range. A partition without a leader holds up no other, until the timeout is over.
    pub(super) fn fetch(
        &mut self,
        cluster: &mut Cluster,
        cursors: &Each<Cursor>,
    ) -> Result<Each<Option<PartitionData>>> {
        if !self.throttle.wait(WAIT) {
            return Ok(Each::new());
        }
        let request = FetchRequest::default()
            .with_isolation_level(self.isolation as i8)
            .with_min_bytes(1)
            .with_max_bytes(RESPONSE_BYTES_MAX)
            .with_max_wait_ms(if self.is_idle { WAIT.as_millis() as i32 } else { 0 });
        let ids = cluster.topic_ids().clone();
        let ask = |leader: &mut Client, partitions: &[Partition]| {
            // Only the first partition with records may exceed the limits, so each must come first in turn.
            let mut partitions = partitions.to_vec();
            let first = self.rounds % partitions.len();
            partitions.rotate_left(first);
            leader.open()?;
            let has_epochs = leader.supports_version::<FetchRequest>(12);
            let entry = FetchPartition::default().with_partition_max_bytes(PARTITION_BYTES_MAX);
            let topics = by_topic(
                &partitions,
                |it| {
                    entry
                        .clone()
                        .with_partition(it.index)
                        .with_fetch_offset(cursors[it].wanted.start)
                        .with_last_fetched_epoch(if has_epochs { cursors[it].last_leader_epoch() } else { -1 })
                },
                |name, partitions| {
                    FetchTopic::default()
                        .with_topic_id(ids.get(name.as_str()).copied().unwrap_or_default())
                        .with_topic(name)
                        .with_partitions(partitions)
                },
            );
            // A throttled response leaves partitions out.
            let mut answers =
                Each::from_iter(partitions.into_iter().map(|it| (it, Ok(Some(PartitionData::default())))));
            let response = leader.call(&request.clone().with_topics(topics))?;
            check("cannot fetch", response.error_code, None)?;
            self.throttle.on_response(leader, response.throttle_time_ms);
            for topic in response.responses {
                // It has the id or the name, depending on the version.
                let name =
                    ids.iter().find(|(_, id)| **id == topic.topic_id).map_or(topic.topic.as_str(), |(name, _)| name);
                answers.extend(topic.partitions.into_iter().map(|it| {
                    match (Partition::new(name, it.partition_index), it.error_code) {
                        (partition, code) if code == ResponseError::OffsetOutOfRange.code() => (partition, Ok(None)),
                        (partition, code) => partition.answer(code, Some(it)),
                    }
                }));
            }
            Ok(answers)
        };
        let open = Vec::from_iter(cursors.iter().filter(|(_, it)| !it.wanted.is_empty()).map(|(it, _)| it.clone()));
        let mut fetched = Each::new();
        let (waited, began) = (self.failing_for.unwrap_or_default(), Instant::now());
        let outcome = cluster.try_once(waited, |it| it.ask_leaders_once(&open, &mut fetched, &ask));
        if outcome.is_err() {
            self.failed_at = Instant::now();
        }
        match (outcome, self.failing_for) {
            (Ok(()), _) if self.failed_at.elapsed() < CALM_MIN && self.is_idle => {}
            (Ok(()), _) => self.failing_for = None,
            (Err(Failure::Transient(why)), None) => {
                note(format_args!("{why}; trying again"));
                self.failing_for = Some(waited);
                cluster.any.move_on();
            }
            (Err(Failure::Transient(_)), Some(_)) if waited + began.elapsed() < cluster.any.timeout() => {
                cluster.any.move_on()
            }
            (Err(failure), _) => return Err(failure),
        }
        self.rounds += 1;
        self.is_idle = fetched.values().flatten().all(|it| it.records.as_ref().is_none_or(|bytes| bytes.is_empty()));
        if self.is_idle && (open.is_empty() || self.failing_for.is_some()) {
            std::thread::sleep(WAIT);
        }
        self.failing_for = self.failing_for.map(|it| it + began.elapsed());
        Ok(fetched)
    }
}

pub(crate) fn aborts_of(fetched: &PartitionData) -> Aborts {
    Aborts::new(fetched.aborted_transactions.iter().flatten().map(|it| (it.first_offset, *it.producer_id)))
}

/// Offers the wanted records to `take` until it refuses one, and moves the cursor past all before that one.
pub(super) fn read(
    fetched: &PartitionData,
    cursor: &mut Cursor,
    mut take: impl FnMut(&Record<'_>) -> bool,
) -> Result<(), Box<dyn Error>> {
    let mut aborts = aborts_of(fetched);
    for batch in whole(fetched.records.as_deref().unwrap_or_default()) {
        let (header, bytes) = batch.map_err(|(_, error)| error)?;
        if !aborts.is_aborted(&header) && !header.is_control() {
            for record in Records::of(bytes, BYTES_MAX)?.iter() {
                let record = record?;
                if cursor.wanted.contains(&record.offset) && !take(&record) {
                    cursor.advance(record.offset, header.leader_epoch.0);
                    return Ok(());
                }
            }
        }
        cursor.advance(header.end_offset(), header.leader_epoch.0);
    }
    Ok(())
}
