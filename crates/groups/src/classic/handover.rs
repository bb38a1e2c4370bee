//! The classic group's part in a change of protocol.

use std::collections::BTreeMap;

use super::members::{Member, Parked};
use super::{CONSUMER, Group, Phase, refuse};
use crate::Error;
use crate::context::Context;
use crate::record::GroupValue;

impl Group {
    /// The generation, and each member with its last assignment. That comes from the record, because a rebalance clears
    /// the assignments in memory. `None` if the members are not consumers.
    pub(crate) fn handover(&self) -> Option<(i32, Vec<(&Member, &[u8])>)> {
        let recorded = self.recorded.as_deref().and_then(|recorded| GroupValue::read(recorded).ok());
        let recorded = recorded.into_iter().flat_map(|recorded| recorded.members);
        let assignments: BTreeMap<_, _> = recorded.map(|member| (member.member_id, member.assignment)).collect();
        let members = self.members.iter().map(|it| (it, assignments.get(&*it.id).copied().unwrap_or_default()));
        (self.members.is_empty() || *self.protocol_type == *CONSUMER).then(|| (self.generation, members.collect()))
    }

    /// Tells the clients that wait for this group to join again, because a KIP-848 group is about to replace it. If that
    /// write is refused, they find this group as it was.
    pub(crate) fn release_clients(&mut self, cx: &mut Context<'_>) {
        self.pending.clear();
        for member in self.members.iter_mut().filter(|member| member.parked != Parked::None) {
            refuse(cx.effects, member, Error::RebalanceInProgress);
            member.session_deadline = cx.deadline_in(member.session_timeout_ms);
        }
    }

    /// Starts the sessions of members that came from a record. A group that was a KIP-848 group before has no leader to
    /// assign partitions and watch the topics, so it rebalances.
    pub(crate) fn settle(&mut self, cx: &mut Context<'_>) {
        for member in self.members.iter_mut().filter(|member| member.session_deadline == u64::MAX) {
            member.session_deadline = cx.deadline_in(member.session_timeout_ms);
        }
        if self.leader.is_none() && matches!(self.phase, Phase::Stable { .. }) {
            self.rebalance(cx);
        }
    }
}
