//! Asks another broker, or the store, for the records that a damaged log lacks.
//!
//! *Invariants*: a broker that has failed to answer is not asked again for the same segment, so it costs one timeout.

use std::ops::Range;

use cluster::peer::call::{CallError, Client};
use cluster::peer::excerpt::{ExcerptCalls, ExcerptRequest};
use cluster::peer::hello::Purpose;
use futures_lite::future::or;
use metadata::image::{Broker, Image, ShardMap};
use model::{BrokerId, PartitionId};
use storage::log::{Donor, Excerpt, Standing};
use tier::TierError;

use super::{POLL_INTERVAL, Repairs};
use crate::peer;

pub(super) struct Source<'a> {
    repairs: &'a Repairs,
    partition: PartitionId,
    /// `None`: the store.
    broker: Option<BrokerId>,
    standing: Standing,
    /// Once this returns false, no answer is awaited any more.
    is_wanted: &'a dyn Fn() -> bool,
    /// An error once the source has failed to answer.
    client: Result<Client<ExcerptCalls>, String>,
}

impl Donor for Source<'_> {
    async fn read(&mut self, offsets: Range<i64>) -> Result<Excerpt, String> {
        let given_up = async {
            while (self.is_wanted)() {
                self.repairs.cx.rt.sleep(POLL_INTERVAL).await;
            }
            Err(CallError::Unanswered.to_string())
        };
        let answer = match self.broker {
            Some(broker) => or(self.ask(broker, offsets), given_up).await,
            None => or(Box::pin(self.download(offsets)), given_up).await,
        };
        answer.map_err(|reason| {
            self.client = Err(reason.clone());
            self.broker
                .map_or_else(|| format!("the store: {reason}"), |broker| format!("broker {}: {reason}", broker.0))
        })
    }

    fn standing(&self) -> Standing {
        self.standing
    }
}

impl<'a> Source<'a> {
    pub(super) fn new(
        repairs: &'a Repairs,
        id: PartitionId,
        broker: Option<BrokerId>,
        standing: Standing,
        is_wanted: &'a dyn Fn() -> bool,
    ) -> Self {
        Source { repairs, partition: id, broker, standing, is_wanted, client: Ok(Client::new(repairs.cx.rt.clone())) }
    }

    /// Consumers will get the uploaded batches in the end, so an earlier compaction is no reason to refuse them.
    async fn download(&self, offsets: Range<i64>) -> Result<Excerpt, String> {
        let tier = self.repairs.cx.image().tier(self.partition).cloned().unwrap_or_default();
        let nothing = Excerpt { log_start_offset: tier.start_offset, compacted_end: i64::MAX, ..Excerpt::default() };
        let start = offsets.start.max(tier.start_offset);
        let Some(stored) = tier.stored.as_ref().filter(|_| start < tier.end_offset.min(offsets.end)) else {
            return Ok(nothing);
        };
        self.client.as_ref()?;
        let block = async {
            let folder = self.repairs.replicas.remote.folder(self.partition)?;
            let place = folder.locate(&stored.manifest, start, tier.end_offset).await?;
            folder.read_block(&place).await
        };
        match block.await {
            Ok(block) => {
                Ok(Excerpt { batches: block.read(start..i64::MAX, usize::MAX, None).records.joined(), ..nothing })
            }
            Err(TierError::Damaged { end_offset: end, .. } | TierError::Lost(Range { end, .. })) => {
                match self.repairs.replicas.remote.confirm_cluster_store().await.map_err(|error| error.to_string())? {
                    true => Ok(Excerpt { resumes_at: end, ..nothing }),
                    false => Err("it is not known to be the cluster's".to_owned()),
                }
            }
            Err(error) => Err(error.to_string()),
        }
    }

    async fn ask(&self, broker: BrokerId, offsets: Range<i64>) -> Result<Excerpt, String> {
        let (Repairs { cx, dialer, .. }, id) = (self.repairs, self.partition);
        let purpose = move |other: &Broker, image: &Image| Purpose::Repair {
            to_shard: ShardMap::of(other).shard_of(id, image.partition(id)).0 as u32,
        };
        let frame_bytes_max = limits::REPLICA_FRAME_BYTES + cx.config.broker.socket_request_max_bytes;
        let dial = || peer::dial(cx.clone(), dialer.clone(), broker, purpose, frame_bytes_max);
        let answer = self.client.as_ref()?.call(broker, dial, &ExcerptRequest { partition: id, offsets }).await;
        answer.map_err(|error| error.to_string())?
    }
}
