//! The controller's background work: fencing brokers that are silent or have exited, and moving leadership away
//! from sick brokers and back to preferred leaders.
//!
//! *Which core*: metadata.
//! *Invariants*: what the controller knows about the liveness of brokers and members is not inherited: it is collected
//! anew in each term.
//! *Not here*: how partitions change when a broker is fenced (controller).

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::change::{Action, Change};
use metadata::controller::balancer::Balancer;
use metadata::controller::{
    ElectionRounds, Liveness, MembersError, advance_reassignments, approach_voter_goal, end_adoptions, fence_brokers,
    raise_level_if_due, recompute_leaders, relieve_cut_off, relieve_demoted, relieve_storeless,
};
use metadata::image::{Image, Member};
use metadata::request::{HandOver, Heartbeat, Quorum, QuorumVoter, RegisterBroker, Request, SubmitError};
use model::Monotonic;
use model::standing::Standing;

use super::{ELECTION_TICKS, Machine};
use crate::node::TICK;

/// The leader keeps the entries that a slow member still needs, until the member has been silent for this long. After
/// that, the member gets a snapshot when it returns.
const MEMBER_SILENCE_MAX: Duration = Duration::from_secs(5);
const DEAF_AFTER: Duration = TICK.saturating_mul(ELECTION_TICKS as u32);
const ELECTION_TIME_MAX: Duration = DEAF_AFTER.saturating_mul(2);
const LONE_VOTER_DEAF_MAX: Duration = Duration::from_secs(10);
/// How often the controller looks for leaders that are cut off or demoted. While there are any, it visits every partition.
const RELIEF_INTERVAL: Duration = Duration::from_millis(500);

/// The active controller's in-memory state. Empty before this node's first term as the controller.
pub(super) struct ControllerState {
    term: u64,
    pub(super) liveness: Liveness,
    pub(super) balancer: Balancer,
    began: Monotonic,
    rounds: ElectionRounds,
    relieved: Monotonic,
    /// When the controller last did its duties.
    worked: Monotonic,
    members: BTreeMap<u64, MemberHeard>,
}

#[derive(Clone, Copy)]
struct MemberHeard {
    at: Monotonic,
    caught_up: Option<Monotonic>,
}

impl Default for ControllerState {
    fn default() -> ControllerState {
        ControllerState::new(0, Liveness::new(Duration::MAX, Monotonic(0)), Monotonic(0))
    }
}

impl ControllerState {
    fn new(term: u64, liveness: Liveness, now: Monotonic) -> ControllerState {
        let (balancer, rounds, members) = (Balancer::new(now), ElectionRounds::new(now), BTreeMap::new());
        ControllerState { term, liveness, balancer, began: now, rounds, relieved: now, worked: now, members }
    }
}

impl Machine {
    /// Takes what a broker's request says about that broker.
    pub(super) fn on_request(&mut self, request: &Request, now: Monotonic) {
        let ControllerState { liveness, balancer, rounds, .. } = &mut self.controller_state;
        match request {
            Request::RegisterBroker(RegisterBroker { registration }) => liveness.on_heard(registration.broker, 0, now),
            Request::Heartbeat(Heartbeat {
                broker, epoch, applied, stalled_followers, sheds_leaders, disk, ..
            }) if self.proposed.brokers().get(broker).is_some_and(|registered| registered.epoch == *epoch) => {
                liveness.on_heard(*broker, *applied, now);
                self.standings.on_disk_pace(*broker, *disk, now);
                self.standings.on_stalls_reported(*broker, stalled_followers, now);
                if *sheds_leaders {
                    rounds.on_shedding(*broker, now);
                }
            }
            Request::AlterConfigs(alter) => balancer.on_configs(&alter.resources),
            Request::ReportLoad(report) => balancer.on_load(report.broker, &report.load, now),
            Request::HandOver(HandOver { broker, .. }) => self.standings.on_disk_reported(*broker, now),
            Request::HandOverReplicas(it) => self.standings.on_replicas_reported(it.broker, &it.partitions, now),
            _ => {}
        }
    }

    /// The brokers that have failed lately. Only the controller's view counts.
    pub(in crate::node) fn standings(&self, now: Monotonic) -> Vec<Standing> {
        self.controller_term.map_or_else(Vec::new, |_| self.standings.describe(&self.image, now))
    }

