//! The transport of raft's messages: one stream to each other voter, and one from each.
//!
//! *Which core*: metadata.
//! *Invariants*: there is one stream per peer and direction, and it keeps the order; a new stream replaces the old one.
//! A message is accepted only from the voter (and data directory) that opened the stream. A snapshot is passed to the
//! node once it is complete; if the stream breaks, the snapshot is sent again from the start.
//! *Not here*: accepting connections and their hellos (server).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use metadata::request::BindVoter;
use model::BrokerId;
use net::peer_frame::{PeerFrameError, PeerFrameReader};
use net::stream::ReadHalf;
use raft::eraftpb::Message;
use storage::disk::SMALL_FILE_BYTES_MAX;

use super::message::{self, Frame};
use super::peers::Peers;
use super::voter_stream::VoterStream;
use crate::limits;
use crate::node::Node;
use crate::peer::hello::Hello;

pub struct Transport {
    node: Rc<Node>,
    peers: Rc<Peers>,
    outgoing: BTreeMap<u64, Rc<VoterStream>>,
    /// The sequence number of each peer's latest incoming stream.
    incoming: RefCell<BTreeMap<u64, u64>>,
}

/// Why a peer's stream ended.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// The socket failed, or a frame is damaged.
    #[error(transparent)]
    Frame(#[from] PeerFrameError),
    /// The content of a frame is malformed.
    #[error("not a message of the metadata group: {0}")]
    Malformed(String),
    /// The message's sender is not the stream's peer, or its recipient is not this node.
    #[error("a message from {from} to {to} on the stream of {peer}")]
    Misdirected {
        /// The voter that the stream belongs to.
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
    /// Keeps a stream to every other voter while the node runs.
    pub fn start(node: Rc<Node>, peers: Rc<Peers>) -> Rc<Transport> {
        let image = node.image();
        let others = image.voters().values().filter(|voter| voter.node_id != peers.local.node);
        let outgoing = others
            .map(|voter| (voter.raft_id, Rc::new(VoterStream::new(node.clone(), peers.clone(), *voter))))
            .collect();
        let transport = Rc::new(Transport { node, peers, outgoing, incoming: RefCell::default() });
        for stream in transport.outgoing.values() {
            transport.peers.rt.spawn(stream.clone().run());
        }
        transport.peers.rt.spawn(transport.clone().route());
        transport
    }

    async fn route(self: Rc<Self>) {
        while let Some(message) = self.node.next_message().await {
            if let Some(stream) = self.outgoing.get(&message.to) {
                stream.offer(message);
            }
        }
        self.outgoing.values().for_each(|stream| stream.close());
    }

    /// Checks whether a peer may send raft messages; returns its raft id. If a voter connects for the first time, the
    /// controller binds it to its data directory, and the voter is admitted when it connects again.
    ///
    /// # Errors
    /// The peer is not admitted. The error is the reason to send to the peer.
    pub fn admit(&self, hello: &Hello) -> Result<u64, String> {
        let (image, BrokerId(node_id)) = (self.node.image(), hello.node);
        let voter = image.voter(hello.node);
        let voter = voter.ok_or_else(|| format!("broker {node_id} has no vote in cluster {}", image.cluster_id()))?;
        match voter.directory_id {
            Some(known) if known == hello.directory_id => {
                self.node.on_memory(hello.node, hello.supports.memory_bytes);
                self.node.check_level(hello.node, hello.supports.metadata_level).map(|()| voter.raft_id)
            }
            Some(known) => Err(format!(
                "broker {node_id} votes from data directory {known}; {} has lost what it knew, and has no vote",
                hello.directory_id
            )),
            None => {
                self.bind(hello);
                Err(format!("broker {node_id} is new to this cluster; it may vote once its data directory is recorded"))
            }
        }
    }

    fn bind(&self, hello: &Hello) {
        if !self.node.is_controller() {
            return;
        }
        let (node, bind) = (self.node.clone(), BindVoter { node: hello.node, directory_id: hello.directory_id }.into());
        self.peers.rt.spawn(async move {
            // If the request fails, it is submitted again when the voter next connects.
            if let Err(error) = node.submit(bind).await {
                tracing::info!("the directory id of a voter is not recorded yet: {error}");
            }
        });
    }

    /// Reads the messages of the voter `raft_id` until its stream ends, or a newer one takes its place.
    ///
    /// # Errors
    /// See [`StreamError`]; the caller must close the stream.
    pub async fn receive(&self, raft_id: u64, stream: ReadHalf) -> Result<(), StreamError> {
        let number = {
            let mut streams = self.incoming.borrow_mut();
            let latest = streams.entry(raft_id).or_default();
            *latest += 1;
            *latest
        };
        self.outgoing.get(&raft_id).into_iter().for_each(|stream| stream.on_heard());
        let mut frames = PeerFrameReader::new(stream, limits::RAFT_FRAME_BYTES_MAX);
        let mut assembly: Option<Assembly> = None;
        while let Some(body) = frames.next().await? {
            if self.incoming.borrow().get(&raft_id) != Some(&number) {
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
