//! Another broker's replica, as its leader sees it: its session, how far it has flushed, and whether it is caught up.
//!
//! *Which core*: the leader's shard.
//! *Invariants*: `flushed_end` and `log_start` come from the newest session, never from an earlier one: between two
//! sessions the replica may have truncated its log, or have been restored. `is_caught_up` is as of the last `look`.
//! *Not here*: which replicas are in sync (`isr`).

use std::fmt;
use std::time::Duration;

use model::{BrokerEpoch, BrokerId, Monotonic};

use crate::limits;
use crate::log_end_history::LogEndHistory;
use crate::offsets::{HighWatermark, ReplicaOffsets};
use crate::pace::Pace;

/// Identifies a session, which a follower opens with a partition's leader on a replication stream. Each ack, and all
/// data, belongs to one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReplicationSession {
    pub broker_epoch: BrokerEpoch,
    /// The follower counts its sessions: a newer one has a higher number.
    pub number: u32,
}

/// How far behind a replica may be and still be in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LagLimits {
    /// `replica.lag.time.max.ms`: the maximum time since the replica last had all that the leader had flushed.
    pub time: Duration,
    /// `replica.lag.max.messages`, if it is set.
    pub records: Option<i64>,
    /// `replica.lag.slow.ms`, if it is set.
    pub slow: Option<Duration>,
}

/// How a replica follows its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    #[default]
    Local,
    /// Synchronous, in another site. Producers are meant to wait for it, so it never counts as slow.
    Distant,
    /// Never in the ISR. It gets only committed records, so no clean election makes it truncate.
    Asynchronous,
    /// Asynchronous, and its reassignment waits until it has caught up once.
    Copying,
}

impl Mode {
    pub fn is_asynchronous(self) -> bool {
        matches!(self, Mode::Asynchronous | Mode::Copying)
    }
}

/// Why a replica is not caught up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lag {
    /// The time limit is exceeded. Holds the time since the replica last had all records, or `None` if it never had
    /// them in this leader epoch.
    Time(Option<Duration>),
    /// The record limit is exceeded. Holds the number of records that the replica lacks.
    Records(i64),
    /// It lacks records that it had acknowledged as flushed.
    Lost,
    /// The replica has no replication stream, or it is outside the ISR and makes no progress.
    Closed,
    /// It flushes much later than the other replicas, of which enough are in sync.
    Slow,
}

impl fmt::Display for Lag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Lag::Time(Some(late)) => write!(f, "is {} ms late (replica.lag.time.max.ms)", late.as_millis()),
            Lag::Time(None) => write!(f, "has not caught up under this leader (replica.lag.time.max.ms)"),
            Lag::Records(behind) => write!(f, "is {behind} records behind (replica.lag.max.messages)"),
            Lag::Lost => write!(f, "lacks records that it had flushed"),
            Lag::Closed => write!(f, "has no stream"),
            Lag::Slow => write!(f, "flushes much later than the other replicas (replica.lag.slow.ms)"),
        }
    }
}

/// The leader's state, with which replicas are compared.
pub(super) struct View<'a> {
    pub(super) now: Monotonic,
    /// The leader's last tick. Only a tick finds a member late, because only then does the leader know whether its own
    /// process was frozen.
    pub(super) ticked: Monotonic,
    pub(super) high_watermark: i64,
    pub(super) flushed_end: i64,
    pub(super) log_end: i64,
    pub(super) log_ends: &'a LogEndHistory,
    pub(super) limits: LagLimits,
    /// When the leader last knew no controller. Its own network, or the whole one, may have been away until then.
    pub(super) deaf_at: Option<Monotonic>,
    /// Whether a member is late only if its streams have stood still for the time limit.
    pub(super) is_progress_enough: bool,
}

