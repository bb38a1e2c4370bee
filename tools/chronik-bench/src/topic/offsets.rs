//! Start and end offsets of partitions, requested from their leaders.
//!
//! Invariants: each leader gets one request for all its partitions. If a leader is not serving a partition yet, all
//!   requests are retried, up to a timeout.
//! Why: metadata may name a broker as leader shortly before it starts serving the partition. A run that started then
//!   would get errors.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use kafka_client::requests::topic_name;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, ListOffsetsResponse};

use super::{Topics, lookup};
use crate::client::{bootstrap, connect};
use crate::options::Options;
use crate::wait;

const VERSION_MAX: i16 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetKind {
    Start,
    /// The end offset: the first one that consumers cannot read yet.
    End,
}

impl OffsetKind {
    /// The timestamp that requests this offset in ListOffsets.
    fn timestamp(self) -> i64 {
        match self {
            Self::Start => -2,
            Self::End => -1,
        }
    }
}

/// Returns the start or end offset of each partition. Waits until all leaders answer.
pub(crate) fn offsets(options: &Options, topics: &Topics, kind: OffsetKind) -> Result<Vec<i64>> {
    let mut topics = topics.clone();
    wait::until(&format!("topic {} has partitions whose leaders do not answer for them", options.topic), || {
        let offsets = ask_leaders_once(options, &topics, kind)?;
        if offsets.is_none()
            && let Some(found) =
                lookup(&mut bootstrap(options)?, &topics.names, false)?.filter(Topics::all_have_leaders)
        {
            ensure!(found.partitions() == topics.partitions(), "topic {} got more partitions", options.topic);
            topics = found;
        }
        Ok(offsets)
    })
}

/// Asks each leader once. Returns `None` if one of them does not lead its partition at the moment, or cannot be
/// reached.
fn ask_leaders_once(options: &Options, topics: &Topics, kind: OffsetKind) -> Result<Option<Vec<i64>>> {
    let mut offsets = BTreeMap::new();
    for broker in topics.leaders.iter().collect::<BTreeSet<_>>() {
        let address = topics.brokers.get(broker).context("a leader without an address")?;
        // The leader may have been killed. The next lookup then names another one.
        let Ok(mut wire) = connect(address, &options.login()) else { return Ok(None) };
        let response = wire.call(&list_offsets_request(topics, *broker, kind), VERSION_MAX)?;
        if !add_response_offsets(topics, &response, &mut offsets)? {
            return Ok(None);
        }
    }
    let in_order: Option<Vec<i64>> = (0..topics.partitions()).map(|n| offsets.get(&n).copied()).collect();
    in_order.context("ListOffsets: a partition is missing in the answer").map(Some)
}

fn list_offsets_request(topics: &Topics, broker: i32, kind: OffsetKind) -> ListOffsetsRequest {
    let led = (0..).zip(&topics.leaders).filter(|(_, leader)| **leader == broker);
    let partition = |index, _| {
        ListOffsetsPartition::default()
            .with_partition_index(index)
            .with_current_leader_epoch(-1)
            .with_timestamp(kind.timestamp())
    };
    let topic =
        |(name, partitions)| ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(partitions);
    let topics = topics.group_by_topic(led, partition).into_iter().map(topic).collect();
    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics)
}

/// Adds the offsets in a response. Returns false if a partition reports a temporary error.
fn add_response_offsets(
    topics: &Topics,
    response: &ListOffsetsResponse,
    offsets: &mut BTreeMap<u32, i64>,
) -> Result<bool> {
    for (name, partition) in
        response.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (&topic.name, it)))
    {
        match ResponseError::try_from_code(partition.error_code) {
            None => {
                offsets.extend(topics.partition_number(name, partition.partition_index).zip(Some(partition.offset)))
            }
            Some(error) if error.is_retriable() => return Ok(false),
            Some(error) => bail!("ListOffsets, partition {}: {error}", partition.partition_index),
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};

    use super::*;

    fn topics() -> Topics {
        Topics { names: vec!["t".to_owned()], leaders: vec![1, 2, 1, 2], ..Topics::default() }
    }

    fn response(error_code: i16) -> ListOffsetsResponse {
        let partition =
            ListOffsetsPartitionResponse::default().with_partition_index(3).with_offset(70).with_error_code(error_code);
        let topic = ListOffsetsTopicResponse::default().with_name(topic_name("t")).with_partitions(vec![partition]);
        ListOffsetsResponse::default().with_topics(vec![topic])
    }

    #[test]
    fn a_broker_that_does_not_lead_yet_is_asked_again() {
        let mut offsets = BTreeMap::new();
        assert!(!add_response_offsets(&topics(), &response(6), &mut offsets).unwrap());
        assert!(add_response_offsets(&topics(), &response(0), &mut offsets).unwrap());
        assert_eq!(offsets[&3], 70);
        assert!(add_response_offsets(&topics(), &response(29), &mut offsets).is_err());
    }

    #[test]
    fn each_leader_is_asked_for_what_it_leads() {
        let request = list_offsets_request(&topics(), 1, OffsetKind::Start);
        let asked: Vec<(i32, i64)> =
            request.topics[0].partitions.iter().map(|p| (p.partition_index, p.timestamp)).collect();
        assert_eq!(asked, [(0, -2), (2, -2)]);
    }
}
