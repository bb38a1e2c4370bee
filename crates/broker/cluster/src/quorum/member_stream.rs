//! The stream of raft messages to one member; it is dialed again whenever it breaks.
//!
//! *Which core*: metadata.
//! *Invariants*: messages are sent in the order in which raft produced them, except that a snapshot's image is sent in
//! pieces between later messages; a message that cannot be sent is reported to raft, which sends it again; the queue is
//! bounded in messages and bytes, and empty while there is no connection; one snapshot is on its way at most.
//! *Not here*: what the messages are and what happens when the member's port refuses connections (node), their encoding
//! (message).

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use futures_lite::future::or;
use metadata::image::Member;
use net::peer_frame;
use net::stream::WriteHalf;
use raft::SnapshotStatus;
use raft::eraftpb::{Message, MessageType};
use runtime::local::{Notify, Pulse};

use super::message;
use super::outage::{Cause, Outage};
use super::peers::Peers;
use crate::limits;
use crate::node::Node;
use crate::peer::hello::{HELLO_BYTES_MAX, Purpose};
use crate::peer::{Connection, DialError};

/// Maximum number of bytes of a snapshot's image in one frame.
const PIECE_BYTES: usize = 256 << 10;

pub(super) struct MemberStream {
    node: Rc<Node>,
    peers: Rc<Peers>,
    member: Member,
    state: RefCell<State>,
    changed: Pulse,
    /// Notified when a connection attempt that failed before may succeed now.
    retry: Notify,
}

#[derive(Default)]
struct State {
    /// The sequence number of the current connection; `None` while disconnected.
    connection: Option<u64>,
    connections: u64,
    queue: VecDeque<Message>,
    queue_bytes: usize,
    /// The part of a snapshot's image that is not sent yet.
    image: Option<Bytes>,
    is_closed: bool,
}

enum Next {
    Status,
    Message(Message),
    Piece(Bytes),
    End,
}

impl State {
    fn is_sending_snapshot(&self) -> bool {
        self.image.is_some() || self.queue.iter().any(|message| message.get_msg_type() == MessageType::MsgSnapshot)
    }

    fn has_room_for(&self, message: &Message) -> bool {
        let is_small = self.queue.len() < limits::RAFT_QUEUE_MESSAGES_MAX
            && self.queue_bytes + entry_bytes(message) <= limits::RAFT_QUEUE_BYTES_MAX;
        self.connection.is_some()
            && (is_small || self.queue.is_empty())
            && !(message.get_msg_type() == MessageType::MsgSnapshot && self.is_sending_snapshot())
    }

    fn next(&mut self, connection: u64) -> Option<Next> {
        if self.connection != Some(connection) {
            return Some(Next::End);
        }
        if let Some(message) = self.queue.pop_front() {
            self.queue_bytes -= entry_bytes(&message);
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.image = Some(message.get_snapshot().data.clone());
            }
            return Some(Next::Message(message));
        }
        let image = self.image.as_mut()?;
        Some(Next::Piece(image.split_to(image.len().min(PIECE_BYTES))))
    }
}

fn entry_bytes(message: &Message) -> usize {
    message.entries.iter().map(|entry| entry.data.len()).sum()
}

impl MemberStream {
    pub(super) fn new(node: Rc<Node>, peers: Rc<Peers>, member: Member) -> MemberStream {
        MemberStream {
            node,
            peers,
            member,
            state: RefCell::default(),
            changed: Pulse::default(),
            retry: Notify::default(),
        }
    }

    /// Queues a message for sending, or reports to raft that it cannot be sent.
    pub(super) fn offer(&self, message: Message) {
        let mut state = self.state.borrow_mut();
        if state.has_room_for(&message) {
            state.queue_bytes += entry_bytes(&message);
            state.queue.push_back(message);
            drop(state);
            return self.changed.beat();
        }
        drop(state);
        match message.get_msg_type() {
            MessageType::MsgSnapshot => self.node.snapshot_sent(self.member.raft_id, SnapshotStatus::Failure),
            _ => self.node.unreachable(self.member.raft_id),
        }
    }

    /// Retries dialing at once. Called when the member has connected to this broker, and so is probably listening.
    pub(super) fn on_heard(&self) {
        self.retry.notify();
    }

    /// Call this when the node's status may have changed.
    pub(super) fn on_image(&self) {
        self.changed.beat();
    }

    pub(super) fn close(&self) {
        let mut state = self.state.borrow_mut();
        (state.is_closed, state.connection) = (true, None);
        drop(state);
        self.changed.beat();
    }

