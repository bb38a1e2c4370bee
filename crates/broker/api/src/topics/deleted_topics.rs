//! Lists, undeletes and purges hidden topics: those that are deleted, but can still be brought back. Kafka has no API
//! for that, so three requests take a tagged field.
//!
//! | request | field | effect |
//! |---|---|---|
//! | DescribeCluster | empty | the same field of the response lists the hidden topics, as JSON |
//! | a topic of CreateTopics | a hidden topic's id | that topic is undeleted under this name |
//! | DeleteTopics | empty | the hidden topics with these ids are purged |

use bytes::Bytes;
use extensions::deleted::DeletedTopic;
use model::kafka_id;

use crate::RequestContext;
use crate::tags::{Refusal, json};

/// The oldest deletion comes first.
pub(crate) async fn list(context: &RequestContext, _: &[u8]) -> Result<Bytes, Refusal> {
    let (broker, image) = (&context.broker, context.broker.image());
    let (undo_ms, wall_ms) = (broker.running(&image).broker().delete_topic_undo_ms, broker.shard.cx.wall_ms());
    let topics = image.hidden_topics().map(|topic| {
        let age_ms = topic.deleted_at_ms.map_or(0, |at_ms| wall_ms.saturating_sub(at_ms).max(0));
        DeletedTopic {
            name: topic.name.to_string(),
            id: kafka_id::to_text(topic.public_id().0),
            partitions: topic.partitions.len(),
            deleted_ms_ago: age_ms.unsigned_abs(),
            left_ms: (undo_ms - age_ms).max(0).unsigned_abs(),
        }
    });
    Ok(json(&Vec::from_iter(topics)))
}
