//! A consumer that has one fetch outstanding at each leader. It checks and decompresses every batch, as Java's does.
//!
//! Invariants: each partition of `ranges` is in one leader's session, or else in `unplaced`.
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

use super::BACKOFF_NS;
use super::brokers::Brokers;
use super::membership::Membership;
use super::session::Session;
use crate::client::connection::{Connection, SCRATCH_BYTES};
use crate::client::consumer::{Assignment, Consumer, POLL_TIME, Ranges, Received, STALL_MAX};
use crate::client::{Plan, bootstrap};
use crate::clock::{nanoseconds, now_ns};
use crate::sys::{self, Ready};
use crate::traffic::Traffic;

/// Later versions name topics by their ids.
const FETCH_VERSION_MAX: i16 = 12;
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

pub(crate) struct Reader {
    plan: Arc<Plan>,
    brokers: Brokers,
    version: i16,
    membership: Option<Membership>,
    /// Each starts at the next offset to read, and is removed when it is empty.
    ranges: Ranges,
    leaders: BTreeMap<i32, Leader>,
    unplaced: Vec<u32>,
    /// After a failure: when to look up the leaders of `unplaced`.
    lookup_ns: Option<u64>,
    scratch: Vec<u8>,
    traffic: Traffic,
}

struct Leader {
    connection: Connection<()>,
    session: Session,
}

impl Reader {
    pub(crate) fn connect(plan: &Arc<Plan>, assignment: Assignment) -> Result<Self> {
        let brokers = Brokers::new(plan, &bootstrap(&plan.options)?);
        let (ranges, membership) = match assignment {
            Assignment::Fixed(ranges) => (ranges, None),
            Assignment::ByGroup(group) => (Ranges::new(), Some(Membership::new(plan, group, &brokers)?)),
        };
        let mut reader = Self {
            plan: plan.clone(),
            version: brokers.version::<FetchRequest>(FETCH_VERSION_MAX)?,
            brokers,
            membership,
            ranges: Ranges::new(),
            leaders: BTreeMap::new(),
            unplaced: Vec::new(),
            lookup_ns: None,
            scratch: vec![0; SCRATCH_BYTES],
            traffic: Traffic::default(),
        };
        reader.assign(ranges);
        Ok(reader)
    }

    fn assign(&mut self, ranges: Ranges) {
        for mut leader in std::mem::take(&mut self.leaders).into_values() {
            if let Some(request) = leader.session.last_request() {
                leader.connection.send(&request, self.version, ());
                // A session that stays expires by itself.
                let _ = leader.connection.write();
            }
        }
        self.unplaced = ranges.keys().copied().collect();
        self.ranges = ranges;
        self.place();
    }

    /// Adds the unplaced partitions to the sessions of their leaders.
    fn place(&mut self) {
        for partition in std::mem::take(&mut self.unplaced) {
            let id = self.brokers.leader(partition);
            let session = Session::new(self.plan.options.fetch_sessions());
            let leader = match self.leaders.entry(id) {
                Entry::Occupied(known) => Ok(known.into_mut()),
                Entry::Vacant(new) => {
                    self.brokers.connect(id).map(|connection| new.insert(Leader { connection, session }))
                }
            };
            match leader {
                Ok(leader) => leader.session.set(partition, self.ranges[&partition].start),
                Err(_) => self.place_later([partition]),
            }
        }
    }

    fn place_later(&mut self, partitions: impl IntoIterator<Item = u32>) {
        self.unplaced.extend(partitions);
        self.lookup_ns.get_or_insert(now_ns() + BACKOFF_NS);
    }

    fn send_fetches(&mut self) {
        let now_ns = now_ns();
        if self.lookup_ns.take_if(|at_ns| *at_ns <= now_ns).is_some() {
            self.brokers.refresh();
            self.place();
        }
        let is_broken = |_: &i32, Leader { connection, session }: &mut Leader| {
            // The first write renews a login that is about to expire.
            if connection.write().is_ok() && connection.has_room(1) && session.partitions().len() > 0 {
                let request = session.next_request(&self.plan.topics);
                self.traffic.fetches += 1;
                self.traffic.session_fetches += u64::from(request.session_epoch > 0);
                connection.send(&request, self.version, ());
            }
            connection.write().is_err() || connection.is_overdue(now_ns, STALL_MAX)
        };
        for (id, leader) in Vec::from_iter(self.leaders.extract_if(.., is_broken)) {
            self.brokers.suspect(id);
            self.place_later(leader.session.partitions());
        }
    }

