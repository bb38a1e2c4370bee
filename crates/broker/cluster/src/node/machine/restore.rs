//! Keeps raft safe when a broker starts from a restored data directory: a backup, a snapshot or a clone, here called a
//! *copy*. Raft assumes that a member never forgets a vote or an entry, but a copy may have forgotten both. So this node
//! compares its [`NodeStatus`] with those of the other members, and withholds the messages that raft must not act on.
//! The same comparison finds members whose metadata has diverged, or comes from `recover-metadata`.
//!
//! *Which core*: metadata.
//! *Invariants*: only members that are connected count.
//! * A voter elects no candidate that lacks an entry which a member has applied.
//! * A copy takes part in an election only while it hears enough intact voters that every majority has one of them,
//!   or else all voters. It then treats their logs and terms as its own.
//! * The voters may have changed since the copy was made. So it also waits for all voters of a member that has other,
//!   newer ones. The copy of an only voter waits for all members, because no other voter could tell it. It also
//!   waits a few seconds for members that have joined since: those dial it.
//! * Until it has heard those, a copy answers only a leader that keeps its majority without it: the copy may have
//!   forgotten that the leader was deposed.
//! * A node also counts as a copy if a member knows that it has served under a registration which its log lacks.
//! * A member whose metadata has diverged from this node's is ignored. This node stops if that is a majority of its
//!   voters, or a leader that it has followed already.
//! * The result of a recovery replaces this node's metadata only if that has no controller of its own.
//!
//! *Not here*: how a copy is recognised (`raft_log::origin`), how histories are compared (`metadata::image`).

use std::collections::{BTreeMap, BTreeSet};

use metadata::change::Action;
use metadata::image::{History, HistoryRelation, Member};
use model::BrokerId;
use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, StateRole};

use super::{ELECTION_TICKS, HEARTBEAT_TICKS, Machine};
use crate::peer::status::{EntryId, NodeStatus, StatusKey};
use crate::raft_log::origin::Origin;

/// A node gives its history up after this many ticks without a leader. A majority that runs has elected one by then.
const LEADERLESS_TICKS_MIN: usize = 3 * ELECTION_TICKS;
/// A leader steps down after an election timeout without answers from a majority. Answers from before a pause may last it
/// for two, so one that sends this many heartbeats has a majority.
const HEARTBEATS_AS_PROOF: usize = 3 * ELECTION_TICKS / HEARTBEAT_TICKS;

#[derive(Default)]
pub(super) struct RestoreState {
    /// Whether this node's directory is a copy that has not caught up yet.
    pub(super) is_copy: bool,
    /// Whether a standalone broker's directory is a copy. It waits for no peer, but may share its original's store.
    is_lone_copy: bool,
    /// Whether the operator has told a copy to go on with the members that run.
    awaits_nobody: bool,
    /// Whether a copy is sure that it has caught up with the terms that it may have forgotten.
    knows_term: bool,
    /// The leader's term, and the number of its heartbeats that a copy has left unanswered.
    unanswered: (u64, usize),
    /// By raft id. A build before protocol version 7 has the default.
    heard: BTreeMap<u64, NodeStatus>,
    /// The members of other histories in which this node is no member.
    disowning: BTreeSet<u64>,
    /// The members whose metadata cannot be reconciled with this node's, as of the last review.
    pub(super) conflicting: BTreeSet<u64>,
    leaderless_ticks: usize,
}

impl RestoreState {
    pub(super) fn new(origin: Origin, has_peers: bool) -> RestoreState {
        let (is_copy, awaits_nobody) = (origin != Origin::Original, origin == Origin::CopyWithLostVoters);
        RestoreState {
            is_copy: is_copy && has_peers,
            is_lone_copy: is_copy && !has_peers,
            awaits_nobody,
            ..RestoreState::default()
        }
    }

    pub(super) fn on_tick(&mut self, has_leader: bool) {
        self.leaderless_ticks = if has_leader { 0 } else { self.leaderless_ticks + 1 };
    }
}

