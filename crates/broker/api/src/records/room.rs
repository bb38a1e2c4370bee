//! The memory and the time that a request for records may take. Both shrink while other requests need the memory.
//!
//! *Not here*: the budgets (`broker::memory`).

use futures_lite::future::{or, pending};
use model::Monotonic;
use runtime::local::Permit;

use crate::RequestContext;
use crate::broker::{Broker, timeout};

/// The bytes that may be read, and their memory.
pub(super) type Grant = (usize, Permit);

pub(super) fn deadline(broker: &Broker, max_wait_ms: i32) -> Monotonic {
    let is_crowded = broker.small_bytes.left() < broker.small_bytes.total() / 4;
    let wait_max = if is_crowded { limits::FETCH_WAIT_CROWDED_MAX } else { limits::FETCH_WAIT_MAX };
    broker.rt.now().after(timeout(max_wait_ms).min(wait_max))
}

/// Clients that do not read their responses use up the budget, so responses shrink as it runs low.
pub(super) fn try_grant(broker: &Broker, wanted_bytes: usize) -> Option<Grant> {
    let (budget, small) = (&broker.memory.records, limits::SMALL_AMOUNT_BYTES_MAX);
    let sizes = [wanted_bytes.min(budget.left() / 8).max(small), small];
    sizes.into_iter().find_map(|bytes| Some((bytes, budget.try_acquire(bytes)?)))
}

/// Resizes the memory permit `held` to the `bytes` of the buffers that fetched records keep alive. If that is much more
/// than the permit has, and memory is short, this first calls `shrink`, which copies the records into smaller buffers
/// and returns their new size. Returns whether the records are large enough to need a permit.
pub(super) fn resize_permit(
    broker: &Broker,
    held: Option<&mut Permit>,
    bytes: usize,
    shrink: impl FnOnce() -> usize,
) -> bool {
    let granted = held.as_deref().map_or(limits::FREE_RESPONSE_BYTES, Permit::bytes);
    let excess = bytes.saturating_sub(granted);
    let is_spare =
        || granted > limits::SMALL_AMOUNT_BYTES_MAX && broker.memory.records.try_acquire_spare(excess).is_some();
    let bytes = if excess > granted / 4 && !is_spare() { shrink() } else { bytes };
    held.into_iter().for_each(|held| held.resize(bytes));
    bytes > limits::FREE_RESPONSE_BYTES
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
pub(super) async fn await_grant(context: &RequestContext, deadline: Monotonic, bytes: usize) -> Option<Grant> {
    let Broker { rt, memory, .. } = &*context.broker;
    let late = async {
        rt.sleep_until(deadline.max(rt.now().after(limits::FETCH_MEMORY_WAIT))).await;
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
    unless_needed(context, None, or(granted, late)).await?.map(|permit| (bytes, permit))
}
