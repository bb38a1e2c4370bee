//! Control connections: they carry metadata requests to the controller, and its answers back.
//!
//! *Which core*: metadata.
//! *Invariants*: a caller gets one answer, after this node and all its shards have applied the change. The caller waits
//! at most [`limits::CONTROL_WAIT_MAX`] for the controller's answer, and at most that long again for this node to
//! apply the change. A request that was sent but not answered may have taken effect, so this module never resends it.
//! *Not here*: retrying a request after an election (the caller decides, because it knows its client's timeout).

mod elections;
mod frame;
mod questions;

use std::rc::Rc;

use futures_lite::future::or;
use metadata::controller::Election;
use metadata::request::{ControllerCall, Reply, Request, SubmitError};
use model::BrokerId;
use net::stream::{ReadHalf, WriteHalf};

use super::peers::Peers;
use crate::limits;
use crate::node::Node;
use crate::peer::call::{self, CallError, Client};
use crate::peer::hello::Purpose;
use frame::{Answer, ControlCalls};
pub use questions::Unanswered;

pub struct Control {
    node: Rc<Node>,
    peers: Rc<Peers>,
    to_controller: Client<ControlCalls>,
    /// The requests of clients may use up all calls of a connection, and heartbeats must not depend on those.
    for_clients: Client<ControlCalls>,
    for_questions: Client<ControlCalls>,
    /// The server sets how this broker answers them.
    pub questions: questions::Questions,
}

impl Control {
    pub fn new(node: Rc<Node>, peers: Rc<Peers>) -> Rc<Control> {
        let [to_controller, for_clients, for_questions] = [(); 3].map(|()| Client::new(peers.rt.clone()));
        Rc::new(Control { node, peers, to_controller, for_clients, for_questions, questions: Default::default() })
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
        let client = if request.is_of_a_client() { &self.for_clients } else { &self.to_controller };
        let answer = self.call(client, controller, &request).await;
        let Answer { outcome, version } = answer.map_err(|error| match error {
            CallError::Unreachable(_) => SubmitError::NotController { controller: None },
            CallError::EarlierBuild | CallError::Busy => SubmitError::Busy,
            CallError::TooLarge(_) => SubmitError::TooLarge(error.to_string()),
            CallError::Unanswered => SubmitError::Unknown,
        })?;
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

    async fn call(
        &self,
        client: &Client<ControlCalls>,
        broker: BrokerId,
        request: &Request,
    ) -> Result<Answer, CallError> {
        let peers = self.peers.clone();
        let dial = || async move { Ok(peers.dial(broker, Purpose::Control, limits::CONTROL_FRAME_BYTES_MAX).await?) };
        client.call(broker, dial, request).await
    }

    /// Answers a peer's requests until the peer closes the connection. The handshake must be complete, and have
    /// agreed on `protocol_version`.
    pub async fn serve(self: Rc<Self>, read: ReadHalf, write: WriteHalf, protocol_version: u32) {
        let answer = async |request| {
            let outcome = match self.questions.answer(request).await {
                Ok(reply) => Ok(reply),
                Err(request) => self.node.submit(request).await.map_err(of_another_node),
            };
            Answer { version: self.node.image().version(), outcome }
        };
        if let Err(error) = call::serve::<ControlCalls>(&self.peers.rt, (read, write), protocol_version, answer).await {
            tracing::debug!("a control connection ended: {error}");
        }
    }
}

/// `Stopping` tells a caller that its own node stops, and ends a broker's heartbeats. Both ends of a connection replace
/// it, because the other may run an older build.
fn of_another_node(error: SubmitError) -> SubmitError {
    if error == SubmitError::Stopping { SubmitError::Unknown } else { error }
}