    /// Advances `proposed` to `image` if it is behind, and initializes the controller state if a new term has begun.
    ///
    /// # Errors
    /// The metadata is not raised yet, so the controller may decide nothing.
    pub(super) fn sync_controller_state(&mut self, now: Monotonic) -> Result<(), SubmitError> {
        if self.proposed.version() < self.image.version() {
            self.proposed = Image::clone(&self.image);
        }
        if self.voter_against_raise().is_some() {
            return Err(SubmitError::Busy);
        }
        // The name comes first, or the raise would count as a part of the previous term.
        self.name_term();
        self.raise_old_metadata()?;
        if let Some(term) = self.controller_term.filter(|term| *term != self.controller_state.term) {
            let predecessor = self.leader_heard.filter(|(broker, _)| *broker != self.me.node_id);
            self.controller_state =
                ControllerState::new(term, Liveness::new(self.rules.session, now).after(predecessor), now);
            self.standings.forget_stalls();
            let changes = recompute_leaders(&self.proposed, &self.rules());
            // If raft does not accept these changes now, they are proposed again when a broker is next registered,
            // fenced or unfenced.
            let _ = self.propose_all(&changes);
        }
        Ok(())
    }

    /// Gives this controller's term its id in the history. A lone member has no peer to compare it with, unless it is a
    /// copy that has forgotten its peers, or may meet a copy of itself in a store.
    fn name_term(&mut self) {
        let id = self.seed.wrapping_add(self.raw.raft.term);
        if self.proposed.history().latest_term_id() != Some(id)
            && (self.proposed.members().nth(1).is_some()
                || self.restore_state.is_restored_member()
                || self.proposed.may_use_store())
        {
            // If raft does not accept the proposal now, it is repeated before the next one.
            let restored = self.restore_action(id);
            let mut changes = if restored.is_some() { end_adoptions(&self.proposed) } else { Vec::new() };
            changes.extend([Action::BeginTerm(id)].into_iter().chain(restored).map(Change::new));
            let _ = self.propose_all(&changes);
        }
    }

    /// Begins the controller's work as soon as this node becomes the controller, without waiting for the next tick.
    pub(super) fn begin_term(&mut self, now: Monotonic) {
        if self.controller_term.is_some_and(|term| term != self.controller_state.term) {
            self.run_controller_duties(now);
        }
    }

    /// If this node is the controller: fences brokers that are silent or have exited, raises the metadata level,
    /// changes voters, advances reassignments, and moves leaders back to their preferred brokers. Changes that raft
    /// does not accept now are proposed again later.
    pub(super) fn run_controller_duties(&mut self, now: Monotonic) {
        // A message may have ended this node's term since the last check, and raft would then forward proposals to the
        // new leader.
        self.watch_leadership();
        if self.controller_term.is_none() || self.sync_controller_state(now).is_err() {
            return;
        }
        if let Some(at) = self.deaf_until(now).filter(|_| !self.rules.injected.count_deafness.is_on()) {
            self.controller_state.liveness.on_deaf_until(at);
            if at == now {
                self.standings.forget_stalls();
            }
        }
        self.controller_state.worked = now;
        let mut gone = self.controller_state.liveness.expired(&self.proposed, &self.refusals, now);
        // The only member may run standalone, without heartbeats, and no broker could take its place.
        gone.retain(|broker| *broker != self.me.node_id || !self.is_alone());
        if !gone.is_empty() {
            let fences = fence_brokers(&self.proposed, &gone, &self.rules());
            let _ = self.propose_all(&fences);
        }
        self.raise_level();
        if !self.proposed.learners().is_empty() || self.proposed.voter_goal().is_some() {
            match approach_voter_goal(&self.proposed, &self.quorum(now)) {
                Ok(change) => _ = self.propose_all(change.as_slice()),
                Err(MembersError::IsController(_)) => self.transfer_leadership("this broker's vote moves", now),
                // Too few of the remaining voters answer.
                Err(_) => {}
            }
        }
        let _ = self.propose_all(&advance_reassignments(&self.proposed, &self.rules()));
        let _ = self.propose_all(&relieve_storeless(&self.proposed, &self.rules()));
        if now.since(self.controller_state.relieved) >= RELIEF_INTERVAL {
            self.controller_state.relieved = now;
            let _ = self.propose_all(&relieve_cut_off(&self.proposed, &self.standings, &self.rules(), now));
            let _ = self.propose_all(&relieve_demoted(&self.proposed, &self.rules()));
        }
        self.begin_planned_moves(now);
        let (rules, ControllerState { liveness, rounds, .. }) = (self.rules(), &mut self.controller_state);
        let known_everywhere = liveness.known_everywhere(&self.proposed);
        let elections = rounds.next(&self.proposed, (&rules, &self.standings), known_everywhere, now);
        let _ = self.propose_all(&elections);
    }

