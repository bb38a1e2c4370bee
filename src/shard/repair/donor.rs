//! Asks another broker for the records that a damaged log lacks.
//!
//! *Invariants*: a broker that has failed to answer is not asked again for the same segment, so it costs one timeout.

use std::ops::Range;

use cluster::peer::call::{CallError, Client};
use cluster::peer::excerpt::{ExcerptCalls, ExcerptRequest};
use cluster::peer::hello::Purpose;
use futures_lite::future::or;
use metadata::image::{Broker, Image};
use model::{BrokerId, PartitionId};
use storage::log::{Donor, Excerpt};

use super::{POLL_INTERVAL, Repairs};
use crate::limits;
use crate::shard::peer;
use crate::shard::placement::ShardMap;

/// The replica of a partition on another broker.
pub(super) struct Peer<'a> {
    repairs: &'a Repairs,
    partition: PartitionId,
    broker: BrokerId,
    /// Once this returns false, no answer is awaited any more.
    is_wanted: &'a dyn Fn() -> bool,
    /// An error once the broker has failed to answer.
    client: Result<Client<ExcerptCalls>, String>,
}

impl Donor for Peer<'_> {
    async fn read(&mut self, offsets: Range<i64>) -> Result<Excerpt, String> {
        let given_up = async {
            while (self.is_wanted)() {
                self.repairs.cx.rt.sleep(POLL_INTERVAL).await;
            }
            Err(CallError::Unanswered.to_string())
        };
        or(self.ask(offsets), given_up).await.map_err(|reason| {
            self.client = Err(reason.clone());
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
        Peer { repairs, partition: id, broker, is_wanted, client: Ok(Client::new(repairs.cx.rt.clone())) }
    }

    async fn ask(&self, offsets: Range<i64>) -> Result<Excerpt, String> {
        let (Repairs { cx, dialer, .. }, id) = (self.repairs, self.partition);
        let purpose = move |other: &Broker, image: &Image| Purpose::Repair {
            to_shard: ShardMap::of(other).shard_of(id, image.partition(id)).0 as u32,
        };
        let frame_bytes_max = limits::REPLICA_FRAME_BYTES + cx.config.broker.socket_request_max_bytes;
        let dial = || peer::dial(cx.clone(), dialer.clone(), self.broker, purpose, frame_bytes_max);
        let answer = self.client.as_ref()?.call(self.broker, dial, &ExcerptRequest { partition: id, offsets }).await;
        answer.map_err(|error| error.to_string())?
    }
}
