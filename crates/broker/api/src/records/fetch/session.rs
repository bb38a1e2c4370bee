//! Fetch sessions: the broker remembers a consumer's partitions from one fetch to the next.
//!
//! The Java client and franz-go ask for an *explicit* session (KIP-227), in which requests and responses list only the
//! partitions that have changed. librdkafka and sarama list all in every fetch, and get an *implicit* session without
//! knowing it.
//!
//! | session epoch | meaning |
//! |---|---|
//! | -1 | a full fetch; closes the session that it names |
//! | 0 | a full fetch that opens an explicit session; id 0 in the response declines |
//! | other | adds, updates and forgets partitions; the next epoch is one higher, and 1 after `i32::MAX` |
//!
//! *Why* a connection owns its sessions: no core shares them, nothing has to be evicted, and no client can use another's.
//! A client that reconnects gets FETCH_SESSION_ID_NOT_FOUND, and sends a full fetch.
//!
//! If the budget is full, the broker declines explicit sessions and closes those that grow. An implicit session then
//! lasts for one fetch, and counts as that request's memory.

use std::cell::Cell;
use std::rc::Rc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::FetchTopic;
use model::injected::InjectedFaults;

use super::partitions::{SessionPartitions, SessionSize};
use super::subscriptions::SessionSubscriptions;
use crate::RequestContext;
use crate::broker::{Broker, SessionKind, SessionMemory};
use crate::wire::frame::TOPIC_IDS_SINCE;

pub(super) const NO_SESSION_ID: i32 = 0;
const FIRST_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// Holds a connection's sessions between its fetches, which run one at a time.
#[derive(Default)]
pub(crate) struct ConnectionFetchSessions {
    explicit: Cell<Option<Box<FetchSession>>>,
    implicit: Cell<Option<Box<FetchSession>>>,
}

pub(super) struct FetchSession {
    pub(super) id: i32,
    /// The session epoch of the latest request.
    epoch: i32,
    uses_topic_ids: bool,
    pub(super) partitions: SessionPartitions,
    pub(super) subscriptions: SessionSubscriptions,
    /// The memory that is reserved for the session. `None` if the session has no reservation, in which case it is
    /// dropped after the current fetch.
    memory: Option<SessionMemory>,
}

/// An explicit session on its way to another shard. It has no subscriptions, so the next fetch reads all partitions.
pub(crate) struct CarriedFetchSession {
    id: i32,
    epoch: i32,
    uses_topic_ids: bool,
    topics: Vec<FetchTopic>,
}

impl ConnectionFetchSessions {
    /// Ends the explicit session on this shard, and returns what the client relies on.
    pub(crate) fn carry(&self, injected: InjectedFaults) -> Option<CarriedFetchSession> {
        let FetchSession { id, epoch, uses_topic_ids, partitions, .. } = *self.explicit.take()?;
        let mut topics = partitions.as_full_request();
        if injected.move_forgets_offsets.is_on() {
            topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|partition| partition.fetch_offset = 0);
        }
        Some(CarriedFetchSession { id, epoch, uses_topic_ids, topics })
    }

    /// Continues a session from another shard. If this shard's budget has no room, the client must send a full fetch.
    pub(crate) fn resume(&self, broker: &Rc<Broker>, carried: CarriedFetchSession) {
        let CarriedFetchSession { id, epoch, uses_topic_ids, topics } = carried;
        let session = FetchSession::open(broker, &topics, uses_topic_ids);
        self.explicit.set(session.map(|session| Box::new(FetchSession { id, epoch, ..*session })));
    }

    /// Removes the request's fetch session from this holder, or creates a session, and applies the request's partitions
    /// to it. The caller returns it with [`Self::put_back`].
    pub(super) fn take_for(
        &self,
        context: &RequestContext,
        request: &FetchRequest,
    ) -> Result<Box<FetchSession>, ResponseError> {
        let uses_topic_ids = context.header.version >= TOPIC_IDS_SINCE;
        let known = self.explicit.take();
        let explicit = match request.session_epoch {
            FINAL_EPOCH => {
                self.explicit.set(known.filter(|session| session.id != request.session_id));
                None
            }
            FIRST_EPOCH => {
                drop(known);
                FetchSession::open(&context.broker, &request.topics, uses_topic_ids)
                    .inspect(|_| self.implicit.set(None))
            }
            _ => {
                let mut session = known.ok_or(ResponseError::FetchSessionIdNotFound)?;
                if let Some(error) = session.incremental_fetch_error(request, uses_topic_ids) {
                    self.explicit.set(Some(session));
                    return Err(error);
                }
                session.apply_incremental_fetch(&context.broker, request)?;
                Some(session).filter(|session| !session.partitions.is_empty())
            }
        };
        Ok(explicit.unwrap_or_else(|| self.take_implicit(context, request, uses_topic_ids)))
    }

    fn take_implicit(
        &self,
        context: &RequestContext,
        request: &FetchRequest,
        uses_topic_ids: bool,
    ) -> Box<FetchSession> {
        let broker = &context.broker;
        let known = self.implicit.take().filter(|session| session.uses_topic_ids == uses_topic_ids);
        let mut session = known.unwrap_or_else(|| {
            FetchSession::new(
                broker,
                NO_SESSION_ID,
                uses_topic_ids,
                broker.fetch_sessions.admit(SessionKind::Optional, 0),
            )
        });
        session.partitions.replace(&request.topics);
        let bytes = session.partitions.size().memory_bytes(broker.shards);
        if session.memory.take_if(|memory| session.partitions.is_empty() || !memory.resize(bytes)).is_some() {
            context.session.held.charge_decoded_bytes(bytes);
        }
        session
    }

    /// Keeps the session for the next fetch.
    pub(super) fn put_back(&self, mut session: Box<FetchSession>) {
        session.subscriptions.cancel(session.partitions.take_subscriptions_to_cancel());
        let place = if session.is_explicit() { &self.explicit } else { &self.implicit };
        place.set(Some(session).filter(|session| session.memory.is_some()));
    }
}

