//! Opens and accepts a shard's connections for calls between brokers (`cluster::peer::call`).

use std::rc::Rc;

use cluster::peer::call::{self, Failure, Protocol};
use cluster::peer::hello::{Hello, Purpose};
use cluster::peer::supported::Supported;
use cluster::peer::{Connection, Dialer};
use metadata::image::{Broker, Image};
use model::BrokerId;
use net::stream::Accepted;

use super::context::Context;

pub(super) async fn dial(
    cx: Rc<Context>,
    dialer: Dialer,
    broker: BrokerId,
    purpose: impl FnOnce(&Broker, &Image) -> Purpose,
    frame_bytes_max: usize,
) -> Result<Connection, Failure> {
    let image = cx.image();
    let other = image.brokers().get(&broker).ok_or("it is not registered")?;
    let address = other.peer.as_ref().ok_or("it has no address for peers")?;
    let hello = cx.hello(broker, purpose(other, &image))?;
    Ok(dialer.dial(&cx.rt, (&address.host, address.port), &hello, frame_bytes_max).await?)
}

/// Answers until the connection ends.
pub(super) async fn serve<P: Protocol>(
    cx: &Context,
    connection: Accepted,
    hello: &Hello,
    answer: impl AsyncFn(P::Question) -> P::Answer,
) {
    let version = Supported::OURS.version_with(&hello.supports).unwrap_or(0);
    if let Err(error) = async { call::serve::<P>(&cx.rt, connection.bind()?, version, answer).await }.await {
        tracing::debug!("a connection for calls from broker {} ended: {error}", hello.node.0);
    }
}