    /// When this node was last deaf, which means that the silence of other brokers proved nothing. Voters answer each
    /// tick, so the controller is deaf while it hears no majority of them. It is also deaf while its process is frozen.
    /// Before it became the controller, the node was deaf if it received no message for a session timeout, or for
    /// `ELECTION_TIME_MAX` if that is longer.
    fn deaf_until(&self, now: Monotonic) -> Option<Monotonic> {
        let ControllerState { began, worked, members, .. } = &self.controller_state;
        let heard_at = |raft_id: &u64| members.get(raft_id).map_or(*began, |heard| heard.at);
        let is_heard = |raft_id: &&u64| **raft_id == self.me.raft_id || now.since(heard_at(raft_id)) < DEAF_AFTER;
        let voters = self.image.voters();
        if voters.keys().filter(is_heard).count() <= voters.len() / 2 || now.since(*worked) >= DEAF_AFTER {
            return Some(now);
        }
        // A lone voter is its own majority. If several brokers fall silent at once, it suspects itself for a while.
        let has_several_others = self.image.live_brokers().filter(|it| it.id != self.me.node_id).nth(1).is_some();
        match self.anybody_heard.filter(|at| has_several_others && now.since(*at) >= DEAF_AFTER) {
            Some(at) => Some(now.min(at.after(LONE_VOTER_DEAF_MAX))),
            None => self.silence_ended,
        }
    }

    pub(super) fn raise_level(&mut self) {
        // If raft does not accept the proposal now, the next tick repeats it.
        let _ = self.propose_all(raise_level_if_due(&self.proposed, &self.builds).as_slice());
    }

    pub(super) fn on_member_heard(&mut self, raft_id: u64, now: Monotonic) {
        if self.anybody_heard.replace(now).is_some_and(|at| now.since(at) >= self.rules.session.max(ELECTION_TIME_MAX))
        {
            self.silence_ended = Some(now);
        }
        let raft = &self.raw.raft;
        if self.controller_term != Some(self.controller_state.term) {
            return;
        }
        let has_all = raft.prs().get(raft_id).is_some_and(|progress| progress.matched == raft.raft_log.last_index());
        let before = self.controller_state.members.get(&raft_id).and_then(|heard| heard.caught_up);
        let caught_up = if has_all { Some(now) } else { before };
        self.controller_state.members.insert(raft_id, MemberHeard { at: now, caught_up });
    }

    /// The other members that this node has heard from recently, each with the time of its last message.
    fn members_heard(&self, now: Monotonic) -> impl Iterator<Item = (u64, Monotonic)> {
        let heard = self.controller_state.members.iter().map(|(raft_id, heard)| (*raft_id, heard.at));
        heard.filter(move |(_, at)| now.since(*at) <= MEMBER_SILENCE_MAX)
    }

    /// Returns the recently active voter that has replicated the most entries, of those with a sound disk if there are
    /// any. Ties go to the voter heard from last.
    pub(super) fn best_successor(&self, now: Monotonic) -> Option<u64> {
        let matched = |raft_id| self.raw.raft.prs().get(raft_id).map_or(0, |progress| progress.matched);
        let voters = self.members_heard(now).filter(|(raft_id, _)| self.proposed.voters().contains_key(raft_id));
        voters.max_by_key(|(id, at)| (self.has_sound_disk(*id, now), matched(*id), *at)).map(|(raft_id, _)| raft_id)
    }

    fn has_sound_disk(&self, raft_id: u64, now: Monotonic) -> bool {
        self.proposed.voters().get(&raft_id).is_some_and(|voter| self.standings.has_sound_disk(voter.node_id, now))
    }

    /// Without such a successor, the role would only go round among failing disks.
    pub(in crate::node) fn has_successor_with_sound_disk(&self, now: Monotonic) -> bool {
        self.best_successor(now).is_some_and(|raft_id| self.has_sound_disk(raft_id, now))
    }

    /// Index of the last entry that every active member has, or will have once it receives its pending snapshot.
    /// Members that were silent for longer than [`MEMBER_SILENCE_MAX`] do not count.
    pub(super) fn held_by_all_heard(&self, now: Monotonic) -> u64 {
        if self.controller_term != Some(self.controller_state.term) {
            return u64::MAX;
        }
        let progress = self.members_heard(now).filter_map(|(raft_id, _)| self.raw.raft.prs().get(raft_id));
        progress.map(|progress| progress.matched.max(progress.pending_snapshot)).min().unwrap_or(u64::MAX)
    }

    /// The state of the group, as its leader sees it.
    pub(super) fn quorum(&self, now: Monotonic) -> Quorum {
        let raft = &self.raw.raft;
        let ms_ago = |at: Monotonic| u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX);
        let describe = |member: &Member| {
            let heard = self.controller_state.members.get(&member.raft_id);
            let is_me = member.raft_id == self.me.raft_id;
            QuorumVoter {
                node: member.node_id,
                directory_id: member.directory_id,
                durable_index: raft.prs().get(member.raft_id).map_or(0, |progress| progress.matched),
                heard_ms_ago: if is_me { Some(0) } else { heard.map(|heard| ms_ago(heard.at)) },
                caught_up_ms_ago: if is_me { Some(0) } else { heard.and_then(|heard| heard.caught_up).map(ms_ago) },
            }
        };
        Quorum {
            leader: self.me.node_id,
            term: raft.term,
            committed_index: raft.raft_log.committed,
            voters: self.proposed.voters().values().map(describe).collect(),
            learners: self.proposed.learners().values().map(describe).collect(),
        }
    }
}
