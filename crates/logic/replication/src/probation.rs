//! Protects records from a leader whose data directory was restored from an older copy, which its own files do not
//! show. A leader that has not been in sync with another leader since its broker started is on probation: it compares
//! its log with the other replicas' before it serves clients, and steps down for a replica that has more.
//!
//! *Which core*: the leader's shard.
//! *Invariants*: the successor has every committed record that this leader has; a leader that steps down never serves
//! again in its leader epoch; a leader that has committed a record of its own never steps down.
//! *Not here*: a follower's refusal to truncate (`follower`), the election of the successor (the controller).
//! *Why* the longest log does not simply win: a replica outside ISR and ELR may have records of a newer leader epoch
//! and yet lack committed ones (Raft, figure 8). Such a replica takes over only if it objects, which it does if its log
//! contains the leader's, or if it knows that records which the leader lacks were committed.
//! *Why* the wait is bounded: after a power loss of all brokers, one of them may never return.
//!
//! The leader waits up to `broker.session.timeout.ms` for brokers that are down, and up to `replica.lag.time.max.ms`
//! for running brokers. It may also step down after its probation. If it has accepted new records by then, it does so
//! only if none of them is committed, and the other replica knows that its own records are. The new records are then
//! lost, even if they were acknowledged with acks=1.
//!
//! These rules have two costs. After a leader steps down, only its successor can lead until the other replicas have
//! caught up. And if a restored broker has every record and keeps leading, records that DeleteRecords removed after
//! the backup come back.

use std::time::Duration;

use model::epochs::EpochCache;
use model::replication::{SessionAnswer, SessionRequest};
use model::{BrokerId, LeaderEpoch, Monotonic};
use smallvec::SmallVec;

use crate::offsets::ReplicaOffsets;
use crate::replica::Replica;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The leader waits for other replicas, and serves no client.
    Waiting,
    /// The leader serves clients. A replica that comes late can still take over.
    Serving,
    /// The leader waits for the controller to elect this replica.
    SteppingDown(BrokerId),
}

#[derive(Debug)]
pub(super) struct Probation {
    stage: Stage,
    leader_epoch: LeaderEpoch,
    /// Log end offset when the leadership began.
    inherited_end: i64,
    /// Until when the leader waits for replicas whose brokers are fenced.
    fenced_until: Monotonic,
    /// Until when it waits for replicas whose brokers are live.
    live_until: Monotonic,
    /// The replicas that have no reason to take over.
    compared: SmallVec<BrokerId, 2>,
}

impl Probation {
    /// The leader waits for `fenced_wait` for fenced brokers, and for `lag_time` for live ones.
    pub(super) fn new(
        leader_epoch: LeaderEpoch,
        inherited_end: i64,
        (fenced_wait, lag_time): (Duration, Duration),
        now: Monotonic,
    ) -> Probation {
        let (fenced_until, live_until) = (now.after(fenced_wait), now.after(fenced_wait.max(lag_time)));
        let (stage, compared) = (Stage::Waiting, SmallVec::new());
        Probation { stage, leader_epoch, inherited_end, fenced_until, live_until, compared }
    }

    pub(super) fn serves(&self) -> bool {
        self.stage == Stage::Serving
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.stage == Stage::Waiting
    }

    pub(super) fn successor(&self) -> Option<BrokerId> {
        match self.stage {
            Stage::SteppingDown(successor) => Some(successor),
            Stage::Waiting | Stage::Serving => None,
        }
    }

    /// Compares a follower's log with the leader's. Returns the answer to the follower's request; `usual` is the answer
    /// of a leader that is not on probation.
    pub(super) fn answer(
        &mut self,
        follower: &Replica,
        request: &SessionRequest,
        usual: SessionAnswer,
        (epochs, offsets): (&EpochCache, &ReplicaOffsets),
    ) -> SessionAnswer {
        if self.successor().is_some() {
            return SessionAnswer::NotYet;
        }
        let log_start_offset = offsets.log_start().0;
        let end_offset = self.inherited_end;
        let last_epoch = (end_offset > log_start_offset).then(|| epochs.epoch_at(end_offset - 1)).flatten();
        let may_step_down = usual != SessionAnswer::Agreed && offsets.high_watermark().0 <= end_offset;
        let is_ahead = may_step_down && self.is_ahead(request, last_epoch);
        // Records that were acknowledged with acks=1 are not given up for a tail that may never have been committed.
        let has_more = is_ahead && offsets.log_end().0 == end_offset;
        let takes_over = match follower.could_lead() {
            true => has_more || may_step_down && request.objects,
            false => is_ahead && request.objects,
        };
        if takes_over {
            self.stage = Stage::SteppingDown(follower.broker);
            return SessionAnswer::NotYet;
        }
        if has_more {
            let leader_epoch = last_epoch.or(request.last_epoch).unwrap_or(LeaderEpoch(0));
            return SessionAnswer::Shorter { leader_epoch, end_offset, log_start_offset };
        }
        if (usual == SessionAnswer::Agreed || request.objects) && !self.compared.contains(&follower.broker) {
            self.compared.push(follower.broker);
        }
        usual
    }

    /// Whether the follower's log goes further than the one with which this leadership began.
    fn is_ahead(&self, request: &SessionRequest, last_epoch: Option<LeaderEpoch>) -> bool {
        match (request.last_epoch, last_epoch) {
            (Some(theirs), _) if theirs >= self.leader_epoch => false,
            (Some(theirs), Some(ours)) => (theirs, request.end_offset) > (ours, self.inherited_end),
            (None, _) | (_, None) => request.end_offset > self.inherited_end,
        }
    }

    /// Ends the wait if no replica is awaited any longer. Returns true if the leader has just begun to serve.
    pub(super) fn look(&mut self, others: &[Replica], now: Monotonic) -> bool {
        let is_awaited = |replica: &Replica| {
            let until = if replica.live_as.is_some() { self.live_until } else { self.fenced_until };
            now < until && !self.compared.contains(&replica.broker)
        };
        let ends = self.is_waiting() && !others.iter().any(is_awaited);
        if ends {
            self.stage = Stage::Serving;
        }
        ends
    }
}
