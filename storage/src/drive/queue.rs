//! The claims that wait for a drive, and whose turn it is. Pure.
//!
//! *Invariants*: the claims of a class take their turns in order. Classes that all have waiting claims get bytes in the
//! ratio of their weights, so none starves. A class saves up nothing while it has no claims.
//!
//! This is start-time fair queueing: each class has a virtual time, which advances by its bytes over its weight, and the
//! class with the lowest one comes next.

use std::collections::BTreeMap;
use std::task::Waker;

use model::ShardId;

use super::Work;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClaimId {
    pub(super) work: Work,
    pub(super) number: u64,
}

pub(super) struct Waiting {
    pub(super) id: ClaimId,
    pub(super) shard: ShardId,
    pub(super) bytes: usize,
    pub(super) waker: Option<Waker>,
}

#[derive(Default)]
pub(super) struct FairQueue {
    classes: [Class; Work::COUNT],
    /// The virtual time at which the latest turn began.
    virtual_now: u64,
}

#[derive(Default)]
struct Class {
    waiting: BTreeMap<u64, Waiting>,
    virtual_time: u64,
}

impl FairQueue {
    pub(super) fn push(&mut self, claim: Waiting) {
        let class = &mut self.classes[claim.id.work as usize];
        class.virtual_time = class.virtual_time.max(self.virtual_now);
        class.waiting.insert(claim.id.number, claim);
    }

    /// The claim whose turn it is.
    pub(super) fn next(&self) -> Option<&Waiting> {
        let class =
            self.classes.iter().filter(|class| !class.waiting.is_empty()).min_by_key(|class| class.virtual_time);
        class?.waiting.values().next()
    }

    pub(super) fn first_of(&self, work: Work) -> Option<&Waiting> {
        self.classes[work as usize].waiting.values().next()
    }

    /// Ends the wait of a claim that gets this many bytes.
    pub(super) fn take_turn(&mut self, id: ClaimId, bytes: usize) -> Waiting {
        let class = &mut self.classes[id.work as usize];
        self.virtual_now = self.virtual_now.max(class.virtual_time);
        class.virtual_time += (bytes / id.work.weight()) as u64;
        class.waiting.remove(&id.number).expect("only a waiting claim has a turn")
    }

    pub(super) fn get_mut(&mut self, id: ClaimId) -> Option<&mut Waiting> {
        self.classes[id.work as usize].waiting.get_mut(&id.number)
    }

    pub(super) fn remove(&mut self, id: ClaimId) -> Option<Waiting> {
        self.classes[id.work as usize].waiting.remove(&id.number)
    }

    pub(super) fn remove_shard(&mut self, shard: ShardId) -> Vec<Waiting> {
        let classes = self.classes.iter_mut();
        let removed = classes.flat_map(|class| class.waiting.extract_if(.., move |_, claim| claim.shard == shard));
        removed.map(|(_, claim)| claim).collect()
    }
}
