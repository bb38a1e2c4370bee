//! Shows the cluster's metadata to the coordinator of a KIP-848 or share group, for the duration of one request.

use std::net::IpAddr;
use std::sync::Arc;

use auth::acl::{Client, Operation, ResourceType};
use groups::Catalog;
use metadata::image::Image;
use model::{LeaderEpoch, PartitionId, TopicId};
use security::Security;

use crate::RequestContext;

pub(crate) struct Topics<'a> {
    pub(crate) image: &'a Image,
    /// `None` if the request has no regular expression to resolve.
    pub(crate) sender: Option<&'a Sender>,
}

/// A request's client, in a form that can travel to the coordinator's shard.
pub(crate) struct Sender {
    security: Arc<Security>,
    principal: String,
    host: IpAddr,
}

impl Sender {
    pub(crate) fn of(context: &RequestContext) -> Sender {
        let RequestContext { broker, session, .. } = context;
        Sender { security: broker.security.clone(), principal: session.principal().to_owned(), host: session.ip() }
    }
}

impl<'a> Topics<'a> {
    pub(crate) fn of(image: &'a Image) -> Topics<'a> {
        Topics { image, sender: None }
    }
}

impl Catalog for Topics<'_> {
    fn version(&self) -> i64 {
        self.image.version_without_tiers().cast_signed()
    }

    fn topic(&self, name: &str) -> Option<(TopicId, i32)> {
        self.image.topic_by_name(name).map(|topic| (topic.public_id(), topic.partition_count()))
    }

    fn name_of(&self, id: TopicId) -> Option<&str> {
        self.image.topic_by_public_id(id).map(|topic| &*topic.name)
    }

    fn leader_epoch(&self, id: PartitionId) -> Option<LeaderEpoch> {
        self.image.partition(id).map(|partition| partition.leader_epoch)
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.image.listed_topics().map(|topic| &*topic.name))
    }

    fn may_describe(&self, name: &str) -> bool {
        self.sender.is_some_and(|Sender { security, principal, host }| {
            let client = Client { principal, host: *host };
            security.decide(self.image, client, Operation::Describe, (ResourceType::Topic, name)).is_allowed
        })
    }
}
