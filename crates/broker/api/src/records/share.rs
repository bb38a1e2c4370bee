//! What ShareFetch and ShareAcknowledge have in common (KIP-932): the session, acknowledgements, and errors.
//!
//! *Not here*: locks and delivery counts (`shard::queues`), members (`groups`). As in Kafka, a leader does not check
//! that the client is a member of the group.

mod acknowledgements;
mod session;

use auth::acl::Operation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::GroupId;
use kafka_protocol::protocol::StrBytes;
use mesh::message::ShareError;
use metadata::image::{Image, Topic};
use model::{PartitionId, TopicId};
use shard::TopicKey;
use uuid::Uuid;

use super::leader_hint::LeaderHints;
use crate::RequestContext;
use crate::broker::Broker;
use crate::wire::error::{self, Code, KafkaCode};
pub(super) use acknowledgements::Acknowledgements;
pub(crate) use session::SessionPlace;
pub(super) use session::{Claim, FINAL_EPOCH, FIRST_EPOCH, Session};

/// A partition as the client names it: the topic's public id, and the index.
pub(super) type Key = (Uuid, i32);

/// Why a request or one of its partitions has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Plain(ResponseError),
    Explained(ResponseError, &'static str),
    ByLeader(ShareError),
}

impl Refusal {
    pub(super) fn invalid(why: &'static str) -> Refusal {
        Refusal::Explained(ResponseError::InvalidRequest, why)
    }
}

pub(super) fn code(refusal: Option<Refusal>) -> Code {
    match refusal {
        None => error::NONE,
        Some(Refusal::Plain(error) | Refusal::Explained(error, _)) => error.code(),
        Some(Refusal::ByLeader(error)) => error.code(),
    }
}

pub(super) fn message(refusal: Option<Refusal>) -> Option<StrBytes> {
    match refusal? {
        Refusal::Plain(_) => None,
        Refusal::Explained(_, why) => Some(why.into()),
        Refusal::ByLeader(error) => Some(error.to_string().into()),
    }
}

pub(crate) fn group_id(field: Option<&GroupId>) -> &str {
    field.map_or("", |id| id.as_str())
}

pub(super) fn lock_duration_ms(broker: &Broker, image: &Image, group_id: &str) -> i32 {
    broker.config.broker.share_config(image.group_configs(group_id)).lock_duration_ms
}

/// The id and the leader epoch of the broker that the client must ask instead, or -1 for both.
pub(super) fn leader(hints: &mut LeaderHints<'_>, image: &Image, key: Key, refusals: &[Option<Refusal>]) -> (i32, i32) {
    let has_moved = refusals.iter().any(|it| code(*it) == ResponseError::NotLeaderOrFollower.code());
    let hint = has_moved.then(|| hints.elsewhere(image.topic_by_public_id(TopicId(key.0))?.partition(key.1)?));
    hint.flatten().map_or((-1, -1), |(leader, leader_epoch)| (leader.0, leader_epoch))
}

/// Finds the partitions that the client may read. Neighbours of one topic share one decision of the ACLs.
pub(super) struct Lookup<'a> {
    context: &'a RequestContext,
    image: &'a Image,
    last: Option<(Uuid, Result<&'a Topic, ResponseError>)>,
}

impl<'a> Lookup<'a> {
    pub(super) fn new(context: &'a RequestContext, image: &'a Image) -> Lookup<'a> {
        Lookup { context, image, last: None }
    }

    pub(super) fn find(&mut self, (id, partition): Key) -> Result<PartitionId, Refusal> {
        let topic = self.last.filter(|(last, _)| *last == id).map_or_else(|| self.topic(TopicId(id)), |(_, it)| it);
        self.last = Some((id, topic));
        let topic = topic.map_err(Refusal::Plain)?;
        topic.partition(partition).ok_or(Refusal::Plain(ResponseError::UnknownTopicOrPartition))?;
        Ok(PartitionId { topic_id: topic.id, partition })
    }

    fn topic(&self, id: TopicId) -> Result<&'a Topic, ResponseError> {
        let found = self.image.topic_by_public_id(id);
        self.context.access().found_topic(self.image, Operation::Read, TopicKey::PublicId(id), found)?;
        found.map(|topic| &**topic).ok_or(ResponseError::UnknownTopicId)
    }
}