impl<'a> View<'a> {
    pub(super) fn of(
        offsets: &ReplicaOffsets,
        log_ends: &'a LogEndHistory,
        limits: LagLimits,
        deaf_at: Option<Monotonic>,
        ticked: Monotonic,
        now: Monotonic,
    ) -> View<'a> {
        let (high_watermark, flushed_end) = (offsets.high_watermark().0, offsets.flushed_end().0);
        let (log_end, is_progress_enough) = (offsets.log_end().0, false);
        View { now, ticked, high_watermark, flushed_end, log_end, log_ends, limits, deaf_at, is_progress_enough }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Replica {
    pub(super) broker: BrokerId,
    /// The broker's epoch; `None` if it is fenced or not registered, or if its log is offline.
    pub(super) live_as: Option<BrokerEpoch>,
    /// In the committed ISR.
    pub(super) is_member: bool,
    /// Its addition to the ISR was proposed and may still be committed.
    pub(super) may_be_member: bool,
    pub(super) is_adding: bool,
    pub(super) is_removing: bool,
    pub(super) mode: Mode,
    /// The high watermark when its [`Mode::Copying`] began.
    pub(super) copy_end_offset: i64,
    pub(super) fails_with_leader: bool,
    pub(super) is_in_other_site: bool,
    pub(super) flushed_end: Option<i64>,
    /// The replica has durably deleted the records below this offset.
    pub(super) log_start: i64,
    pub(super) is_caught_up: bool,
    session: Option<ReplicationSession>,
    is_open: bool,
    /// When the replica's stream broke. `None` if the stream is open or the replica has not connected yet.
    closed_at: Option<Monotonic>,
    /// When a stream broke, unless the replica has flushed more since, or all records. A link that drops large packets lets
    /// it open new sessions, but carries no records.
    broke_at: Option<Monotonic>,
    /// In the eligible leader replicas (ELR): it may be elected when no ISR member is left.
    is_eligible_leader: bool,
    /// The leader has reported in this session that this replica lost records.
    is_told_lost: bool,
    caught_up_at: Option<Monotonic>,
    /// Flushed end offset at the last `look`, and when it last changed.
    moved: Option<(i64, Monotonic)>,
    /// When its broker last acknowledged records of any partition. A busy follower may leave one unserved for long.
    pub(super) streams_moved_at: Option<Monotonic>,
    chase: Chase,
    pub(super) pace: Pace,
}

/// How a replica outside the ISR closes the gap to the log end, once it is within the lag limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Chase {
    None,
    /// The gap has been shrinking. Holds the offsets at the last comparison.
    Gaining {
        at: Monotonic,
        flushed_end: i64,
        log_end: i64,
    },
    /// The log grows at least as fast as the replica copies it.
    Outrun,
}

impl Replica {
    /// A replica that has not opened a session yet.
    pub(super) fn new(broker: BrokerId) -> Replica {
        Replica {
            broker,
            live_as: None,
            is_member: false,
            may_be_member: false,
            is_adding: false,
            is_removing: false,
            mode: Mode::Local,
            copy_end_offset: 0,
            fails_with_leader: false,
            is_in_other_site: false,
            flushed_end: None,
            log_start: 0,
            is_caught_up: false,
            session: None,
            is_open: false,
            closed_at: None,
            broke_at: None,
            is_eligible_leader: false,
            is_told_lost: false,
            caught_up_at: None,
            moved: None,
            streams_moved_at: None,
            chase: Chase::None,
            pace: Pace::default(),
        }
    }

    pub(super) fn set_mode(&mut self, mode: Mode, high_watermark: HighWatermark) {
        if mode == Mode::Copying && self.mode != mode {
            self.copy_end_offset = high_watermark.0;
        }
        self.mode = mode;
    }

    pub(super) fn set_eligible_leader(&mut self, is_eligible_leader: bool) {
        self.is_eligible_leader = is_eligible_leader;
    }

