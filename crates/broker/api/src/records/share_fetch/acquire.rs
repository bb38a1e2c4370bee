//! Acquires the records of one share fetch, and waits if there are too few.
//!
//! *Invariants*: whatever is acquired is sent, because its delivery counts. So memory and ACLs come first, and the
//! shards are asked one after the other, each for what the earlier ones have left of the limits.
//! *Rotation*: a partition has had its turn if it was read while the response was still empty. The partition whose turn
//! is longest ago is read first, so neither a busy neighbour nor a busy shard can starve it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;
use futures_util::FutureExt;
use futures_util::future::try_join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use mesh::message::{AcquireMode, AcquireShares, Acquired, AwaitShares, Core, Delivery, MeasureShares};
use model::{Monotonic, PartitionId, ShardId};
use runtime::Backoff;
use runtime::local::Permit;
use tokio::sync::oneshot;

use crate::RequestContext;
use crate::broker::{Broker, Stopping};
use crate::records::room::{self, Grant};
use crate::records::share::{Key, Lookup, Refusal, Session};

/// The longest wait of a fetch with an error, if the fetch before had one too. Java's consumer makes no pause itself.
const REPEATED_ERROR_WAIT: Duration = Duration::from_millis(50);
/// The pauses between checks of the available bytes, while a share fetch has found records but fewer than its
/// `min_bytes`.
const MIN_BYTES_BACKOFF: Backoff = Backoff::from_millis(2, 50);

pub(super) struct Terms {
    pub(super) mode: AcquireMode,
    pub(super) records_max: usize,
    pub(super) bytes_min: usize,
    pub(super) bytes_max: usize,
    pub(super) deadline: Monotonic,
}

#[derive(Default)]
pub(super) struct Acquisition {
    /// The partitions without an error, in the order in which they are read.
    shards: Vec<(ShardId, Vec<(Key, PartitionId)>)>,
    /// Those of them that the session has not joined yet.
    added: BTreeMap<ShardId, Vec<(Key, PartitionId)>>,
    /// The version of the metadata in which they were looked up.
    version: u64,
    pub(super) refused: Vec<(Key, Refusal)>,
    pub(super) acquired: Vec<(Key, Acquired)>,
    pub(super) records: usize,
    pub(super) bytes: usize,
    /// The memory for the records.
    pub(super) held: Option<Permit>,
}

impl Acquisition {
    pub(super) fn new(context: &RequestContext, session: &Session) -> Acquisition {
        let image = context.broker.image();
        let mut new = Acquisition { version: image.version(), ..Acquisition::default() };
        let (mut lookup, mut found) = (Lookup::new(context, &image), Vec::new());
        for (key, entry) in session.partitions() {
            match lookup.find(key) {
                Ok(id) => found.push((entry, key, id)),
                Err(refusal) => new.refused.push((key, refusal)),
            }
        }
        found.sort_by_key(|(entry, ..)| entry.last_turn);
        for (entry, key, id) in found {
            let shard = context.broker.shard_of(id);
            if !entry.has_joined {
                new.added.entry(shard).or_default().push((key, id));
            }
            match new.shards.iter_mut().find(|(known, _)| *known == shard) {
                Some((_, parts)) => parts.push((key, id)),
                None => new.shards.push((shard, vec![(key, id)])),
            }
        }
        new
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.shards.iter().flat_map(|(_, parts)| parts).map(|(_, id)| *id)
    }

    /// Sends a request for zero records to the shards of the partitions that were just added to the session. The shards
    /// then load the group's progress, and choose a start offset if the coordinator has not. This happens even if a
    /// full response or a quota keeps this fetch from reading those partitions.
    pub(super) async fn join_added(&self, broker: &Broker, session: &mut Session) -> Result<(), Stopping> {
        let calls = self.added.iter().map(|(shard, parts)| {
            let call = AcquireShares {
                session: session.id_for(*shard),
                partitions: parts.iter().map(|(_, id)| *id).collect(),
                mode: AcquireMode::RecordLimit,
                records_max: 0,
                bytes_max: 0,
                first_batch_bytes_max: None,
            };
            broker.ask(*shard, call)
        });
        let outcomes = try_join_all(calls).await?.into_iter().flatten();
        for ((key, _), outcome) in self.added.values().flatten().zip(outcomes) {
            if outcome.is_ok() {
                session.on_joined(*key);
            }
        }
        Ok(())
    }

    /// Ends with the first records, with an error, or at the deadline.
    pub(super) async fn run(
        &mut self,
        context: &RequestContext,
        session: &mut Session,
        terms: &Terms,
    ) -> Result<(), Stopping> {
        let broker = &context.broker;
        let mut deadline = terms.deadline;
        while !self.shards.is_empty() || !self.refused.is_empty() {
            if terms.bytes_min > 1 && self.refused.is_empty() {
                Box::pin(self.await_min_bytes(context, session, terms.bytes_min.min(terms.bytes_max), deadline))
                    .await?;
            }
            let lacked_bytes = session.withheld_bytes.take();
            let granted = match lacked_bytes {
                Some(bytes) => Box::pin(room::await_grant(context, deadline, bytes)).await,
                None => room::try_grant(broker, terms.bytes_max),
            };
            if broker.shard.cx.view.borrow_image().version() != self.version {
                if !context.access().still_reads_group(session.group_id()) {
                    break;
                }
                *self = Acquisition::new(context, session);
            }
            self.ask_shards(broker, session, terms, granted).await?;
            if !self.refused.is_empty() {
                let wait = if session.had_error { REPEATED_ERROR_WAIT } else { Duration::ZERO };
                deadline = deadline.min(broker.rt.now().after(wait));
            }
            let goes_on = match session.withheld_bytes {
                _ if self.records > 0 => false,
                Some(_) => lacked_bytes.is_none(),
                None => broker.rt.now() < deadline && self.wait(context, session, deadline).await,
            };
            if !goes_on {
                break;
            }
        }
        session.had_error = !self.refused.is_empty();
        Ok(())
    }

