//! Control connections: they carry metadata requests to the controller, and its answers back.
//!
//! *Which core*: metadata.
//! *Invariants*: a caller gets one answer, after this node and all its shards have applied the change. The caller waits
//! at most [`limits::CONTROL_WAIT_MAX`] for the controller's answer, and at most that long again for this node to
//! apply the change. A request that was sent but not answered may have taken effect, so this module never resends it.
//! The number of calls in flight is bounded on both sides.
//! *Not here*: retrying a request after an election (the caller decides, because it knows its client's timeout).

mod client;
mod frame;
mod readable;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_lite::future::or;
use metadata::request::{ControllerCall, Reply, Request, SubmitError};
use model::BrokerId;
use net::peer_frame::PeerFrameReader;
use net::stream::{ReadHalf, WriteHalf};
use runtime::local::Budget;

use super::peers::Peers;
use crate::limits;
use crate::node::Node;
use crate::peer::hello::Purpose;
use client::{ControlClient, Replies};
use frame::{CallFrame, ReplyFrame};

pub struct Control {
    node: Rc<Node>,
    peers: Rc<Peers>,
    clients: RefCell<BTreeMap<BrokerId, Rc<ControlClient>>>,
    /// Allows one task to dial at a time; the others then use its connection.
    dialing: Budget,
    readable: readable::Readable,
}

impl Control {
    /// Control connections between this node and its peers.
    pub fn new(node: Rc<Node>, peers: Rc<Peers>) -> Rc<Control> {
        Rc::new(Control {
            node,
            peers,
            clients: RefCell::default(),
            dialing: Budget::new(1),
            readable: Default::default(),
        })
    }

    /// Sends a request to the controller, on this or another broker. Resolves when the change has taken effect on this
    /// broker, too.
    ///
    /// # Errors
    /// See [`SubmitError`]: nothing was changed, except that after `Unknown` and `Stopping` the change may still take
    /// effect.
    pub async fn ask<C: ControllerCall>(&self, request: C) -> Result<C::Reply, SubmitError> {
        C::from_reply(self.submit(request.into()).await?)
    }

    async fn submit(&self, request: Request) -> Result<Reply, SubmitError> {
        if self.node.is_controller() {
            return self.node.submit(request).await;
        }
        let controller = self.node.image().controller().filter(|controller| *controller != self.peers.local.node);
        let Some(controller) = controller else { return Err(SubmitError::NotController { controller: None }) };
        let client = self.client_of(controller).await?;
        if client.version() < request.since_version() {
            // An older controller would not recognize the request, and would close the connection.
            return Err(SubmitError::Busy);
        }
        let bytes = frame::request_to_bytes(&request, client.version())?;
        let late = async {
            self.peers.rt.sleep(limits::CONTROL_WAIT_MAX).await;
            Err(SubmitError::Unknown)
        };
        let ReplyFrame { outcome, version, .. } = or(client.call(bytes), late).await?;
        if outcome.is_ok() {
            // The change has taken effect even if this node does not apply it in time. Stop waiting if the local disk
            // stalls, because the node cannot apply the change during a stall.
            let late = self.peers.rt.sleep(limits::CONTROL_WAIT_MAX);
            or(self.node.reached(version), or(late, self.node.disk_has_stalled())).await;
        }
        outcome
    }

    async fn client_of(&self, controller: BrokerId) -> Result<Rc<ControlClient>, SubmitError> {
        let _turn = self.dialing.acquire(1).await;
        let open = self.clients.borrow().get(&controller).filter(|client| client.is_open()).cloned();
        if let Some(client) = open {
            return Ok(client);
        }
        match self.peers.dial(controller, Purpose::Control, limits::CONTROL_FRAME_BYTES_MAX).await {
            Ok(connection) => {
                let client = ControlClient::start(&self.peers.rt, connection);
                self.clients.borrow_mut().insert(controller, client.clone());
                Ok(client)
            }
            Err(error) => {
                tracing::debug!("cannot reach the controller, broker {}: {error}", controller.0);
                Err(SubmitError::NotController { controller: None })
            }
        }
    }

    /// Answers a peer's requests until the peer closes the connection. The handshake must be complete, and have
    /// agreed on `protocol_version`.
    pub async fn serve(self: Rc<Self>, read: ReadHalf, write: WriteHalf, protocol_version: u32) {
        let mut frames = PeerFrameReader::new(read, limits::CONTROL_FRAME_BYTES_MAX);
        let answers = Replies::start(&self.peers.rt, write);
        while let Ok(Some(body)) = frames.next().await {
            let Ok(CallFrame { number, request }) = CallFrame::from_bytes(&body, protocol_version) else { break };
            if !answers.begin() {
                // A well-behaved peer never exceeds the limit on calls in flight, so close the connection.
                break;
            }
            let (control, answers) = (self.clone(), answers.clone());
            self.peers.rt.spawn(async move {
                let outcome = match (request, control.readable.lookup.get()) {
                    (Request::ListReadable(asked), Some(lookup)) => {
                        Ok(Reply::ListReadable(lookup(asked.partitions).await))
                    }
                    (request, _) => control.node.submit(request).await,
                };
                let version = control.node.image().version();
                answers.end(ReplyFrame { number, version, outcome }.to_bytes(protocol_version));
            });
        }
        answers.close();
    }
}