    /// Sets whether the replica is in the committed ISR. A new member counts as caught up until it exceeds the lag
    /// limit.
    pub(super) fn set_member(&mut self, is_member: bool, high_watermark: HighWatermark, now: Monotonic) {
        if is_member && !self.is_member {
            // A member that lacks committed records could be elected, and they would be lost. Release builds continue
            // and remove it from the ISR as `Lost`: the leader may have the only copy.
            debug_assert!(
                self.flushed_end.is_none_or(|end| end >= high_watermark.0),
                "{self:?} joins, and lacks records below the {high_watermark:?}"
            );
            self.caught_up_at.get_or_insert(now);
            self.is_caught_up = true;
        }
        self.is_member = is_member;
    }

    /// Begins a session and forgets earlier acks; acks of this session count only if the logs agree. Returns false, and
    /// changes nothing, for a late request of an older session or an older broker epoch (KIP-903).
    pub(super) fn open(&mut self, session: ReplicationSession, logs_agree: bool) -> bool {
        let is_stale = self.session.is_some_and(|newest| session <= newest)
            || self.live_as.is_some_and(|live_as| session.broker_epoch < live_as);
        if !is_stale {
            if self.session.is_some_and(|before| before.broker_epoch != session.broker_epoch) {
                // The broker has restarted, perhaps with another disk, and is not ready before it is in sync.
                self.pace = Pace::default();
            }
            (self.session, self.is_open, self.flushed_end) = (Some(session), logs_agree, None);
            (self.closed_at, self.is_told_lost, self.log_start) = (None, false, 0);
        }
        !is_stale
    }

    /// The stream has broken. The flushed end offset stays valid, but no newer acks arrive.
    pub(super) fn close(&mut self, now: Monotonic) {
        self.is_open = false;
        self.closed_at.get_or_insert(now);
        self.broke_at.get_or_insert(now);
    }

    pub(super) fn has_asked(&self) -> bool {
        self.session.is_some()
    }

    /// Whether this is the newest session, and open.
    pub(super) fn is_at(&self, session: ReplicationSession) -> bool {
        self.is_open && self.session == Some(session)
    }

    /// Updates `is_caught_up`.
    pub(super) fn look(&mut self, view: &View<'_>) {
        if let Some(end) = self.flushed_end {
            if self.moved.is_none_or(|(before, _)| before != end) {
                self.moved = Some((end, view.now));
                self.broke_at = self.closed_at;
            }
            self.broke_at.take_if(|_| self.is_open && end >= view.log_end);
            let known = if end >= view.flushed_end { Some(view.now) } else { view.log_ends.caught_up_at(end) };
            self.caught_up_at = self.caught_up_at.max(known);
        }
        self.is_caught_up = self.why_not_caught_up(view).is_none();
        self.chase = self.next_chase(view);
    }

    /// The leader's process has stood still for this `time`, which does not count against a member.
    pub(super) fn on_frozen(&mut self, time: Duration, now: Monotonic) {
        if self.is_member {
            self.caught_up_at = self.caught_up_at.map(|at| at.after(time).min(now));
        }
    }

    /// Until the next `look`, the replica does not count as caught up, and producers do not wait for it to join.
    pub(super) fn leave_out(&mut self) {
        (self.is_caught_up, self.chase) = (false, Chase::None);
    }

    fn next_chase(&self, view: &View<'_>) -> Chase {
        let may_join = self.is_caught_up && !self.is_member && !self.mode.is_asynchronous();
        let Some(end) = self.flushed_end.filter(|_| may_join) else { return Chase::None };
        match self.chase {
            Chase::Gaining { at, .. } if view.now.since(at) < limits::REPLICA_GAINS_WITHIN => self.chase,
            Chase::Gaining { flushed_end, log_end, .. } if view.log_end - log_end >= (end - flushed_end).max(1) => {
                Chase::Outrun
            }
            Chase::Outrun => Chase::Outrun,
            Chase::None | Chase::Gaining { .. } => {
                Chase::Gaining { at: view.now, flushed_end: end, log_end: view.log_end }
            }
        }
    }

