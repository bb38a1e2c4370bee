//! Checks each request against the ACLs. Every API has a rule that wraps its handler: the rule takes the denied parts
//! out of the request, lets the handler serve the rest, and completes the response.
//!
//! *Invariants*: [`serve`] is the only way to decode a request, and takes only requests with a rule. A rule decides before
//! the handler looks for a resource, waits or creates anything, so a hidden name and a missing one get the same error.
//! *Not here*: matching ACLs (`auth::acl`). Produce and Fetch ask [`Access::topic`] themselves, because they may
//! learn a topic's name only later.

mod cluster;
mod configs;
mod groups;
mod offsets;
mod records;
mod share_groups;
mod topics;
mod transactions;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::acl::{CLUSTER, Client, Operation, ResourceType};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, StrBytes};
use metadata::image::{Image, Topic};
use model::TopicId;
use security::audit::{Event, cut};
use shard::TopicKey;
use uuid::Uuid;

use super::{Close, Header, RequestContext};
use crate::access::authorized_operations::NOT_ASKED;
use crate::tags::IMPORTING;
use crate::wire::error::Code;

/// Maximum number of topics whose decisions a connection keeps.
const ALLOWED_TOPICS_MAX: usize = 1024;
/// Maximum number of denials of one request in the audit log.
const DENIALS_RECORDED_MAX: usize = 32;

const TOPIC_DENIED: Code = 29;
const GROUP_DENIED: Code = 30;
const CLUSTER_DENIED: Code = 31;
const TRANSACTIONAL_ID_DENIED: Code = 53;

pub(super) trait Decode: Sized {
    fn decode(body: Bytes, header: Header) -> Result<Self, Close>;
}

impl<R: Decodable> Decode for R {
    fn decode(mut body: Bytes, header: Header) -> Result<R, Close> {
        Decodable::decode(&mut body, header.codec_version()).map_err(|error| header.malformed(error))
    }
}

/// The rule of an API.
pub(super) trait Authorize: Decode {
    /// What the API's handler returns.
    type Answer;

    async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> Self::Answer) -> Self::Answer;
}

/// Decodes a request whose shape has been checked, and passes it through its rule to its handler.
pub(super) async fn serve<R: Authorize>(
    context: &RequestContext,
    body: Bytes,
    handler: impl AsyncFnOnce(&RequestContext, R) -> R::Answer,
) -> Result<R::Answer, Close> {
    // Yield to other tasks after decoding a large request. A produce request is exempt, because it is quick to decode:
    // its bytes are mostly records, which stay encoded.
    let is_large = body.len() > limits::SMALL_AMOUNT_BYTES_MAX && context.header.key != ApiKey::Produce;
    let request = R::decode(body, context.header)?;
    if is_large {
        context.broker.rt.yield_if_needed().await;
    }
    if !context.broker.watches_requests() {
        return Ok(handler(context, request).await);
    }
    // Boxed, so that the futures of a broker without ACLs have no room for rules.
    Ok(Box::pin(request.guard(context.access(), async |request| handler(context, request).await)).await)
}

/// Declares a rule for requests that need one permission as a whole, or none.
macro_rules! whole {
    ($($request:ty => $answer:ty: nothing;)+) => {$(
        impl Authorize for $request {
            type Answer = $answer;

            async fn guard(self, _: Access<'_>, serve: impl AsyncFnOnce(Self) -> $answer) -> $answer {
                serve(self).await
            }
        }
    )+};
    ($($request:ty => $answer:ty: $operation:ident on $resource:expr, else $refusal:expr;)+) => {$(
        impl Authorize for $request {
            type Answer = $answer;

            async fn guard(self, access: Access<'_>, serve: impl AsyncFnOnce(Self) -> $answer) -> $answer {
                let (resource, refusal): (fn(&Self) -> Resource<'_>, fn(Self, i16) -> $answer) = ($resource, $refusal);
                if access.permits(Operation::$operation, resource(&self)) { serve(self).await } else { refusal(self, access.version()) }
            }
        }
    )+};
}
use whole;

type Resource<'a> = (ResourceType, &'a str);

const THE_CLUSTER: Resource<'static> = (ResourceType::Cluster, CLUSTER);

