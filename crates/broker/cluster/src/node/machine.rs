//! A state machine that contains raft and the image, without I/O. Inputs are requests, messages, ticks and completed
//! writes; outputs are log records, messages and publications.
//!
//! *Which core*: metadata.
//! *Invariants*: no other method of raft is called between its `ready` and `advance`, because `turn` calls both without
//! a pause; entries that raft may read are in the tail before raft advances; `image` includes each committed entry that
//! raft has returned, once; `proposed` is `image` plus everything that this node has proposed in its term, so that each
//! decision takes the earlier ones into account.
//! *Not here*: the disk and the clock (the time is passed in). A panic in raft ends the process, like any panic.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use metadata::controller::{Build, Refusals, Rules, Standings};
use metadata::image::{Delta, Image, Member};
use metadata::request::SubmitError;
use model::{BrokerId, Monotonic, level};
use raft::eraftpb::{Message, MessageType};
use raft::{Config, INVALID_ID, RawNode, ReadState, SnapshotStatus, StateRole};

use self::arrears::Arrears;
use self::controller_state::ControllerState;
use self::member_statuses::MemberStatuses;
use self::restore_state::RestoreState;
use self::submit::Waiting;
use super::write::Job;
use super::{NodeOptions, logger};
use crate::publish::Publication;
use crate::raft_log::RECORD_BYTES_MAX;
use crate::raft_log::origin::Origin;
use crate::raft_log::record::LogRecord;
use crate::raft_log::tail::{SnapshotImage, TAIL_BYTES_MAX, Tail};

mod adjust_messages;
mod arrears;
mod balance;
mod controller_state;
mod member_statuses;
mod members;
mod old_metadata;
mod restore;
mod restore_state;
mod submit;
mod succession;
mod turn;

#[cfg(test)]
pub(crate) use submit::WAITING_REQUESTS_MAX;
pub(crate) use succession::DialedMember;

/// Maximum size of the proposed entries that are not committed yet, in bytes; further requests are refused.
const UNCOMMITTED_BYTES_MAX: u64 = 16 << 20;
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
const COMMITTED_BYTES_PER_READY_MAX: u64 = 4 << 20;
const HEARTBEAT_TICKS: usize = 1;
/// Election timeout, in ticks. The actual timeout is randomized between this value and twice this value.
///
/// This is ten heartbeats, as raft recommends, so a controller stays the leader if its disk or CPU stalls for a few
/// hundred ms. A controller whose process has exited is replaced sooner (see `succession`).
const ELECTION_TICKS: usize = 10;

pub(super) struct Machine {
    raw: RawNode<Tail>,
    me: Member,
    rules: Rules,
    image: Arc<Image>,
    proposed: Image,
    /// The term in which this node is the controller. Set once the node has applied all entries of earlier terms.
    controller_term: Option<u64>,
    controller_state: ControllerState,
    /// Kept across terms, because a broker process that has ended does not come back.
    refusals: Refusals,
    /// Kept across terms too, and also while another member is the controller.
    standings: Standings,
    /// The term and the raft id of the latest leader whose process has exited.
    gone_leader: Option<(u64, u64)>,
    /// The build of each broker, according to its latest report.
    builds: BTreeMap<BrokerId, Build>,
    /// The memory of each broker, according to its latest report.
    memory_bytes: BTreeMap<BrokerId, u64>,
    restore_state: RestoreState,
    /// Whether the operator has told this node, which was restored from a backup, not to wait for the voters that do
    /// not run.
    skips_lost_voters: bool,
    statuses: MemberStatuses,
    /// The number of ticks since this node last knew a leader.
    leaderless_ticks: usize,
    writing: Writing,
    /// The current or latest controller, and when this node last heard from it.
    leader_heard: Option<(BrokerId, Monotonic)>,
    arrears: Arrears,
    /// When this node last heard from any member, and when it last did so after a long silence.
    anybody_heard: Option<Monotonic>,
    silence_ended: Option<Monotonic>,
    waiting: VecDeque<Waiting>,
    /// Maximum size, in bytes, of the applied entries that are kept in memory when no follower needs them.
    tail_bytes_max: usize,
    /// The index of the snapshot being written, if any. Entries above it must stay in the tail.
    keep_above: Option<u64>,
    /// Why the node must stop, until `turn` has returned it.
    fault: Option<String>,
    elections: u64,
    /// Random, and new at each start.
    seed: u64,
}

