//! AlterShareGroupOffsets (API 91, KIP-932).
//!
//! *Behaviour*: sets the start offsets of a share group without members, and creates a group that does not exist. A
//! partition that does not exist gets its own error code. If a partition is named twice, its last offset counts.
//! *Versions*: 0.

use std::collections::BTreeMap;

use groups::{Error, Refusal};
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as Partition, AlterShareGroupOffsetsResponseTopic as Topic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, GroupId};
use kafka_protocol::protocol::StrBytes;
use model::PartitionId;
use model::share::{FindStarts, StartQuery};

use crate::broker::Broker;
use crate::groups::catalog::Topics;
use crate::groups::{ask_with_image, code, find_partition};
use crate::{RequestContext, kind};

pub(crate) async fn run(
    context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let (image, mut offsets, mut topics) = (context.broker.image(), BTreeMap::new(), Vec::new());
    for topic in request.topics {
        let mut partitions = Vec::new();
        for wanted in topic.partitions {
            let index = wanted.partition_index;
            let id = find_partition(&image, &topic.topic_name, index).ok_or(Error::UnknownTopicOrPartition);
            offsets.extend(id.map(|id| (id, wanted.start_offset)));
            partitions.push(Partition::default().with_partition_index(index).with_error_code(code(&id)));
        }
        let id = image.topic_by_name(&topic.topic_name).map(|known| known.public_id().0).unwrap_or_default();
        topics.push(Topic::default().with_topic_name(topic.topic_name).with_topic_id(id).with_partitions(partitions));
    }
    match alter(&context.broker, &request.group_id, Vec::from_iter(offsets)).await {
        Ok(()) => AlterShareGroupOffsetsResponse::default().with_responses(topics),
        Err(Refusal { error, message }) => AlterShareGroupOffsetsResponse::default()
            .with_error_code(error.code())
            .with_error_message(message.map(StrBytes::from_string)),
    }
}

async fn alter(broker: &Broker, group_id: &GroupId, offsets: Vec<(PartitionId, i64)>) -> Result<(), Refusal> {
    let queries = offsets.iter().map(|&(id, offset)| (id, StartQuery::Reset { offset }));
    let starts = broker.shard.find_share_starts(FindStarts(queries.collect())).await;
    let id = group_id.clone();
    let set = ask_with_image::<kind::AlterShareOffsets>(broker, group_id, move |groups, image, _, ticket, effects| {
        groups.alter_share_offsets(ticket, &id, &offsets, &starts, &Topics::of(image), effects);
    });
    set.await
}
