//! A replica on this shard: its log, and its role as leader or follower.
//!
//! *Invariants*: a replica leads or follows, in one leader epoch. A role ends before the next one begins, and clients
//! that wait for it get an error.
//! *Not here*: when roles change (`assign`), what they decide (the crate `replication`).

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use mesh::message::Isolation;
use metadata::image::Tier;
use metrics::PartitionMetrics;
use model::injected::InjectedFaults;
use model::replication::SessionRequest;
use model::{BrokerId, IsrProposal, LeaderEpoch, Monotonic, PartitionId};
use replication::isr::Assignment;
use replication::offsets::{FlushedEndOffset, HighWatermark, LogStartOffset, ReplicaOffsets};
use replication::trust::{Handovers, Proof};
use replication::{AckError, Effects, Follower, Leader};
use runtime::local::{Gate, Pass};
use smallvec::SmallVec;
use storage::checkpoints::Checkpoint;
use storage::drive::Work;
use storage::log::{Log, ReadDone, ReadError, ReadPlan, TailUsage};

use super::readers::FollowerReaders;
use super::steps::LeaderTiering;
use super::tombstones::LeaderTombstones;
use super::transactions::LastMarkers;
use crate::log_dir::LogDir;
use crate::streams::to_follower::Urgency;
use crate::streams::{StreamToFollower, StreamToLeader};

/// A partition's replica: its logic and its log.
pub(crate) struct LocalReplica {
    pub(crate) id: PartitionId,
    pub(crate) dir: Rc<LogDir>,
    pub(crate) role: Role,
    pub(crate) log: Log,
    /// Which of the partition's records are in the remote store, copied from the shard's metadata.
    pub(crate) tier: Option<Arc<Tier>>,
    pub(crate) metrics: Arc<PartitionMetrics>,
    /// Whether the log is queued for its directory's next flush cycle.
    pub(crate) is_dirty: bool,
    /// The memory that the log's newest records took when the shard last counted it.
    pub(super) tail_memory: TailUsage,
    /// Held by tasks that work on the log's files. The files are set aside only after these tasks have ended: otherwise
    /// the tasks might reach the files of a new topic with the same name.
    pub(crate) at_work: Gate,
    /// Whether the log is known to have all committed records. If that is not known, the replica leads only on
    /// probation: it compares its log with those of the other replicas before it serves clients.
    pub(crate) proof: Proof,
    /// The changes of leader that this replica has witnessed, which can prove that records were never committed.
    pub(crate) handovers: Handovers,
    /// Whether the log has been found to match a leader's log since it was opened.
    pub(crate) has_agreed: bool,
}

#[expect(clippy::large_enum_variant, reason = "most replicas of a busy shard lead, and a box would cost them a detour")]
pub(crate) enum Role {
    /// Answers producers and consumers, replicates to followers.
    Leader(Leading),
    Follower(Following),
}

/// A leader, and the streams to its followers.
pub(crate) struct Leading {
    pub(crate) leader: Leader,
    /// The log's end offset at the last undeletion of its topic, as computed when this leadership began.
    pub(super) end_at_undeletion: Option<i64>,
    /// If the metadata names another leader, how far that has flushed, and since when. This one takes no more records.
    pub(crate) successor: Option<(i64, Monotonic)>,
    /// Streams on which a follower has a session with this leader.
    pub(crate) streams: SmallVec<Rc<StreamToFollower>, 2>,
    /// The high watermark and log start that the streams were last told.
    offsets_told_to_followers: (HighWatermark, LogStartOffset),
    /// The last proposed change of in-sync replicas that was logged, so that each change is logged once.
    pub(crate) logged_proposal: Option<IsrProposal>,
    pub(crate) tombstones: LeaderTombstones,
    pub(super) last_markers: LastMarkers,
    /// Until this time the leader refuses producers, because an in-sync follower has reported that its disk is at its
    /// usage limit.
    pub(super) follower_full_until: Monotonic,
    pub(crate) tiering: LeaderTiering,
    /// The first offsets that followers need, each paired with the base offset of the batch that contains it (`None`
    /// while the search is running).
    batch_base_searches: SmallVec<(i64, Option<i64>), 1>,
}