/// Raft output that is on its way to the disk.
#[derive(Default)]
struct Writing {
    /// Number of outputs that are not durable yet.
    count: usize,
    /// The sequence number of the latest output. Most outputs of an idle leader have nothing to write, but raft still
    /// tracks each output until that output, or a later one, is reported as durable.
    last: u64,
    /// Whether a snapshot is being installed. Meanwhile raft must neither campaign nor tick: it would look for entries
    /// that the snapshot has replaced, and panic.
    installs: bool,
    /// Whether the node must campaign once the snapshot is installed.
    then_campaign: bool,
}

#[derive(Default)]
pub(super) struct Output {
    pub(super) messages: Vec<Message>,
    pub(super) jobs: Vec<Job>,
    pub(super) publication: Option<Publication>,
    /// Answers to [`Machine::ask_read_index`].
    pub(super) read_states: Vec<ReadState>,
    /// The latency of each committed change, measured from when its request was submitted.
    pub(super) committed: Vec<Duration>,
    pub(super) events: super::stats::PartitionEvents,
    /// The current term, if its leader is known.
    pub(super) led_term: Option<u64>,
    /// The number of members whose metadata cannot be reconciled with this node's.
    pub(super) conflicts: usize,
    /// The error message, if a committed entry could not be applied or the cluster lacks it.
    pub(super) fault: Option<String>,
}

impl Output {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.jobs.is_empty() && self.publication.is_none() && self.fault.is_none()
    }
}

impl Machine {
    /// Starts the node from the image and the raft log on its disk. A member that is alone in its group campaigns at
    /// once.
    pub(super) fn new(
        me: Member,
        options: &NodeOptions,
        (image, tail): (Image, Tail),
        origin: Origin,
        seed: u64,
    ) -> raft::Result<Machine> {
        let NodeOptions { rules, snapshot_bytes, holds_upgrade, .. } = *options;
        let config = Config {
            id: me.raft_id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: image.version(),
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: 256,
            check_quorum: true,
            pre_vote: true,
            max_uncommitted_size: UNCOMMITTED_BYTES_MAX,
            max_committed_size_per_ready: COMMITTED_BYTES_PER_READY_MAX,
            ..Config::default()
        };
        let raw = RawNode::new(&config, tail, &logger::bridge())?;
        let mut machine = Machine {
            raw,
            me,
            rules,
            proposed: image.clone(),
            image: Arc::new(image),
            controller_term: None,
            controller_state: ControllerState::default(),
            refusals: Refusals::default(),
            standings: Standings::new(&rules),
            gone_leader: None,
            builds: BTreeMap::from([(
                me.node_id,
                Build { level: level::NEWEST, holds_upgrade, serves_old_levels: false },
            )]),
            memory_bytes: BTreeMap::from([(me.node_id, rules.memory_bytes)]),
            restore_state: RestoreState::at_start(origin, options.has_peer_listener),
            skips_lost_voters: origin == Origin::CopyWithLostVoters,
            statuses: MemberStatuses::default(),
            leaderless_ticks: 0,
            writing: Writing::default(),
            leader_heard: None,
            arrears: Arrears::default(),
            anybody_heard: None,
            silence_ended: None,
            waiting: VecDeque::new(),
            tail_bytes_max: usize::try_from(snapshot_bytes).unwrap_or(usize::MAX).min(TAIL_BYTES_MAX),
            keep_above: None,
            fault: None,
            elections: 0,
            seed,
        };
        if machine.is_surely_alone() {
            machine.raw.campaign()?;
        }
        machine.set_election_timeout();
        Ok(machine)
    }

    pub(super) fn image(&self) -> Arc<Image> {
        self.image.clone()
    }

    pub(super) fn is_idle(&self) -> bool {
        !self.raw.has_ready()
    }

    pub(super) fn is_caught_up(&self) -> bool {
        let raft = &self.raw.raft;
        self.controller_term.is_some()
            || (raft.leader_id != 0 && raft.state != StateRole::Leader && self.knows_commit_of_term())
    }