    fn receive(&mut self, leader: &mut Leader, ready: &Ready) -> Result<Option<FetchResponse>> {
        leader.connection.on_ready(ready, &mut self.scratch)?;
        let Some((request, mut frame)) = leader.connection.next_answer()? else { return Ok(None) };
        self.traffic.received_bytes += 4 + frame.len() as u64;
        let response = wire::decode::<FetchRequest>(&mut frame, self.version, request.correlation_id)?;
        self.traffic.on_throttled(response.throttle_time_ms);
        leader.session.on_response(&response);
        Ok(Some(response))
    }

    /// A partition with an error that no retry cures is dropped, and the error is returned.
    fn deliver(
        &mut self,
        response: FetchResponse,
        session: &mut Session,
        on_record: &mut dyn FnMut(Received<'_>),
    ) -> Result<(), String> {
        let mut outcome = Ok(());
        for (topic, data) in response.responses.iter().flat_map(|it| it.partitions.iter().map(|data| (&it.topic, data)))
        {
            let number = self.plan.topics.number(topic, data.partition_index);
            let Some(partition) = number.filter(|partition| session.has(*partition)) else { continue };
            let range = self.ranges.get_mut(&partition).expect("a partition in a session has a range");
            let bytes = data.records.as_deref().unwrap_or_default();
            let read = match ResponseError::try_from_code(data.error_code) {
                None => read_batches(bytes, partition, range, on_record).map_err(|_| "CorruptMessage".to_owned()),
                Some(error) if error.is_retriable() => {
                    session.remove(partition);
                    self.place_later([partition]);
                    continue;
                }
                Some(error) => Err(error.to_string()),
            };
            if read.is_ok() && !range.is_empty() {
                session.set(partition, range.start);
            } else {
                session.remove(partition);
                self.ranges.remove(&partition);
            }
            if let Some(membership) = &mut self.membership {
                membership.has_uncommitted |= !bytes.is_empty();
            }
            outcome = outcome.and(read);
        }
        outcome
    }
}

impl Consumer for Reader {
    fn poll(&mut self, on_record: &mut dyn FnMut(Received<'_>)) -> Result<(), String> {
        self.send_fetches();
        if let Some(membership) = &mut self.membership
            && let Some(ranges) = membership.maintain(&self.ranges, &mut self.brokers, &mut self.scratch)?
        {
            self.assign(ranges);
            return Ok(());
        }
        let interests = self.leaders.values().map(|leader| leader.connection.interest()).collect();
        let sockets = sys::wait(interests, nanoseconds(POLL_TIME)).map_err(|error| error.to_string())?;
        for (id, ready) in Vec::from_iter(self.leaders.keys().copied().zip(sockets)) {
            let mut leader = self.leaders.remove(&id).expect("its key was just listed");
            let Ok(response) = self.receive(&mut leader, &ready) else {
                self.place_later(leader.session.partitions());
                continue;
            };
            let outcome = response.map_or(Ok(()), |response| self.deliver(response, &mut leader.session, on_record));
            self.leaders.insert(id, leader);
            outcome?;
        }
        Ok(())
    }

    fn partitions(&self) -> usize {
        self.ranges.len()
    }

    fn close(mut self: Box<Self>) -> Traffic {
        self.assign(Ranges::new());
        let commits = self.membership.take().map_or(0, |membership| membership.leave(&mut self.brokers));
        Traffic { commits, ..self.traffic }
    }
}

/// Delivers the records within `range`, and moves its start past the batches.
fn read_batches(
    bytes: &[u8],
    partition: u32,
    range: &mut Range<i64>,
    on_record: &mut dyn FnMut(Received<'_>),
) -> Result<(), RecordsError> {
    for batch in batches(bytes) {
        let (header, bytes) = match batch {
            // Kafka cuts a response at its limit, in the middle of a batch.
            Err(BadBatch { error: BatchError::Truncated { .. }, .. }) => break,
            batch => batch.map_err(|bad| bad.error)?,
        };
        for record in Records::of(bytes, DECOMPRESSED_BYTES_MAX)?.iter().filter(|_| !header.is_control()) {
            let record = record?;
            if range.contains(&record.offset) {
                on_record(Received { partition, offset: record.offset, value: record.value.unwrap_or_default() });
            }
        }
        range.start = range.start.max(header.end_offset());
    }
    Ok(())
}