/// The base offset of the first batch that a follower needs.
pub(crate) enum BeginOffset {
    Known(i64),
    /// The batch that contains `offset` must first be looked up on disk.
    OnDisk {
        offset: i64,
    },
}

/// How many lookups of the batch at which a follower must begin copying a leader remembers. A few are enough, because
/// the followers of one partition mostly need the same offset.
const BATCH_BASE_SEARCHES_MAX: usize = 8;

/// A follower, and the stream from its leader.
pub(crate) struct Following {
    pub(crate) follower: Follower,
    /// `None`: the partition has no leader, or the address of the leader's broker is not known.
    pub(crate) stream: Option<Rc<StreamToLeader>>,
    /// Is an ack queued that was not sent yet?
    pub(crate) ack_is_due: bool,
    pub(crate) session_retry_backoff: SessionRetryBackoff,
    /// Whether the follower has logged that its leader lacks committed records.
    pub(crate) has_warned: bool,
    /// For a compacted log, the offset up to which all replicas have flushed, as last reported by the leader.
    pub(crate) everywhere_end: i64,
    /// `None` until a consumer reads from this follower in the current session.
    pub(super) readers: Option<Rc<FollowerReaders>>,
}

/// The growing pause of a follower that has refused its leader's data, before it requests a new replication session.
#[derive(Default)]
pub(crate) struct SessionRetryBackoff {
    /// How often in a row the follower has refused the leader's data.
    times: u32,
    is_pausing: bool,
}

impl SessionRetryBackoff {
    /// Begins a pause before the next session request, and returns its length, which grows each time. Returns `None` if
    /// a pause is already running.
    pub(crate) fn begin_pause(&mut self) -> Option<Duration> {
        if std::mem::replace(&mut self.is_pausing, true) {
            return None;
        }
        let pause = limits::REPLICA_REFUSED_BACKOFF.after(self.times);
        self.times = self.times.saturating_add(1);
        Some(pause)
    }
    pub(crate) fn end_pause(&mut self) {
        self.is_pausing = false;
    }
    pub(crate) fn is_first(&self) -> bool {
        self.times == 1
    }
}

impl LocalReplica {
    pub(crate) fn new(
        id: PartitionId,
        dir: Rc<LogDir>,
        role: Role,
        log: Log,
        metrics: Arc<PartitionMetrics>,
    ) -> LocalReplica {
        let at_work = Gate::default();
        LocalReplica {
            id,
            dir,
            role,
            log,
            tier: None,
            metrics,
            is_dirty: false,
            tail_memory: TailUsage::default(),
            at_work,
            proof: Proof::default(),
            handovers: Handovers::default(),
            has_agreed: false,
        }
    }

    pub(crate) fn mark_dirty(&mut self) {
        if !std::mem::replace(&mut self.is_dirty, true) {
            self.dir.cycles.add_dirty(self.id);
        }
    }

    /// Whether this is a follower whose leader has committed all its records already.
    pub(crate) fn has_only_committed(&self) -> bool {
        let Role::Follower(following) = &self.role else { return false };
        following.follower.offsets().log_end().0 <= following.follower.leader_high_watermark()
    }

    pub(crate) fn on_flushed(&mut self, flushed_end: i64, effects: &mut Effects) {
        let id = self.id;
        self.log.on_high_watermark(self.role.offsets().high_watermark().0);
        match &mut self.role {
            Role::Leader(leading) => {
                leading.leader.on_flushed(FlushedEndOffset(flushed_end), effects);
                leading.on_moved(id);
            }
            Role::Follower(following) => following.on_flushed(id, FlushedEndOffset(flushed_end)),
        }
    }

