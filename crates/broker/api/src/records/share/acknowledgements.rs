//! Validates the acknowledgements of a request, and passes them to the shards of their partitions.
//!
//! *Invariants*: one invalid acknowledgement refuses all of its partition. Each partition that the request names gets
//! one outcome, because clients take a missing one for a failure.

use std::collections::BTreeMap;

use mesh::ReplyFuture;
use mesh::message::{AcknowledgeShares, Acknowledgement, Verdict};
use model::ShardId;

use super::{Key, Lookup, Refusal, Session};
use crate::RequestContext;
use crate::broker::Stopping;

/// The first and the last offset, with one type for all of them or one for each.
type Batch<'a> = (i64, i64, &'a [i8]);

pub(crate) struct Acknowledgements {
    may_renew: bool,
    partitions: BTreeMap<Key, Result<Vec<Acknowledgement>, Refusal>>,
}

/// Acknowledgements that the shards apply before any later call of the session.
pub(crate) struct Sent {
    refusals: BTreeMap<Key, Option<Refusal>>,
    calls: Vec<(Vec<Key>, ReplyFuture<AcknowledgeShares>)>,
}

impl Acknowledgements {
    pub(crate) fn new(may_renew: bool) -> Acknowledgements {
        Acknowledgements { may_renew, partitions: BTreeMap::new() }
    }

    pub(crate) fn add<'a>(&mut self, key: Key, mut batches: impl Iterator<Item = Batch<'a>>) {
        let entry = self.partitions.entry(key).or_insert(Ok(Vec::new()));
        let Ok(list) = entry else { return };
        if let Err(why) = batches.try_for_each(|batch| append(list, batch, self.may_renew)) {
            *entry = Err(Refusal::invalid(why));
        }
    }

    pub(crate) fn send(self, context: &RequestContext, session: &mut Session) -> Sent {
        let (broker, image) = (&context.broker, context.broker.image());
        let (mut lookup, mut refusals) = (Lookup::new(context, &image), BTreeMap::new());
        let mut by_shard = BTreeMap::<ShardId, (Vec<_>, Vec<_>)>::new();
        for (key, list) in self.partitions {
            match lookup.find(key).and_then(|id| Ok((id, list?))) {
                Ok((id, list)) if !list.is_empty() => {
                    let (keys, parts) = by_shard.entry(broker.shard_of(id)).or_default();
                    keys.push(key);
                    parts.push((id, list));
                }
                other => _ = refusals.insert(key, other.err()),
            }
        }
        let calls = by_shard.into_iter().map(|(shard, (keys, parts))| {
            (keys, broker.ask(shard, AcknowledgeShares { session: session.id_for(shard), parts }))
        });
        Sent { refusals, calls: calls.collect() }
    }
}

impl Sent {
    /// Waits until the acknowledgements of each partition are durable or refused.
    pub(crate) async fn outcomes(mut self) -> Result<BTreeMap<Key, Option<Refusal>>, Stopping> {
        for (keys, reply) in self.calls {
            let refusals = reply.await?.into_iter().map(|outcome| outcome.err().map(Refusal::ByLeader));
            self.refusals.extend(keys.into_iter().zip(refusals));
        }
        Ok(self.refusals)
    }
}

fn append(list: &mut Vec<Acknowledgement>, batch: Batch<'_>, may_renew: bool) -> Result<(), &'static str> {
    let (mut start, last, types) = batch;
    if start < list.last().map_or(0, |before| before.offsets.end) || !(start..i64::MAX).contains(&last) {
        return Err("the offsets of acknowledgements must ascend without overlaps");
    }
    let step = match (types.len() as i64, last - start + 1) {
        (1, offsets) => offsets,
        (types, offsets) if types == offsets => 1,
        _ => return Err("a batch of acknowledgements needs one type, or one for each offset"),
    };
    for number in types {
        let verdict = match number {
            0 => Verdict::Gap,
            1 => Verdict::Accept,
            2 => Verdict::Release,
            3 => Verdict::Reject,
            4 if may_renew => Verdict::Renew,
            _ => return Err("the type of an acknowledgement must be 0 to 3, or 4 in a request with IsRenewAck"),
        };
        match list.last_mut().filter(|before| before.offsets.end == start && before.verdict == verdict) {
            Some(before) => before.offsets.end += step,
            None => list.push(Acknowledgement { offsets: start..start + step, verdict }),
        }
        start += step;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each batch comes in an entry of its own for the same partition.
    fn parsed(batches: &[Batch<'_>], may_renew: bool) -> Option<Vec<(std::ops::Range<i64>, Verdict)>> {
        let mut all = Acknowledgements::new(may_renew);
        batches.iter().for_each(|batch| all.add(Key::default(), [*batch].into_iter()));
        Some(all.partitions.pop_first()?.1.ok()?.into_iter().map(|it| (it.offsets, it.verdict)).collect())
    }

    #[test]
    fn equal_neighbours_become_one_range() {
        use Verdict::{Accept, Gap, Reject, Release, Renew};
        assert_eq!(
            parsed(&[(0, 4, &[1]), (5, 9, &[1, 0, 2, 3, 4]), (11, 12, &[4])], true).unwrap(),
            [(0..6, Accept), (6..7, Gap), (7..8, Release), (8..9, Reject), (9..10, Renew), (11..13, Renew)]
        );
    }

    #[test]
    fn one_invalid_batch_refuses_its_partition() {
        let offsets = [(0, 1), (2, 1), (i64::MIN, 1), (1, i64::MAX)].map(|(first, last)| (first, last, &[1_i8][..]));
        let types: [&[i8]; 5] = [&[], &[1, 1], &[4], &[5], &[-1]];
        for invalid in offsets.into_iter().chain(types.map(|types| (1, 3, types))) {
            assert_eq!(parsed(&[(0, 0, &[1]), invalid, (9, 9, &[1])], false), None, "{invalid:?}");
        }
    }
}
