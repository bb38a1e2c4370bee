//! Serves Kafka's clients: reads requests from their connections, asks the shards or the metadata core, and writes the
//! responses.
//!
//! *Which core*: the shard that owns the connection.
//! *Invariants*: the broker advertises exactly the APIs that it implements: both come from the rows of `apis!`. Kafka's
//! wire structs are not used in the broker's other crates. A request's lengths are checked against its size before it
//! is decoded. A request can be decoded only through its rule of authorization, so an API without one does not compile.
//! *Not here*: accepting connections (the server), partitions (`shard`).
//!
//! ```text
//! clients                         the entry point for the server
//! connection, session, affinity   a client's socket and state, the order of its responses, its move to another shard
//! this file, context              the table of APIs, and the dispatch of a request to its handler
//! turn                            the steps around a handler: memory for the request and its response, and metrics
//! overlap                         the requests of a connection that wait for a flush together
//! authorize, throttle, memory     the ACLs, quotas and memory budgets that apply to a request
//! records, groups, transactions   the handlers of those APIs, one file for each
//! topics, configs, cluster        the handlers of the admin APIs
//! access                          the handlers of logins, ACLs, users and quotas
//! broker, kind                    the handlers' way to the shards and the metadata core; the coordinators' outcomes
//! wire, tags                      versions, error codes and encoding; Chronik's own tagged fields
//! log_levels                      the levels of the process's log, which clients can change
//! ```

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod access;
mod account;
mod affinity;
mod authorize;
mod broker;
mod clients;
mod cluster;
mod configs;
mod connection;
mod context;
mod groups;
mod kind;
pub mod log_levels;
mod memory;
mod overlap;
mod records;
mod session;
mod tags;
mod throttle;
mod topics;
mod transactions;
mod turn;
pub mod wire;

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use kafka_protocol::messages::ApiKey;

use crate::broker::Broker;
pub use broker::LargeBatches;
pub use clients::Clients;
use context::{Header, RequestContext};
use overlap::OverlappingRequest;
pub(crate) use session::{Carried, Session};
pub(crate) use throttle::Arrival;
use turn::in_turn;
use wire::response::Response;
pub(crate) use wire::response::{CloseAfter, EncodedResponse};

/// An API that this broker serves, and its first and last version.
#[derive(Clone, Copy, Debug)]
pub struct Api {
    pub key: ApiKey,
    pub min: i16,
    pub max: i16,
}

/// Declares the served APIs, in three groups by when a request may start. A request of an `in_turn` API starts after
/// the connection's earlier requests (see [`in_turn`]), and its handler is `async fn(&RequestContext, XRequest) -> impl
/// Response`. The handler of an `overlapping` API is the same, but lets the next request start before it waits for a
/// flush (see [`OverlappingRequest`]). A request of a `pipelined` API starts as soon as it is read, and its handler
/// returns its own [`Pending`].
macro_rules! apis {
    (
        pipelined { $($early:ident $first:literal..=$last:literal => $start:path,)* }
        overlapping { $($shared:ident $from:literal..=$to:literal => $overlap:path,)* }
        in_turn { $($key:ident $min:literal..=$max:literal => $run:path,)* }
    ) => {
        /// All APIs that are served and advertised.
        pub const TABLE: &[Api] = &[
            $(Api { key: ApiKey::$early, min: $first, max: $last },)*
            $(Api { key: ApiKey::$shared, min: $from, max: $to },)*
            $(Api { key: ApiKey::$key, min: $min, max: $max },)*
        ];

        fn may_run_concurrently(key: i16) -> bool {
            [$(ApiKey::$shared as i16),*].contains(&key)
        }

        async fn call_handler(context: RequestContext, body: Bytes, decoded_bytes: usize) -> Result<Pending, Close> {
            let header = context.header;
            match header.key {
                $(ApiKey::$early => authorize::serve(&context, body, $start).await?,)*
                $(ApiKey::$shared => {
                    let handle = |context| in_turn(context, body, decoded_bytes, $overlap);
                    Ok(OverlappingRequest::new_queued(context, decoded_bytes, handle))
                })*
                $(ApiKey::$key => Ok(Pending::InTurn(in_turn(context, body, decoded_bytes, $run))),)*
                key => Err(Close::NotServed { key: key as i16, version: header.version }),
            }
        }
    };
}

