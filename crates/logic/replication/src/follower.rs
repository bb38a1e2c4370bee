//! A follower of a partition: it copies the leader's log, and acknowledges the offset up to which it has flushed.
//!
//! *Which core*: the shard that owns the partition.
//! *Invariants*: nothing is appended before its log and the leader's agree, and only at the log's end; the log is
//! truncated by comparing leader epochs, never to the high watermark (KIP-101); messages of earlier sessions are
//! neither processed nor sent; the high watermark never falls within a leader epoch, and never exceeds the local
//! flushed end; records below the high watermark are truncated only after an unclean election.
//! *Not here*: the bytes and their checksums, time (the shard's event loop decides when to retry), and the truncation
//! itself. Storage does not truncate a log while a flush of it is in flight, so no flushed end from before a truncation
//! arrives after it.

use std::ops::Range;

use model::epochs::EpochCache;
use model::injected::InjectedFaults;
use model::replication::{Data, ReplicaAck, ReplicaLogStart, SessionAnswer, SessionRequest};
use model::{LeaderEpoch, PartitionEpoch};

use crate::divergence;
use crate::offsets::{FlushedEndOffset, HighWatermark, LogEndOffset, LogStartOffset, ReplicaOffsets};

/// The next step that the shard must take to make this log agree with the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send this to the leader.
    Ask(SessionRequest),
    /// Durably truncate the log to this offset and remove the leader epochs that began at or after it; then call
    /// [`Follower::on_truncated`]. If the log already ends there, only the epochs are removed.
    Truncate(LogEndOffset),
    /// Drop the log and begin a new one at this offset, durably; then call [`Follower::on_begun`].
    BeginAt(LogStartOffset),
    /// The logs agree: acknowledge the flushed end; the leader then sends data.
    Follow,
    /// Open a new session later, or when new metadata arrives.
    TryLater,
    /// As `TryLater`, but the log keeps records that the leader lacks, and the next request objects.
    Object(Objection),
}

/// Why a follower does not truncate its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Objection {
    /// The log continues that of a leader on probation, so this replica can lead in its place.
    HasMore,
    /// The leader lacks the committed records from this offset on.
    Committed { from_offset: i64 },
}

/// Why a message from the leader is invalid. The caller must close the stream and open a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderFault {
    /// This broker's metadata does not have the leader's epoch yet.
    #[error("leader epoch {0:?} is not known yet")]
    UnknownLeaderEpoch(LeaderEpoch),
    /// The sender's leadership is over.
    #[error("leader epoch {0:?} is over")]
    FencedLeaderEpoch(LeaderEpoch),
    /// A batch does not begin at the end of the previous batch, or of the log; or its end offset is not above its base
    /// offset.
    #[error("a batch at {base_offset}..{end_offset} where {expected} comes next")]
    NotContiguous { expected: i64, base_offset: i64, end_offset: i64 },
    /// A batch's leader epoch is lower than the previous record's, or higher than the current leader's.
    #[error("a batch of {batch:?} after {last:?}")]
    EpochOrder {
        batch: LeaderEpoch,
        /// The previous record's leader epoch.
        last: Option<LeaderEpoch>,
    },
    /// The follower would truncate nothing, ask again, and get the same answer.
    #[error("the answer to a session request neither agrees nor truncates anything")]
    NoProgress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Idle,
    /// The leader has not answered the newest session request yet.
    Asked,
    /// The log is being truncated, or dropped and begun anew.
    Truncating,
    Following,
}

#[derive(Debug)]
pub struct Follower {
    leader_epoch: LeaderEpoch,
    offsets: ReplicaOffsets,
    leader_high_watermark: i64,
    leader_log_start: i64,
    /// Leader epoch of the log's last record. It is set when a session opens, and updated with each batch.
    last_epoch: Option<LeaderEpoch>,
    session: u32,
    stage: Stage,
    /// Whether the last answer of the leader was refused.
    objects: bool,
    injected: InjectedFaults,
}

