//! A consumer that has one fetch outstanding at each leader. It checks and decompresses every batch, as Java's does.
//!
//! Invariants: each partition of `unread_ranges` is in one leader's fetch session, or in `sessionless_partitions`.
//! Not here: the group (`membership`), the content of a fetch (`session`).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;

use anyhow::Result;
use kafka_client::wire;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use records::batch::{BadBatch, BatchError, batches};
use records::{Records, RecordsError};

use super::RETRY_BACKOFF_NS;
use super::brokers::ClusterMetadata;
use super::membership::Membership;
use super::session::FetchSession;
use crate::client::connection::{Connection, READ_BUFFER_BYTES};
use crate::client::consumer::{Assignment, BROKER_SILENCE_MAX, Consumer, OffsetRanges, POLL_TIMEOUT, ReceivedRecord};
use crate::client::{Plan, bootstrap};
use crate::clock::{nanoseconds, now_ns};
use crate::sys::{self, Ready};
use crate::traffic::Traffic;

/// The highest Fetch version that names topics by name. Later versions use topic ids, which this client does not
/// support.
const FETCH_VERSION_MAX: i16 = 12;
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

pub(crate) struct JavaLikeConsumer {
    plan: Arc<Plan>,
    cluster: ClusterMetadata,
    fetch_version: i16,
    membership: Option<Membership>,
    /// The offsets that remain to be read in each partition. A partition is removed when its range is empty.
    unread_ranges: OffsetRanges,
    leaders: BTreeMap<i32, LeaderConnection>,
    /// The partitions that are in no leader's fetch session, because they are new or their fetch has failed.
    sessionless_partitions: Vec<u32>,
    /// When to look up the leaders of the partitions in `sessionless_partitions` again. Set only after a failure.
    next_leader_lookup_ns: Option<u64>,
    read_buffer: Vec<u8>,
    traffic: Traffic,
}

struct LeaderConnection {
    connection: Connection<()>,
    session: FetchSession,
}

impl JavaLikeConsumer {
    pub(crate) fn connect(plan: &Arc<Plan>, assignment: Assignment) -> Result<Self> {
        let cluster = ClusterMetadata::new(plan, &bootstrap(&plan.options)?);
        let (ranges, membership) = match assignment {
            Assignment::Fixed(ranges) => (ranges, None),
            Assignment::ByGroup(group) => (OffsetRanges::new(), Some(Membership::new(plan, group, &cluster)?)),
        };
        let mut reader = Self {
            plan: plan.clone(),
            fetch_version: cluster.agreed_version::<FetchRequest>(FETCH_VERSION_MAX)?,
            cluster,
            membership,
            unread_ranges: OffsetRanges::new(),
            leaders: BTreeMap::new(),
            sessionless_partitions: Vec::new(),
            next_leader_lookup_ns: None,
            read_buffer: vec![0; READ_BUFFER_BYTES],
            traffic: Traffic::default(),
        };
        reader.assign(ranges);
        Ok(reader)
    }

    fn assign(&mut self, ranges: OffsetRanges) {
        for mut leader in std::mem::take(&mut self.leaders).into_values() {
            if let Some(request) = leader.session.closing_request() {
                leader.connection.queue_request(&request, self.fetch_version, ());
                // A failure to close the fetch session is harmless: the broker lets the session expire.
                let _ = leader.connection.write();
            }
        }
        self.sessionless_partitions = ranges.keys().copied().collect();
        self.unread_ranges = ranges;
        self.add_partitions_to_sessions();
    }

    /// Adds each partition that is in no fetch session to that of its leader, and connects to the leader if necessary.
    fn add_partitions_to_sessions(&mut self) {
        for partition in std::mem::take(&mut self.sessionless_partitions) {
            let id = self.cluster.leader(partition);
            let session = FetchSession::new(self.plan.options.fetch_sessions());
            let leader = match self.leaders.entry(id) {
                Entry::Occupied(known) => Ok(known.into_mut()),
                Entry::Vacant(new) => {
                    self.cluster.connect(id).map(|connection| new.insert(LeaderConnection { connection, session }))
                }
            };
            match leader {
                Ok(leader) => leader.session.set_fetch_offset(partition, self.unread_ranges[&partition].start),
                Err(_) => self.retry_after_leader_lookup([partition]),
            }
        }
    }

    fn retry_after_leader_lookup(&mut self, partitions: impl IntoIterator<Item = u32>) {
        self.sessionless_partitions.extend(partitions);
        self.next_leader_lookup_ns.get_or_insert(now_ns() + RETRY_BACKOFF_NS);
    }

    fn send_fetches(&mut self) {
        let now_ns = now_ns();
        if self.next_leader_lookup_ns.take_if(|at_ns| *at_ns <= now_ns).is_some() {
            self.cluster.refresh_leaders();
            self.add_partitions_to_sessions();
        }
        let is_broken = |_: &i32, LeaderConnection { connection, session }: &mut LeaderConnection| {
            // `write` is called before `has_room`, because `has_room` is false while the SASL session is about to
            // expire, and `write` renews the session.
            if connection.write().is_ok() && connection.has_room(1) && session.partitions().len() > 0 {
                let request = session.next_request(&self.plan.topics);
                self.traffic.fetches += 1;
                self.traffic.session_fetches += u64::from(request.session_epoch > 0);
                connection.queue_request(&request, self.fetch_version, ());
            }
            connection.write().is_err() || connection.has_overdue_request(now_ns, BROKER_SILENCE_MAX)
        };
        for (id, leader) in Vec::from_iter(self.leaders.extract_if(.., is_broken)) {
            self.cluster.avoid_for_lookups(id);
            self.retry_after_leader_lookup(leader.session.partitions());
        }
    }