impl Machine {
    pub(in crate::node) fn status(&self) -> NodeStatus {
        let (raft, index) = (&self.raw.raft, self.image.version());
        let serving = |voter: &Member| {
            let broker = self.image.brokers().get(&voter.node_id).filter(|broker| !broker.fenced)?;
            Some((voter.raft_id, u64::try_from(broker.epoch.0).ok()?))
        };
        NodeStatus {
            process_id: self.seed,
            term: raft.term,
            last: self.last_entry(),
            applied: EntryId { term: raft.raft_log.term(index).unwrap_or(0), index },
            history: self.image.history().clone(),
            is_copy: self.restore.is_copy,
            has_controller: self.is_caught_up(),
            serving: self.image.voters().values().filter_map(serving).collect(),
            voters: self.image.voters().values().map(|voter| (voter.raft_id, voter.node_id.0)).collect(),
        }
    }

    pub(in crate::node) fn status_key(&self) -> StatusKey {
        StatusKey {
            history: (self.image.history().id, self.image.version() / History::REACH),
            term_id: self.image.history().latest_term_id(),
            is_copy: self.restore.is_copy,
            voters: self.image.voters().keys().copied().fold(0, u64::wrapping_add),
        }
    }

    /// `None`: the member is no longer connected.
    pub(in crate::node) fn on_status(&mut self, raft_id: u64, status: Option<NodeStatus>) {
        match status {
            Some(status) => {
                let is_same = status.relation_to(&self.image) == HistoryRelation::Same;
                let is_forgotten = |registration: &u64| *registration > self.last_entry().index;
                if is_same && !self.restore.is_copy && status.serving.get(&self.me.raft_id).is_some_and(is_forgotten) {
                    tracing::warn!(
                        "metadata: this data directory is a copy: the broker has run with a newer one. See docs/operate/rare-cases.md#metadata-after-a-restore"
                    );
                    self.restore.is_copy = true;
                }
                if self.restore.is_copy && is_same && status.term > self.raw.raft.term {
                    self.raw.raft.become_follower(status.term, INVALID_ID);
                    self.set_election_timeout();
                }
                self.restore.heard.insert(raft_id, status);
            }
            None => _ = self.restore.heard.remove(&raft_id),
        }
        self.review_statuses();
    }

    /// A member says that this node was removed. Returns whether that is final: the removal is a committed entry of
    /// this node's own history, or two members have gone on without it.
    pub(in crate::node) fn on_disowned(&mut self, raft_id: u64, status: Option<&NodeStatus>) -> bool {
        if status.is_none_or(|status| status.relation_to(&self.image) == HistoryRelation::Same) {
            return true;
        }
        self.restore.disowning.insert(raft_id);
        self.review_statuses();
        self.restore.disowning.len() > 1
    }

    pub(in crate::node) fn forget_disowning(&mut self, raft_id: u64) {
        if self.restore.disowning.remove(&raft_id) {
            self.review_statuses();
        }
    }

    /// This process's registration is applied, and with it every entry that an earlier process has acknowledged.
    pub(in crate::node) fn on_registered(&mut self) {
        (self.restore.is_copy, self.restore.is_lone_copy) = (false, false);
    }

    /// The brokers that may be voters, and for which this node waits before it takes part in an election.
    pub(in crate::node) fn awaited_voters(&self) -> Vec<BrokerId> {
        if !self.restore.is_copy || self.restore.awaits_nobody {
            return Vec::new();
        }
        let voters = self.image.voters();
        let mut awaited = BTreeMap::new();
        let mut wait_for = |member: &Member| _ = awaited.insert(member.raft_id, member.node_id);
        if self.image.is_only_voter(self.me.raft_id) {
            self.image.members().for_each(&mut wait_for);
        } else if self.intact_voters() < voters.len().div_ceil(2) {
            voters.values().for_each(&mut wait_for);
        }
        for (_, status) in self.all_of_same() {
            if status.applied.index > self.image.version() && !status.voters.keys().eq(voters.keys()) {
                awaited.extend(status.voters.iter().map(|(raft_id, node)| (*raft_id, BrokerId(*node))));
            }
        }
        awaited.retain(|raft_id, _| *raft_id != self.me.raft_id && self.heard_of_same(*raft_id).is_none());
        awaited.into_values().collect()
    }

