//! Share sessions: a consumer's partitions at this broker, and the identity under which it holds records.
//!
//! | session epoch | meaning |
//! |---|---|
//! | 0 | a fetch that opens a session, and ends the connection's earlier one |
//! | -1 | the last acknowledgements; ends the session |
//! | other | one higher than in the request before, and 1 after `i32::MAX` |
//!
//! *Invariants*: a session that ends releases its records. A request owns the session while it runs, so a
//! connection that closes during a fetch drops both. A connection with a session stays on its shard, which keeps the
//! session's calls in order.
//! *Why* a forgotten partition keeps its locks: the application may still be working on those records.
//! *Why* a broker that stops releases no records: a release counts as a failed delivery, although nothing is wrong with
//! the record. The locks end with the process.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::GroupId;
use mesh::ReplyFuture;
use mesh::message::{CloseShare, Core, Holder, ProlongShares, ShareSession};
use model::ShardId;

use super::{Key, Refusal, group_id};
use crate::RequestContext;
use crate::broker::{Broker, SessionKind, SessionMemory};

pub(crate) const FIRST_EPOCH: i32 = 0;
pub(crate) const FINAL_EPOCH: i32 = -1;

const OVER_BUDGET: Refusal =
    Refusal::Explained(ResponseError::ShareSessionLimitReached, "the memory budget \"fetch_sessions\" is full");

/// The session that a request names.
#[derive(Clone, Copy)]
pub(crate) struct Claim<'a> {
    group_id: &'a str,
    member_id: &'a str,
    session_epoch: i32,
}

impl<'a> Claim<'a> {
    pub(crate) fn new(
        group: Option<&'a GroupId>,
        member_id: Option<&'a str>,
        session_epoch: i32,
    ) -> Result<Claim<'a>, Refusal> {
        match (group_id(group), member_id.unwrap_or_default()) {
            ("", _) | (_, "") => Err(Refusal::invalid("the group id and the member id must not be empty")),
            (group_id, member_id) if group_id.len().max(member_id.len()) > groups::TEXT_BYTES => {
                Err(Refusal::invalid("the group id or the member id is too long"))
            }
            (group_id, member_id) => Ok(Claim { group_id, member_id, session_epoch }),
        }
    }
}

/// Holds a connection's session between its requests, which run one at a time.
#[derive(Default)]
pub(crate) struct SessionPlace(Cell<Option<Box<Session>>>);

impl SessionPlace {
    pub(crate) fn open(&self, context: &RequestContext, claim: Claim<'_>) -> Result<Box<Session>, Refusal> {
        let broker = &context.broker;
        self.0.set(None);
        let memory = broker.fetch_sessions.admit(SessionKind::Share, limits::SESSION_SHARD_BYTES).ok_or(OVER_BUDGET)?;
        let max = broker.config.broker.group_share_max_share_sessions;
        if broker.security.share_sessions.fetch_add(1, Relaxed) >= max {
            broker.security.share_sessions.fetch_sub(1, Relaxed);
            let what = format_args!(
                "a share session of {} is declined: this broker has {max} already. The consumer gets no records from \
                 this broker, and keeps trying. Raise group.share.max.share.sessions",
                context.session
            );
            broker.shard.cx.budgets.on_refused("share_sessions", what);
            let why = "the broker has reached group.share.max.share.sessions";
            return Err(Refusal::Explained(ResponseError::ShareSessionLimitReached, why));
        }
        context.session.affinity.is_bound.set(true);
        let holder = Holder(broker.shard.cx.id, broker.fetch_sessions.next_number());
        Ok(Box::new(Session {
            broker: broker.clone(),
            id: ShareSession { group_id: claim.group_id.into(), holder },
            member_id: claim.member_id.into(),
            session_epoch: FIRST_EPOCH,
            partitions: BTreeMap::new(),
            turns: 0,
            shards: BTreeSet::new(),
            memory,
            withheld_bytes: None,
            had_error: false,
        }))
    }

