//! Fetch (API 1).
//!
//! *Behaviour*: reads the available records. If they are below the client's minimum size, waits until a shard has more,
//! then reads again. A waiting request is woken when the high watermark advances; nothing is polled. The first batch of
//! a response is returned whatever its size, so that a client with a small buffer can always make progress (KIP-74).
//! A consumer that names its rack may be sent to a follower, and may read there (KIP-392). Under `read_committed`,
//! records end at the last stable offset, and come with the list of aborted transactions.
//! *Versions*: 4 to 18; sessions (KIP-227) from 7 on.
//! *Not here*: what may be read (`replication`), reading it (`shard::reads`).

mod respond;
mod round;
mod session;
mod wait;
mod wave;
mod wire;

use config::broker::ReadPolicy;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use mesh::message::{Isolation, Location, ShardFetch};
use model::{LeaderEpoch, Monotonic};

use crate::broker::Stopping;
use crate::records::room;
use crate::throttle::Metered;
use crate::wire::response::{EncodedResponse, Response};
use crate::{Close, RequestContext};
use respond::Listed;
use round::Round;
pub(crate) use session::SessionPlace;

/// The parameters of a fetch that apply to all its partitions.
struct Terms {
    isolation: Isolation,
    location: Option<Location>,
    /// Whether the replicas must first prove that they are current.
    is_safe: bool,
    bytes_min: usize,
    bytes_max: usize,
    deadline: Monotonic,
}

pub(crate) async fn run(context: &RequestContext, request: FetchRequest) -> Result<EncodedResponse, Close> {
    let (broker, header) = (&context.broker, context.header);
    let place = &context.session.fetch_session;
    let mut session = match place.take_for(context, &request) {
        Ok(session) => session,
        Err(error) => return FetchResponse::default().with_error_code(error.code()).into_encoded(broker, header),
    };
    context.session.affinity.is_bound.update(|is_bound| is_bound || session.is_some());
    let quota = context.metered_fetch();
    let Some(allowed_bytes) = quota.as_ref().map_or(Some(usize::MAX), Metered::readable_bytes) else {
        // Drop a new session: clients take an empty response to a full request for a failure, and begin again.
        let session_id = place.put_back(session.filter(|session| !session.is_new()));
        quota.inspect(|quota| _ = quota.charge(0));
        let response = FetchResponse::default().with_throttle_time_ms(context.pause_ms());
        return response.with_session_id(session_id).into_encoded(broker, header);
    };
    let terms = Terms::of(context, &request, allowed_bytes);
    let read = match &mut session {
        // Boxed to keep the future small for fetches without a session.
        Some(session) => Box::pin(session.fetch(context, &terms)).await,
        None => {
            wait::read_enough(context, Round::new(context, request.topics), &terms).await.map(|it| (it, Listed::All))
        }
    };
    let (round, listed) = read.map_err(|Stopping| Close::Stopping)?;
    let (records, bytes) = round.records_and_bytes();
    broker.metrics.fetched(records, bytes);
    context.session.account.on_consumed(records, bytes);
    quota.inspect(|quota| _ = quota.charge(bytes));
    let head = wire::Head { pause_ms: context.pause_ms(), session_id: place.put_back(session) };
    respond::encode(context, head, round, listed)
}

impl Terms {
    /// A request to a shard, with no partitions and a byte limit of zero.
    fn call(&self, first_batch_bytes_max: Option<usize>) -> ShardFetch {
        let (isolation, location) = (self.isolation, self.location.clone());
        ShardFetch { parts: Vec::new(), bytes_max: 0, first_batch_bytes_max, is_concurrent: false, isolation, location }
    }

    /// `allowed_bytes` is what the client's quota leaves.
    fn of(context: &RequestContext, request: &FetchRequest, allowed_bytes: usize) -> Terms {
        let broker = &context.broker;
        let policy = broker.config.broker.read_policy();
        let location = (!request.rack_id.is_empty() && policy != ReadPolicy::None)
            .then(|| Location { rack: request.rack_id.as_str().into(), listener: context.session.listener });
        let size = |bytes| usize::try_from(bytes).unwrap_or(0);
        Terms {
            isolation: isolation(request.isolation_level),
            is_safe: location.is_some() && policy == ReadPolicy::Safe,
            location,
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