    /// Plans a read of at most `bytes_max`, or of one batch if `at_least_one`.
    pub(crate) fn plan_read(
        &mut self,
        offsets: Range<i64>,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<PlannedRead, ReadError> {
        let plan = self.log.read_plan(offsets.start, offsets.end, bytes_max, at_least_one)?;
        Ok(PlannedRead { plan, dir: self.dir.clone(), _at_work: self.at_work.enter() })
    }

    /// The first offset that a consumer may not read. A follower goes by its own high watermark.
    pub(crate) fn readable_end(&self, isolation: Isolation) -> i64 {
        let high_watermark = self.role.offsets().high_watermark().0;
        match isolation {
            Isolation::ReadUncommitted => high_watermark,
            // After a crash, the log may begin below the tier's local start again, until it is trimmed.
            Isolation::ReadCommitted => self.log.last_stable_offset(high_watermark).max(self.local_start_offset()),
        }
    }

    /// The replica's entry for a checkpoint: the offsets from which a restart may recover the log.
    pub(crate) fn checkpoint(&self) -> Checkpoint {
        let offsets = self.role.offsets();
        Checkpoint {
            recovery_point: self.log.recovery_point(),
            high_watermark: offsets.high_watermark().0,
            log_start_offset: offsets.log_start().0,
            has_transactions: self.log.has_saved_transactions(),
        }
    }

    /// Deletes the records that the leader has deleted, up to this follower's high watermark. Returns whether there
    /// were any: the leader must be told once that is durable ([`LogDir::trimmed`]).
    pub(crate) fn follow_log_start(&mut self) -> bool {
        let Role::Follower(following) = &mut self.role else { return false };
        let Some(to) = following.follower.trim() else { return false };
        self.log.trim(to.0);
        following.follower.on_trimmed(to);
        true
    }
}

impl LogDir {
    pub(crate) fn holds(&self, replica: &LocalReplica) -> bool {
        std::ptr::eq(self, &*replica.dir)
    }
}

/// A read from a log that is planned but not yet executed. The log's files stay in place until the read has ended.
pub(crate) struct PlannedRead {
    plan: ReadPlan,
    pub(crate) dir: Rc<LogDir>,
    _at_work: Pass,
}

impl PlannedRead {
    /// Makes the read return no records if its first batch is larger than `bytes`, and report the batch's size instead
    /// ([`ReadPlan::within`]).
    pub(crate) fn withhold_batch_above(self, bytes: usize, from_offset: i64) -> PlannedRead {
        PlannedRead { plan: self.plan.within(bytes, from_offset), ..self }
    }
    /// Whether the records are older than the log's tail in memory.
    pub(crate) fn is_backlog(&self) -> bool {
        !self.plan.is_ready()
    }
    pub(crate) fn end_offset_max(&self) -> i64 {
        self.plan.end_offset_max()
    }
    pub(crate) async fn execute(self) -> Result<ReadDone, ReadError> {
        self.plan.execute().await
    }
    /// Executes the read as background work, which gives way to producers.
    pub(crate) async fn execute_as(self, work: Work) -> Result<ReadDone, ReadError> {
        self.dir.read(work, self.plan).await
    }
}

impl Leading {
    /// How urgently a follower needs the records that it lacks.
    pub(crate) fn urgency_of(&self, follower: BrokerId) -> Urgency {
        match self.leader.replica_status() {
            status if status.waits_for(follower) => Urgency::Awaited,
            status if status.is_adding(follower) => Urgency::Added,
            _ => Urgency::Behind,
        }
    }

    /// The offset up to which a follower gets records. An asynchronous one gets only committed records.
    pub(crate) fn end_for(&self, follower: BrokerId) -> i64 {
        let offsets = self.leader.offsets();
        match self.leader.replica_status().is_asynchronous(follower) {
            true => offsets.high_watermark().0,
            false => offsets.log_end().0,
        }
    }

    /// The streams to the asynchronous followers if `asynchronous` is true, and otherwise those to the synchronous
    /// ones.
    fn streams_to(&self, asynchronous: bool) -> impl Iterator<Item = &Rc<StreamToFollower>> {
        let status = self.leader.replica_status();
        self.streams.iter().filter(move |stream| status.is_asynchronous(stream.broker) == asynchronous)
    }

    pub(crate) fn new(leader: Leader, end_at_undeletion: Option<i64>) -> Leading {
        let offsets_told_to_followers = (leader.offsets().high_watermark(), leader.offsets().log_start());
        Leading {
            leader,
            end_at_undeletion,
            streams: SmallVec::new(),
            offsets_told_to_followers,
            logged_proposal: None,
            tombstones: LeaderTombstones::default(),
            last_markers: LastMarkers::default(),
            successor: None,
            follower_full_until: Monotonic(0),
            tiering: LeaderTiering::default(),
            batch_base_searches: SmallVec::new(),
        }
    }

