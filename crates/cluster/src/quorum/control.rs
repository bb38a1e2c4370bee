//! Control connections: they carry metadata requests to the controller, and its answers back.
//!
//! *Which core*: metadata.
//! *Invariants*: a caller gets one answer, after this node and all its shards have applied the change. The caller waits
//! at most [`limits::CONTROL_WAIT_MAX`] for the controller's answer, and at most that long again for this node to
//! apply the change. A request that was sent but not answered may have taken effect, so this module never resends it.
//! The number of calls in flight is bounded on both sides.
//! *Not here*: retrying a request after an election (the caller decides, because it knows its client's timeout).

mod client;
mod elections;
mod frame;
mod questions;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_lite::future::or;
use metadata::controller::Election;
use metadata::request::{ControllerCall, Reply, Request, SubmitError};
use model::BrokerId;
use net::peer_frame::PeerFrameReader;
use net::stream::{ReadHalf, WriteHalf};
use runtime::local::Pulse;

use super::peers::Peers;
use crate::limits;
use crate::node::Node;
use crate::peer::hello::Purpose;
use client::{ControlClient, Replies};
use frame::{CallFrame, ReplyFrame};
pub use questions::Unanswered;

pub struct Control {
    node: Rc<Node>,
    peers: Rc<Peers>,
    links: RefCell<BTreeMap<BrokerId, Rc<Link>>>,
    /// The server sets how this broker answers them.
    pub questions: questions::Questions,
}

/// The connection to one broker, which all calls share.
#[derive(Default)]
struct Link {
    client: RefCell<Option<Rc<ControlClient>>>,
    is_dialing: Cell<bool>,
    dialed: Pulse,
}

impl Link {
    fn open_client(&self) -> Option<Rc<ControlClient>> {
        self.client.borrow().clone().filter(|client| client.is_open())
    }

    /// Runs as a task of its own: dialing a distant broker may take longer than a heartbeat waits.
    async fn dial(self: Rc<Self>, peers: Rc<Peers>, broker: BrokerId) {
        match peers.dial(broker, Purpose::Control, limits::CONTROL_FRAME_BYTES_MAX).await {
            Ok(connection) => _ = self.client.replace(Some(ControlClient::start(&peers.rt, connection))),
            Err(error) => tracing::debug!("cannot reach the controller, broker {}: {error}", broker.0),
        }
        self.is_dialing.set(false);
        self.dialed.beat();
    }
}

impl Control {
    /// Control connections between this node and its peers.
    pub fn new(node: Rc<Node>, peers: Rc<Peers>) -> Rc<Control> {
        Rc::new(Control { node, peers, links: RefCell::default(), questions: Default::default() })
    }

    /// Sends a request to the controller, on this or another broker. Resolves when the change has taken effect on this
    /// broker, too.
    ///
    /// # Errors
    /// See [`SubmitError`]: nothing was changed, except that after `Unknown` and `Stopping` the change may still take
    /// effect.
    pub async fn ask<C: ControllerCall>(&self, request: C) -> Result<C::Reply, SubmitError> {
        C::from_reply(match request.into() {
            Request::ElectLeaders(request) if request.election != Election::Preferred => {
                Reply::ElectLeaders(Box::pin(self.elect_uncleanly(request)).await?)
            }
            request => self.submit(request).await?,
        })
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
            // A broker must not confirm a revocation while it still admits the client.
            let is_about_access =
                matches!(request, Request::CreateAcls(_) | Request::DeleteAcls(_) | Request::AlterCredentials(_));
            if is_about_access && self.node.acted_on() < version {
                return Err(SubmitError::Unknown);
            }
        }
        outcome.map_err(of_another_node)
    }

    /// See [`Node::await_current`].
    pub async fn await_current(&self) -> bool {
        self.node.await_current().await
    }

    async fn client_of(&self, broker: BrokerId) -> Result<Rc<ControlClient>, SubmitError> {
        let link = self.links.borrow_mut().entry(broker).or_default().clone();
        if link.open_client().is_none() && !link.is_dialing.replace(true) {
            self.peers.rt.spawn(link.clone().dial(self.peers.clone(), broker));
        }
        link.dialed.until(|| (!link.is_dialing.get()).then_some(())).await;
        link.open_client().ok_or(SubmitError::NotController { controller: None })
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
                let outcome = match control.questions.answer(request).await {
                    Ok(reply) => Ok(reply),
                    Err(request) => control.node.submit(request).await.map_err(of_another_node),
                };
                let version = control.node.image().version();
                answers.end(ReplyFrame { number, version, outcome }.to_bytes(protocol_version));
            });
        }
        answers.close();
    }
}

/// `Stopping` tells a caller that its own node stops, and ends a broker's heartbeats. Both ends of a connection replace
/// it, because the other may run an older build.
fn of_another_node(error: SubmitError) -> SubmitError {
    if error == SubmitError::Stopping { SubmitError::Unknown } else { error }
}
