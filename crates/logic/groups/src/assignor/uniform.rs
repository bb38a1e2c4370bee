//! The uniform assignor.
//!
//! 1. Members keep the partitions that they own.
//! 2. Each free partition goes to the subscriber with the fewest partitions, the *load*.
//! 3. A partition moves while its owner's load exceeds another subscriber's by two or more.
//!
//! With equal subscriptions, loads then differ by at most one, and no balanced assignment moves fewer partitions.

use super::{Assignment, Member, Pool, pools};
use model::TopicId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// Maximum number of subscribers visited plus partitions moved, after which step 3 begins no further round. Long chains
/// of overlapping subscriptions even out slowly, and the shard serves nothing else meanwhile. The next assignment of
/// such a group continues where this one stopped.
const BALANCING_STEPS: usize = 500_000;

/// The index comes first in the order: a member gives up its last partitions, which are then of all its topics.
type Partition = (i32, TopicId);

/// The partitions of one pool that each of its subscribers holds. A *seat* is an index into `subscribers`.
struct Shares {
    subscribers: Vec<usize>,
    /// By seat. Partitions that the member did not own before come last, and so are the first to move on.
    held: Vec<Vec<Partition>>,
    free: Vec<Partition>,
}

pub(super) fn assign(members: &[Member], partition_counts: &BTreeMap<TopicId, i32>) -> Vec<Assignment> {
    let mut pools = pools(members, partition_counts);
    // Pools with more subscribers have more choice, so they come later and fill the gaps.
    pools.sort_by_key(|pool| pool.subscribers.len());
    let mut loads = vec![0; members.len()];
    let mut shares = keep_owned(members, pools, &mut loads);
    for pool in &mut shares {
        pool.hand_out_free(&mut loads);
    }
    let visits: usize = shares.iter().map(|pool| pool.subscribers.len()).sum();
    let mut steps = 0;
    while steps < BALANCING_STEPS {
        let moves: usize = shares.iter_mut().map(|pool| pool.balance(&mut loads)).sum();
        if moves == 0 {
            break;
        }
        steps += visits + moves;
    }
    let mut assignments = vec![Assignment::new(); members.len()];
    for pool in shares {
        for (member, held) in pool.subscribers.into_iter().zip(pool.held) {
            for (index, topic) in held {
                assignments[member].entry(topic).or_default().insert(index);
            }
        }
    }
    assignments
}

fn keep_owned(members: &[Member], pools: Vec<Pool>, loads: &mut [usize]) -> Vec<Shares> {
    // For each topic: its pool, and which of its partitions are free.
    let mut topics: BTreeMap<TopicId, (usize, Vec<bool>)> = BTreeMap::new();
    let mut shares = Vec::with_capacity(pools.len());
    for Pool { subscribers, topics: counts } in pools {
        topics.extend(counts.into_iter().map(|(topic, count)| (topic, (shares.len(), vec![true; count as usize]))));
        shares.push(Shares { held: vec![Vec::new(); subscribers.len()], subscribers, free: Vec::new() });
    }
    for (at, member) in members.iter().enumerate() {
        for (topic, indexes) in member.owned {
            let Some((pool, is_free)) = topics.get_mut(topic) else { continue };
            let Ok(seat) = shares[*pool].subscribers.binary_search(&at) else { continue };
            for &index in indexes {
                if usize::try_from(index).ok().and_then(|index| is_free.get_mut(index)).is_some_and(std::mem::take) {
                    shares[*pool].held[seat].push((index, *topic));
                    loads[at] += 1;
                }
            }
        }
    }
    for (topic, (pool, is_free)) in topics {
        shares[pool].free.extend((0..).zip(is_free).filter_map(|(index, is_free)| is_free.then_some((index, topic))));
    }
    shares.iter_mut().flat_map(|pool| &mut pool.held).for_each(|held| held.sort_unstable());
    shares
}

impl Shares {
    /// Each seat with its member's load.
    fn seats(&self, loads: &[usize]) -> impl Iterator<Item = (usize, usize)> {
        self.subscribers.iter().enumerate().map(|(seat, &member)| (loads[member], seat))
    }

    fn hand_out_free(&mut self, loads: &mut [usize]) {
        let mut takers: BinaryHeap<_> = self.seats(loads).map(Reverse).collect();
        for partition in self.free.drain(..) {
            let Reverse((load, seat)) = &mut *takers.peek_mut().expect("a pool has subscribers");
            self.held[*seat].push(partition);
            *load += 1;
            loads[self.subscribers[*seat]] = *load;
        }
    }

    /// Moves partitions from the highest loads to the lowest, and returns how many.
    fn balance(&mut self, loads: &mut [usize]) -> usize {
        let mut givers: BinaryHeap<_> = self.seats(loads).filter(|&(_, seat)| !self.held[seat].is_empty()).collect();
        let mut takers: BinaryHeap<_> = self.seats(loads).map(Reverse).collect();
        let mut moves = 0;
        // The highest load only falls and the lowest only rises, so no seat both gives and takes: its outdated entry in
        // the other heap ends the loop if it comes up.
        while let (Some((high, giver)), Some(Reverse((low, taker)))) = (givers.pop(), takers.pop())
            && high > low + 1
        {
            let partition = self.held[giver].pop().expect("a giver has partitions");
            self.held[taker].push(partition);
            loads[self.subscribers[giver]] -= 1;
            loads[self.subscribers[taker]] += 1;
            if !self.held[giver].is_empty() {
                givers.push((high - 1, giver));
            }
            takers.push(Reverse((low + 1, taker)));
            moves += 1;
        }
        moves
    }
}