    /// Applies a change of the partition's replicas within the leader epoch. Followers that are no longer replicas lose
    /// their replication sessions.
    pub(crate) fn on_assignment(
        &mut self,
        id: PartitionId,
        assignment: &Assignment,
        now: Monotonic,
        effects: &mut Effects,
    ) {
        self.leader.on_assignment(assignment, now, effects);
        let status = self.leader.replica_status();
        self.streams.iter().filter(|stream| !status.knows(stream.broker)).for_each(|stream| stream.close(id));
        self.streams.retain(|stream| status.knows(stream.broker));
        self.tombstones.begun_empty.retain(|(broker, _)| status.knows(*broker));
        // A follower may have become synchronous.
        self.on_grown(id);
        self.on_moved(id);
    }

    /// The offset at which a follower's log must begin if it has nothing in common with the leader's log.
    pub(crate) fn begin_offset(&self, log: &Log, request: &SessionRequest) -> BeginOffset {
        let is_current = request.leader_epoch == self.leader.leader_epoch();
        let Some(offset) = self.leader.first_needed(request).filter(|_| is_current) else {
            return BeginOffset::Known(0);
        };
        if offset >= self.leader.offsets().log_end().0 {
            return BeginOffset::Known(offset);
        }
        let found = self.batch_base_searches.iter().find(|(wanted, _)| *wanted == offset).and_then(|(_, begin)| *begin);
        found.or_else(|| log.batch_start(offset)).map_or(BeginOffset::OnDisk { offset }, BeginOffset::Known)
    }
    /// Notes that the log is searched for the batch that holds `offset`. Returns false if that search has begun
    /// already.
    pub(crate) fn begin_search(&mut self, offset: i64) -> bool {
        let is_new = self.batch_base_searches.iter().all(|(wanted, _)| *wanted != offset);
        if is_new {
            if self.batch_base_searches.len() == BATCH_BASE_SEARCHES_MAX {
                self.batch_base_searches.remove(0);
            }
            self.batch_base_searches.push((offset, None));
        }
        is_new
    }
    /// Notes the base offset of the batch that holds `offset`. If `begin` is `None`, the batch was not found, and is
    /// searched for again when a follower asks.
    pub(crate) fn end_search(&mut self, offset: i64, begin: Option<i64>) {
        self.batch_base_searches.retain(|(wanted, _)| *wanted != offset);
        self.batch_base_searches.extend(begin.map(|begin| (offset, Some(begin))));
    }
    /// Forgets the cached lookups of offsets in the middle of the batch at `begin_offset`, once a follower's session
    /// begins at that batch. A later follower must look its offset up again: compaction may have removed the batch by
    /// then, and that follower must then begin at the very offset that it needs.
    pub(crate) fn forget_search(&mut self, begin_offset: i64) {
        self.batch_base_searches.retain(|(wanted, begin)| *begin != Some(begin_offset) || *wanted == begin_offset);
    }

    /// The log has grown: synchronous followers are sent the new batches at once, in parallel with the local flush.
    pub(crate) fn on_grown(&self, id: PartitionId) {
        self.streams_to(false).for_each(|stream| stream.on_grown(id));
    }

    /// Sends the followers the high watermark and the log start offset, if either has changed.
    pub(crate) fn on_moved(&mut self, id: PartitionId) {
        if self.streams.is_empty() {
            return;
        }
        let offsets = (self.leader.offsets().high_watermark(), self.leader.offsets().log_start());
        if self.offsets_told_to_followers != offsets {
            let is_trimmed = self.offsets_told_to_followers.1 != offsets.1;
            self.offsets_told_to_followers = offsets;
            let delay_max = if is_trimmed {
                // A client's DeleteRecords may wait for the followers.
                Duration::ZERO
            } else if self.leader.replica_status().would_outlast_leader() {
                limits::HIGH_WATERMARK_DELAY_MAX
            } else {
                limits::HIGH_WATERMARK_DELAY_AT_MIN_ISR
            };
            self.streams.iter().for_each(|stream| stream.on_offsets_moved(id, delay_max));
            self.streams_to(true).for_each(|stream| stream.on_grown(id));
        }
    }

