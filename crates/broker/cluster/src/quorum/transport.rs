//! The transport of raft's messages: one stream to each other member, and one from each.
//!
//! *Which core*: metadata.
//! *Invariants*: there is one stream per peer and direction, and it keeps the order; a new stream replaces the old one,
//! unless it comes from a second process while the first still answers.
//! A message is accepted only from the member (and data directory) that opened the stream. A snapshot is passed to the
//! node once it is complete; if the stream breaks, the snapshot is sent again from the start.
//! *Not here*: accepting connections and their hellos (server).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use futures_lite::future::or;
use metadata::image::{Image, Member, PeerAddress};
use metadata::request::BindVoter;
use model::{BrokerId, boxed};
use net::peer_frame::{PeerFrameError, PeerFrameReader};
use net::stream::ReadHalf;
use raft::SnapshotStatus;
use raft::eraftpb::{Message, MessageType};
use runtime::LogLimit;
use runtime::local::Pulse;
use storage::disk::SMALL_FILE_BYTES_MAX;

use super::member_stream::MemberStream;
use super::message::{self, Frame};
use super::peers::Peers;
use super::peers::Rank;
use crate::limits;
use crate::node::Node;
use crate::peer::hello::{Dismissal, Hello, Refusal};
use crate::peer::status::NodeStatus;

pub struct Transport {
    node: Rc<Node>,
    peers: Rc<Peers>,
    outgoing: RefCell<BTreeMap<u64, Rc<MemberStream>>>,
    /// The members that have told this broker their addresses. The image may have older ones.
    introduced: RefCell<BTreeMap<BrokerId, u64>>,
    /// If this directory is a copy: the end of its log at the start. The addresses that were registered up to there may
    /// be those of the cluster that it was copied from.
    copied_up_to: Option<u64>,
    /// The stream that is open from each peer.
    incoming: RefCell<BTreeMap<u64, IncomingStream>>,
    incoming_count: Cell<u64>,
    /// Raised when an incoming stream is replaced, or its member is removed.
    incoming_changed: Pulse,
    logged: LogLimit,
}

#[derive(Clone, Copy, PartialEq)]
struct IncomingStream {
    number: u64,
    process_id: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// The socket failed, or a frame is damaged.
    #[error(transparent)]
    Frame(#[from] PeerFrameError),
    #[error("not a message of the metadata group: {0}")]
    Malformed(String),
    /// The message's sender is not the stream's peer, or its recipient is not this node.
    #[error("a message from {from} to {to} on the stream of {peer}")]
    Misdirected {
        /// The member that the stream belongs to.
        peer: u64,
        /// The sender that the message names.
        from: u64,
        to: u64,
    },
}

/// A snapshot that has not arrived completely.
struct Assembly {
    message: Message,
    image: BytesMut,
    image_bytes: usize,
}

impl Transport {
    /// Keeps a stream to every other member while the node runs.
    pub fn start(node: Rc<Node>, peers: Rc<Peers>) -> Rc<Transport> {
        let status = node.status();
        peers.set_process_id(status.process_id);
        let (outgoing, introduced, incoming, incoming_count, incoming_changed) = Default::default();
        let transport = Rc::new(Transport {
            node,
            peers,
            outgoing,
            introduced,
            copied_up_to: status.is_copy.then_some(status.last.index),
            incoming,
            incoming_count,
            incoming_changed,
            logged: limits::peer_lines(),
        });
        transport.peers.rt.spawn(transport.clone().follow_members());
        transport.peers.rt.spawn(transport.clone().route());
        transport
    }

    pub fn status(&self) -> NodeStatus {
        self.node.status()
    }

    async fn follow_members(self: Rc<Self>) {
        let subscription = self.node.subscribe();
        while let Some(publication) = subscription.next().await {
            self.on_image(&publication.image);
            subscription.acknowledge(publication.image.version());
        }
        self.outgoing.take().values().for_each(|stream| stream.close());
    }

    fn on_image(&self, image: &Image) {
        for (raft_id, stream) in self.outgoing.borrow_mut().extract_if(.., |raft_id, _| image.has_removed(*raft_id)) {
            stream.close();
            // The member may never get the entry that removes it. It is told when it connects again.
            self.close_incoming(raft_id);
            self.introduced.borrow_mut().retain(|_, introduced| *introduced != raft_id);
        }
        // Also brokers without a member: the address proves the claim of a process that returns with an empty disk.
        for broker in image.brokers().values().filter(|broker| !self.introduced.borrow().contains_key(&broker.id)) {
            let has_joined = image.member(Member::initial(broker.id, None).raft_id).is_none();
            let is_copied = self.copied_up_to.is_some_and(|index| broker.epoch.0.unsigned_abs() <= index);
            let rank = match has_joined {
                _ if is_copied => Rank::Never,
                true => Rank::First,
                // A broker that a rehearsed restore has left out keeps the address of its original.
                false if broker.fenced => Rank::Never,
                false => Rank::Second,
            };
            broker.peer.iter().for_each(|address| self.peers.learn(broker.id, rank, address));
        }
        image
            .members()
            .filter(|member| member.node_id != self.peers.local.node)
            .for_each(|member| self.connect(member));
        if image.member(self.node.raft_id()).is_some_and(|me| me.directory_id.is_some()) {
            self.peers.on_bound();
        }
        self.outgoing.borrow().values().for_each(|stream| stream.on_image());
    }