    /// Takes the session out for its next request. A refusal leaves it as it is.
    pub(crate) fn resume(&self, claim: Claim<'_>) -> Result<Box<Session>, Refusal> {
        let (session, error) = match self.0.take() {
            any if claim.session_epoch == FIRST_EPOCH => (any, ResponseError::InvalidShareSessionEpoch),
            Some(mut session) if (&*session.id.group_id, &*session.member_id) == (claim.group_id, claim.member_id) => {
                if [FINAL_EPOCH, session.session_epoch.checked_add(1).unwrap_or(1)].contains(&claim.session_epoch) {
                    session.session_epoch = claim.session_epoch;
                    return Ok(session);
                }
                (Some(session), ResponseError::InvalidShareSessionEpoch)
            }
            other => (other, ResponseError::ShareSessionNotFound),
        };
        self.0.set(session);
        Err(Refusal::Plain(error))
    }

    /// Keeps the session for the next request. After its last request, waits until its records are released.
    pub(crate) async fn put_back(&self, mut session: Box<Session>) {
        match session.session_epoch {
            FINAL_EPOCH => drop(join_all(session.release()).await),
            _ => self.0.set(Some(session)),
        }
    }
}

pub(crate) struct Session {
    broker: Rc<Broker>,
    id: ShareSession,
    member_id: Box<str>,
    /// That of the latest request.
    session_epoch: i32,
    partitions: BTreeMap<Key, Entry>,
    turns: u64,
    /// The shards that know of the session.
    shards: BTreeSet<ShardId>,
    memory: SessionMemory,
    /// The size of a batch for which the last read had too little memory.
    pub(crate) withheld_bytes: Option<usize>,
    /// Whether a partition has failed in the last fetch.
    pub(crate) had_error: bool,
}

/// What a session keeps for a partition.
#[derive(Clone, Copy, Default)]
pub(crate) struct Entry {
    pub(crate) last_turn: u64,
    /// Whether the partition's shard has accepted a fetch of the session.
    pub(crate) has_joined: bool,
}

impl Session {
    pub(crate) fn group_id(&self) -> &str {
        &self.id.group_id
    }

    /// Identifies the session in a call to `shard`, which will therefore learn of its end.
    pub(crate) fn id_for(&mut self, shard: ShardId) -> ShareSession {
        self.shards.insert(shard);
        self.id.clone()
    }

    /// Adds and removes partitions of the session. A partition in both lists is removed.
    ///
    /// # Errors
    /// The session has outgrown the budget, and must be dropped.
    pub(crate) fn update(
        &mut self,
        added: impl Iterator<Item = Key>,
        forgotten: impl Iterator<Item = Key>,
    ) -> Result<(), Refusal> {
        added.for_each(|key| _ = self.partitions.entry(key).or_default());
        forgotten.for_each(|key| _ = self.partitions.remove(&key));
        // The charge of a partition also pays for its part of a fetch that does not name it.
        let (count, ids) = (self.partitions.len(), self.id.group_id.len() + self.member_id.len());
        let shards = count.clamp(1, self.broker.shards);
        let bytes = ids + count * limits::SESSION_ENTRY_BYTES + shards * limits::SESSION_SHARD_BYTES;
        if self.memory.resize(bytes) { Ok(()) } else { Err(OVER_BUDGET) }
    }

    /// In the order of their keys.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (Key, Entry)> {
        self.partitions.iter().map(|(key, entry)| (*key, *entry))
    }

    pub(crate) fn on_joined(&mut self, key: Key) {
        self.partitions.entry(key).or_default().has_joined = true;
    }

    /// The partition could have filled a response, so all others come before it in the next one.
    pub(crate) fn on_turn(&mut self, key: Key) {
        self.turns += 1;
        self.partitions.entry(key).or_default().last_turn = self.turns;
    }

    /// Without this, a quota would let locks expire, and be spent on delivering their records again.
    pub(crate) fn on_pause(&self, pause: Duration) {
        for shard in self.shards.iter().filter(|_| !pause.is_zero()) {
            drop(self.broker.ask(*shard, ProlongShares { session: self.id.clone(), pause }));
        }
    }

    /// Calls this shard through the mesh too, so that dropping a session runs none of the shard's code.
    fn release(&mut self) -> Vec<ReplyFuture<CloseShare>> {
        let shards = std::mem::take(&mut self.shards).into_iter();
        shards.map(|shard| self.broker.mesh.call(Core::Shard(shard), CloseShare(self.id.clone()))).collect()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if !self.broker.shard.is_disconnecting_clients() {
            drop(self.release());
        }
        self.broker.security.share_sessions.fetch_sub(1, Relaxed);
    }
}
