//! The join phase of a rebalance: waits for the members, then starts the next generation.

use bytes::Bytes;

use super::{Group, InitialDelay, Member, Parked, Phase, refuse};
use crate::context::{Context, Purpose};
use crate::effects::Notices;
use crate::{Error, Joined, JoinedMember, Missed, Response, limits};

impl Group {
    /// Starts a rebalance after the members or their protocols have changed. If a rebalance is already in its join
    /// phase, completes that phase provided that all members have joined.
    pub(super) fn rebalance(&mut self, cx: &mut Context<'_>) {
        match self.phase {
            Phase::Preparing { .. } => self.complete_if_all_joined(cx),
            Phase::Empty => {
                cx.rebalances.started += 1;
                let delay_ms = i64::from(cx.settings.initial_rebalance_delay_ms);
                let remaining_ms = self.rebalance_timeout_ms() - delay_ms;
                let initial = Some(InitialDelay { remaining_ms, has_new_member: false });
                self.phase = Phase::Preparing { deadline: cx.deadline_in(delay_ms), initial };
            }
            Phase::Completing { .. } | Phase::Stable { .. } => {
                cx.rebalances.failed += u64::from(self.is_rebalancing());
                cx.rebalances.started += 1;
                self.refuse_syncs(cx, Error::RebalanceInProgress);
                for member in self.members.iter_mut() {
                    (member.must_sync, member.assignment) = (false, Bytes::new());
                }
                self.phase = Phase::Preparing { deadline: cx.deadline_in(self.rebalance_timeout_ms()), initial: None };
                self.complete_if_all_joined(cx);
            }
        }
    }

    /// Answers all parked SyncGroup requests with an error, and restarts those members' session timers.
    pub(super) fn refuse_syncs(&mut self, cx: &mut Context<'_>, error: Error) {
        for member in self.members.iter_mut().filter(|member| matches!(member.parked, Parked::Sync(_))) {
            refuse(cx.effects, member, error);
            member.session_deadline = cx.deadline_in(member.session_timeout_ms);
        }
    }

    /// Starts the next generation if all members have joined. The first rebalance of an empty group always waits for
    /// its deadline.
    fn complete_if_all_joined(&mut self, cx: &mut Context<'_>) {
        let is_initial = matches!(self.phase, Phase::Preparing { initial: Some(_), .. });
        if !is_initial && self.pending.is_empty() && self.members.iter().all(Member::has_joined) {
            self.complete_join(cx);
        }
    }

    /// Called when the time to join is over: extends the initial delay if new members have joined, otherwise starts the
    /// next generation.
    pub(super) fn on_join_deadline(&mut self, cx: &mut Context<'_>) {
        match &mut self.phase {
            Phase::Preparing { deadline, initial: Some(initial) }
                if initial.has_new_member && initial.remaining_ms > 0 =>
            {
                let delay_ms = initial.remaining_ms.min(cx.settings.initial_rebalance_delay_ms.into());
                *deadline = cx.deadline_in(delay_ms);
                *initial = InitialDelay { remaining_ms: initial.remaining_ms - delay_ms, has_new_member: false };
            }
            _ => self.complete_join(cx),
        }
    }

    /// Starts the next generation with the members that joined, and with the static members, which may be restarting.
    fn complete_join(&mut self, cx: &mut Context<'_>) {
        let stays = |member: &Member| member.has_joined() || member.instance_id.is_some();
        let late = self.members.iter().filter(|member| !stays(member)).map(|member| member.id.clone()).collect();
        cx.effects.report(&self.id, Missed::Join, late);
        self.members.retain(stays);
        let first_joined = self.members.iter().find(|member| member.has_joined()).map(|member| member.id.clone());
        if first_joined.is_none() && !self.members.is_empty() {
            self.phase = Phase::Preparing { deadline: cx.deadline_in(self.rebalance_timeout_ms()), initial: None };
            return;
        }
        self.generation = self.generation.checked_add(1).unwrap_or(0);
        let has_leader = self.leader.as_deref().and_then(|id| self.members.get(id)).is_some_and(Member::has_joined);
        if !has_leader {
            self.leader = first_joined;
        }
        self.protocol = self.members.preferred_protocol(None);
        if self.members.is_empty() {
            // The group becomes empty when this record is replayed. If the append is refused, the write is retried at
            // the new deadline.
            self.phase = Phase::Preparing { deadline: cx.deadline_in(limits::RETRY_MS), initial: None };
            let record = self.record(cx.now.wall_ms, |_| &[]);
            cx.write(vec![record], Purpose::Unawaited);
        } else {
            self.phase = Phase::Completing { sync_deadline: cx.deadline_in(self.rebalance_timeout_ms()), write: None };
            self.answer_joins(cx);
        }
    }

    fn answer_joins(&mut self, cx: &mut Context<'_>) {
        for member in self.members.iter() {
            if let Parked::Join(ticket) = member.parked {
                cx.answer(ticket, Response::Join(Ok(self.joined(member))));
            }
        }
        for member in self.members.iter_mut().filter(|member| member.has_joined()) {
            (member.parked, member.is_new, member.must_sync) = (Parked::None, false, true);
            member.session_deadline = cx.deadline_in(member.session_timeout_ms);
        }
    }

    /// The JoinGroup response with the current generation, for one member.
    pub(super) fn joined(&self, member: &Member) -> Joined {
        let is_leader = self.leader.as_ref() == Some(&member.id);
        Joined {
            member_id: member.id.clone(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            leader: self.leader.clone().unwrap_or_default(),
            members: if is_leader { self.joined_members() } else { Vec::new() },
            skip_assignment: false,
        }
    }

    fn joined_members(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.iter().map(|member| JoinedMember {
            member_id: member.id.clone(),
            instance_id: member.instance_id.clone(),
            metadata: member.metadata(protocol),
        });
        members.collect()
    }

    /// How long the slowest member may take to join or to sync.
    fn rebalance_timeout_ms(&self) -> i64 {
        let timeouts_ms = self.members.iter().map(|member| member.rebalance_timeout_ms);
        timeouts_ms.fold(limits::MIN_REBALANCE_MS, i32::max).into()
    }
}