    fn close_incoming(&self, raft_id: u64) {
        self.incoming.borrow_mut().remove(&raft_id);
        self.incoming_changed.beat();
        self.node.on_status(raft_id, None);
    }

    fn connect(&self, member: &Member) {
        self.outgoing.borrow_mut().entry(member.raft_id).or_insert_with(|| {
            let stream = Rc::new(MemberStream::new(self.node.clone(), self.peers.clone(), *member));
            self.peers.rt.spawn(stream.clone().run());
            stream
        });
    }

    async fn route(self: Rc<Self>) {
        while let Some(message) = self.node.next_message().await {
            let stream = self.outgoing.borrow().get(&message.to).cloned();
            match stream {
                Some(stream) => stream.offer(message),
                None if message.get_msg_type() == MessageType::MsgSnapshot => {
                    self.node.snapshot_sent(message.to, SnapshotStatus::Failure);
                }
                None => self.node.unreachable(message.to),
            }
        }
    }

    /// Checks whether a peer may send raft messages; returns its raft id. A member that joined after this broker's
    /// image may do so: it could be the controller by now.
    ///
    /// # Errors
    /// The peer is not admitted. The error is the answer to send to the peer.
    pub async fn admit(&self, hello: &Hello) -> Result<u64, Refusal> {
        let mut peer = Member::initial(hello.node, Some(hello.directory_id));
        peer.raft_id = hello.introduction.as_ref().map_or(peer.raft_id, |introduction| introduction.raft_id);
        if self.node.image().member(peer.raft_id).is_none_or(|known| *known == peer) {
            self.check_single(peer.raft_id, hello).await?;
        }
        let (image, BrokerId(node)) = (self.node.image(), hello.node);
        match image.member(peer.raft_id) {
            None if image.has_removed(peer.raft_id) => {
                let reason = format!(
                    "this data directory of broker {node} is no longer a member of cluster {}: the broker was removed \
                     or replaced. See docs/operate/rare-cases.md#using-an-old-disk-again",
                    image.cluster_id()
                );
                let status = Box::new(self.status());
                let is_replaced =
                    image.brokers().get(&hello.node).is_some_and(|it| it.directory_id != hello.directory_id);
                let dismissal =
                    if is_replaced { Dismissal::Replaced(status) } else { Dismissal::Removed(Some(status)) };
                return Err(Refusal { reason, dismissal: Some(dismissal) });
            }
            // This broker's image is older than the binding.
            Some(Member { directory_id: None, .. }) if hello.introduction.as_ref().is_some_and(|it| it.is_bound) => {}
            Some(Member { directory_id: None, .. }) => {
                self.bind(hello);
                return Err(format!("broker {node} may vote once its data directory is recorded").into());
            }
            Some(known) if *known != peer => {
                return Err(format!("the data directory of broker {node} is not the one that the cluster knows").into());
            }
            Some(_) | None => {}
        }
        self.node.on_memory(hello.node, hello.supports.memory_bytes);
        self.node.check_level(hello.node, &hello.supports)?;
        if let Some(introduction) = &hello.introduction {
            let port = u16::try_from(introduction.port).map_err(|error| error.to_string())?;
            let rank = if Member::admitted_at(peer.raft_id).is_some() { Rank::First } else { Rank::Second };
            self.peers.learn(hello.node, rank, &PeerAddress { host: introduction.host.clone(), port });
            self.introduced.borrow_mut().insert(hello.node, peer.raft_id);
        }
        self.connect(&peer);
        Ok(peer.raft_id)
    }

    /// Refuses a process if another one has a stream as the same member, and still answers at the member's address. The
    /// stream alone proves nothing: it outlasts a power cut of its machine.
    async fn check_single(&self, raft_id: u64, hello: &Hello) -> Result<(), Refusal> {
        let open = || self.incoming.borrow().get(&raft_id).copied();
        let Some(first) = open().filter(|first| first.process_id != process_id(hello)) else { return Ok(()) };
        let answer = self.peers.welcome_of(hello.node).await.ok().filter(|it| it.directory_id == hello.directory_id);
        if answer.and_then(|it| it.status).is_none_or(|it| it.process_id == process_id(hello)) {
            // The newcomer may have given up meanwhile. Its next attempt must not wait again.
            if open() == Some(first) {
                self.close_incoming(raft_id);
            }
            return Ok(());
        }
        let address = hello.introduction.as_ref().map(|it| format!(" at {}:{}", it.host, it.port)).unwrap_or_default();
        let reason = format!(
            "broker {} runs already, and the process{address} has the same data directory, so one of the two is a \
             clone. To add a broker, use an empty directory and another id; see docs/operate/rare-cases.md#a-clone-of-a-broker",
            hello.node.0
        );
        if self.logged.admit_about(&reason, self.peers.rt.now()).is_some() {
            tracing::warn!("metadata: refused a duplicate: {reason}");
        }
        self.node.on_duplicate_refused();
        // Any other member may itself have been reached by the clone first, and must not end the original. The clone of
        // the only voter meets no voter, so an observer ends it before it elects itself.
        let image = self.node.image();
        let may_end = image.voter(self.peers.local.node).is_some() || image.is_only_voter(raft_id);
        let is_sure = may_end && self.status().has_controller;
        Err(Refusal { reason, dismissal: is_sure.then_some(Dismissal::Duplicate) })
    }