    /// Waits until the partitions together have `bytes_min` available, or one has an error. It locks no records
    /// meanwhile: the locks would run out, and would keep the records from consumers that want them at once.
    async fn await_min_bytes(
        &mut self,
        context: &RequestContext,
        session: &mut Session,
        bytes_min: usize,
        deadline: Monotonic,
    ) -> Result<(), Stopping> {
        let broker = &context.broker;
        let measuring = async {
            let mut backoff = MIN_BYTES_BACKOFF;
            while broker.rt.now() < deadline {
                match self.acquirable_bytes(broker, session).await? {
                    Some(0) if self.wait(context, session, deadline).await => {}
                    Some(bytes) if (1..bytes_min).contains(&bytes) => {
                        broker.rt.sleep_until(deadline.min(broker.rt.now().after(backoff.pause()))).await;
                    }
                    _ => break,
                }
            }
            Ok(())
        };
        room::unless_needed(context, None, measuring).await.unwrap_or(Ok(()))
    }

    async fn acquirable_bytes(&self, broker: &Broker, session: &mut Session) -> Result<Option<usize>, Stopping> {
        let calls = self.shards.iter().map(|(shard, parts)| {
            let partitions = parts.iter().map(|(_, id)| *id).collect();
            broker.ask(*shard, MeasureShares { session: session.id_for(*shard), partitions })
        });
        Ok(try_join_all(calls).await?.into_iter().try_fold(0, |sum: usize, bytes| Some(sum.saturating_add(bytes?))))
    }

    async fn ask_shards(
        &mut self,
        broker: &Broker,
        session: &mut Session,
        terms: &Terms,
        granted: Option<Grant>,
    ) -> Result<(), Stopping> {
        let room = granted.as_ref().map_or(limits::FREE_RESPONSE_BYTES, |(bytes, _)| *bytes);
        let held = granted.map(|(_, permit)| Rc::new(permit));
        let bytes_max = room.min(terms.bytes_max).max(1);
        for (shard, parts) in &mut self.shards {
            let is_full = self.records >= terms.records_max || self.bytes >= bytes_max;
            if is_full || self.acquired.iter().any(|(_, it)| it.is_alone) || session.withheld_bytes.is_some() {
                break;
            }
            let call = AcquireShares {
                session: session.id_for(*shard),
                partitions: parts.iter().map(|(_, id)| *id).collect(),
                mode: terms.mode,
                records_max: terms.records_max - self.records,
                bytes_max: bytes_max - self.bytes,
                first_batch_bytes_max: (self.records == 0).then_some(room),
            };
            if *shard != broker.shard.cx.id {
                broker.metrics.cross_shard_call();
            }
            // The read goes on if the client leaves, so its memory must stay charged.
            let reply = broker.mesh.call_group(1).call(Core::Shard(*shard), call, held.clone());
            let mut outcomes = reply.await?.into_iter();
            parts.retain(|&(key, _)| {
                let outcome = outcomes.next().expect("each partition has an outcome");
                session.withheld_bytes =
                    session.withheld_bytes.or(outcome.as_ref().ok().and_then(|it| it.withheld_bytes));
                if self.records == 0 && session.withheld_bytes.is_none() {
                    session.on_turn(key);
                }
                let is_healthy = outcome.is_ok();
                match outcome {
                    Ok(acquired) if acquired.deliveries.is_empty() => {}
                    Ok(acquired) => {
                        self.records += acquired.count();
                        self.bytes += acquired.records.len();
                        self.acquired.push((key, acquired));
                    }
                    Err(error) => self.refused.push((key, Refusal::ByLeader(error))),
                }
                is_healthy
            });
        }
        self.shards.retain(|(_, parts)| !parts.is_empty());
        self.held = held.and_then(Rc::into_inner);
        let is_charged = room::resize_permit(broker, self.held.as_mut(), held_bytes(&self.acquired), || {
            self.acquired.iter_mut().for_each(|(_, acquired)| acquired.records.shrink_to_fit());
            held_bytes(&self.acquired)
        });
        self.held.take_if(|_| !is_charged);
        Ok(())
    }

    /// Returns whether a shard has news. That shard then comes first, because it keeps its records only briefly.
    async fn wait(&mut self, context: &RequestContext, session: &mut Session, deadline: Monotonic) -> bool {
        let broker = &context.broker;
        let calls = self.shards.iter().enumerate().map(|(index, (shard, parts))| {
            let ((waiting, is_over), partitions) = (oneshot::channel(), parts.iter().map(|(_, id)| *id).collect());
            let call = AwaitShares { session: session.id_for(*shard), partitions, is_over };
            (waiting, broker.ask(*shard, call).map(move |reply| reply.ok().map(|()| index)))
        });
        let (_waiting, calls): (Vec<_>, FuturesUnordered<_>) = calls.unzip();
        let mut replies = calls.chain(futures_util::stream::pending());
        let first = or(replies.next().map(Option::flatten), broker.rt.sleep_until(deadline).map(|()| None));
        let Some(Some(index)) = room::unless_needed(context, None, first).await else { return false };
        self.shards[..=index].rotate_right(1);
        true
    }
}

fn held_bytes(acquired: &[(Key, Acquired)]) -> usize {
    acquired.iter().map(|(_, it)| it.records.held_bytes() + it.deliveries.len() * size_of::<Delivery>()).sum()
}