    /// Whether this node has applied an entry of the current term. A follower that has done so has caught up with its
    /// leader.
    fn knows_commit_of_term(&self) -> bool {
        self.raw.raft.raft_log.term(self.image.version()).is_ok_and(|term| term == self.raw.raft.term)
    }

    pub(super) fn is_controller(&self) -> bool {
        self.controller_term.is_some()
    }

    #[cfg(test)]
    pub(super) fn raft_state(&self) -> RaftState {
        let raft = &self.raw.raft;
        RaftState {
            term: raft.term,
            committed_index: raft.raft_log.committed,
            applied_index: self.image.version(),
            elections: self.elections,
            is_controller: self.controller_term.is_some(),
            waiting: self.waiting.len(),
        }
    }

    pub(super) fn on_message(&mut self, mut message: Message, now: Monotonic) {
        if !self.admits(&message) {
            return;
        }
        if let Err(fault) = self.adjust_for_lost_entries(&mut message) {
            self.fault = Some(fault);
            return;
        }
        self.offer_snapshot(&mut message);
        // Ignore proposals that another node forwards through raft: clients must send requests to the controller
        // itself.
        if message.get_msg_type() != MessageType::MsgPropose {
            // An error means that the sender is not in the group: ignore its message.
            let from = message.from;
            let committed_there = (message.get_msg_type() == MessageType::MsgHeartbeat).then_some(message.index);
            if self.rules.injected.vote_twice.is_on() && message.get_msg_type() == MessageType::MsgRequestVote {
                self.raw.raft.vote = INVALID_ID;
            }
            let _ = self.raw.step(message);
            self.set_election_timeout();
            self.on_member_heard(from, now);
            if self.raw.raft.leader_id == from
                && let Some(leader) = self.image.member(from)
            {
                self.leader_heard = Some((leader.node_id, now));
                if let Some(there) = committed_there {
                    self.arrears.on_heartbeat(there, self.raw.raft.raft_log.committed, now);
                }
            }
        }
    }

    pub(super) fn is_outdated(&self, now: Monotonic) -> bool {
        self.arrears.is_outdated(self.raw.raft.raft_log.committed, now)
    }

    pub(super) fn on_tick(&mut self, now: Monotonic) {
        if !self.writing.installs && !self.must_not_campaign() {
            self.raw.tick();
            self.forget_silent_leader();
        }
        self.leaderless_ticks = if self.raw.raft.leader_id == INVALID_ID { self.leaderless_ticks + 1 } else { 0 };
        if self.statuses.conflict_count() > 0 {
            self.review_statuses();
        }
        self.set_election_timeout();
        self.standings.expire(&self.image, now);
        self.run_controller_duties(now);
    }

    pub(super) fn ask_read_index(&mut self, context: Vec<u8>) {
        self.raw.read_index(context);
    }

    pub(super) fn on_unreachable(&mut self, peer: u64) {
        self.raw.report_unreachable(peer);
    }

    pub(super) fn on_snapshot_sent(&mut self, peer: u64, status: SnapshotStatus) {
        self.raw.report_snapshot(peer, status);
    }

    /// Tells raft that all outputs up to and including `number` are durable. Must be called exactly once, in order, for
    /// each output that was passed to the writer.
    pub(super) fn on_persisted(&mut self, number: u64) {
        self.writing.count -= 1;
        self.raw.on_persist_ready(if self.writing.count == 0 { self.writing.last } else { number });
    }

    pub(super) fn on_build(&mut self, broker: BrokerId, build: Build) {
        self.builds.insert(broker, build);
    }

    pub(super) fn on_memory(&mut self, broker: BrokerId, memory_bytes: u64) {
        self.memory_bytes.insert(broker, memory_bytes);
        self.rules.memory_bytes = self.memory_bytes.values().copied().fold(memory_bytes, u64::min);
    }

    /// A snapshot from the leader is durable: its image replaces the current one.
    pub(super) fn on_installed(&mut self, image: Image) -> Publication {
        self.raw.advance_apply_to(image.version());
        self.writing.installs = false;
        if std::mem::take(&mut self.writing.then_campaign) {
            self.campaign();
        }
        let image = image.with_controller(self.controller());
        let delta = Delta::between(&self.image, &image);
        self.image = Arc::new(image);
        self.review_statuses();
        Publication { image: self.image.clone(), delta: Arc::new(delta) }
    }

