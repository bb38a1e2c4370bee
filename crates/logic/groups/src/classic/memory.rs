//! The memory that a group is charged for, apart from its offsets, and how much more a request would need.

use super::Group;
use crate::memory::{ASSIGNMENT_BYTES_INCLUDED, GROUP_BYTES, member_bytes};
use crate::{Join, Memory, Sync};

/// A member may rejoin with this many protocols of the size of its one, also while the budget is used up.
const PROTOCOLS_REOFFERED_MAX: usize = 4;

impl Group {
    pub(crate) fn memory(&self) -> Memory {
        let sizes = self.members.iter().map(|member| member.bytes()).chain(self.pending.keys().map(|id| id.len()));
        let members: usize = sizes.map(member_bytes).sum();
        let (own, recorded) = (GROUP_BYTES + self.id.len() + self.protocol_type.len(), self.recorded_bytes());
        match self.members.is_empty() {
            true => Memory { groups: own + recorded, members },
            false => Memory { groups: own, members: members + recorded },
        }
    }

    pub(crate) fn growth_by_join(&self, request: &Join<'_>) -> usize {
        let pending = self.pending.contains_key(request.member_id).then_some(request.member_id.len());
        // A load restores only the protocol that the group has selected, and the member offers all of them again.
        let restored = |protocols: usize| {
            if protocols == 1 { request.protocols.len().clamp(1, PROTOCOLS_REOFFERED_MAX) } else { 1 }
        };
        let present = self.joining(request).map(|member| member.bytes() * restored(member.protocols.len())).or(pending);
        request.member_bytes().saturating_sub(present.map_or(0, member_bytes))
    }

    pub(crate) fn growth_by_sync(&self, request: &Sync<'_>) -> usize {
        let assigned: usize = request.assignments.iter().map(|member| member.assignment.len()).sum();
        assigned.saturating_sub(self.recorded_bytes().max(self.members.len() * ASSIGNMENT_BYTES_INCLUDED))
    }

    fn recorded_bytes(&self) -> usize {
        self.recorded.as_ref().map_or(0, |recorded| recorded.len())
    }
}

impl Join<'_> {
    /// Size of the member's strings and subscriptions, without the id that the coordinator gives it.
    pub(super) fn bytes(&self) -> usize {
        let texts = self.client_id.len() + self.client_host.len() + self.instance_id.map_or(0, str::len);
        texts + self.protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len()).sum::<usize>()
    }

    /// The charge for the member that joins.
    pub(crate) fn member_bytes(&self) -> usize {
        member_bytes(self.bytes())
    }
}