    /// Keeps the member connected until the stream is closed.
    pub(super) async fn run(self: Rc<Self>) {
        let (mut backoff, mut outage) = (limits::PEER_BACKOFF, None);
        let peer = self.member.node_id.0;
        while !self.state.borrow().is_closed {
            match self.connect().await {
                Ok(connection) => {
                    tracing::info!("metadata: connected to broker {peer}");
                    (backoff, outage) = (limits::PEER_BACKOFF, None);
                    self.send_over(connection).await;
                }
                Err(error) => {
                    let (now, image) = (self.peers.rt.now(), self.node.image());
                    let is_planned = image.brokers().get(&self.member.node_id).is_some_and(|it| it.leaving.is_some());
                    outage.get_or_insert_with(|| Outage::since(now)).report(peer, error, is_planned, now);
                }
            }
            or(self.retry.notified(), self.peers.rt.sleep(backoff.pause())).await;
        }
    }

    async fn connect(&self) -> Result<Connection, (Cause, String)> {
        let before = self.node.member_to_dial(self.member.raft_id);
        let dialed = self.peers.dial(self.member.node_id, Purpose::Raft, HELLO_BYTES_MAX).await;
        match &dialed {
            Ok(_) => self.node.reached_peer(self.member.raft_id),
            Err(DialError::NobodyListens) => self.node.refused(&before),
            Err(_) => {}
        }
        let refusal = if let Err(DialError::Dismissed(refusal)) = &dialed { Some(refusal) } else { None };
        self.node.on_dialed(self.member.raft_id, refusal).await;
        let connection = dialed.map_err(|error| match error {
            DialError::NobodyListens => (Cause::NobodyListens, error.to_string()),
            DialError::Tls(_) | DialError::NeedsTls => (Cause::Tls, error.to_string()),
            _ => (Cause::Other, error.to_string()),
        })?;
        let bound = self.node.image().member(self.member.raft_id).unwrap_or(&self.member).directory_id;
        let checked = match bound {
            Some(bound) if bound != connection.peer.directory_id => {
                Err(format!("its data directory is {}, the member's is {bound}", connection.peer.directory_id))
            }
            Some(_) | None => {
                self.node.check_level(self.member.node_id, &connection.peer.supports).map(|()| connection)
            }
        };
        checked.map_err(|error| (Cause::Other, error))
    }

    async fn send_over(self: &Rc<Self>, connection: Connection) {
        let Connection { mut reader, mut writer, .. } = connection;
        let number = {
            let mut state = self.state.borrow_mut();
            if state.is_closed {
                return;
            }
            state.connections += 1;
            state.connection = Some(state.connections);
            state.connections
        };
        let stream = self.clone();
        self.peers.rt.spawn(async move {
            // The member sends nothing on this connection. Read only to detect when the connection closes.
            while let Ok(Some(_)) = reader.next().await {}
            stream.lose(number);
        });
        if let Err(error) = self.send_all(number, &mut writer).await {
            tracing::info!("metadata: lost the connection to broker {}: {error}", self.member.node_id.0);
        }
        writer.shutdown();
        self.lose(number);
    }

    async fn send_all(&self, number: u64, writer: &mut WriteHalf) -> std::io::Result<()> {
        let mut told = None;
        loop {
            let is_due = || told != Some(self.node.status_key());
            let take = || if is_due() { Some(Next::Status) } else { self.state.borrow_mut().next(number) };
            let next = self.changed.until(take).await;
            match next {
                Next::End => return Ok(()),
                Next::Status => {
                    told = Some(self.node.status_key());
                    peer_frame::write(writer, &[&message::status_to_bytes(self.node.status())]).await?;
                }
                Next::Message(message) => {
                    peer_frame::write(writer, &[&message::to_bytes(&message)]).await?;
                }
                Next::Piece(piece) => {
                    peer_frame::write(writer, &[&message::piece_to_bytes(piece)]).await?;
                    let is_done = self.state.borrow_mut().image.take_if(|image| image.is_empty()).is_some();
                    if is_done {
                        self.node.snapshot_sent(self.member.raft_id, SnapshotStatus::Finish);
                    }
                }
            }
        }
    }

    /// Handles a closed connection: drops the unsent messages, and notifies raft.
    fn lose(&self, number: u64) {
        let mut state = self.state.borrow_mut();
        if state.connection != Some(number) {
            return;
        }
        let lost_snapshot = state.is_sending_snapshot();
        *state = State { connections: state.connections, ..State::default() };
        drop(state);
        self.changed.beat();
        self.node.unreachable(self.member.raft_id);
        if lost_snapshot {
            self.node.snapshot_sent(self.member.raft_id, SnapshotStatus::Failure);
        }
    }
}
