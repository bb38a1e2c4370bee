//! Receives what followers send on a stream: session requests, acks, grants of the window, and messages that close sessions.
//!
//! *Invariants*: all entries of a frame are applied first; their effects (acknowledgements, proposals) are executed
//! after that.

use std::rc::Rc;

use cluster::peer::replica::{BadEntry, Entries, Entry, Message};
use model::PartitionId;
use model::replication::{ReplicaAck, ReplicaLogStart, SessionAnswer, SessionRequest, TombstoneOffsets};
use net::peer_frame::{PeerFrameError, PeerFrameReader};
use replication::Effects;
use replication::leader::AckBeyondLogEnd;
use storage::log::{Log, ReadError};

use super::Leaders;
use crate::replicas::{BeginOffset, Leading, Role, Table};
use crate::streams::StreamToFollower;
use crate::streams::to_follower::Cursor;

#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error(transparent)]
    Frame(#[from] PeerFrameError),
    #[error(transparent)]
    Entry(#[from] BadEntry),
    #[error("the follower sent a leader's message")]
    NoFollower,
}

/// Receives for as long as the stream lives.
pub(super) async fn run(
    leaders: &Rc<Leaders>,
    stream: &Rc<StreamToFollower>,
    mut reader: PeerFrameReader,
) -> Result<(), Fault> {
    while let Some(body) = reader.next().await? {
        if stream.is_over.get() {
            return Ok(());
        }
        leaders.on_follower_frame(stream, Entries::of(body))?;
        while stream.has_many_answers() {
            stream.wake_receiver.notified().await;
        }
    }
    Ok(())
}

impl Leaders {
    fn on_follower_frame(self: &Rc<Self>, stream: &Rc<StreamToFollower>, mut entries: Entries) -> Result<(), Fault> {
        self.replicas.update(|table, effects| {
            entries.try_for_each(|entry| self.on_follower_entry(table, stream, entry?, effects))
        })
    }

    fn on_follower_entry(
        self: &Rc<Self>,
        table: &mut Table,
        stream: &Rc<StreamToFollower>,
        entry: Entry,
        effects: &mut Effects,
    ) -> Result<(), Fault> {
        let Entry { partition: id, message } = entry;
        match message {
            Message::Open(request) => self.on_open(table, stream, id, &request, effects),
            Message::Deleted(start) => self.on_deleted(table, stream, id, &start, effects),
            Message::Full(remedy) => {
                let replica = table.get_mut(id);
                replica.into_iter().for_each(|replica| {
                    self.logs.full_disk_remedies.on_full_replica(replica, stream.broker, remedy, effects)
                });
            }
            Message::Ack(ack) => {
                if let Err(fault) = self.on_ack(table, stream, id, &ack, effects) {
                    let name = self.cx.name_of(id);
                    let follower = stream.broker.0;
                    tracing::warn!("{name}: follower {follower} sent an invalid ack; closing its session: {fault}");
                    stream.close(id);
                    self.leave(table, stream, id, effects);
                }
            }
            Message::Read { session, notice } => stream.on_read_notice(id, session, notice, self.cx.rt.now()),
            Message::Grant(mut grant) => {
                if self.cx.config.injected.keep_large_window.is_on() {
                    grant.bytes = grant.bytes.max(stream.window.borrow().granted_bytes() as u32);
                }
                stream.on_grant(grant);
                self.show_windows();
            }
            Message::Leave => {
                stream.remove_partition(id);
                self.leave(table, stream, id, effects);
            }
            Message::Answer { .. }
            | Message::Data(_)
            | Message::Closed { .. }
            | Message::Tombstones { .. }
            | Message::Producers { .. }
            | Message::Need { .. }
            | Message::Obeyed { .. }
            | Message::Confirmed { .. } => {
                return Err(Fault::NoFollower);
            }
        }
        Ok(())
    }

    fn on_ack(
        &self,
        table: &mut Table,
        stream: &StreamToFollower,
        id: PartitionId,
        ack: &ReplicaAck,
        effects: &mut Effects,
    ) -> Result<(), AckBeyondLogEnd> {
        let Some(replica) = table.get_mut(id) else { return Ok(()) };
        let Role::Leader(leading) = &mut replica.role else { return Ok(()) };
        let (leader, now) = (&mut leading.leader, self.cx.rt.now());
        let had = leader.replica_status().flushed_end(stream.broker);
        leader.on_replica_ack(stream.broker, stream.broker_epoch, ack, now, effects)?;
        // The first ack of a session is not measured: it covers what the follower had flushed before.
        if let (Some(had), Some(has)) = (had, leader.replica_status().flushed_end(stream.broker))
            && !leader.replica_status().is_asynchronous(stream.broker)
        {
            for appended in leader.replica_status().appended_between(had, has) {
                self.cx.metrics.observe_replication_lag(stream.broker, now.since(appended));
            }
        }
        stream.on_ack(id, ack.session, ack.flushed_end_offset, leader.offsets().log_end().0);
        leading.on_moved(id);
        replica.update_metrics();
        Ok(())
    }

    /// A partition's session on this stream has ended.
    pub(super) fn leave(&self, table: &mut Table, stream: &StreamToFollower, id: PartitionId, effects: &mut Effects) {
        let Some(leading) = table.leading(id) else { return };
        if let Some(index) = leading.streams.iter().position(|other| std::ptr::eq(&**other, stream)) {
            leading.streams.remove(index);
            leading.leader.on_disconnected(stream.broker, self.cx.rt.now(), effects);
            leading.on_moved(id);
            self.replicas.leader_timer_wake_up.notify();
        }
    }

    fn on_open(
        self: &Rc<Self>,
        table: &mut Table,
        stream: &Rc<StreamToFollower>,
        id: PartitionId,
        request: &SessionRequest,
        effects: &mut Effects,
    ) {
        stream.traffic.on_session_request();
        let replica = table.get_mut(id).filter(|replica| replica.log.is_offline().is_none());
        let Some((Role::Leader(leading), log)) = replica.map(|replica| (&mut replica.role, &replica.log)) else {
            return stream.on_answer(id, None, request.session, SessionAnswer::NotYet);
        };
        let request = &leading.vet_session(log, (stream.broker, stream.broker_epoch), *request);
        match leading.begin_offset(log, request) {
            BeginOffset::Known(begin_offset) => {
                answer_session_request(leading, log, stream, id, request, begin_offset, effects);
            }
            BeginOffset::OnDisk { offset } => {
                if leading.begin_search(offset) {
                    self.cx.rt.spawn(self.clone().find_batch(id, offset));
                }
                stream.on_answer(id, None, request.session, SessionAnswer::NotYet);
            }
        }
    }

    /// Finds the base offset of the batch that holds `offset`. A follower's log must begin there; the follower requests
    /// its session again meanwhile.
    async fn find_batch(self: Rc<Self>, id: PartitionId, offset: i64) {
        let planned = {
            let table = &mut *self.replicas.table_mut();
            let Some(replica) = table.get_mut(id) else { return };
            let log_end = replica.role.offsets().log_end().0;
            replica.plan_read(offset..log_end, 1, true)
        };
        let found = match planned {
            Ok(read) => read.execute().await,
            Err(error) => Err(error),
        };
        let begin = match found {
            Ok(done) => done.records.headers().next().map(|header| header.base_offset),
            // Retention has deleted the batch meanwhile. The follower will ask for another one.
            Err(ReadError::OutOfRange) => None,
            Err(error) => {
                self.replicas.on_read_failed(id, &error);
                let name = self.cx.name_of(id);
                tracing::error!(
                    "{name}: cannot read offset {offset}; followers that need it stay out of sync: {error}"
                );
                self.cx.rt.sleep(limits::REPLICA_REFUSED_BACKOFF.longest()).await;
                None
            }
        };
        if let Some(leading) = self.replicas.table_mut().leading(id) {
            leading.end_search(offset, begin);
        }
    }

    /// A follower's log start offset has risen.
    fn on_deleted(
        &self,
        table: &mut Table,
        stream: &StreamToFollower,
        id: PartitionId,
        start: &ReplicaLogStart,
        effects: &mut Effects,
    ) {
        if let Some(leading) = table.leading(id) {
            leading.leader.on_replica_log_start((stream.broker, stream.broker_epoch), start, self.cx.rt.now(), effects);
            leading.on_moved(id);
            self.log_starts_moved.beat();
        }
    }
}

fn answer_session_request(
    leading: &mut Leading,
    log: &Log,
    stream: &Rc<StreamToFollower>,
    id: PartitionId,
    request: &SessionRequest,
    begin_offset: i64,
    effects: &mut Effects,
) {
    let follower = (stream.broker, stream.broker_epoch);
    let answer = leading.leader.on_session_request(follower, request, log.epochs(), begin_offset, effects);
    if answer == SessionAnswer::Agreed {
        leading.forget_search(begin_offset);
    }
    // The follower's older streams are not used any more, even if this shard has not yet noticed that they were closed.
    // A late request on one of them is fenced or refused, and changes nothing.
    if answer != SessionAnswer::Fenced && answer != SessionAnswer::NotYet {
        leading.streams.retain(|other| {
            let stays = other.broker != stream.broker;
            if !stays && !Rc::ptr_eq(other, stream) {
                other.remove_partition(id);
            }
            stays
        });
    }
    let begin = (answer == SessionAnswer::Agreed).then(|| {
        leading.streams.push(stream.clone());
        let SessionRequest { leader_epoch, session, end_offset, .. } = *request;
        // If the log start lies inside a batch, a new follower's log begins at that batch's base offset, which is below
        // the log start and cannot be read. A read from the log start returns the whole batch.
        let next_offset = end_offset.max(leading.leader.offsets().log_start().0);
        Cursor { session, leader_epoch, next_offset, in_flight_bytes: 0 }
    });
    stream.on_answer(id, begin, request.session, answer);
    let offsets = TombstoneOffsets { complete_from: log.tombstones_complete_from(), ..leading.tombstones.sent };
    if offsets != TombstoneOffsets::default() {
        stream.queue_tombstones(id, offsets);
    }
}