    /// Fails all waiting requests, because the node is stopping.
    pub(super) fn refuse_all(&mut self) {
        for waiting in self.waiting.drain(..) {
            waiting.answer.send(Err(SubmitError::Stopping));
        }
        self.controller_term = None;
    }

    /// Returns the image and the raft state for a snapshot at the last applied entry. Later entries stay in the tail
    /// until [`Machine::end_snapshot`]. Returns `None` if a snapshot at that entry exists, or if any snapshot is being
    /// written.
    pub(super) fn begin_snapshot(&mut self) -> Option<(Arc<Image>, SnapshotImage)> {
        let index = self.image.version();
        let store = self.raw.store();
        let newer = store.snapshot_image().is_none_or(|held| held.index < index);
        let term = store.term_of(index).filter(|_| newer && self.keep_above.is_none())?;
        let conf_state = store.conf_state().clone();
        self.keep_above = Some(index);
        let is_faulty = self.rules.injected.snapshot_without_acls.is_on();
        let image = if is_faulty { Arc::new(self.image.without_acls()) } else { self.image.clone() };
        Some((image, SnapshotImage { index, term, conf_state, image: Default::default() }))
    }

    /// Completes the snapshot started by [`Machine::begin_snapshot`]; `snapshot` is `None` if it could not be written.
    /// Returns the first record of the new log file, which begins after the snapshot. Returns `None` if the old log
    /// must be kept: either there is no newer snapshot, or the entries after it are too large for one record.
    pub(super) fn end_snapshot(&mut self, snapshot: Option<SnapshotImage>) -> Option<LogRecord> {
        self.keep_above = None;
        let store = self.raw.mut_store();
        let snapshot = snapshot.filter(|new| store.snapshot_image().is_none_or(|held| held.index < new.index))?;
        let entries = store.entries_above(snapshot.index);
        store.set_snapshot(snapshot);
        let bytes: usize = entries.iter().map(|entry| entry.data.len()).sum();
        (bytes <= RECORD_BYTES_MAX / 2).then(|| LogRecord::of(store.hard_state(), &entries))
    }

    /// The newest snapshot, if its index is greater than `index`.
    pub(super) fn snapshot_above(&self, index: u64) -> Option<SnapshotImage> {
        self.raw.store().snapshot_image().filter(|held| held.index > index).cloned()
    }

    /// Whether a follower needs a snapshot that does not exist.
    pub(super) fn wants_snapshot(&self) -> bool {
        self.raw.store().snapshot_is_wanted()
    }

    /// Like [`Machine::wants_snapshot`], but clears the flag. Raft sets it again while a follower still needs a
    /// snapshot.
    pub(super) fn take_snapshot_wanted(&mut self) -> bool {
        self.raw.store().take_snapshot_wanted()
    }

    pub(super) fn member(&self) -> Member {
        self.me
    }

    /// The controller, as far as this node knows.
    fn controller(&self) -> Option<BrokerId> {
        match self.controller_term {
            Some(_) => Some(self.me.node_id),
            None => self.controller_elsewhere(),
        }
    }

    fn controller_elsewhere(&self) -> Option<BrokerId> {
        let leader = self.raw.raft.leader_id;
        (leader != self.me.raft_id).then(|| self.image.member(leader).map(|leader| leader.node_id))?
    }

    /// Replaces raft's random election time-out with one that follows from the seed and the term, so that simulations
    /// are reproducible.
    fn set_election_timeout(&mut self) {
        let raft = &mut self.raw.raft;
        let dice = (self.seed ^ raft.term.wrapping_mul(0x9e37_79b9_7f4a_7c15)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let extra = usize::try_from((dice >> 32) % ELECTION_TICKS as u64).unwrap_or(0);
        raft.set_randomized_election_timeout(ELECTION_TICKS + extra);
    }
}

#[derive(Clone, Copy, Debug)]
#[cfg(test)]
pub(super) struct RaftState {
    pub(super) term: u64,
    pub(super) committed_index: u64,
    pub(super) applied_index: u64,
    pub(super) elections: u64,
    pub(super) is_controller: bool,
    pub(super) waiting: usize,
}