// After a change of these rows, run `cargo xtask schemas`.
apis! {
    pipelined {
        Produce 3..=13 => records::produce::start,
        SaslHandshake 0..=1 => access::sasl_handshake::start,
        SaslAuthenticate 0..=2 => access::sasl_authenticate::start,
    }
    overlapping {
        OffsetCommit 2..=9 => groups::offset_commit::run,
        Heartbeat 0..=4 => groups::heartbeat::run,
        TxnOffsetCommit 0..=5 => transactions::txn_offset_commit::run,
        ShareAcknowledge 1..=2 => records::share_acknowledge::run,
    }
    in_turn {
        Fetch 4..=18 => records::fetch::run,
        ListOffsets 1..=11 => records::list_offsets::run,
        Metadata 0..=13 => topics::metadata::run,
        OffsetFetch 1..=9 => groups::offset_fetch::run,
        FindCoordinator 0..=6 => groups::find_coordinator::run,
        JoinGroup 0..=9 => groups::join_group::run,
        LeaveGroup 0..=5 => groups::leave_group::run,
        SyncGroup 0..=5 => groups::sync_group::run,
        DescribeGroups 0..=6 => groups::describe_groups::run,
        ListGroups 0..=5 => groups::list_groups::run,
        ApiVersions 0..=4 => wire::api_versions::run,
        CreateTopics 2..=7 => topics::create_topics::run,
        DeleteTopics 1..=6 => topics::delete_topics::run,
        DeleteRecords 0..=2 => records::delete_records::run,
        InitProducerId 0..=5 => transactions::init_producer_id::run,
        OffsetForLeaderEpoch 2..=4 => records::offset_for_leader_epoch::run,
        AddPartitionsToTxn 0..=3 => transactions::add_partitions_to_txn::run,
        AddOffsetsToTxn 0..=4 => transactions::add_offsets_to_txn::run,
        EndTxn 0..=5 => transactions::end_txn::run,
        WriteTxnMarkers 1..=1 => transactions::write_txn_markers::run,
        DescribeAcls 1..=3 => access::describe_acls::run,
        CreateAcls 1..=3 => access::create_acls::run,
        DeleteAcls 1..=3 => access::delete_acls::run,
        DescribeConfigs 1..=4 => configs::describe_configs::run,
        AlterConfigs 0..=2 => configs::alter_configs::run,
        AlterReplicaLogDirs 1..=2 => cluster::alter_replica_log_dirs::run,
        DescribeLogDirs 1..=4 => cluster::describe_log_dirs::run,
        CreatePartitions 0..=3 => topics::create_partitions::run,
        DeleteGroups 0..=2 => groups::delete_groups::run,
        ElectLeaders 0..=2 => topics::elect_leaders::run,
        IncrementalAlterConfigs 0..=1 => configs::incremental_alter_configs::run,
        AlterPartitionReassignments 0..=1 => topics::alter_partition_reassignments::run,
        ListPartitionReassignments 0..=0 => topics::list_partition_reassignments::run,
        OffsetDelete 0..=0 => groups::offset_delete::run,
        DescribeClientQuotas 0..=1 => access::describe_client_quotas::run,
        AlterClientQuotas 0..=1 => access::alter_client_quotas::run,
        DescribeUserScramCredentials 0..=0 => access::describe_user_scram_credentials::run,
        AlterUserScramCredentials 0..=0 => access::alter_user_scram_credentials::run,
        DescribeQuorum 0..=2 => cluster::describe_quorum::run,
        UpdateFeatures 0..=2 => cluster::update_features::run,
        DescribeCluster 0..=2 => cluster::describe_cluster::run,
        DescribeProducers 0..=0 => records::describe_producers::run,
        UnregisterBroker 0..=0 => cluster::unregister_broker::run,
        DescribeTransactions 0..=0 => transactions::describe_transactions::run,
        ListTransactions 0..=2 => transactions::list_transactions::run,
        ConsumerGroupHeartbeat 0..=1 => groups::consumer_group_heartbeat::run,
        ConsumerGroupDescribe 0..=1 => groups::consumer_group_describe::run,
        ListConfigResources 0..=1 => configs::list_config_resources::run,
        DescribeTopicPartitions 0..=0 => topics::describe_topic_partitions::run,
        ShareGroupHeartbeat 1..=1 => groups::share_group_heartbeat::run,
        ShareGroupDescribe 1..=1 => groups::share_group_describe::run,
        ShareFetch 1..=2 => records::share_fetch::run,
        AddRaftVoter 0..=0 => cluster::add_raft_voter::run,
        RemoveRaftVoter 0..=0 => cluster::remove_raft_voter::run,
        DescribeShareGroupOffsets 0..=1 => groups::describe_share_group_offsets::run,
        AlterShareGroupOffsets 0..=0 => groups::alter_share_group_offsets::run,
        DeleteShareGroupOffsets 0..=0 => groups::delete_share_group_offsets::run,
    }
}

