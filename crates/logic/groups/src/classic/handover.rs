//! The classic group's side of a conversion to or from a KIP-848 group.

use std::collections::BTreeMap;

use super::members::{Member, Parked};
use super::{CONSUMER, Group, Phase, refuse};
use crate::Error;
use crate::context::Context;
use crate::record::GroupValue;

/// The assignors whose members need only their partitions. librdkafka repeats a member's own data in its assignment.
const PLAIN_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

/// What a KIP-848 group takes over.
pub(crate) struct Handover<'a> {
    pub(crate) generation: i32,
    /// Each with its last assignment. That comes from the record, because a rebalance clears the assignments in memory.
    pub(crate) members: Vec<(&'a Member, &'a [u8])>,
    /// Whether the members may need what their assignments say besides partitions.
    pub(crate) needs_user_data: bool,
}

impl Group {
    /// `None` if the members are not consumers.
    pub(crate) fn handover(&self) -> Option<Handover<'_>> {
        let recorded = self.recorded.as_deref().and_then(|recorded| GroupValue::read(recorded).ok());
        let recorded = recorded.into_iter().flat_map(|recorded| recorded.members);
        let assignments: BTreeMap<_, _> = recorded.map(|member| (member.member_id, member.assignment)).collect();
        let members = self.members.iter().map(|it| (it, assignments.get(&*it.id).copied().unwrap_or_default()));
        (self.members.is_empty() || *self.protocol_type == *CONSUMER).then(|| Handover {
            generation: self.generation,
            members: members.collect(),
            needs_user_data: !self.protocol.as_deref().is_some_and(|name| PLAIN_ASSIGNORS.contains(&name)),
        })
    }

    /// Tells the clients that wait for this group to join again, because a KIP-848 group is about to replace it. If that
    /// write is refused, they find this group as it was.
    pub(crate) fn release_clients(&mut self, cx: &mut Context<'_>) {
        self.pending.clear();
        for member in self.members.iter_mut().filter(|member| member.parked != Parked::None) {
            refuse(cx.effects, member, Error::Converted);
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
