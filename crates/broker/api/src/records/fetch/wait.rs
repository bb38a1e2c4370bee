//! The long poll of a fetch that reads all its partitions: it reads, waits for the shards, and reads again.

use std::collections::BTreeMap;

use futures_lite::future::{or, pending};
use futures_util::stream::{FuturesUnordered, StreamExt};
use mesh::message::{ShardWatch, Watched};
use model::{PartitionId, ShardId};
use runtime::local::Permit;
use tokio::sync::oneshot;

use super::Terms;
use super::round::Round;
use crate::RequestContext;
use crate::broker::{Broker, Stopping};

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

/// Gives up on `wait` if the broker stops, or if other requests need the memory of this fetch or of its `records`. The
/// consumer then gets what there is.
pub(super) async fn unless_needed<T>(
    context: &RequestContext,
    records: Option<&Permit>,
    wait: impl Future<Output = T>,
) -> Option<T> {
    let (broker, held) = (&context.broker, &context.session.held);
    let needed = async {
        if held.is_empty() && records.is_none() {
            return pending().await;
        }
        loop {
            broker.rt.sleep(limits::FETCH_MEMORY_WAIT).await;
            if held.wanted_bytes() + records.map_or(0, Permit::wanted_bytes) > 0 {
                return None;
            }
        }
    };
    or(broker.shard.wait_until_stop(wait), needed).await
}

/// Waits for memory for records, until the deadline. The consumer then gets an empty response, and must read it before
/// it asks again. So consumers that do not read drop out of the queue.
pub(super) async fn for_memory(context: &RequestContext, terms: &Terms, bytes: usize) -> Option<Permit> {
    let Broker { rt, memory, .. } = &*context.broker;
    let late = async {
        rt.sleep_until(terms.deadline.max(rt.now().after(limits::FETCH_MEMORY_WAIT))).await;
        None
    };
    let granted = async {
        // A slow consumer gets only spare memory: it holds it for seconds, and would leave none for fast ones.
        while context.session.held.reads_slowly.get() && bytes > limits::SMALL_AMOUNT_BYTES_MAX {
            match memory.records.try_acquire_spare(bytes) {
                Some(permit) => return Some(permit),
                None => rt.sleep(limits::FETCH_MEMORY_WAIT / 4).await,
            }
        }
        Some(memory.records.acquire(bytes).await)
    };
    unless_needed(context, None, or(granted, late)).await?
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