    /// An only voter is elected without a message that [`Self::admits`] could hold back.
    pub(super) fn must_not_campaign(&self) -> bool {
        let may_campaign = self.raw.raft.state != StateRole::Leader && self.image.is_only_voter(self.me.raft_id);
        let has_listened = self.restore.leaderless_ticks >= LEADERLESS_TICKS_MIN;
        self.restore.is_copy && may_campaign && !(has_listened && self.may_elect(self.last_entry()))
    }

    /// Whether this node is the only member, and cannot have forgotten others.
    pub(in crate::node) fn is_surely_alone(&self) -> bool {
        self.is_alone() && !self.restore.is_copy
    }

    /// The observers that have applied an entry which every connected voter lacks. They block all elections.
    pub(in crate::node) fn observers_ahead(&self) -> Vec<BrokerId> {
        let of_voters = self.other_voters().filter_map(|voter| Some(self.heard_of_same(voter.raft_id)?.last));
        let newest = of_voters.fold(self.last_entry(), EntryId::max);
        let ahead = self.all_of_same().filter(|(_, status)| status.applied > newest);
        ahead.filter_map(|(raft_id, _)| Some(self.image.member(raft_id)?.node_id)).collect()
    }

    /// The change to propose if only copies can have elected this node, perhaps beside their originals.
    pub(super) fn restore_action(&self, id: u64) -> Option<Action> {
        // A broker with an empty directory has no history, and no records either.
        let is_any_intact = self.all_of_same().any(|(_, it)| !it.is_copy && it.history.latest_term_id().is_some());
        let action = if is_any_intact { Action::MarkVotersRestored(id) } else { Action::MarkRestored(id) };
        (self.restore.is_lone_copy || self.restore.is_copy && self.intact_voters() == 0).then_some(action)
    }

    /// Whether raft may see the message.
    pub(super) fn admits(&mut self, message: &Message) -> bool {
        if self.conflicts_with(message.from) {
            return false;
        }
        if self.rules.injected.vote_after_restore {
            return true;
        }
        let candidate = EntryId { term: message.log_term, index: message.index };
        match message.get_msg_type() {
            // Raft refuses such a candidate itself, and the refusal tells it the term.
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote if candidate < self.last_entry() => true,
            MessageType::MsgRequestPreVote => self.may_elect(candidate),
            MessageType::MsgRequestVote => self.may_elect(candidate) && !self.may_have_voted_in(message.term),
            // Without these, this node never becomes a candidate.
            MessageType::MsgRequestPreVoteResponse | MessageType::MsgTimeoutNow if !message.reject => {
                self.may_elect(self.last_entry())
            }
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot => self.may_follow(message),
            _ => true,
        }
    }

    fn may_follow(&mut self, message: &Message) -> bool {
        if !self.restore.is_copy || self.restore.knows_term || message.term < self.raw.raft.term {
            return true;
        }
        // A heartbeat with a context may be for a read, and then says nothing about the leader's ticks.
        if message.get_msg_type() == MessageType::MsgHeartbeat && message.context.is_empty() {
            let (term, count) = self.restore.unanswered;
            self.restore.unanswered = (message.term, if term == message.term { count + 1 } else { 1 });
        }
        self.restore.knows_term = self.restore.unanswered.1 >= HEARTBEATS_AS_PROOF || self.awaited_voters().is_empty();
        self.restore.knows_term
    }

