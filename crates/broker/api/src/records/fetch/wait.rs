//! The long poll of a fetch that reads all its partitions: it reads, waits for the shards, and reads again.

use std::collections::BTreeMap;

use futures_lite::future::or;
use futures_util::stream::{FuturesUnordered, StreamExt};
use mesh::message::{ShardWatch, Watched};
use model::{PartitionId, ShardId};
use tokio::sync::oneshot;

use super::Terms;
use super::round::Round;
use crate::RequestContext;
use crate::broker::{Broker, Stopping};
use crate::records::room::unless_needed;

/// Reads until there is enough data or the deadline has passed.
pub(super) async fn read_enough(context: &RequestContext, mut round: Round, terms: &Terms) -> Result<Round, Stopping> {
    let broker = &context.broker;
    if terms.is_safe {
        round.confirm(broker).await?;
    }
    while let Some(missing) = round.read(context, terms).await?.filter(|_| !round.targets.is_empty()) {
        let Some(Ok(())) = unless_needed(context, round.held.as_ref(), watch(broker, &round, terms, missing)).await
        else {
            break;
        };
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
    let watches = by_shard.into_iter().map(|(shard, mut parts)| {
        // Remove duplicates: the shard looks at every listed partition whenever one of them gets records.
        parts.sort_unstable();
        parts.dedup_by_key(|(partition, _)| *partition);
        let (waiting, is_over) = oneshot::channel();
        let watched = Watched { parts, bytes_min, isolation, may_follow };
        (waiting, broker.ask(shard, ShardWatch { watched, is_over }))
    });
    let (_waiting, mut watches): (Vec<_>, FuturesUnordered<_>) = watches.unzip();
    or(async { watches.next().await.unwrap_or(Err(Stopping)) }, async {
        broker.rt.sleep_until(deadline).await;
        Ok(())
    })
    .await
}