    /// Why the replica is not caught up; `None`: it is. An ISR member may be without a stream for a short time; any
    /// other replica must have one and make progress.
    pub(super) fn why_not_caught_up(&self, view: &View<'_>) -> Option<Lag> {
        let behind = self.flushed_end.map(|end| view.log_end - end);
        let moved_at = self.streams_moved_at.filter(|_| self.is_member && view.is_progress_enough);
        let late =
            self.caught_up_at.max(moved_at).map(|at| if self.is_member { view.ticked } else { view.now }.since(at));
        if self.is_member && self.flushed_end.is_some_and(|end| end < view.high_watermark) {
            Some(Lag::Lost)
        } else if late.is_none_or(|late| late > view.limits.time) {
            Some(Lag::Time(late))
        } else if let (Some(behind), Some(records)) = (behind, view.limits.records)
            && behind > records
        {
            Some(Lag::Records(behind))
        } else {
            let is_closed = if self.is_member { self.is_cut_off(view) } else { !self.streams(view) };
            is_closed.then_some(Lag::Closed)
        }
    }

    /// Whether a member lacks records and has had no working stream for longer than a follower needs to open one. This
    /// limit is separate from the lag limit, which is for slow followers.
    fn is_cut_off(&self, view: &View<'_>) -> bool {
        let (closed_at, opens_within) = match self.session {
            // It has not opened a session with this leader: the time counts from when it became a member here.
            None => (self.caught_up_at, limits::REPLICA_OPEN),
            // A new session takes four round trips.
            Some(_) if self.mode == Mode::Distant => (self.closed_at, limits::REPLICA_OPEN),
            Some(_) => (self.closed_at, limits::REPLICA_REOPEN),
        };
        let is_over = |at: Option<Monotonic>, time| at.is_some_and(|at| view.now.since(at) > time);
        let is_excused = view.deaf_at.is_some_and(|at| view.now.since(at) <= limits::REPLICA_OPEN);
        let stays_away =
            is_over(closed_at, opens_within) || is_over(self.broke_at, opens_within + limits::REPLICA_FLUSH);
        self.flushed_end != Some(view.log_end) && stays_away && !is_excused
    }

    /// Whether the replica has acknowledged in this session, and is either fully caught up or has made progress
    /// recently. Produces wait for a replica as soon as it is proposed for the ISR, before the controller agrees. So a
    /// replica whose disk is full or stalls must not be proposed.
    fn streams(&self, view: &View<'_>) -> bool {
        let moves = || self.moved.is_some_and(|(_, at)| view.now.since(at) <= limits::REPLICA_STANDS_STILL);
        self.is_open && self.flushed_end.is_some_and(|end| end == view.log_end || moves())
    }

    /// Whether the replica is in the ISR or the ELR, and so has all committed records unless its disk has lost some.
    pub(super) fn could_lead(&self) -> bool {
        self.is_member || self.is_eligible_leader
    }

    /// Whether the replica lacks committed records that it had flushed, and could still be elected. True once per
    /// session.
    pub(super) fn has_lost(&mut self, high_watermark: i64) -> bool {
        let has_lost = self.could_lead() && self.flushed_end.is_some_and(|end| end < high_watermark);
        has_lost && !std::mem::replace(&mut self.is_told_lost, true)
    }

    /// Whether the replica may join the ISR: its session is open and its broker epoch matches the broker's live
    /// registration in the metadata (KIP-903).
    pub(super) fn is_eligible(&self) -> bool {
        self.is_open && self.live_as.is_some() && self.live_as == self.session.map(|session| session.broker_epoch)
    }

    /// Whether the high watermark waits for this replica. It waits for a caught-up replica outside the ISR only if that
    /// would otherwise never reach the high watermark: the last seconds of a copy must not stall the producers.
    pub(super) fn counts(&self) -> bool {
        self.is_member || self.may_be_member || self.chase == Chase::Outrun && self.is_eligible()
    }
}