    /// Call this whenever the image or a status has changed. It sets the fault if this node must stop.
    pub(super) fn review_statuses(&mut self) {
        let RestoreState { heard, disowning, conflicting: known, .. } = &self.restore;
        let heard = heard.keys().filter(|raft_id| self.conflicts_with(**raft_id));
        let disowning = disowning.iter().filter(|raft_id| self.image.member(**raft_id).is_some());
        let conflicting: BTreeSet<u64> = heard.chain(disowning).copied().collect();
        conflicting.difference(known).for_each(|raft_id| self.report_conflict(*raft_id));
        self.restore.conflicting = conflicting;
        let has_diverged = |raft_id| self.relation_of(raft_id) == HistoryRelation::Diverged;
        let diverged = self.other_voters().filter(|voter| has_diverged(voter.raft_id)).count();
        if diverged > self.image.voters().len() / 2 || has_diverged(self.raw.raft.leader_id) {
            self.fault = Some(
                "this broker's metadata differs from the cluster's: a controller was elected with the vote of a broker \
                 that was restored from an older copy. This broker keeps its records; see docs/operate/rare-cases.md#metadata-after-a-restore"
                    .to_owned(),
            );
        }
    }

    fn report_conflict(&self, raft_id: u64) {
        let broker = self.image.member(raft_id).map_or("a new member".into(), |it| format!("broker {}", it.node_id.0));
        if self.restore.disowning.contains(&raft_id) {
            tracing::error!(
                "metadata: {broker} runs with metadata from `recover-metadata`, in which this broker is \
                 no longer a member. This broker elects no controller while that one runs: stop one of the two \
                 (see docs/operate/rare-cases.md#resetting-a-brokers-metadata)"
            );
        } else if self.relation_of(raft_id) == HistoryRelation::Diverged {
            tracing::error!(
                "metadata: {broker} has other metadata than this one, and is ignored; see docs/operate/rare-cases.md#metadata-after-a-restore"
            );
        } else {
            tracing::warn!(
                "metadata: {broker} runs with metadata from `recover-metadata`. This broker follows it only if it finds \
                 no other controller; see docs/operate/rare-cases.md#resetting-a-brokers-metadata"
            );
        }
    }

    fn conflicts_with(&self, raft_id: u64) -> bool {
        match self.relation_of(raft_id) {
            // Raft's terms keep a predecessor from having any effect, and its answers bring it the snapshot.
            HistoryRelation::Same | HistoryRelation::Predecessor => false,
            HistoryRelation::Diverged => true,
            HistoryRelation::Successor => {
                self.raw.raft.leader_id != raft_id && self.restore.leaderless_ticks < LEADERLESS_TICKS_MIN
            }
        }
    }

    /// Whether this node may help to elect a candidate whose log ends with the entry `last`.
    fn may_elect(&self, last: EntryId) -> bool {
        let is_behind = |(raft_id, status): (u64, &NodeStatus)| {
            let may_be_ours = self.restore.is_copy && self.image.voters().contains_key(&raft_id);
            last < if may_be_ours { status.last } else { status.applied }
        };
        !self.restore.disowning.iter().any(|raft_id| self.image.member(*raft_id).is_some())
            && self.awaited_voters().is_empty()
            && !self.all_of_same().any(is_behind)
    }

    fn may_have_voted_in(&self, term: u64) -> bool {
        self.restore.is_copy && self.all_of_same().any(|(_, status)| status.term >= term)
    }

    fn relation_of(&self, raft_id: u64) -> HistoryRelation {
        self.restore.heard.get(&raft_id).map_or(HistoryRelation::Same, |status| status.relation_to(&self.image))
    }

    fn heard_of_same(&self, raft_id: u64) -> Option<&NodeStatus> {
        self.restore.heard.get(&raft_id).filter(|status| status.relation_to(&self.image) == HistoryRelation::Same)
    }

    fn all_of_same(&self) -> impl Iterator<Item = (u64, &NodeStatus)> {
        self.restore.heard.keys().filter_map(|raft_id| Some((*raft_id, self.heard_of_same(*raft_id)?)))
    }

    /// The number of other voters that are connected, and are no copies.
    fn intact_voters(&self) -> usize {
        self.other_voters().filter(|voter| self.heard_of_same(voter.raft_id).is_some_and(|it| !it.is_copy)).count()
    }

    fn other_voters(&self) -> impl Iterator<Item = &Member> {
        self.image.voters().values().filter(|voter| voter.raft_id != self.me.raft_id)
    }

    fn last_entry(&self) -> EntryId {
        let log = &self.raw.raft.raft_log;
        EntryId { term: log.last_term(), index: log.last_index() }
    }
}