fn topic(name: &str) -> Resource<'_> {
    (ResourceType::Topic, name)
}

fn group(id: &str) -> Resource<'_> {
    (ResourceType::Group, id)
}

/// The message beside the code of a denial.
fn message() -> Option<StrBytes> {
    Some("Authorization failed: no ACL allows this.".into())
}

/// Takes the parts out of a request that are not allowed, and returns them.
fn take_denied<T>(parts: &mut Vec<T>, mut is_allowed: impl FnMut(&T) -> bool) -> Vec<T> {
    parts.extract_if(.., |part| !is_allowed(part)).collect()
}

/// The topics that a connection was allowed to read, write or import to, each with the version of the metadata that said so.
#[derive(Default)]
pub(super) struct AllowedTopics(RefCell<BTreeMap<(TopicId, Operation), u64>>);

/// What the client of a request may do, by the metadata at the time of each question.
#[derive(Clone, Copy)]
pub(super) struct Access<'a>(&'a RequestContext);

impl RequestContext {
    pub(super) fn access(&self) -> Access<'_> {
        Access(self)
    }
}

impl<'a> Access<'a> {
    fn version(self) -> i16 {
        self.0.header.version
    }

    fn client(self) -> Client<'a> {
        Client { principal: self.0.session.principal(), host: self.0.session.ip() }
    }

    /// Decides without a trace: for filters, and for the first of two alternatives.
    fn sees(self, operation: Operation, resource: Resource<'_>) -> bool {
        let broker = &self.0.broker;
        broker.security.decide(&broker.shard.cx.view.borrow_image(), self.client(), operation, resource).is_allowed
    }

    /// Decides, and records a denial or a change.
    fn permits(self, operation: Operation, resource: Resource<'_>) -> bool {
        let is_change =
            matches!(operation, Operation::Create | Operation::Delete | Operation::Alter | Operation::AlterConfigs);
        self.decide(operation, resource, is_change)
    }

    /// Decides each of these operations on the cluster once.
    fn permits_on_cluster(self, needed: impl Iterator<Item = Operation>) -> bool {
        BTreeSet::from_iter(needed).into_iter().all(|operation| self.permits(operation, THE_CLUSTER))
    }

    /// As [`Access::permits`], for what the same operation on the cluster allows too.
    fn permits_by_cluster_or(self, operation: Operation, resource: Resource<'_>) -> bool {
        self.decide_for(
            operation,
            if self.sees(operation, THE_CLUSTER) { THE_CLUSTER } else { resource },
            resource,
            true,
        )
    }

    fn decide(self, operation: Operation, resource: Resource<'_>, is_notable: bool) -> bool {
        self.decide_for(operation, resource, resource, is_notable)
    }

    /// Decides by the ACLs of `deciding`. The audit log names `affected`.
    fn decide_for(
        self,
        operation: Operation,
        deciding: Resource<'_>,
        affected: Resource<'_>,
        is_notable: bool,
    ) -> bool {
        let RequestContext { broker, session, header, denials, .. } = self.0;
        let image = broker.shard.cx.view.borrow_image();
        let decision = broker.security.decide(&image, self.client(), operation, deciding);
        broker.metrics.denials.add((!decision.is_allowed).into());
        denials.update(|count| count + usize::from(!decision.is_allowed));
        let is_recorded = if decision.is_allowed { is_notable } else { denials.get() <= DENIALS_RECORDED_MAX };
        if is_recorded {
            broker.security.record(|| Event {
                client_id: self.0.client_id().as_deref().map(cut),
                api: Some(format!("{:?}", header.key)),
                operation: Some(format!("{operation:?}")),
                resource: Some(format!("{:?}:{}", affected.0, cut(affected.1))),
                acl: Some(decision.reason()),
                ..session.event(broker, "access", if decision.is_allowed { "allowed" } else { "denied" })
            });
        }
        decision.is_allowed
    }

    /// Finds the topic of a Produce or Fetch request; `None`: there is none.
    ///
    /// # Errors
    /// The operation is denied. A request that names the topic does not learn whether it exists.
    pub(super) fn topic<'i>(
        self,
        image: &'i Image,
        operation: Operation,
        name: &str,
        id: Uuid,
    ) -> Result<Option<&'i Arc<Topic>>, ResponseError> {
        let found = self.0.header.topic(image, name, id);
        let key = if self.version() >= 13 { TopicKey::PublicId(TopicId(id)) } else { TopicKey::Name(name.as_bytes()) };
        self.found_topic(image, operation, key, found).map(|()| found)
    }

    /// As [`Access::topic`], for a caller that has looked for the topic.
    pub(super) fn found_topic(
        self,
        image: &Image,
        operation: Operation,
        key: TopicKey<'_>,
        found: Option<&Arc<Topic>>,
    ) -> Result<(), ResponseError> {
        let is_allowed = match (found, key) {
            _ if !self.0.broker.watches_requests() => true,
            (Some(found), _) => self.permits_on_known(image, operation, topic(&found.name), (&found.name, found.id)),
            (None, TopicKey::Name(name)) => self.permits(operation, topic(&String::from_utf8_lossy(name))),
            (None, TopicKey::PublicId(_)) => true,
        };
        if is_allowed { Ok(()) } else { Err(ResponseError::TopicAuthorizationFailed) }
    }

    /// Decides again for a share fetch that has waited.
    pub(super) fn still_reads_group(self, id: &str) -> bool {
        !self.0.broker.watches_requests() || self.sees(Operation::Read, group(id))
    }

    /// Whether the client may create the topic `name`. The Metadata handler checks this again before it creates a
    /// topic, because the topic may have been deleted since the request was authorized.
    pub(super) fn may_create_topic(self, name: &str) -> bool {
        [THE_CLUSTER, topic(name)].into_iter().any(|resource| self.sees(Operation::Create, resource))
    }

    /// Whether the client may import into any topic that it may write to.
    pub(super) fn may_import(self) -> bool {
        !self.0.broker.watches_requests() || self.sees(IMPORTING, THE_CLUSTER)
    }

    /// An import forges producers and markers, so it needs more than the right to write. `id` is `None` if there is no
    /// such topic.
    pub(super) fn import(self, name: &str, id: Option<TopicId>) -> Result<(), ResponseError> {
        if !self.0.broker.watches_requests() {
            return Ok(());
        }
        if !self.permits(Operation::Write, topic(name)) {
            return Err(ResponseError::TopicAuthorizationFailed);
        }
        let is_allowed = match id.filter(|_| self.may_import()) {
            Some(id) => self.permits_on_known(&self.0.broker.image(), IMPORTING, THE_CLUSTER, (name, id)),
            None => self.decide(IMPORTING, THE_CLUSTER, false),
        };
        if is_allowed { Ok(()) } else { Err(ResponseError::ClusterAuthorizationFailed) }
    }

    /// Decides by the ACLs of `deciding`. The audit log gets the first use of the topic by this connection.
    fn permits_on_known(
        self,
        image: &Image,
        operation: Operation,
        deciding: Resource<'_>,
        (name, id): (&str, TopicId),
    ) -> bool {
        let mut allowed = self.0.session.allowed_topics.0.borrow_mut();
        let known = allowed.get(&(id, operation)).copied();
        if known == Some(image.version()) {
            return true;
        }
        // Beyond the limit, topics are decided anew each time, and not recorded.
        let has_room = known.is_some() || allowed.len() < ALLOWED_TOPICS_MAX;
        let is_allowed = self.decide_for(operation, deciding, topic(name), known.is_none() && has_room);
        if is_allowed && has_room {
            allowed.insert((id, operation), image.version());
        }
        is_allowed
    }

    /// Keeps those of the authorized operations in a response that the client may perform (KIP-430).
    fn restrict(self, bits: &mut i32, resource: Resource<'_>) {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
        };
        if *bits == NOT_ASKED {
            return;
        }
        let all = [
            Read,
            Write,
            Create,
            Delete,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ];
        let is_hidden = resource == THE_CLUSTER && !self.sees(Describe, resource);
        *bits &=
            all.into_iter().filter(|it| !is_hidden && self.sees(*it, resource)).map(|it| 1 << it as i32).sum::<i32>();
    }
}