    fn receive_fetch_response(
        &mut self,
        leader: &mut LeaderConnection,
        ready: &Ready,
    ) -> Result<Option<FetchResponse>> {
        leader.connection.on_ready(ready, &mut self.read_buffer)?;
        let Some((request, mut frame)) = leader.connection.next_answer()? else { return Ok(None) };
        self.traffic.received_bytes += 4 + frame.len() as u64;
        let response = wire::decode::<FetchRequest>(&mut frame, self.fetch_version, request.correlation_id)?;
        self.traffic.on_throttled(response.throttle_time_ms);
        leader.session.on_response(&response);
        Ok(Some(response))
    }

    /// Passes the records of a fetch response to `on_record`, and advances the partitions' offsets. A partition with a
    /// non-retriable error is read no further, and the error is returned.
    fn deliver_records(
        &mut self,
        response: FetchResponse,
        session: &mut FetchSession,
        on_record: &mut dyn FnMut(ReceivedRecord<'_>),
    ) -> Result<(), String> {
        let mut outcome = Ok(());
        for (topic, data) in response.responses.iter().flat_map(|it| it.partitions.iter().map(|data| (&it.topic, data)))
        {
            let number = self.plan.topics.partition_number(topic, data.partition_index);
            let Some(partition) = number.filter(|partition| session.contains(*partition)) else { continue };
            let range = self.unread_ranges.get_mut(&partition).expect("a partition in a session has a range");
            let bytes = data.records.as_deref().unwrap_or_default();
            let read = match ResponseError::try_from_code(data.error_code) {
                None => deliver_batches(bytes, partition, range, on_record).map_err(|_| "CorruptMessage".to_owned()),
                Some(error) if error.is_retriable() => {
                    session.remove(partition);
                    self.retry_after_leader_lookup([partition]);
                    continue;
                }
                Some(error) => Err(error.to_string()),
            };
            if read.is_ok() && !range.is_empty() {
                session.set_fetch_offset(partition, range.start);
            } else {
                session.remove(partition);
                self.unread_ranges.remove(&partition);
            }
            if let Some(membership) = &mut self.membership {
                membership.has_uncommitted_offsets |= !bytes.is_empty();
            }
            outcome = outcome.and(read);
        }
        outcome
    }
}

impl Consumer for JavaLikeConsumer {
    fn poll(&mut self, on_record: &mut dyn FnMut(ReceivedRecord<'_>)) -> Result<(), String> {
        self.send_fetches();
        if let Some(membership) = &mut self.membership
            && let Some(ranges) =
                membership.join_or_heartbeat(&self.unread_ranges, &mut self.cluster, &mut self.read_buffer)?
        {
            self.assign(ranges);
            return Ok(());
        }
        let interests = self.leaders.values().map(|leader| leader.connection.interest()).collect();
        let sockets = sys::wait(interests, nanoseconds(POLL_TIMEOUT)).map_err(|error| error.to_string())?;
        for (id, ready) in Vec::from_iter(self.leaders.keys().copied().zip(sockets)) {
            let mut leader = self.leaders.remove(&id).expect("its key was just listed");
            let Ok(response) = self.receive_fetch_response(&mut leader, &ready) else {
                self.retry_after_leader_lookup(leader.session.partitions());
                continue;
            };
            let outcome =
                response.map_or(Ok(()), |response| self.deliver_records(response, &mut leader.session, on_record));
            self.leaders.insert(id, leader);
            outcome?;
        }
        Ok(())
    }

    fn unfinished_partition_count(&self) -> usize {
        self.unread_ranges.len()
    }

    fn close(mut self: Box<Self>) -> Traffic {
        self.assign(OffsetRanges::new());
        let commits = self.membership.as_ref().map_or(0, |membership| membership.commits_sent);
        if let Some(membership) = self.membership.take() {
            membership.leave(&mut self.cluster);
        }
        Traffic { commits, ..self.traffic }
    }
}

/// Decodes the batches in `bytes`, and passes each record whose offset lies within `range` to `on_record`. Advances
/// `range.start` to the end of the last complete batch.
fn deliver_batches(
    bytes: &[u8],
    partition: u32,
    range: &mut Range<i64>,
    on_record: &mut dyn FnMut(ReceivedRecord<'_>),
) -> Result<(), RecordsError> {
    for batch in batches(bytes) {
        let (header, bytes) = match batch {
            // A truncated last batch is no error: Kafka cuts a fetch response at its size limit, even within a batch.
            Err(BadBatch { error: BatchError::Truncated { .. }, .. }) => break,
            batch => batch.map_err(|bad| bad.error)?,
        };
        for record in Records::of(bytes, DECOMPRESSED_BYTES_MAX)?.iter().filter(|_| !header.is_control()) {
            let record = record?;
            if range.contains(&record.offset) {
                on_record(ReceivedRecord { partition, offset: record.offset, value: record.value.unwrap_or_default() });
            }
        }
        range.start = range.start.max(header.end_offset());
    }
    Ok(())
}
