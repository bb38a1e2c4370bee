//! Makes `safe` reads wait until their replica has every record that was acknowledged before they began.
//!
//! ```text
//! leader    read index -> this shard has applied it -> it still leads, and knows its high watermark
//! follower  question -> the leader does the above -> its high watermark -> the follower has reached that
//! ```
//! *Invariants*: a follower relies only on an answer to a question that it sent after the read began.
//! *Why* the leader checks, too: a consumer that a follower sends back would otherwise read from a leader that has been
//! replaced without knowing it.

use std::rc::Rc;

use futures_lite::future::or;
use model::PartitionId;
use replication::Leader;
use runtime::local::Notify;

use super::Reads;
use crate::replicas::{FollowerReaders, OffsetWaiter, Table};

/// How far the confirmation of one partition is.
enum Proof {
    /// The follower waits for the answer to this question.
    Asked(Rc<FollowerReaders>, u64),
    /// The follower waits for its high watermark to reach this offset.
    Told(Rc<FollowerReaders>, i64),
    /// The leader waits for a read index.
    Led,
    Ended(bool),
}

impl Reads {
    /// Returns for each partition whether its replica is proven to be current.
    pub(crate) async fn confirm(&self, ids: &[PartitionId]) -> Vec<bool> {
        let deadline = self.cx.rt.now().after(limits::CONFIRMATION_MAX);
        let mut proofs: Vec<Proof> = ids.iter().map(|id| self.begin_proof(*id)).collect();
        let changed = Rc::new(Notify::default());
        let parked = Vec::from_iter(proofs.iter().filter_map(Proof::follower_readers));
        parked.iter().for_each(|readers| readers.park(OffsetWaiter::Task(changed.clone())));
        let is_current =
            proofs.iter().any(|proof| matches!(proof, Proof::Led)) && self.cx.await_current_metadata().await;
        loop {
            let steps = ids.iter().zip(proofs);
            proofs =
                steps.map(|(id, proof)| self.advance(&mut self.replicas.table_mut(), *id, proof, is_current)).collect();
            if proofs.iter().all(|proof| matches!(proof, Proof::Ended(_))) || self.cx.rt.now() >= deadline {
                break;
            }
            or(changed.notified(), self.cx.rt.sleep_until(deadline)).await;
        }
        parked.iter().for_each(|readers| readers.unpark(&OffsetWaiter::Task(changed.clone())));
        proofs.iter().map(|proof| matches!(proof, Proof::Ended(true))).collect()
    }

    fn begin_proof(&self, id: PartitionId) -> Proof {
        let table = &mut *self.replicas.table_mut();
        if table.leader(id).is_some() {
            return Proof::Led;
        }
        match table.following(id).filter(|following| following.serves_readers(id, &self.cx)) {
            Some(following) => Proof::Asked(following.readers(id), following.ask_leader(id)),
            None => Proof::Ended(false),
        }
    }

    /// `is_current`: this shard has applied a read index from after the beginning of the read.
    fn advance(&self, table: &mut Table, id: PartitionId, proof: Proof, is_current: bool) -> Proof {
        let (readers, confirmed) = match proof {
            Proof::Ended(_) => return proof,
            Proof::Led => {
                return Proof::Ended(is_current && table.leader(id).is_some_and(Leader::knows_high_watermark));
            }
            Proof::Asked(readers, question) => match readers.answer_to(question) {
                Some(answer) => (readers, answer.high_watermark),
                None if table.following(id).is_some_and(|it| it.has_readers(&readers)) => {
                    return Proof::Asked(readers, question);
                }
                None => return Proof::Ended(false),
            },
            Proof::Told(readers, offset) => (readers, Some(offset)),
        };
        match (table.following(id).filter(|following| following.has_readers(&readers)), confirmed) {
            (Some(_), Some(_)) if self.cx.config.injected.read_before_confirmed_offset.is_on() => Proof::Ended(true),
            (Some(following), Some(offset)) if following.follower.offsets().high_watermark().0 < offset => {
                Proof::Told(readers, offset)
            }
            (following, confirmed) => Proof::Ended(following.is_some() && confirmed.is_some()),
        }
    }
}

impl Proof {
    fn follower_readers(&self) -> Option<Rc<FollowerReaders>> {
        match self {
            Proof::Asked(readers, _) | Proof::Told(readers, _) => Some(readers.clone()),
            Proof::Led | Proof::Ended(_) => None,
        }
    }
}
