//! The long poll of a fetch that reads all its partitions: it reads, waits for the shards, and reads again.

use std::collections::BTreeMap;

use futures_lite::future::or;
use futures_util::stream::{FuturesUnordered, StreamExt};
use model::{PartitionId, ShardId};

use super::Terms;
use super::round::Round;
use crate::api::RequestContext;
use crate::broker::{Broker, Stopping};
use crate::message::ShardWatch;

/// Reads until there is enough data or the deadline has passed.
pub(super) async fn read_enough(context: &RequestContext, mut round: Round, terms: &Terms) -> Result<Round, Stopping> {
    let broker = &context.broker;
    if terms.is_safe {
        round.confirm(broker).await?;
    }
    while let Some(missing) = round.read(broker, terms).await?.filter(|_| !round.targets.is_empty()) {
        // A stopping broker does not wait for more records: the consumer gets what there is.
        let Some(Ok(())) = broker.shard.wait_until_stop(watch(broker, &round, terms, missing)).await else { break };
    }
    round.refuse_revoked(context);
    Ok(round)
}

/// Waits until about `missing` more bytes can be read than `round` has, or until the deadline.
///
/// A shard sees only its own partitions, so `missing` is divided among the shards, and each replies once its fraction
/// is available. By the time the total is available, at least one shard has reached its fraction, so this never wakes
/// too late. It may wake too early, but only a few times: the caller reads and then waits for fewer bytes.
async fn watch(broker: &Broker, round: &Round, terms: &Terms, missing: usize) -> Result<(), Stopping> {
    let mut by_shard = BTreeMap::<ShardId, Vec<(PartitionId, i64)>>::new();
    for (part, fetched) in round.fetched() {
        by_shard.entry(broker.shard_of(part.partition)).or_default().push((part.partition, fetched.next_offset));
    }
    let (bytes_min, may_follow) = (missing.div_ceil(by_shard.len().max(1)), terms.location.is_some());
    let Terms { isolation, deadline, .. } = *terms;
    let mut watches: FuturesUnordered<_> = by_shard
        .into_iter()
        .map(|(shard, parts)| broker.ask(shard, ShardWatch { parts, bytes_min, isolation, may_follow, deadline }))
        .collect();
    or(async { watches.next().await.unwrap_or(Err(Stopping)) }, async {
        broker.rt.sleep_until(deadline).await;
        Ok(())
    })
    .await
}
