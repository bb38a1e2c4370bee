//! Requests that wait: for the markers of the previous transaction, or for other adds to share a record with.
//!
//! *Why*: Kafka answers CONCURRENT_TRANSACTIONS instead, and clients then sleep for 20 ms, which is longer than markers
//! take.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Poll;

use model::transaction::{Enlisted, Producer};

use crate::rules::{Draft, Verdict};
use crate::{EndTransaction, Error, InitProducer, Partitions, Response, Ticket};

#[derive(Debug)]
pub(super) enum Request {
    Init(InitProducer),
    Add(Producer, Partitions),
    RefusedAdd(Producer),
    Enlist { producer: Producer, partitions: Partitions, is_v2: bool, enlisted: Enlisted },
    End(EndTransaction),
}

impl Request {
    pub(super) fn adds(&self) -> bool {
        matches!(self, Request::Add(..) | Request::Enlist { is_v2: true, .. })
    }

    /// Returns `None` if the request must wait.
    pub(super) fn apply(&self, draft: &mut Draft) -> Option<Response> {
        match self {
            Request::Init(request) => decided(draft.init(request)).map(Response::InitProducer),
            Request::Add(producer, partitions) => {
                decided(draft.add(*producer, partitions, false)).map(Response::AddPartitions)
            }
            Request::RefusedAdd(producer) => decided(draft.refuse_add(*producer)).map(Response::AddPartitions),
            Request::Enlist { producer, partitions, is_v2, enlisted } => {
                let result = match *is_v2 || draft.has_by_name(partitions) {
                    true => decided(draft.add(*producer, partitions, *is_v2))?.map_err(Into::into),
                    false => draft.verify(*producer, partitions),
                };
                Some(Response::Enlist(result.map(|()| *enlisted)))
            }
            Request::End(request) if request.is_v2 => decided(draft.end_v2(request)).map(Response::EndTransaction),
            Request::End(request) => decided(draft.end_v1(request)).map(Response::EndTransaction),
        }
    }

    pub(super) fn failed(&self, error: Error) -> Response {
        match self {
            Request::Init(_) => Response::InitProducer(Err(error)),
            Request::Add(..) | Request::RefusedAdd(_) => Response::AddPartitions(Err(error)),
            Request::Enlist { .. } => Response::Enlist(Err(error.into())),
            Request::End(_) => Response::EndTransaction(Err(error)),
        }
    }
}

fn decided<T>(verdict: Verdict<T>) -> Option<Result<T, Error>> {
    match verdict {
        Ok(Poll::Pending) => None,
        Ok(Poll::Ready(value)) => Some(Ok(value)),
        Err(error) => Some(Err(error)),
    }
}

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) ticket: Ticket,
    pub(super) request: Request,
    pub(super) deadline_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Parked {
    /// When to look at an id again, and its requests, oldest first.
    by_id: BTreeMap<Arc<str>, (u64, Vec<Waiting>)>,
    by_time: BTreeSet<(u64, Arc<str>)>,
}

impl Parked {
    pub(super) fn count(&self, id: &str) -> usize {
        self.by_id.get(id).map_or(0, |(_, requests)| requests.len())
    }

    pub(super) fn take(&mut self, id: &str) -> Vec<Waiting> {
        let Some((id, (wake_ms, requests))) = self.by_id.remove_entry(id) else { return Vec::new() };
        self.by_time.remove(&(wake_ms, id));
        requests
    }

    /// The id's earlier requests must have been taken.
    pub(super) fn put(&mut self, id: &str, requests: Vec<Waiting>, wake_ms: u64) {
        let id = Arc::<str>::from(id);
        self.by_time.insert((wake_ms, id.clone()));
        let earlier = self.by_id.insert(id, (wake_ms, requests));
        debug_assert!(earlier.is_none(), "these requests would never be answered: {earlier:?}");
    }

    /// The ids with their times, earliest first.
    pub(super) fn by_time(&self) -> impl Iterator<Item = &(u64, Arc<str>)> {
        self.by_time.iter()
    }

    pub(super) fn into_requests(self) -> impl Iterator<Item = Waiting> {
        self.by_id.into_values().flat_map(|(_, requests)| requests)
    }
}
