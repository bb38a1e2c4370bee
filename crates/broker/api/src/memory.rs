//! Charges each request to the memory budgets, from its decoding until its response is written.
//!
//! *Invariants*: a request is decoded, and a response encoded, only once its memory is granted. The entries of a request
//! pay for those of its response. A handler whose response grows with what the broker stores reserves memory before it
//! builds that, and answers a repeated name once.
//! *Not here*: the budgets (`broker::memory`), fetched records (`records::room`), produce requests
//! (`connection::body`), requests that overlap (`connection::ahead`).
//! *Why* small amounts are free: only one request of a connection is charged here at a time, so the memory that is
//! reckoned for each connection covers them. Heartbeats and commits therefore never wait for memory.

use std::cell::{Cell, RefCell};

use futures_util::stream::{self, StreamExt};
use kafka_protocol::messages::ApiKey;
use runtime::local::Permit;

use super::RequestContext;
use crate::broker::Broker;

/// The memory of the request whose turn it is on a connection.
#[derive(Default)]
pub(crate) struct Held {
    decoded: RefCell<Option<Permit>>,
    response: RefCell<Option<Permit>>,
    /// Whether the client took long to receive its last large response.
    pub(crate) reads_slowly: Cell<bool>,
}

impl Held {
    /// The bytes that are held of budgets for which other requests wait.
    pub(crate) fn wanted_bytes(&self) -> usize {
        self.decoded.borrow().iter().chain(&*self.response.borrow()).map(Permit::wanted_bytes).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.decoded.borrow().is_none() && self.response.borrow().is_none()
    }

    /// Adds `bytes` to the memory that the current request holds for its decoded form, on top of the initial estimate.
    /// Does nothing for a request that is too small to hold a memory permit.
    pub(super) fn charge_decoded_bytes(&self, bytes: usize) {
        self.decoded.borrow_mut().iter_mut().for_each(|decoded| decoded.resize(decoded.bytes() + bytes));
    }

    /// Keeps `response`, and at most `other_bytes` of what the request has taken.
    pub(super) fn keep(&self, response: Option<Permit>, other_bytes: usize) {
        self.response.replace(response);
        self.decoded.borrow_mut().iter_mut().for_each(|decoded| decoded.shrink_to(other_bytes));
    }

    pub(crate) fn release(&self) {
        drop((self.decoded.take(), self.response.take()));
    }
}

/// The most that a request may take when decoded.
pub(super) fn decoded_bytes_max(broker: &Broker, api: ApiKey) -> usize {
    match api {
        // A client that has not logged in gets no part of a budget that known clients depend on.
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => limits::FREE_DECODED_BYTES,
        _ => broker.memory.decoded.amount_max(),
    }
}

/// Whether the API lists what the broker stores, and learns the size of the list only by building it.
fn is_listing(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::ConsumerGroupDescribe
            | ApiKey::DescribeAcls
            | ApiKey::DescribeClientQuotas
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeGroups
            | ApiKey::DescribeLogDirs
            | ApiKey::DescribeProducers
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::DescribeTopicPartitions
            | ApiKey::DescribeTransactions
            | ApiKey::DescribeUserScramCredentials
            | ApiKey::ListConfigResources
            | ApiKey::ListGroups
            | ApiKey::ListPartitionReassignments
            | ApiKey::ListTransactions
            | ApiKey::ShareGroupDescribe
    )
}

/// Whether the API's response may be far larger than its request, and can be built twice without any effect.
pub(super) fn is_repeatable(api: ApiKey) -> bool {
    is_listing(api) || api == ApiKey::OffsetFetch
}

/// Awaits a call for each entry of a request, some at a time: a call takes more than its entry is charged. Other
/// connections get their turns even if no call has to wait.
pub(super) async fn join_bounded<F: Future>(
    context: &RequestContext,
    calls: impl IntoIterator<Item = F>,
) -> Vec<F::Output> {
    let (mut calls, mut outcomes) = (stream::iter(calls).buffered(limits::CALLS_PER_REQUEST_MAX), Vec::new());
    while let Some(outcome) = calls.next().await {
        outcomes.push(outcome);
        context.broker.rt.yield_if_needed().await;
    }
    outcomes
}

impl RequestContext {
    /// Waits until the request may be decoded and handled.
    pub(super) async fn reserve_request(&self, charge: usize) {
        if charge > limits::FREE_DECODED_BYTES {
            if !self.runs_concurrently() {
                let permit = self.broker.memory.decoded.acquire(charge).await;
                self.session.held.decoded.replace(Some(permit));
            }
            self.give_way(charge).await;
        }
        if is_listing(self.header.key) {
            self.reserve_listing().await;
        }
    }

    /// Waits until a response of unknown size may be built.
    pub(super) async fn reserve_listing(&self) {
        self.reserve_response(self.broker.memory.responses.amount_max() / limits::LISTINGS_MAX).await;
    }

    /// Waits until a response of about `bytes` may be built.
    pub(super) async fn reserve_response(&self, bytes: usize) {
        let held = &self.session.held;
        while bytes > limits::FREE_RESPONSE_BYTES && held.response.borrow().is_none() {
            let permit = self.broker.memory.responses.acquire(bytes).await;
            self.give_way(bytes).await;
            // A response that was granted at the same time may have exceeded its estimate.
            let stands = bytes <= limits::SMALL_AMOUNT_BYTES_MAX || !self.broker.memory.responses.is_overdrawn();
            held.response.replace(stands.then_some(permit));
        }
    }

    /// Whether [`RequestContext::settle_response`] would neither wait nor overdraw the budget.
    pub(super) fn try_cover_response(&self, bytes: usize) -> bool {
        let (held, responses) = (&self.session.held, &self.broker.memory.responses);
        let mut response = held.response.borrow_mut();
        match &*response {
            Some(permit) => responses.can_resize(permit, bytes),
            None if bytes <= held.decoded.borrow().as_ref().map_or(limits::FREE_RESPONSE_BYTES, Permit::bytes) => true,
            None => {
                *response = responses.try_acquire(bytes);
                response.is_some()
            }
        }
    }

    /// Waits until a response that had `bytes` may be built again. The reservation at least doubles, so a list that
    /// keeps growing soon has the whole budget, which covers any size.
    pub(super) async fn reserve_again(&self, bytes: usize) {
        let before = self.session.held.response.take().map_or(0, |permit| permit.bytes());
        self.reserve_response(bytes.max(2 * before)).await;
    }

    /// Waits until a response of `bytes` may be encoded, and gives back all other memory.
    pub(super) async fn settle_response(&self, bytes: usize) {
        let held = &self.session.held;
        if bytes > held.decoded.borrow().as_ref().map_or(0, Permit::bytes) {
            self.reserve_response(bytes).await;
        }
        match held.response.take() {
            _ if bytes <= limits::FREE_RESPONSE_BYTES => held.release(),
            Some(mut response) => {
                response.resize(bytes);
                held.keep(Some(response), 0);
            }
            None => held.keep(None, bytes),
        }
    }

    /// Work takes time in proportion to its memory, so other connections, and above all producers, go before a large amount.
    async fn give_way(&self, bytes: usize) {
        if bytes > limits::SMALL_AMOUNT_BYTES_MAX {
            self.broker.rt.poll_io().await;
            self.broker.shard.dirs.busy().give_way().await;
        }
    }
}