    pub(crate) fn end_sessions(&mut self, id: PartitionId) {
        self.streams.drain(..).for_each(|stream| stream.close(id));
    }
}

impl Role {
    /// A follower that follows no leader until it gets a stream.
    pub(crate) fn without_leader(leader_epoch: LeaderEpoch, offsets: ReplicaOffsets, injected: InjectedFaults) -> Role {
        Role::Follower(Following {
            follower: Follower::new(leader_epoch, offsets, injected),
            stream: None,
            ack_is_due: false,
            session_retry_backoff: SessionRetryBackoff::default(),
            has_warned: false,
            everywhere_end: 0,
            readers: None,
        })
    }

    pub(crate) fn offsets(&self) -> &ReplicaOffsets {
        match self {
            Role::Leader(leading) => leading.leader.offsets(),
            Role::Follower(following) => following.follower.offsets(),
        }
    }
    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        match self {
            Role::Leader(leading) => leading.leader.leader_epoch(),
            Role::Follower(following) => following.follower.leader_epoch(),
        }
    }
    pub(crate) fn leader(&self) -> Option<&Leader> {
        match self {
            Role::Leader(leading) => Some(&leading.leader),
            Role::Follower(_) => None,
        }
    }
    /// Whether this replica leads, and clients may produce and fetch.
    pub(crate) fn serves(&self) -> bool {
        self.leader().is_some_and(Leader::serves)
    }
    pub(crate) fn leader_mut(&mut self) -> Option<&mut Leader> {
        match self {
            Role::Leader(leading) => Some(&mut leading.leader),
            Role::Follower(_) => None,
        }
    }

    /// Notes that the log has deleted the records below `to`.
    pub(crate) fn on_trimmed(&mut self, id: PartitionId, to: LogStartOffset, effects: &mut Effects) {
        match self {
            Role::Leader(leading) => {
                leading.leader.on_trimmed(to, effects);
                leading.on_moved(id);
            }
            Role::Follower(following) => following.follower.on_trimmed(to),
        }
    }

    /// The log cannot be used any more: waiting clients get an error, replication ends, and no more changes are
    /// proposed to the controller.
    pub(crate) fn on_offline(&mut self, id: PartitionId, effects: &mut Effects) {
        self.resign(id, AckError::Offline, effects);
        *self = Role::without_leader(self.leader_epoch(), *self.offsets(), InjectedFaults::default());
    }

    pub(crate) fn resign(&mut self, id: PartitionId, reason: AckError, effects: &mut Effects) {
        match self {
            Role::Leader(leading) => {
                leading.leader.on_resigned(reason, effects);
                leading.end_sessions(id);
            }
            Role::Follower(following) => following.leave(id),
        }
    }
}

impl Following {
    pub(crate) fn on_flushed(&mut self, id: PartitionId, end: FlushedEndOffset) {
        self.follower.on_flushed(end);
        self.wake_readers();
        self.queue_ack(id);
    }

    /// Queues an ack for the leader, to be sent with the next frame.
    pub(crate) fn queue_ack(&mut self, id: PartitionId) {
        if let Some(stream) = &self.stream
            && !std::mem::replace(&mut self.ack_is_due, true)
        {
            stream.queue_ack(id);
        }
    }

    /// Ends the replication session with the leader, if there is one. This follower's consumers must go back to the
    /// leader.
    pub(crate) fn end_session(&mut self) {
        self.follower.on_disconnected();
        // The sender drops a queued ack if the log is being replaced just then. The next session must not wait for it.
        self.ack_is_due = false;
        self.wake_readers();
        self.readers = None;
    }

    /// Ends the session, and leaves the stream.
    pub(crate) fn leave(&mut self, id: PartitionId) {
        self.end_session();
        if let Some(stream) = self.stream.take() {
            stream.remove(id);
        }
    }
}
