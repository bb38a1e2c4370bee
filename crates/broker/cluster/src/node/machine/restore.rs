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
//! *Not here*: how a copy is recognised (`raft_log::origin`), the states of a copy (`restore_state`), the record of the
//! statuses (`member_statuses`), how histories are compared (`metadata::image`).

use std::collections::BTreeMap;

use metadata::change::Action;
use metadata::image::{History, HistoryRelation, Member};
use model::BrokerId;
use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, StateRole};

use super::restore_state::RestoreState;
use super::{ELECTION_TICKS, Machine};
use crate::peer::status::{EntryId, NodeStatus, StatusKey};

/// After this many ticks without a leader, a node assumes that no majority of its voters runs: a running majority would
/// have elected a leader by then.
const LEADERLESS_TICKS_MIN: usize = 3 * ELECTION_TICKS;

impl Machine {
    pub(in crate::node) fn status(&self) -> NodeStatus {
        let raft = &self.raw.raft;
        let index = self.image.version();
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
            is_copy: self.restore_state.is_restored_member(),
            has_controller: self.is_caught_up(),
            serving: self.image.voters().values().filter_map(serving).collect(),
            voters: self.image.voters().values().map(|voter| (voter.raft_id, voter.node_id.0)).collect(),
        }
    }

    pub(in crate::node) fn status_key(&self) -> StatusKey {
        StatusKey {
            history: (self.image.history().id, self.image.version() / History::REACH),
            term_id: self.image.history().latest_term_id(),
            is_copy: self.restore_state.is_restored_member(),
            voters: self.image.voters().keys().copied().fold(0, u64::wrapping_add),
        }
    }

    /// Handles the status that a member has sent. `None`: the member is no longer connected.
    pub(in crate::node) fn on_status(&mut self, raft_id: u64, status: Option<NodeStatus>) {
        if let Some(status) = &status
            && status.relation_to(&self.image) == HistoryRelation::Same
        {
            let is_forgotten = |registration: &u64| *registration > self.last_entry().index;
            if !self.restore_state.is_restored_member()
                && status.serving.get(&self.me.raft_id).is_some_and(is_forgotten)
            {
                tracing::warn!(
                    "metadata: this data directory is a copy: the broker has run with a newer one. See docs/operate/rare-cases.md#metadata-after-a-restore"
                );
                self.restore_state.on_forgotten_registration();
            }
            if self.restore_state.is_restored_member() && status.term > self.raw.raft.term {
                self.raw.raft.become_follower(status.term, INVALID_ID);
                self.set_election_timeout();
            }
        }
        self.statuses.set(raft_id, status);
        self.review_statuses();
    }

    /// A member says that this node was removed. Returns whether that is final: the removal is a committed entry of
    /// this node's own history, or two members have gone on without it.
    pub(in crate::node) fn on_disowned(&mut self, raft_id: u64, status: Option<&NodeStatus>) -> bool {
        if status.is_none_or(|status| status.relation_to(&self.image) == HistoryRelation::Same) {
            return true;
        }
        let excluding_count = self.statuses.note_excludes_us(raft_id);
        self.review_statuses();
        excluding_count > 1
    }

    pub(in crate::node) fn forget_disowning(&mut self, raft_id: u64) {
        if self.statuses.clear_excludes_us(raft_id) {
            self.review_statuses();
        }
    }

    /// Lifts the limits on voting and on answering leaders that apply after a restore from a backup. Call this once the
    /// broker registration of this process is applied. The node has then also applied every entry that it may have
    /// acknowledged before the restore.
    pub(in crate::node) fn on_registered(&mut self) {
        self.restore_state.on_registered();
    }

    /// The brokers that may be voters, and for which this node waits before it takes part in an election.
    pub(in crate::node) fn awaited_voters(&self) -> Vec<BrokerId> {
        if !self.restore_state.is_restored_member() || self.skips_lost_voters {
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
        for (_, status) in self.statuses.statuses_with_same_history(&self.image) {
            if status.applied.index > self.image.version() && !status.voters.keys().eq(voters.keys()) {
                awaited.extend(status.voters.iter().map(|(raft_id, node)| (*raft_id, BrokerId(*node))));
            }
        }
        awaited.retain(|raft_id, _| {
            *raft_id != self.me.raft_id && self.statuses.status_if_same_history(*raft_id, &self.image).is_none()
        });
        awaited.into_values().collect()
    }

    /// Whether raft's timer must be held, because this node was restored from a backup, believes that it is the only
    /// voter, and would elect itself before it has heard from other members. An only voter needs no message to be
    /// elected, so withholding messages in [`Self::admits`] cannot stop it.
    pub(super) fn must_not_campaign(&self) -> bool {
        let may_campaign = self.raw.raft.state != StateRole::Leader && self.image.is_only_voter(self.me.raft_id);
        let has_listened = self.leaderless_ticks >= LEADERLESS_TICKS_MIN;
        self.restore_state.is_restored_member() && may_campaign && !(has_listened && self.may_elect(self.last_entry()))
    }

    /// Whether this node is the only member, and cannot have forgotten others.
    pub(in crate::node) fn is_surely_alone(&self) -> bool {
        self.is_alone() && !self.restore_state.is_restored_member()
    }

    /// The observers that have applied an entry which every connected voter lacks. They block all elections.
    pub(in crate::node) fn observers_ahead(&self) -> Vec<BrokerId> {
        let of_voters = self
            .other_voters()
            .filter_map(|voter| Some(self.statuses.status_if_same_history(voter.raft_id, &self.image)?.last));
        let newest = of_voters.fold(self.last_entry(), EntryId::max);
        let ahead = self.statuses.statuses_with_same_history(&self.image).filter(|(_, status)| status.applied > newest);
        ahead.filter_map(|(raft_id, _)| Some(self.image.member(raft_id)?.node_id)).collect()
    }

    /// The metadata change that records a restore, if this node was restored from a backup and every connected voter
    /// was too. Only restored voters can then have elected this node, and the brokers from which the backups were taken
    /// may still be running elsewhere.
    pub(super) fn restore_action(&self, id: u64) -> Option<Action> {
        // A broker with an empty directory has no history, and no records either.
        let is_any_intact = self
            .statuses
            .statuses_with_same_history(&self.image)
            .any(|(_, it)| !it.is_copy && it.history.latest_term_id().is_some());
        let action = if is_any_intact { Action::MarkVotersRestored(id) } else { Action::MarkRestored(id) };
        match self.restore_state {
            RestoreState::Intact(_) => None,
            RestoreState::RestoredMember(_) => (self.intact_voters() == 0).then_some(action),
            RestoreState::RestoredStandalone => Some(action),
        }
    }

    /// Whether raft may see the message.
    pub(super) fn admits(&mut self, message: &Message) -> bool {
        let accepts_recovered_metadata = self.accepts_recovered_metadata()(message.from);
        if self.statuses.has_conflicting_history(message.from, &self.image, accepts_recovered_metadata) {
            return false;
        }
        if self.rules.injected.vote_after_restore.is_on() {
            return true;
        }
        let candidate = EntryId { term: message.log_term, index: message.index };
        match message.get_msg_type() {
            // A request from a candidate whose log is behind this node's is safe to pass on: raft refuses the vote, and
            // the refusal tells the candidate the current term.
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote if candidate < self.last_entry() => true,
            MessageType::MsgRequestPreVote => self.may_elect(candidate),
            MessageType::MsgRequestVote => self.may_elect(candidate) && !self.may_have_voted_in(message.term),
            // Withholding these two messages keeps this node from becoming a candidate.
            MessageType::MsgRequestPreVoteResponse | MessageType::MsgTimeoutNow if !message.reject => {
                self.may_elect(self.last_entry())
            }
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot => self.may_follow(message),
            _ => true,
        }
    }

    /// Whether this append, heartbeat or snapshot from a leader may be passed to raft. A node restored from a backup
    /// withholds them until it knows that the leader has not been deposed.
    fn may_follow(&mut self, message: &Message) -> bool {
        if self.restore_state.may_answer_leader() || message.term < self.raw.raft.term {
            return true;
        }
        // A heartbeat with a context may be for a read, and then says nothing about the leader's ticks.
        let is_tick_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat && message.context.is_empty();
        let awaits_voters = !self.awaited_voters().is_empty();
        self.restore_state.on_leader_message(message.term, is_tick_heartbeat, awaits_voters);
        self.restore_state.may_answer_leader()
    }

    /// Logs each member whose metadata has begun to conflict with this node's, and sets `fault` if this node must stop.
    /// Call this whenever the image or a status has changed.
    pub(super) fn review_statuses(&mut self) {
        let accepts_recovered_metadata = self.accepts_recovered_metadata();
        for raft_id in self.statuses.update_conflicts(&self.image, accepts_recovered_metadata) {
            self.report_conflict(raft_id);
        }
        let has_diverged = |raft_id| self.statuses.history_relation(raft_id, &self.image) == HistoryRelation::Diverged;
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
        if self.statuses.excludes_us(raft_id) {
            tracing::error!(
                "metadata: {broker} runs with metadata from `recover-metadata`, in which this broker is \
                 no longer a member. This broker elects no controller while that one runs: stop one of the two \
                 (see docs/operate/rare-cases.md#resetting-a-brokers-metadata)"
            );
        } else if self.statuses.history_relation(raft_id, &self.image) == HistoryRelation::Diverged {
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

    /// Returns a predicate over raft ids: whether this node would replace its metadata with what `recover-metadata` has
    /// produced on that member. It would if that member is its leader already, or if it has had no leader for a while.
    fn accepts_recovered_metadata(&self) -> impl Fn(u64) -> bool + use<> {
        let leader_id = self.raw.raft.leader_id;
        let is_leaderless = self.leaderless_ticks >= LEADERLESS_TICKS_MIN;
        move |raft_id| raft_id == leader_id || is_leaderless
    }

    /// Whether this node may help to elect a candidate whose log ends with the entry `last`.
    fn may_elect(&self, last: EntryId) -> bool {
        let is_behind = |(raft_id, status): (u64, &NodeStatus)| {
            // A node restored from a backup may have acknowledged any entry in another voter's log, and then forgotten
            // it. So the candidate must have all entries of that voter, and not only the applied ones.
            let may_be_ours = self.restore_state.is_restored_member() && self.image.voters().contains_key(&raft_id);
            last < if may_be_ours { status.last } else { status.applied }
        };
        self.statuses.members_excluding_us(&self.image).next().is_none()
            && self.awaited_voters().is_empty()
            && !self.statuses.statuses_with_same_history(&self.image).any(is_behind)
    }

    /// Whether this node was restored from a backup, and may have cast a vote in `term` that it has forgotten.
    fn may_have_voted_in(&self, term: u64) -> bool {
        self.restore_state.is_restored_member()
            && self.statuses.statuses_with_same_history(&self.image).any(|(_, status)| status.term >= term)
    }

    /// The number of other voters that are connected, and are no copies.
    fn intact_voters(&self) -> usize {
        self.other_voters()
            .filter(|voter| {
                self.statuses.status_if_same_history(voter.raft_id, &self.image).is_some_and(|it| !it.is_copy)
            })
            .count()
    }

    fn other_voters(&self) -> impl Iterator<Item = &Member> {
        self.image.voters().values().filter(|voter| voter.raft_id != self.me.raft_id)
    }

    fn last_entry(&self) -> EntryId {
        let log = &self.raw.raft.raft_log;
        EntryId { term: log.last_term(), index: log.last_index() }
    }
}
