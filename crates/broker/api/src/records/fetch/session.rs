//! Fetch sessions (KIP-227): the broker remembers a consumer's partitions, so that requests and responses name only
//! those that have changed.
//!
//! | session epoch | meaning |
//! |---|---|
//! | -1 | a full fetch; closes the named session |
//! | 0 | a full fetch that opens a new session; id 0 in the response declines |
//! | other | adds, updates and forgets partitions; the next epoch is one higher, and 1 after `i32::MAX` |
//!
//! *Invariants*: each partition is *due*, and the next fetch reads it, or its shard has a subscription to it and
//! reports its next change. So the work of a fetch is in proportion to the partitions that have changed.
//! *Why* a connection owns its session: no core shares it, nothing has to be evicted, and no client can use another's.
//! A client that reconnects gets FETCH_SESSION_ID_NOT_FOUND, and sends a full fetch.
//!
//! The Java client and franz-go use sessions, but librdkafka and sarama do not. If the budget is full, the broker
//! declines new sessions and closes sessions that grow. It reads all partitions of a session once after each metadata
//! change, and under the policy `safe` in every fetch of a consumer that has a rack.

mod partitions;
mod subscriptions;

use std::cell::Cell;
use std::rc::Rc;

use futures_lite::future::or;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use mesh::message::{Change, Slot};

use super::respond::Listed;
use super::round::Round;
use super::{Terms, wait};
use crate::RequestContext;
use crate::broker::{Broker, SessionKind, SessionMemory, Stopping};
use crate::records::room;
use crate::wire::frame::TOPIC_IDS_SINCE;
use partitions::{Partitions, Size};
use subscriptions::Subscriptions;

const NO_SESSION: i32 = 0;
const FIRST_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// Holds a connection's session between its fetches, which run one at a time.
#[derive(Default)]
pub(crate) struct SessionPlace(Cell<Option<Box<FetchSession>>>);

pub(super) struct FetchSession {
    id: i32,
    /// The session epoch of the latest request.
    epoch: i32,
    uses_topic_ids: bool,
    partitions: Partitions,
    subscriptions: Subscriptions,
    /// The version of the metadata with which all partitions were last made due.
    version: u64,
    memory: SessionMemory,
}

impl SessionPlace {
    /// Opens, updates or closes the session, and returns it if the request runs in one.
    pub(super) fn take_for(
        &self,
        context: &RequestContext,
        request: &FetchRequest,
    ) -> Result<Option<Box<FetchSession>>, ResponseError> {
        let (broker, uses_topic_ids) = (&context.broker, context.header.version >= TOPIC_IDS_SINCE);
        let refusal = |session: &FetchSession| match request.session_epoch {
            _ if session.id != request.session_id => Some(ResponseError::FetchSessionIdNotFound),
            epoch if epoch != session.next_epoch() => Some(ResponseError::InvalidFetchSessionEpoch),
            _ if session.uses_topic_ids != uses_topic_ids => Some(ResponseError::FetchSessionTopicIdError),
            _ => None,
        };
        let known = self.0.take();
        match request.session_epoch {
            FINAL_EPOCH => {
                self.0.set(known.filter(|session| session.id != request.session_id));
                Ok(None)
            }
            FIRST_EPOCH => {
                drop(known);
                Ok(FetchSession::open(broker, request, uses_topic_ids))
            }
            _ => {
                let mut session = known.ok_or(ResponseError::FetchSessionIdNotFound)?;
                if let Some(error) = refusal(&session) {
                    self.0.set(Some(session));
                    return Err(error);
                }
                session.update(broker, request)?;
                Ok(Some(session).filter(|session| !session.partitions.is_empty()))
            }
        }
    }

    /// Keeps the session for the next fetch, and returns the id for the response.
    pub(super) fn put_back(&self, session: Option<Box<FetchSession>>) -> i32 {
        let Some(id) = session.as_ref().map(|session| session.id) else { return NO_SESSION };
        self.0.set(session);
        id
    }
}

impl FetchSession {
    /// Declines if the request has no partitions, or the budget has no room for them.
    fn open(broker: &Rc<Broker>, request: &FetchRequest, uses_topic_ids: bool) -> Option<Box<FetchSession>> {
        let size = Some(Size::of(&request.topics)).filter(|size| !size.is_empty())?;
        let memory = broker.fetch_sessions.admit(SessionKind::Fetch, size.bytes(broker.shards))?;
        let mut partitions = Partitions::new(broker.config.injected);
        partitions.update(&request.topics);
        Some(Box::new(FetchSession {
            id: i32::try_from(broker.rt.random_u64() >> 33).unwrap_or(0).max(1),
            epoch: FIRST_EPOCH,
            uses_topic_ids,
            partitions,
            subscriptions: Subscriptions::new(broker.clone()),
            version: broker.shard.cx.view.borrow_image().version_without_tiers(),
            memory,
        }))
    }

