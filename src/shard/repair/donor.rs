//! Asks another broker for the records that a damaged log lacks.
//!
//! *Invariants*: a broker that has failed to answer is not asked again for the same segment, so it costs one timeout.

use std::ops::Range;
use std::time::Duration;

use cluster::peer::Connection;
use cluster::peer::excerpt::{ExcerptRequest, decode_answer};
use cluster::peer::hello::Purpose;
use futures_lite::future::or;
use model::{BrokerId, PartitionId};
use net::peer_frame;
use storage::log::{Donor, Excerpt};

use super::{POLL_INTERVAL, Repairs};
use crate::limits;
use crate::shard::placement::ShardMap;

/// How long a broker may take to answer. Without an index, it must read a segment from its beginning.
const ANSWER_WAIT: Duration = Duration::from_secs(20);

/// The replica of a partition on another broker.
pub(super) struct Peer<'a> {
    repairs: &'a Repairs,
    partition: PartitionId,
    broker: BrokerId,
    /// Once this returns false, no answer is awaited any more.
    is_wanted: &'a dyn Fn() -> bool,
    /// `None`: the broker has not been asked yet.
    connection: Option<Result<Connection, String>>,
}

impl Donor for Peer<'_> {
    async fn read(&mut self, offsets: Range<i64>) -> Result<Excerpt, String> {
        let (rt, is_wanted) = (&self.repairs.cx.rt, self.is_wanted);
        let given_up = async {
            let until = rt.now().after(ANSWER_WAIT);
            while rt.now() < until && is_wanted() {
                rt.sleep(POLL_INTERVAL).await;
            }
            Err("it does not answer".to_owned())
        };
        or(self.ask(offsets), given_up).await.map_err(|reason| {
            self.connection = Some(Err(reason.clone()));
            format!("broker {}: {reason}", self.broker.0)
        })
    }
}

impl<'a> Peer<'a> {
    pub(super) fn new(
        repairs: &'a Repairs,
        id: PartitionId,
        broker: BrokerId,
        is_wanted: &'a dyn Fn() -> bool,
    ) -> Self {
        Peer { repairs, partition: id, broker, is_wanted, connection: None }
    }

    async fn ask(&mut self, offsets: Range<i64>) -> Result<Excerpt, String> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection?,
            None => self.dial().await?,
        };
        let request = ExcerptRequest { partition: self.partition, offsets }.to_bytes();
        peer_frame::write(&mut connection.writer, &[&request]).await.map_err(|error| error.to_string())?;
        let answer = connection.reader.next().await.map_err(|error| error.to_string())?;
        self.connection = Some(Ok(connection));
        decode_answer(answer.ok_or("it has closed the connection")?)
    }

    async fn dial(&self) -> Result<Connection, String> {
        let (cx, id) = (&self.repairs.cx, self.partition);
        let image = cx.image();
        let other = image.brokers().get(&self.broker).ok_or("it is not registered")?;
        let address = other.peer.as_ref().ok_or("it has no address for peers")?;
        let to_shard = ShardMap::of(other).shard_of(id, image.partition(id)).0 as u32;
        let hello = cx.hello(self.broker, Purpose::Repair { to_shard })?;
        let frame_bytes_max = limits::REPLICA_FRAME_BYTES + cx.config.broker.socket_request_max_bytes;
        let dialed = self.repairs.dialer.dial(&cx.rt, (&address.host, address.port), &hello, frame_bytes_max).await;
        dialed.map_err(|error| error.to_string())
    }
}
