//! Reads one partition in both clusters, for its comparison.
//!
//! *Why* it has a fetch of its own: one mistake must not deceive both the copier and its check. It asks as a simple
//! consumer does, by name, for one partition, with read_committed, and waits for records.

use std::ops::Range;
use std::slice;

use kafka_client::cluster::{Cluster, Partition, only};
use kafka_client::{check, requests};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::PartitionData;
use operator::Failure;
use takeover::compare::{Comparison, Fetched, Report, Side};

use crate::Result;
use crate::consume::fetch::aborts_of;
use crate::position::{Isolation, ranges};
use crate::take_over::requests::{FETCH_BYTES_MAX, FETCH_FROM_LEADER};
use crate::take_over::topics::Pair;
use crate::take_over::{Clusters, in_kafka};
use crate::terminal::obey_quota;

pub(super) struct Finding {
    /// Where the logs begin to differ. `None` if they could not be read.
    pub offset: Option<i64>,
    pub text: String,
}

impl Finding {
    fn at(offset: i64, text: String) -> Finding {
        Finding { offset: Some(offset), text }
    }
}

/// Kafka's offsets that lie outside the copy's count as unchecked.
pub(super) fn compare(clusters: &mut Clusters, pair: &Pair, partition: &Partition) -> (Report, Option<Finding>) {
    let Some(here) = pair.here.as_ref().filter(|it| partition.index < it.partitions) else {
        return (Report::default(), Some(Finding::at(0, "the copy lacks this partition".to_owned())));
    };
    let unread = |failure: Failure| Finding { offset: None, text: format!("it could not be compared: {failure}") };
    let ends = match Ends::list(clusters, partition) {
        Ok(ends) => ends,
        Err(failure) => return (Report::default(), Some(unread(failure))),
    };
    let is_compacted_here = here.configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
    let is_compacted = is_compacted_here || pair.delete_retention_ms().is_some();
    let mut comparison = Comparison::new(ends.source.clone(), ends.copy.clone(), is_compacted);
    let failure = read_all(clusters, partition, &mut comparison).err();
    let mut report = comparison.finish();
    report.unchecked += ends.only_in_source();
    let first =
        report.first_difference.map(|(offset, what)| Finding::at(offset, format!("at offset {offset}, {what}")));
    (report, first.or(failure.map(unread)).or(ends.finding(pair.is_promoted())))
}

/// Both ranges go from the log start to the last stable offset.
struct Ends {
    copy: Range<i64>,
    source: Range<i64>,
    source_high_watermark: i64,
}

impl Ends {
    /// The copy comes first, because it follows Kafka.
    fn list(Clusters { kafka, here }: &mut Clusters, partition: &Partition) -> Result<Ends> {
        Ok(Ends {
            copy: range(here, partition, Isolation::Committed)?,
            source: range(kafka, partition, Isolation::Committed).map_err(in_kafka)?,
            source_high_watermark: range(kafka, partition, Isolation::Uncommitted).map_err(in_kafka)?.end,
        })
    }

    fn only_in_source(&self) -> u64 {
        let common = self.source.end.min(self.copy.end) - self.source.start.max(self.copy.start);
        (self.source_high_watermark - self.source.start - common.max(0)).max(0) as u64
    }

    fn finding(self, is_promoted: bool) -> Option<Finding> {
        let Ends { copy, source, source_high_watermark: end } = self;
        Some(match is_promoted {
            true if copy.end < source.end => {
                Finding::at(copy.end, format!("the copy ends at offset {}, and Kafka at {end}", copy.end))
            }
            false if copy.end > end => {
                Finding::at(end, format!("Kafka ends at offset {end}, before the copy's {}", copy.end))
            }
            false if copy.start > source.start => Finding::at(
                source.start,
                format!("Kafka begins at offset {}, before the copy's {}", source.start, copy.start),
            ),
            _ => return None,
        })
    }
}

fn range(cluster: &mut Cluster, partition: &Partition, isolation: Isolation) -> Result<Range<i64>> {
    Ok(ranges(cluster, slice::from_ref(partition), isolation)?[partition].clone())
}

fn read_all(clusters: &mut Clusters, partition: &Partition, comparison: &mut Comparison) -> Result<()> {
    while let Some((side, offset)) = comparison.wanted() {
        let cluster = if side == Side::Source { &mut clusters.kafka } else { &mut clusters.here };
        let silence = || Failure::Transient(format!("{partition} sends no records from offset {offset} on"));
        let read = cluster.persist(|cluster| {
            let Some(data) = fetch(cluster, partition, offset)? else {
                let start = Some(range(cluster, partition, Isolation::Uncommitted)?.start).filter(|it| *it > offset);
                return start.map(|start| comparison.on_deleted(start)).ok_or_else(silence);
            };
            let (batches, last_stable_offset) = (data.records.as_deref().unwrap_or_default(), data.last_stable_offset);
            let has_moved =
                comparison.on_fetched(side, Fetched { batches, aborts: aborts_of(&data), last_stable_offset });
            has_moved.map_err(|why| format!("cannot read offset {offset}: {why}"))?.then_some(()).ok_or_else(silence)
        });
        read.map_err(|failure| if side == Side::Source { in_kafka(failure) } else { failure })?;
    }
    Ok(())
}

/// `None`: the offset is out of range, or a quota has left the partition out.
fn fetch(cluster: &mut Cluster, partition: &Partition, offset: i64) -> Result<Option<PartitionData>> {
    let request = requests::fetch(&partition.topic, partition.index, offset, FETCH_BYTES_MAX)
        .with_isolation_level(Isolation::Committed as i8)
        .with_min_bytes(1)
        .with_max_wait_ms(cluster.timeout_ms() / 2);
    let answers = cluster.ask_leaders(slice::from_ref(partition), |leader, _| {
        let response = leader.call_in(4..=FETCH_FROM_LEADER, &request)?;
        check("cannot fetch", response.error_code, None)?;
        obey_quota(response.throttle_time_ms);
        let mut all = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let data = all.find(|it| it.error_code != ResponseError::OffsetOutOfRange.code());
        Ok([partition.clone().answer(data.as_ref().map_or(0, |it| it.error_code), data)].into())
    })?;
    only(answers.into_values().collect())
}
