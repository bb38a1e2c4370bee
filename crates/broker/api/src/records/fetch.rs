//! Fetch (API 1).
//!
//! *Behaviour*: returns the available records, and waits if they are below the client's minimum size. The first batch of
//! a response is returned whatever its size, so that a client with a small buffer can always make progress (KIP-74).
//! A consumer that names its rack may be sent to a follower, and may read there (KIP-392). Under `read_committed`,
//! records end at the last stable offset, and come with the list of aborted transactions.
//! *Versions*: 4 to 18; sessions (KIP-227) from 7 on.
//! *Not here*: what may be read (`replication`), reading it (`shard::reads`).
//!
//! ```text
//! request ─► session ─► partitions ─┬─ due ────────► read, in waves ──────┬─► draft ─► respond
//!                                   └─ subscribed ─► the shards deliver ──┘
//! ```
//!
//! A partition is *due* if the fetch must ask its shard. A read that reaches the log's end begins a *subscription*. The
//! shard then sends each *delivery* of new records in a *report*, through the session's *feed*.
//!
//! A consumer that keeps up costs one message from each shard that has new records, and none to any shard.

mod decide;
mod draft;
mod gather;
mod partitions;
mod read;
mod respond;
mod session;
pub(crate) mod streak;
mod subscriptions;
mod wave;
mod wire;

use config::broker::ReadPolicy;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use mesh::message::{Isolation, Location, Reader, ShardFetch};
use model::{LeaderEpoch, Monotonic};

use crate::broker::{Stopping, timeout};
use crate::records::room;
use crate::throttle::Metered;
use crate::wire::response::{EncodedResponse, Response};
use crate::{Close, RequestContext};
pub(crate) use session::{CarriedFetchSession, ConnectionFetchSessions};

/// The parameters of a fetch that apply to all its partitions.
struct Terms {
    reader: Reader,
    /// Whether the replicas must first prove that they are current.
    is_safe: bool,
    bytes_min: usize,
    bytes_max: usize,
    deadline: Monotonic,
}

pub(crate) async fn run(context: &RequestContext, request: FetchRequest) -> Result<EncodedResponse, Close> {
    let broker = &context.broker;
    let header = context.header;
    let place = &context.session.fetch_session;
    let mut session = match place.take_for(context, &request) {
        Ok(session) => session,
        Err(error) => return FetchResponse::default().with_error_code(error.code()).into_encoded(broker, header),
    };
    let quota = context.metered_fetch();
    let Some(allowed_bytes) = quota.as_ref().map_or(Some(usize::MAX), Metered::readable_bytes) else {
        // Drop a new session: clients take an empty response to a full request for a failure, and begin again.
        let kept = Some(session).filter(|session| !session.is_just_opened());
        let session_id = kept.as_ref().map_or(session::NO_SESSION_ID, |session| session.id);
        if let Some(session) = kept {
            place.put_back(session);
        }
        if let Some(quota) = quota {
            quota.charge(0);
        }
        let response = FetchResponse::default().with_throttle_time_ms(context.pause_ms());
        return response.with_session_id(session_id).into_encoded(broker, header);
    };
    let terms = Terms::of(context, &request, allowed_bytes);
    let waits_long = timeout(request.max_wait_ms) >= streak::FETCH_WAIT_MIN && terms.bytes_min > 0;
    let reads_before = session.subscriptions.read_count();
    drop(request);
    let (draft, has_waited) =
        gather::gather(context, &terms, &mut session).await.map_err(|Stopping| Close::Stopping)?;
    let bytes = respond::count_sent_records(context, &session.partitions, &draft);
    if let Some(quota) = quota {
        quota.charge(bytes);
    }
    let has_only_deliveries = session.subscriptions.read_count() == reads_before && !session.partitions.has_due_slots();
    if waits_long && bytes > 0 && has_only_deliveries {
        let next_records = session.subscriptions.feed.until_bytes_arrive(terms.bytes_min.min(terms.bytes_max));
        context.session.fetch_streak.on_delivered_response(has_waited, next_records, broker.rt.now());
    } else {
        context.session.fetch_streak.end();
    }
    let response = respond::encode(context, &mut session, draft);
    place.put_back(session);
    response
}

impl Terms {
    /// A request to a shard, with no partitions and a byte limit of zero.
    fn call(&self, first_batch_bytes_max: Option<usize>) -> ShardFetch {
        let reader = self.reader.clone();
        ShardFetch {
            parts: Vec::new(),
            bytes_max: 0,
            first_batch_bytes_max,
            is_concurrent: false,
            reader,
            subscribe: None,
        }
    }

    /// `allowed_bytes` is what the client's quota leaves.
    fn of(context: &RequestContext, request: &FetchRequest, allowed_bytes: usize) -> Terms {
        let broker = &context.broker;
        let policy = broker.config.broker.read_policy();
        let location = (!request.rack_id.is_empty() && policy != ReadPolicy::None)
            .then(|| Location { rack: request.rack_id.as_str().into(), listener: context.session.listener });
        let size = |bytes| usize::try_from(bytes).unwrap_or(0);
        Terms {
            is_safe: location.is_some() && policy == ReadPolicy::Safe,
            reader: Reader { isolation: isolation(request.isolation_level), location },
            bytes_min: size(request.min_bytes),
            bytes_max: size(request.max_bytes).min(broker.config.broker.fetch_max_bytes).min(allowed_bytes),
            deadline: room::deadline(broker, request.max_wait_ms),
        }
    }
}

/// -1 on the wire means that the client did not give an epoch.
pub(crate) fn epoch(number: i32) -> Option<LeaderEpoch> {
    (number >= 0).then_some(LeaderEpoch(number))
}

/// An unknown isolation level counts as `read_committed`, the stricter one.
pub(crate) fn isolation(level: i8) -> Isolation {
    if level == 0 { Isolation::ReadUncommitted } else { Isolation::ReadCommitted }
}
