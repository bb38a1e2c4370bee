//! JoinGroup: which clients the group admits, and what a join does in each state.

use std::sync::Arc;

use super::members::{Member, Parked};
use super::{Group, Phase, refuse, refuse_join};
use crate::context::Context;
use crate::{Error, Join, Response, Ticket, limits};

impl Group {
    pub(crate) fn join(&mut self, cx: &mut Context<'_>, ticket: Ticket, request: &Join<'_>) {
        if !self.has_room(cx, request) {
            refuse_join(cx.effects, ticket, Error::GroupMaxSizeReached, Arc::default());
            // Clients do not retry after this error, so remove the client if it is a member.
            let was_member = self.remove(cx, request.member_id);
            self.on_removed(cx, was_member);
        } else if !self.has_common_protocol(request) {
            refuse_join(cx.effects, ticket, Error::InconsistentGroupProtocol, request.member_id.into());
        } else if request.member_id.is_empty() {
            self.join_without_id(cx, ticket, request);
        } else if request.instance_id.is_none() && self.pending.remove(request.member_id).is_some() {
            self.add(cx, ticket, request, request.member_id.into());
        } else {
            match self.members.check(request.member_id, request.instance_id) {
                Ok(_) => self.rejoin(cx, ticket, request),
                Err(error) => refuse_join(cx.effects, ticket, error, request.member_id.into()),
            }
        }
    }

    /// Whether the group may admit the client. Pending members count too. If the limit was lowered below the size of
    /// the group, the first members to rejoin stay.
    fn has_room(&self, cx: &Context<'_>, request: &Join<'_>) -> bool {
        if self.members.bytes() + request.bytes() > limits::MEMBER_BYTES {
            return false;
        }
        match self.joining(request) {
            Some(member) if matches!(self.phase, Phase::Preparing { .. }) => {
                member.has_joined()
                    || self.members.iter().filter(|member| member.has_joined()).count() < cx.max_members()
            }
            Some(_) => true,
            None => {
                self.pending.contains_key(request.member_id)
                    || self.members.len() + self.pending.len() < cx.max_members()
            }
        }
    }

    /// The member that joins again, or that a static member replaces.
    pub(super) fn joining(&self, request: &Join<'_>) -> Option<&Member> {
        match request.instance_id {
            Some(instance_id) if request.member_id.is_empty() => self.members.with_instance_id(instance_id),
            _ => self.members.get(request.member_id),
        }
    }

    fn has_common_protocol(&self, request: &Join<'_>) -> bool {
        let names = request.protocols.iter().map(|protocol| protocol.name);
        if request.protocols.len() > limits::PROTOCOLS {
            false
        } else if self.members.is_empty() {
            !request.protocol_type.is_empty() && !request.protocols.is_empty()
        } else {
            *self.protocol_type == *request.protocol_type && self.members.support_one_of(names)
        }
    }

    fn join_without_id(&mut self, cx: &mut Context<'_>, ticket: Ticket, request: &Join<'_>) {
        let prefix = request.instance_id.unwrap_or(request.client_id);
        let member_id: Arc<str> = format!("{prefix}-{}", request.fresh_uuid).into();
        let replaced = request.instance_id.and_then(|instance_id| self.members.with_instance_id(instance_id));
        if let Some(replaced) = replaced {
            let replaced = replaced.id.clone();
            self.rejoin_static(cx, ticket, request, &replaced, member_id);
        } else if request.instance_id.is_none() && request.can_require_member_id {
            self.pending.insert(member_id.clone(), cx.deadline_in(request.session_timeout_ms));
            refuse_join(cx.effects, ticket, Error::MemberIdRequired, member_id);
        } else {
            self.add(cx, ticket, request, member_id);
        }
    }

    fn add(&mut self, cx: &mut Context<'_>, ticket: Ticket, request: &Join<'_>, member_id: Arc<str>) {
        assert!(self.members.get(&member_id).is_none(), "each join comes with a fresh uuid");
        if self.members.is_empty() {
            self.protocol_type = request.protocol_type.into();
        }
        if let Phase::Preparing { initial: Some(initial), .. } = &mut self.phase {
            initial.has_new_member = true;
        }
        let mut member = Member::new(member_id, request);
        member.parked = Parked::Join(ticket);
        member.session_deadline = cx.deadline_in(limits::NEW_MEMBER_JOIN_MS);
        self.members.insert(member);
        self.rebalance(cx);
    }

    /// Handles a join from an existing member, which is taking part in a rebalance, requesting one, or retrying after a
    /// lost response.
    fn rejoin(&mut self, cx: &mut Context<'_>, ticket: Ticket, request: &Join<'_>) {
        let Some(member) = self.members.get_mut(request.member_id) else { return };
        // A join from the leader of a stable group always starts a rebalance: the leader rejoins with an unchanged
        // subscription when a topic's partitions change.
        let is_current = match self.phase {
            Phase::Completing { .. } => member.has_protocols(request),
            Phase::Stable { .. } => member.has_protocols(request) && self.leader.as_ref() != Some(&member.id),
            Phase::Preparing { .. } | Phase::Empty => false,
        };
        if is_current {
            self.answer_current(cx, ticket, request.member_id);
        } else {
            member.update(request);
            self.park_join(cx, ticket, request.member_id);
            self.rebalance(cx);
        }
    }

    /// Answers a join with the group's current generation.
    pub(super) fn answer_current(&mut self, cx: &mut Context<'_>, ticket: Ticket, member_id: &str) {
        self.touch(cx, member_id);
        if let Some(member) = self.members.get(member_id) {
            cx.answer(ticket, Response::Join(Ok(self.joined(member))));
        }
    }

    /// Parks the member's join. Any request that the member parked earlier gets an error, because the client has
    /// abandoned it.
    pub(super) fn park_join(&mut self, cx: &mut Context<'_>, ticket: Ticket, member_id: &str) {
        if let Some(member) = self.members.get_mut(member_id) {
            refuse(cx.effects, member, Error::RebalanceInProgress);
            member.parked = Parked::Join(ticket);
        }
    }
}
