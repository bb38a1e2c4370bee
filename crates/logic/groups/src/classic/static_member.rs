//! Static members (KIP-345, KIP-814): a restarted client joins without a member id, and takes the place of its
//! predecessor.
//!
//! The client always gets a new member id, so that a predecessor that still runs is fenced. In a stable group this
//! needs no rebalance, but the log must have the new id before the client gets it.

use std::sync::Arc;

use super::members::{MemberProtocol, Parked, protocols_of};
use super::{Group, Phase, refuse, refuse_join};
use crate::context::{Context, Purpose};
use crate::{Error, Join, Joined, Response, Ticket, WriteError};

/// A join whose member id is being written to the log.
#[derive(Debug)]
pub(crate) struct StaticJoin {
    pub(crate) group_id: Arc<str>,
    pub(crate) ticket: Ticket,
    member_id: Arc<str>,
    instance_id: Option<Arc<str>>,
    /// All protocols of the member: the log has only the one that the group uses.
    protocols: Vec<MemberProtocol>,
    /// The group's leader before the join. If the member itself was the leader, this is its old id.
    old_leader: Option<Arc<str>>,
    supports_skip_assignment: bool,
}

impl Group {
    /// Replaces `old_id` by `new_id`, with the protocols and timeouts of the request.
    pub(super) fn rejoin_static(
        &mut self,
        cx: &mut Context<'_>,
        ticket: Ticket,
        request: &Join<'_>,
        old_id: &str,
        new_id: Arc<str>,
    ) {
        let protocols = protocols_of(request);
        let next_protocol = self.members.preferred_protocol(Some((old_id, &protocols)));
        if matches!(self.phase, Phase::Stable { .. }) && next_protocol == self.protocol {
            return self.write_static_join(cx, ticket, request, old_id, new_id);
        }
        let Some(mut member) = self.members.remove(old_id) else { return };
        refuse(cx.effects, &mut member, Error::FencedInstanceId);
        member.update(request);
        member.id = new_id.clone();
        member.parked = Parked::Join(ticket);
        self.members.insert(member);
        if self.leader.as_deref() == Some(old_id) {
            self.leader = Some(new_id);
        }
        // The leader may already be computing an assignment for the old id.
        self.rebalance(cx);
    }

    /// Writes the new member id to the log. The member in memory changes when the record is replayed.
    fn write_static_join(
        &mut self,
        cx: &mut Context<'_>,
        ticket: Ticket,
        request: &Join<'_>,
        old_id: &str,
        new_id: Arc<str>,
    ) {
        let Some(mut successor) = self.members.get(old_id).cloned() else { return };
        successor.update(request);
        successor.id = new_id;
        let is_leader = self.leader.as_deref() == Some(old_id);
        let leader = if is_leader { Some(&successor.id) } else { self.leader.as_ref() };
        let members = self.members.iter().map(|member| if *member.id == *old_id { &successor } else { member });
        let members = members.map(|member| (member, &member.assignment[..]));
        let record = self.record_of(self.state_timestamp_ms, leader.map(|id| &**id), members);
        let join = StaticJoin {
            group_id: self.id.clone(),
            ticket,
            member_id: successor.id,
            instance_id: successor.instance_id,
            protocols: successor.protocols,
            old_leader: self.leader.clone(),
            supports_skip_assignment: request.supports_skip_assignment,
        };
        cx.write(vec![record], Purpose::StaticJoin(Box::new(join)));
    }

    /// Handles the outcome of the write. If the group has begun a rebalance meanwhile, this is a join like any other.
    pub(crate) fn on_static_join(&mut self, cx: &mut Context<'_>, join: StaticJoin, outcome: Result<(), WriteError>) {
        let StaticJoin { ticket, member_id, .. } = join;
        // Another client with the same instance id may have joined since.
        let check = self.members.check(&member_id, join.instance_id.as_deref()).map(|_| ());
        if let Some(member) = self.members.get_mut(&member_id) {
            member.protocols = join.protocols;
        }
        if let Err(error) = outcome.map_err(Error::from).and(check) {
            return refuse_join(cx.effects, ticket, error, Arc::default());
        }
        match self.phase {
            Phase::Preparing { .. } => {
                self.park_join(cx, ticket, &member_id);
                self.rebalance(cx);
            }
            Phase::Completing { .. } => self.answer_current(cx, ticket, &member_id),
            Phase::Stable { .. } | Phase::Empty => {
                self.touch(cx, &member_id);
                let Some(member) = self.members.get(&member_id) else { return };
                let joined = self.joined(member);
                let is_leader = joined.leader == member_id;
                let joined = if join.supports_skip_assignment {
                    Joined { skip_assignment: is_leader, ..joined }
                } else {
                    // Report the old leader id, so that the client does not consider itself the leader and computes no
                    // assignment.
                    Joined { leader: join.old_leader.unwrap_or_default(), members: Vec::new(), ..joined }
                };
                cx.answer(ticket, Response::Join(Ok(joined)));
            }
        }
    }
}