impl Follower {
    /// Begins to follow the leader of `leader_epoch`; `offsets` are those of the local log.
    pub fn new(leader_epoch: LeaderEpoch, offsets: ReplicaOffsets, injected: InjectedFaults) -> Follower {
        Follower {
            leader_epoch,
            offsets,
            leader_high_watermark: 0,
            leader_log_start: 0,
            last_epoch: None,
            session: 0,
            stage: Stage::Idle,
            objects: false,
            injected,
        }
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub fn offsets(&self) -> &ReplicaOffsets {
        &self.offsets
    }

    /// The highest high watermark that the leader has sent.
    pub fn leader_high_watermark(&self) -> i64 {
        self.leader_high_watermark
    }

    /// Whether the newest session is open, and the logs agree.
    pub fn is_following(&self) -> bool {
        self.stage == Stage::Following
    }

    /// The number of the newest session.
    pub fn session(&self) -> u32 {
        self.session
    }

    /// Opens a session: when the stream to the leader is connected, after a truncation, and to retry. `epochs` are the
    /// leader epochs of the local log. An epoch in which this replica led but wrote nothing is removed first: the
    /// leader's records may be older, and would be attributed to that epoch.
    ///
    /// Only its number ties an answer to a request. So the first number lies above `highest_used`, which covers the
    /// partition's earlier followers, also those of other leader epochs.
    pub fn open(&mut self, epochs: &EpochCache, reassigned_epoch: PartitionEpoch, highest_used: u32) -> Effect {
        assert_ne!(self.stage, Stage::Truncating, "a session was opened during a truncation");
        let end_offset = self.offsets.log_end().0;
        let is_empty = end_offset == self.offsets.log_start().0;
        self.last_epoch = if is_empty { None } else { epochs.epoch_at(end_offset - 1) };
        assert!(is_empty || self.last_epoch.is_some(), "no epoch is known of the record before {end_offset}");
        if epochs.latest() > self.last_epoch {
            self.stage = Stage::Truncating;
            return Effect::Truncate(LogEndOffset(end_offset));
        }
        let high_watermark = self.offsets.high_watermark().0;
        if self.injected.cut_to_high_watermark.is_on() && high_watermark < end_offset {
            self.stage = Stage::Truncating;
            return Effect::Truncate(LogEndOffset(high_watermark));
        }
        self.session = 1 + if self.session == 0 { highest_used } else { self.session };
        self.stage = Stage::Asked;
        let Follower { leader_epoch, session, last_epoch, objects, .. } = *self;
        Effect::Ask(SessionRequest { leader_epoch, session, end_offset, last_epoch, objects, reassigned_epoch })
    }

    /// The stream has broken. A truncation that has begun continues.
    pub fn on_disconnected(&mut self) {
        if self.stage != Stage::Truncating {
            self.stage = Stage::Idle;
        }
    }

    /// Handles the leader's answer to a session request. Returns `None`, and changes nothing, if the answer is stale.
    /// All elections after the leader epoch `clean_since` were clean; `None`: that is not known of any epoch.
    pub fn on_answer(
        &mut self,
        session: u32,
        answer: SessionAnswer,
        epochs: &EpochCache,
        clean_since: Option<LeaderEpoch>,
    ) -> Result<Option<Effect>, LeaderFault> {
        if self.stage != Stage::Asked || session != self.session {
            return Ok(None);
        }
        // After an unclean election, the leader's log is the right one whatever it lacks.
        let may_object = clean_since.is_some_and(|since| since <= self.last_epoch.unwrap_or(LeaderEpoch(0)));
        // But this replica may have been down during the election. Its records are better than a shorter log, wherever
        // the two logs begin, unless the leader has other records at their offsets.
        let has_more = |last_epoch, leader: Range<i64>| match may_object {
            true => self.offsets.log_start().0 >= leader.start && self.continues(epochs, last_epoch, leader.end),
            false if self.injected.elect_without_asking.is_on() => {
                let start = self.offsets.log_start().0;
                let overlaps = start >= leader.start && (leader.is_empty() || start < leader.end);
                clean_since.and(self.last_epoch).is_some() && overlaps && self.continues(epochs, last_epoch, leader.end)
            }
            false => {
                let has_records = clean_since.is_some() && self.last_epoch.is_some();
                has_records && (leader.is_empty() || self.continues(epochs, last_epoch, leader.end))
            }
        };
        let (stage, effect) = match answer {
            SessionAnswer::Agreed => (Stage::Following, Effect::Follow),
            SessionAnswer::NotYet | SessionAnswer::Fenced => (Stage::Idle, Effect::TryLater),
            SessionAnswer::BeginAt(log_start) => (Stage::Truncating, Effect::BeginAt(LogStartOffset(log_start))),
            SessionAnswer::Shorter { leader_epoch, end_offset, log_start_offset }
                if has_more(leader_epoch, log_start_offset..end_offset) =>
            {
                // This replica would become the only one in sync, so a crash must not take the leader's records from it.
                let is_durable = self.offsets.flushed_end().0 >= end_offset.min(self.offsets.log_end().0);
                (Stage::Idle, if is_durable { Effect::Object(Objection::HasMore) } else { Effect::TryLater })
            }
            SessionAnswer::Shorter { log_start_offset, .. } if self.last_epoch.is_none() => {
                (Stage::Truncating, Effect::BeginAt(LogStartOffset(log_start_offset)))
            }
            SessionAnswer::Diverging { leader_epoch, end_offset }
            | SessionAnswer::Shorter { leader_epoch, end_offset, .. } => {
                let log_end = self.offsets.log_end().0;
                let to = divergence::common_end(epochs, log_end, leader_epoch, end_offset);
                if to >= log_end {
                    return Err(LeaderFault::NoProgress);
                }
                match to.max(self.offsets.log_start().0) {
                    to if may_object && to < self.offsets.high_watermark().0 => {
                        (Stage::Idle, Effect::Object(Objection::Committed { from_offset: to }))
                    }
                    to => (Stage::Truncating, Effect::Truncate(LogEndOffset(to))),
                }
            }
        };
        self.stage = stage;
        if effect != Effect::TryLater {
            self.objects = matches!(effect, Effect::Object(_));
        }
        Ok(Some(effect))
    }

    /// Whether this log has, or has deleted, the last record of another: the one of `last_epoch` before `end_offset`.
    fn continues(&self, epochs: &EpochCache, last_epoch: LeaderEpoch, end_offset: i64) -> bool {
        let (log_start, log_end) = (self.offsets.log_start().0, self.offsets.log_end().0);
        log_start >= end_offset || end_offset <= log_end && epochs.epoch_at(end_offset - 1) == Some(last_epoch)
    }

    /// The log was durably truncated to `end`: the requested offset, or a lower one if a batch crossed it. The next
    /// [`Follower::open`] asks the leader whether the logs agree now.
    pub fn on_truncated(&mut self, end: LogEndOffset) {
        assert_eq!(self.stage, Stage::Truncating, "the follower did not ask for this truncation");
        self.offsets.truncate_to(end);
        self.stage = Stage::Idle;
    }

    /// The log was durably dropped, and a new one begins at `at`.
    pub fn on_begun(&mut self, at: LogStartOffset) {
        assert_eq!(self.stage, Stage::Truncating, "the follower did not ask for a new log");
        self.offsets = ReplicaOffsets::new(at, HighWatermark(at.0), FlushedEndOffset(at.0), LogEndOffset(at.0));
        self.stage = Stage::Idle;
    }

    /// Handles data from the leader, and applies the high watermark and log start offset that came with it. Returns
    /// whether the caller must append the batches and then call [`Follower::on_appended`]: false if there are none, or
    /// if they belong to an earlier session.
    pub fn on_data(&mut self, data: &Data<'_>) -> Result<bool, LeaderFault> {
        if self.stage != Stage::Following || data.session != self.session {
            return Ok(false);
        }
        if data.leader_epoch > self.leader_epoch {
            return Err(LeaderFault::UnknownLeaderEpoch(data.leader_epoch));
        }
        if data.leader_epoch < self.leader_epoch {
            return Err(LeaderFault::FencedLeaderEpoch(data.leader_epoch));
        }
        self.last_epoch = self.check_batches(data)?;
        self.leader_high_watermark = self.leader_high_watermark.max(data.high_watermark);
        self.leader_log_start = self.leader_log_start.max(data.log_start_offset);
        self.advance_high_watermark();
        Ok(!data.batches.is_empty())
    }

    /// Checks that each batch begins where the previous one ends, and that leader epochs never fall. Returns the last
    /// record's epoch.
    fn check_batches(&self, data: &Data<'_>) -> Result<Option<LeaderEpoch>, LeaderFault> {
        let (mut expected, mut last) = (self.offsets.log_end().0, self.last_epoch);
        for batch in data.batches {
            let (base_offset, end_offset) = (batch.base_offset, batch.end_offset);
            if base_offset != expected || end_offset <= base_offset {
                return Err(LeaderFault::NotContiguous { expected, base_offset, end_offset });
            }
            if Some(batch.leader_epoch) < last || batch.leader_epoch > self.leader_epoch {
                return Err(LeaderFault::EpochOrder { batch: batch.leader_epoch, last });
            }
            (expected, last) = (end_offset, Some(batch.leader_epoch));
        }
        Ok(last)
    }

    pub fn on_appended(&mut self, end: LogEndOffset) {
        self.offsets.append_to(end);
    }

    pub fn on_flushed(&mut self, end: FlushedEndOffset) {
        self.offsets.flush_to(end);
        self.advance_high_watermark();
    }

    pub fn on_trimmed(&mut self, to: LogStartOffset) {
        self.offsets.trim_to(to);
    }

    /// The ack to send to the leader; `None` while the logs do not agree.
    pub fn ack(&self) -> Option<ReplicaAck> {
        let Follower { leader_epoch, session, .. } = *self;
        let flushed_end_offset = if self.injected.acknowledge_unflushed.is_on() {
            self.offsets.log_end().0
        } else {
            self.offsets.flushed_end().0
        };
        (self.stage == Stage::Following).then_some(ReplicaAck { leader_epoch, session, flushed_end_offset })
    }

    /// The local log start offset, to send to the leader; `None` while the logs do not agree.
    pub fn log_start(&self) -> Option<ReplicaLogStart> {
        let Follower { leader_epoch, session, .. } = *self;
        let log_start_offset = self.offsets.log_start().0;
        (self.stage == Stage::Following).then_some(ReplicaLogStart { leader_epoch, session, log_start_offset })
    }

    /// The new log start offset if the leader has deleted records that are still here. It never exceeds the local high
    /// watermark.
    pub fn trim(&self) -> Option<LogStartOffset> {
        let to = self.leader_log_start.min(self.offsets.high_watermark().0);
        (to > self.offsets.log_start().0).then_some(LogStartOffset(to))
    }

    fn advance_high_watermark(&mut self) {
        let to = self.leader_high_watermark.min(self.offsets.flushed_end().0);
        self.offsets.raise_high_watermark(HighWatermark(to));
    }
}
