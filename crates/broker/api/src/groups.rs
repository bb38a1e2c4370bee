//! The APIs of consumer groups and share groups, one submodule each. This file has their common part: it finds and
//! calls a group's coordinator.
//!
//! *Behaviour*: the coordinator of a group is the leader of one partition of `__consumer_offsets`, chosen by Kafka's
//! hash of the group id. Any other broker answers NOT_COORDINATOR, and clients send FindCoordinator again.
//!
//! ```text
//! join_group::run      puts the request into a closure; `groups::Join` only borrows its strings
//! groups::ask          sends the closure to the shard of the group's partition (`CoordinateGroup`)
//! shard::coordinator   calls it with that partition's `Groups` and a ticket: `Groups::join`
//!                      replies when an effect answers the ticket, which may be at the end of the rebalance
//! join_group::run      builds Kafka's response from the outcome, whose type `kind::Join` names
//! ```

pub(crate) mod alter_share_group_offsets;
pub(crate) mod catalog;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod delete_groups;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod describe_groups;
pub(crate) mod describe_share_group_offsets;
pub(crate) mod find_coordinator;
pub(crate) mod heartbeat;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_groups;
pub(crate) mod monitoring;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
pub(crate) mod sync_group;

use std::collections::BTreeSet;
use std::sync::Arc;

use groups::{Effects, Error, Groups, Now, Response, Ticket};
use kafka_protocol::protocol::StrBytes;
use mesh::message::CoordinateGroup;
use metadata::controller::offsets_topic;
use metadata::image::Image;
use model::PartitionId;

use crate::broker::Broker;
use crate::kind::Kind;
use crate::wire::error::{self, Code, KafkaCode};

impl KafkaCode for Error {
    fn code(&self) -> Code {
        Error::code(*self)
    }
}

/// The partition of `__consumer_offsets` for a group; `None` if that topic does not exist yet.
pub(super) fn partition_of(image: &Image, group_id: &str) -> Option<PartitionId> {
    offsets_topic(image).map(|topic| topic.partition_for(group_id))
}

fn find_partition(image: &Image, topic: &str, partition: i32) -> Option<PartitionId> {
    let topic = image.topic_by_name(topic)?;
    topic.partition(partition).map(|_| PartitionId { topic_id: topic.id, partition })
}

/// Leaves out repetitions: a description may be large, and a request must not multiply it.
pub(super) fn each_once<T: Ord + Clone>(ids: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    let mut seen = BTreeSet::new();
    ids.into_iter().filter(move |id| seen.insert(id.clone()))
}

/// Sends a request to the coordinator of a group, if that is this broker. `ask` calls the method of [`Groups`] for the
/// request.
pub(super) async fn ask<K: Kind<Response, Error>>(
    broker: &Broker,
    group_id: &str,
    ask: impl FnOnce(&mut Groups, Now, Ticket, &mut Effects) + Send + Sync + 'static,
) -> K::Outcome {
    ask_with_image::<K>(broker, group_id, |groups, _, now, ticket, effects| ask(groups, now, ticket, effects)).await
}

/// As [`ask`], with the metadata of the coordinator's shard, which may differ from that of this shard.
pub(super) async fn ask_with_image<K: Kind<Response, Error>>(
    broker: &Broker,
    group_id: &str,
    ask: impl FnOnce(&mut Groups, &Image, Now, Ticket, &mut Effects) + Send + Sync + 'static,
) -> K::Outcome {
    let Some(partition) = partition_of(&broker.image(), group_id) else {
        return K::outcome(Err(Error::NotCoordinator));
    };
    ask_partition::<K>(broker, partition, ask).await
}

/// Sends a request to the coordinator of all groups of a partition.
pub(super) async fn ask_partition<K: Kind<Response, Error>>(
    broker: &Broker,
    partition: PartitionId,
    ask: impl FnOnce(&mut Groups, &Image, Now, Ticket, &mut Effects) + Send + Sync + 'static,
) -> K::Outcome {
    let asked = broker.ask(broker.shard_of(partition), CoordinateGroup { partition, ask: Box::new(ask) });
    // A join may wait for minutes. When the broker stops, the error sends the member to the next coordinator.
    K::outcome(broker.shard.wait_until_stop(asked).await.and_then(Result::ok).unwrap_or(Err(Error::NotCoordinator)))
}

pub(super) fn code<T>(outcome: &Result<T, Error>) -> Code {
    outcome.as_ref().err().map_or(error::NONE, |error| error.code())
}

/// Shares the text, which may be long, so that a response takes little memory until it is encoded.
pub(super) fn text(text: &Arc<str>) -> StrBytes {
    if text.is_empty() {
        return StrBytes::default();
    }
    StrBytes::from_utf8(bytes::Bytes::from_owner(Arc::<[u8]>::from(text.clone()))).expect("it is a string")
}

pub(super) fn maybe_text(text: &Option<Arc<str>>) -> Option<StrBytes> {
    text.as_ref().map(self::text)
}