    /// Fails if the session outgrows the budget. The client then sends a full fetch.
    fn update(&mut self, broker: &Broker, request: &FetchRequest) -> Result<(), ResponseError> {
        self.epoch = request.session_epoch;
        self.partitions.update(&request.topics);
        self.partitions.forget(&request.forgotten_topics_data, |shard, slot| self.subscriptions.remove(shard, slot));
        let fits = self.memory.resize(self.partitions.size().bytes(broker.shards));
        if fits { Ok(()) } else { Err(ResponseError::FetchSessionIdNotFound) }
    }

    fn next_epoch(&self) -> i32 {
        self.epoch.checked_add(1).unwrap_or(1)
    }

    pub(super) fn is_new(&self) -> bool {
        self.epoch == FIRST_EPOCH
    }

    /// Reads the due partitions until there is enough data or the deadline has passed.
    pub(super) async fn fetch(&mut self, context: &RequestContext, terms: &Terms) -> Result<(Round, Listed), Stopping> {
        // The response must know all partitions to decide on a redirection.
        if self.subscriptions.restart_for(terms) || context.broker.redirects_until().is_some() {
            self.partitions.make_all_due();
        }
        let (slots, round) = match terms.is_safe {
            true => self.read_all(context, terms).await?,
            false => self.read_changed(context, terms).await?,
        };
        let listed = self.partitions.tell(&slots, &round);
        Ok((round, Listed::Only(listed)))
    }

    /// Reads all partitions, for the policy `safe`. A response that omits a partition says that it has nothing new, and
    /// under that policy each replica must prove that.
    async fn read_all(&mut self, context: &RequestContext, terms: &Terms) -> Result<(Vec<Slot>, Round), Stopping> {
        self.partitions.make_all_due();
        let (slots, topics) = self.partitions.take_due();
        let round = wait::read_enough(context, Round::new(context, topics), terms).await?;
        self.partitions.requeue(&slots, &round, terms.isolation, true);
        Ok((slots, round))
    }

    async fn read_changed(&mut self, context: &RequestContext, terms: &Terms) -> Result<(Vec<Slot>, Round), Stopping> {
        let broker = &context.broker;
        // A fetch that does not wait would miss the reports that are on their way.
        let is_hurried = terms.bytes_min == 0 || broker.rt.now() >= terms.deadline;
        let mut changes = if is_hurried { self.subscriptions.catch_up().await? } else { Vec::new() };
        loop {
            changes.extend(self.subscriptions.arrived().await?);
            changes.drain(..).for_each(|change| self.partitions.make_due(change.slot));
            // Read all partitions after a metadata change: it may concern ACLs, topics or the nearest replica.
            let version = broker.shard.cx.view.borrow_image().version_without_tiers();
            if std::mem::replace(&mut self.version, version) != version {
                self.partitions.make_all_due();
            }
            let (slots, topics) = self.partitions.take_due();
            let mut round = Round::new(context, topics);
            let missing = round.read(context, terms).await?;
            round.refuse_revoked(context);
            self.partitions.requeue(&slots, &round, terms.isolation, missing.is_none());
            self.subscribe(broker, &slots, &round, missing.is_some());
            let Some(missing) = missing else { return Ok((slots, round)) };
            let Some(Ok(())) =
                room::unless_needed(context, round.held.as_ref(), self.wait(broker, terms, missing)).await
            else {
                round.refuse_revoked(context);
                return Ok((slots, round));
            };
        }
    }

    /// Subscribes to the partitions of a round that are not due any more; to all of them if the fetch `waits`.
    fn subscribe(&mut self, broker: &Broker, slots: &[Slot], round: &Round, waits: bool) {
        for (slot, result) in slots.iter().zip(round.results()) {
            let Some((part, fetched)) = result.filter(|_| waits || !self.partitions.is_due(*slot)) else { continue };
            let shard = broker.shard_of(part.partition);
            // A topic that is known by its name may have been created anew.
            if let Some(earlier) = self.partitions.on_subscribed(*slot, shard, fetched.next_offset) {
                self.subscriptions.remove(earlier, *slot);
            }
            self.subscriptions.add(shard, *slot, part, fetched);
        }
        self.subscriptions.send();
    }

    /// Waits until the shards have reported `missing` bytes, or until the deadline.
    async fn wait(&mut self, broker: &Broker, terms: &Terms, missing: usize) -> Result<(), Stopping> {
        let reported = async {
            let mut bytes: usize = 0;
            while bytes < missing {
                for Change { slot, readable } in self.subscriptions.next().await? {
                    self.partitions.make_due(slot);
                    let added = readable.map_or(missing, |readable| self.partitions.on_readable(slot, readable));
                    bytes = bytes.saturating_add(added);
                }
            }
            Ok(())
        };
        let late = async {
            broker.rt.sleep_until(terms.deadline).await;
            Ok(())
        };
        or(reported, late).await
    }
}