/// A request that is served here, and whose lengths have been checked.
pub(crate) struct Checked {
    header: Header,
    /// Where the body begins in the frame.
    body_at: usize,
    /// The memory that it takes while it is handled, beside its frame; `None`: ApiVersions in an unknown version.
    decoded_bytes: Option<usize>,
}

/// Checks a request without allocating for it. `frame` excludes the length prefix.
pub(crate) fn check(broker: &Broker, session: &Session, frame: &[u8]) -> Result<Checked, Close> {
    let &[k0, k1, v0, v1, c0, c1, c2, c3, ..] = frame else { return Err(Close::NoHeader(frame.len())) };
    let (key, version) = (i16::from_be_bytes([k0, k1]), i16::from_be_bytes([v0, v1]));
    if broker.config.process.listeners[session.listener].sasl.is_some() {
        session.login.admits(key, &broker.rt)?;
    }
    let api = TABLE.iter().find(|api| api.key as i16 == key).ok_or(Close::NotServed { key, version })?;
    let header = Header { key: api.key, version, correlation_id: i32::from_be_bytes([c0, c1, c2, c3]) };
    if version < api.min || version > api.max {
        return match api.key {
            ApiKey::ApiVersions => {
                Ok(Checked { header: Header { version: 0, ..header }, body_at: 0, decoded_bytes: None })
            }
            // Kafka advertises Produce 0-2 for librdkafka, but refuses them. So do we: see `api_versions`.
            _ => Err(Close::NotServed { key, version }),
        };
    }
    let header_version = api.key.request_header_version(version);
    let body_at = wire::shape::check_header(header_version, frame).map_err(|error| header.malformed(error))?;
    broker.metrics.requests(key);
    match wire::shape::check(api.key, version, &frame[body_at..], memory::decoded_bytes_max(broker, api.key)) {
        Ok(size) => Ok(Checked { header, body_at, decoded_bytes: Some(size.decoded_bytes) }),
        Err(wire::shape::ShapeError::TooLarge(max)) => Err(Close::TooManyEntries { api: api.key, max }),
        Err(error) => Err(header.malformed(error)),
    }
}

impl Checked {
    pub(crate) fn decoded_bytes(&self) -> usize {
        self.decoded_bytes.unwrap_or(0)
    }

    /// Starts handling the request. The batches of a produce request are handed to their shards before this returns,
    /// which preserves their order. This function waits only for the metadata of unknown topics and for the
    /// recompression of batches.
    pub(crate) async fn dispatch(
        self,
        broker: &Rc<Broker>,
        session: &Rc<Session>,
        mut frame: Bytes,
    ) -> Result<Pending, Close> {
        let Checked { header, body_at, decoded_bytes: Some(decoded_bytes) } = self else {
            return wire::api_versions::unsupported_version().into_encoded(broker, self.header).map(Pending::Ready);
        };
        let client_id = session::client_id(&frame).map(|id| frame.slice_ref(id));
        if !client_id.as_deref().is_none_or(wire::is_text) {
            return Err(header.malformed("the client id is not UTF-8"));
        }
        frame.advance(body_at);
        let broker = broker.clone();
        let session = session.clone();
        let context = RequestContext { broker, session, header, client_id, denials: 0.into(), stage: None };
        call_handler(context, frame, decoded_bytes).await
    }
}

