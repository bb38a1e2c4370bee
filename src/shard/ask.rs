//! Requests from a shard to the controller, which may run on any broker.
//!
//! *Invariants*: a shard waits for an answer for at most [`limits::CONTROLLER_ANSWER_MAX`].
//! *Not here*: finding and reaching the controller (metadata core).

use futures_lite::future::or;
use metadata::request::ControllerCall;

use crate::limits;
use crate::message::Core;
use crate::shard::Shard;

impl Shard {
    /// Returns the controller's answer, or `None` if no answer came. The controller may have carried out the request
    /// even then.
    pub(super) async fn ask_controller<C: ControllerCall>(&self, request: C) -> Option<C::Reply> {
        let asked = async { C::from_reply(self.mesh.call(Core::Metadata, request.into()).await.ok()?.ok()?).ok() };
        let given_up = async {
            self.rt.sleep(limits::CONTROLLER_ANSWER_MAX).await;
            None
        };
        or(asked, given_up).await
    }
}
