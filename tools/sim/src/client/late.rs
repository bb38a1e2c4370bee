//! Sends delayed copies of requests. A real broker gets such requests from a connection that its client has already
//! abandoned.

use std::rc::Rc;

use anyhow::Result;
use kafka_protocol::protocol::Request;

use super::Client;
use crate::status::Phase;
use crate::wire::Wire;

/// One in this many answered requests reaches the broker a second time.
const REPEATED_ONE_IN: u64 = 12;
/// The longest delay of a late request.
pub(super) const LATE_MS_MAX: u64 = 400;

impl Client {
    /// Decides at random whether to send a late copy of the request that was just answered. Copies are sent only while
    /// faults are injected.
    pub(super) fn draws_late_copy(&self) -> bool {
        self.status.phase() == Phase::Faults && self.random(REPEATED_ONE_IN) == 0
    }

    /// Sends a request a little later, on a connection of its own, and ignores the answer.
    pub(super) fn send_late<R: Request + 'static>(
        self: &Rc<Self>,
        request: R,
        version: i16,
        connect: impl AsyncFnOnce(&Client) -> Result<Wire> + 'static,
    ) {
        let client = self.clone();
        self.rt.spawn(async move {
            client.pause(LATE_MS_MAX).await;
            if let Ok(mut wire) = connect(&client).await {
                client.log(format_args!("API {} arrives late", R::KEY));
                _ = wire.ask(&request, version).await;
            }
        });
    }
}