/// Checks a request and starts handling it, for a caller that has its memory already.
pub(crate) async fn dispatch(broker: &Rc<Broker>, session: &Rc<Session>, frame: Bytes) -> Result<Pending, Close> {
    check(broker, session, &frame)?.dispatch(broker, session, frame).await
}

type HandlerFuture = Pin<Box<dyn Future<Output = Result<EncodedResponse, Close>>>>;

pub(crate) enum Pending {
    Ready(EncodedResponse),
    /// A produce request that is waiting for acknowledgements. Its batches have been handed to their shards, but may
    /// still be queued and have no offsets yet.
    Produce(Box<records::produce::Pending>),
    /// The same for an import.
    Import(HandlerFuture),
    Overlapping(Box<OverlappingRequest>),
    /// Any other request. It starts when it is first polled.
    InTurn(HandlerFuture),
}

impl Pending {
    /// Whether the request holds memory permits of its own. A request without them uses the permits in the connection's
    /// session, which only one request can use at a time.
    pub(crate) fn holds_own_permits(&self) -> bool {
        match self {
            Pending::Ready(_) | Pending::Produce(_) | Pending::Import(_) => true,
            Pending::Overlapping(request) => request.has_started(),
            Pending::InTurn(_) => false,
        }
    }
}

impl Future for Pending {
    type Output = Result<EncodedResponse, Close>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            Pending::Ready(response) => Poll::Ready(Ok(std::mem::take(response))),
            Pending::Produce(produce) => produce.poll_response(context),
            Pending::Overlapping(request) => request.poll_response(context),
            Pending::Import(response) | Pending::InTurn(response) => response.as_mut().poll(context),
        }
    }
}

/// Why the connection must be closed instead of answering a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Close {
    /// The bytes are not a valid request for the API and version given in the header.
    #[error("malformed {api:?} v{version} request: {reason}")]
    Malformed { api: ApiKey, version: i16, reason: String },
    #[error(
        "its {api:?} request has too many entries: one request may take {max} bytes of the memory budget \
         \"decoded_requests\". Send smaller requests, or give the broker more memory"
    )]
    TooManyEntries { api: ApiKey, max: usize },
    #[error("a request of {0} bytes has no header")]
    NoHeader(usize),
    /// This API or version is not served. Kafka closes the connection, too.
    #[error("{}", not_served(*.key, *.version))]
    NotServed { key: i16, version: i16 },
    /// A producer with acks=0 gets no response, so closing its connection is the only way to make it look for another
    /// leader.
    #[error("a batch with acks=0 was refused: {0}")]
    RefusedWithoutAcks(String),
    #[error("it has sent a request before logging in: this listener needs SASL")]
    NoLogin,
    /// The client has been told, or the log has a line of its own.
    #[error("its login has failed")]
    LoginFailed,
    #[error("its login has expired, and was not renewed (connections.max.reauth.ms, or the life of its token)")]
    LoginExpired,
    #[error("its user was deleted")]
    UserDeleted,
    #[error("too many logins wait")]
    TooManyLogins,
    /// A bug: our own codec cannot write a response.
    #[error("the response could not be encoded: {0}")]
    Encode(String),
    #[error("the broker is stopping")]
    Stopping,
    /// This broker's metadata is probably outdated, so the client must ask another broker.
    #[error("no controller is known here")]
    Stale,
    #[error("other brokers may have taken over its partitions")]
    Redirected,
}

fn not_served(key: i16, version: i16) -> String {
    let Ok(name) = ApiKey::try_from(key) else { return format!("it has sent the unknown API key {key}") };
    let Some(Api { min, max, .. }) = TABLE.iter().find(|api| api.key == name) else {
        return format!("it has sent {name:?} (API key {key}), which Chronik does not serve");
    };
    let remedy = if version < *min { "upgrade the client" } else { "let the client negotiate its versions" };
    format!("it has sent {name:?} version {version}, but Chronik serves versions {min} to {max}: {remedy}")
}

#[cfg(test)]
mod tests;