impl FetchSession {
    fn new(broker: &Rc<Broker>, id: i32, uses_topic_ids: bool, memory: Option<SessionMemory>) -> Box<FetchSession> {
        let subscriptions = SessionSubscriptions::new(broker.clone());
        Box::new(FetchSession {
            id,
            epoch: FIRST_EPOCH,
            uses_topic_ids,
            partitions: SessionPartitions::default(),
            subscriptions,
            memory,
        })
    }

    /// Opens a session that the client has asked for (KIP-227). Returns `None` if there are no partitions, or if
    /// the memory budget has no room for them.
    fn open(broker: &Rc<Broker>, topics: &[FetchTopic], uses_topic_ids: bool) -> Option<Box<FetchSession>> {
        let size = Some(SessionSize::of(topics)).filter(|size| !size.is_empty())?;
        let memory = broker.fetch_sessions.admit(SessionKind::Fetch, size.memory_bytes(broker.shards))?;
        let id = i32::try_from(broker.rt.random_u64() >> 33).unwrap_or(0).max(1);
        let mut session = FetchSession::new(broker, id, uses_topic_ids, Some(memory));
        session.partitions.update(topics);
        Some(session)
    }

    fn incremental_fetch_error(&self, request: &FetchRequest, uses_topic_ids: bool) -> Option<ResponseError> {
        match request.session_epoch {
            _ if self.id != request.session_id => Some(ResponseError::FetchSessionIdNotFound),
            epoch if epoch != self.epoch.checked_add(1).unwrap_or(1) => Some(ResponseError::InvalidFetchSessionEpoch),
            _ if self.uses_topic_ids != uses_topic_ids => Some(ResponseError::FetchSessionTopicIdError),
            _ => None,
        }
    }

    /// Applies an incremental request to the session. Fails if the session outgrows the memory budget; the client then
    /// sends a full fetch.
    fn apply_incremental_fetch(&mut self, broker: &Broker, request: &FetchRequest) -> Result<(), ResponseError> {
        self.epoch = request.session_epoch;
        self.partitions.update(&request.topics);
        self.partitions.forget(&request.forgotten_topics_data);
        let bytes = self.partitions.size().memory_bytes(broker.shards);
        let fits = self.memory.as_mut().is_some_and(|memory| memory.resize(bytes));
        if fits { Ok(()) } else { Err(ResponseError::FetchSessionIdNotFound) }
    }

    pub(super) fn is_explicit(&self) -> bool {
        self.id != NO_SESSION_ID
    }

    /// Whether the client has asked for this session (KIP-227) with the current request, and so does not know its id
    /// yet.
    pub(super) fn is_just_opened(&self) -> bool {
        self.is_explicit() && self.epoch == FIRST_EPOCH
    }
}