    /// Binds an initial voter that did not ask to join, because it or its peers ran an earlier build. The voter is
    /// admitted when it connects again. Its address must answer with the same directory: the id may be mistyped.
    fn bind(&self, hello: &Hello) {
        if !self.node.is_controller() {
            return;
        }
        let (node, peers) = (self.node.clone(), self.peers.clone());
        let bind = BindVoter { node: hello.node, directory_id: hello.directory_id };
        self.peers.rt.spawn(async move {
            // If the request fails, it is submitted again when the voter next connects.
            if peers.directory_of(bind.node).await.is_ok_and(|found| found == bind.directory_id)
                && let Err(error) = node.submit(bind.into()).await
            {
                tracing::info!("the directory id of a voter is not recorded yet: {error}");
            }
        });
    }

    /// Reads the messages of the member `raft_id` until its stream ends, a newer one takes its place, or the member is
    /// removed.
    ///
    /// # Errors
    /// See [`StreamError`]; the caller must close the stream.
    #[boxed(?Send)]
    pub async fn receive(&self, raft_id: u64, hello: &Hello, stream: ReadHalf) -> Result<(), StreamError> {
        self.incoming_count.update(|count| count + 1);
        let this = IncomingStream { number: self.incoming_count.get(), process_id: process_id(hello) };
        self.incoming.borrow_mut().insert(raft_id, this);
        self.node.on_status(raft_id, None);
        self.outgoing.borrow().get(&raft_id).into_iter().for_each(|stream| stream.on_heard());
        self.incoming_changed.beat();
        let is_outdated = || self.incoming.borrow().get(&raft_id) != Some(&this);
        let replaced = self.incoming_changed.until(|| is_outdated().then_some(Ok(())));
        let ended = or(replaced, self.read(raft_id, stream, is_outdated)).await;
        if !is_outdated() {
            self.close_incoming(raft_id);
        }
        ended
    }

    async fn read(&self, raft_id: u64, stream: ReadHalf, is_outdated: impl Fn() -> bool) -> Result<(), StreamError> {
        let mut frames = PeerFrameReader::new(stream, limits::RAFT_FRAME_BYTES_MAX);
        let mut assembly: Option<Assembly> = None;
        while let Some(body) = frames.next().await? {
            if is_outdated() {
                return Ok(());
            }
            let malformed = StreamError::Malformed;
            match message::from_bytes(body).map_err(malformed)? {
                Frame::Message(message) => self.take(raft_id, message)?,
                Frame::Snapshot(message, bytes) => {
                    // Reject a snapshot that is empty, or too large for this node to store.
                    let is_good = (1..=SMALL_FILE_BYTES_MAX).contains(&bytes);
                    let image_bytes = usize::try_from(bytes).ok().filter(|_| is_good);
                    let image_bytes = image_bytes.ok_or_else(|| malformed(format!("an image of {bytes} bytes")))?;
                    assembly = Some(Assembly { message, image: BytesMut::new(), image_bytes });
                }
                Frame::Status(status) => self.node.on_status(raft_id, Some(status)),
                Frame::Piece(piece) => {
                    let whole = add_piece(&mut assembly, &piece).map_err(malformed)?;
                    whole.map_or(Ok(()), |message| self.take(raft_id, message))?;
                }
            }
        }
        Ok(())
    }

    fn take(&self, peer: u64, message: Message) -> Result<(), StreamError> {
        let (from, to) = (message.from, message.to);
        if from != peer || to != self.node.raft_id() {
            return Err(StreamError::Misdirected { peer, from, to });
        }
        self.node.receive(message);
        Ok(())
    }
}

fn process_id(hello: &Hello) -> u64 {
    hello.introduction.as_ref().map_or(0, |introduction| introduction.process_id)
}

/// Adds a piece of an image; returns the message once the image is complete.
fn add_piece(assembly: &mut Option<Assembly>, piece: &Bytes) -> Result<Option<Message>, String> {
    let Some(begun) = assembly else { return Err("a piece of an image arrived outside a snapshot".into()) };
    begun.image.extend_from_slice(piece);
    if begun.image.len() > begun.image_bytes {
        return Err(format!("more than the {} bytes of the image", begun.image_bytes));
    }
    let whole = assembly.take_if(|begun| begun.image.len() == begun.image_bytes);
    Ok(whole.map(|mut whole| {
        whole.message.mut_snapshot().data = whole.image.freeze();
        whole.message
    }))
}
