//! DeleteShareGroupOffsets (API 92, KIP-932).
//!
//! *Behaviour*: a share group without members forgets whole topics. A topic that does not exist, or in which the group
//! has no offsets, gets UNKNOWN_TOPIC_OR_PARTITION.
//! *Versions*: 0.

use groups::{Error, Refusal};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as Topic;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::broker::Broker;
use crate::groups::{ask, each_once};
use crate::{RequestContext, kind};

pub(crate) async fn run(
    context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    match delete(&context.broker, request).await {
        Ok(topics) => DeleteShareGroupOffsetsResponse::default().with_responses(topics),
        Err(Refusal { error, message }) => DeleteShareGroupOffsetsResponse::default()
            .with_error_code(error.code())
            .with_error_message(message.map(StrBytes::from_string)),
    }
}

async fn delete(broker: &Broker, request: DeleteShareGroupOffsetsRequest) -> Result<Vec<Topic>, Refusal> {
    let (image, group_id) = (broker.image(), request.group_id.clone());
    let names = each_once(request.topics.into_iter().map(|topic| topic.topic_name));
    let topics = Vec::from_iter(names.map(|name| (image.topic_by_name(&name), Topic::default().with_topic_name(name))));
    let ids = Vec::from_iter(topics.iter().filter_map(|(known, _)| known.map(|known| known.id)));
    let deleted = ask::<kind::DeleteShareOffsets>(broker, &request.group_id, move |groups, _, ticket, effects| {
        groups.delete_share_offsets(ticket, &group_id, &ids, effects);
    });
    let mut had_offsets = deleted.await?.into_iter();
    let topics = topics.into_iter().map(|(known, topic)| {
        let Some(known) = known else { return unknown(topic, "The topic does not exist.") };
        if had_offsets.next() == Some(true) {
            topic.with_topic_id(known.public_id().0)
        } else {
            unknown(topic, "The group has no offsets in this topic.")
        }
    });
    Ok(topics.collect())
}

fn unknown(topic: Topic, why: &'static str) -> Topic {
    topic.with_error_code(Error::UnknownTopicOrPartition.code()).with_error_message(Some(why.into()))
}
