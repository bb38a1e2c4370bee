//! A transactional producer's connections. Requests are retried for a while, and copies of some arrive again later, as
//! they would from a connection that the client has abandoned.
//!
//! In runs in which brokers forget producers, no late copy of AddPartitionsToTxn is delivered. A late batch that
//! followed such a copy would be stored a second time.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;

use anyhow::{Context, Result, anyhow, ensure};
use kafka_client::requests;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::AddPartitionsToTxnRequest;
use kafka_protocol::protocol::Request;

use crate::check::{Checker, no_fatal_error};
use crate::client::Client;
use crate::client::rpc::OFFSET_COMMIT_VERSION;
use crate::wire::Wire;

/// The copier's group.
pub(super) const GROUP: &str = "copiers";
const ATTEMPTS_MAX: u32 = 12;
const TRANSACTION_KEY: i8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Peer {
    Coordinator,
    GroupCoordinator,
    Leader(i32),
}

pub(super) struct Link {
    pub client: Rc<Client>,
    pub transactional_id: &'static str,
    /// Whether a request that can change a transaction may still be on its way.
    pub has_strays: bool,
    wires: BTreeMap<Peer, Wire>,
}

impl Link {
    pub(super) fn new(client: Rc<Client>, transactional_id: &'static str) -> Link {
        Link { client, transactional_id, has_strays: false, wires: BTreeMap::new() }
    }

    pub(super) fn disconnect(&mut self, peer: Peer) {
        self.wires.remove(&peer);
        if let Peer::Leader(partition) = peer {
            self.client.on_lost(partition);
        }
    }

    pub(super) async fn ask<R: Request + Clone + 'static>(
        &mut self,
        peer: Peer,
        request: R,
        version: i16,
        code_of: fn(&R::Response) -> Option<i16>,
    ) -> Result<R::Response> {
        self.ask_all(peer, &[request], version, code_of).await?.pop().context("no answer")
    }

    /// Sends the requests together, and repeats them from the first that fails. `code_of` finds an answer's error code.
    pub(super) async fn ask_all<R: Request + Clone + 'static>(
        &mut self,
        peer: Peer,
        requests: &[R],
        version: i16,
        code_of: fn(&R::Response) -> Option<i16>,
    ) -> Result<Vec<R::Response>> {
        let (mut answers, mut attempts) = (Vec::new(), 0);
        while let Err(error) = self.attempt(peer, requests, version, code_of, &mut answers).await {
            self.disconnect(peer);
            let refusal = error.downcast_ref::<ResponseError>();
            self.has_strays |= refusal.is_none() || answers.len() + 1 < requests.len();
            let is_final = refusal.is_some_and(|it| !it.is_retriable() && *it != ResponseError::ConcurrentTransactions);
            let error = error.context(format!("API {} to {peer:?}", R::KEY));
            attempts += 1;
            if is_final || attempts == ATTEMPTS_MAX {
                return Err(error);
            }
            self.client.back_off(&error).await;
        }
        // In version 1, a late copy of this request begins a transaction, and only a partition that remembers the
        // producer then refuses late copies of its batches.
        let is_indefensible = R::KEY == AddPartitionsToTxnRequest::KEY && self.client.mix.producer_bytes_max.is_some();
        if self.client.draws_late_copy() && !is_indefensible {
            self.send_late(peer, requests[0].clone(), version);
        }
        Ok(answers)
    }

    async fn attempt<R: Request>(
        &mut self,
        peer: Peer,
        requests: &[R],
        version: i16,
        code_of: fn(&R::Response) -> Option<i16>,
        answers: &mut Vec<R::Response>,
    ) -> Result<()> {
        let wire = match self.wires.entry(peer) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(closed) => closed.insert(connect(&self.client, self.transactional_id, peer).await?),
        };
        for request in &requests[answers.len()..] {
            wire.send(request, version).await?;
        }
        while answers.len() < requests.len() {
            let answer = wire.receive::<R>(version).await?;
            if let Some(error) = ResponseError::try_from_code(code_of(&answer).context("no partition")?) {
                self.check_error(peer, error);
                return Err(anyhow!(error));
            }
            answers.push(answer);
        }
        Ok(())
    }

    fn check_error(&self, peer: Peer, error: ResponseError) {
        let subject = format!("{} at {peer:?}", self.transactional_id);
        self.client.status.note(Checker::NoFatalError.of(&subject, no_fatal_error::check(error.code(), true)));
    }

    /// Sends a request without retries, on the connection that the peer last answered on. A new connection might lead
    /// to a coordinator that has been replaced.
    pub(super) async fn ask_again<R: Request>(&mut self, peer: Peer, request: &R, version: i16) -> Result<R::Response> {
        let answer = self.wires.get_mut(&peer).context("no connection")?.ask(request, version).await;
        if answer.is_err() {
            self.has_strays = true;
            self.disconnect(peer);
        }
        answer
    }

    pub(super) fn send_late<R: Request + 'static>(&mut self, peer: Peer, request: R, version: i16) {
        self.has_strays = true;
        self.send_late_expecting_refusal(peer, request, version);
    }

    /// Sends a delayed request that the broker must refuse. Such a request cannot change a transaction, so `has_strays`
    /// is not set.
    pub(super) fn send_late_expecting_refusal<R: Request + 'static>(&self, peer: Peer, request: R, version: i16) {
        let transactional_id = self.transactional_id;
        self.client.send_late(request, version, async move |client| connect(client, transactional_id, peer).await);
    }
}

async fn connect(client: &Client, transactional_id: &str, peer: Peer) -> Result<Wire> {
    match peer {
        Peer::Leader(partition) => client.connect(partition).await,
        Peer::Coordinator => client.connect_to_coordinator_of(TRANSACTION_KEY, transactional_id).await,
        Peer::GroupCoordinator => {
            // A coordinator that was replaced may return old offsets, as in Kafka. One that accepts a commit, here for
            // a partition that is no input, knows all earlier transactions.
            let mut wire = client.connect_to_coordinator(GROUP).await?;
            let proof = requests::commit_offsets(GROUP, client.topic.mix.name, [(1, 0)]);
            let topics = wire.ask(&proof, OFFSET_COMMIT_VERSION).await?.topics;
            let code = topics.iter().flat_map(|topic| &topic.partitions).next().context("no partition")?.error_code;
            ensure!(code == 0, "OffsetCommit: error {code}");
            Ok(wire)
        }
    }
}
