//! SyncGroup: the leader's assignment is written to the log, then every member gets its part.

use std::collections::BTreeMap;

use super::members::{Member, Parked};
use super::{Group, Phase, refuse};
use crate::context::{Context, Purpose};
use crate::{Error, Response, Sync, Synced, Ticket, WriteError, WriteId};

impl Group {
    pub(crate) fn sync(&mut self, cx: &mut Context<'_>, ticket: Ticket, request: &Sync<'_>) {
        if let Err(error) = self.check_sync(request) {
            return cx.answer(ticket, Response::Sync(Err(error)));
        }
        let Some(member) = self.members.get_mut(request.member_id) else { return };
        member.must_sync = false;
        if matches!(self.phase, Phase::Stable { .. }) {
            self.touch(cx, request.member_id);
            return self.answer_sync(cx, ticket, request.member_id);
        }
        refuse(cx.effects, member, Error::RebalanceInProgress);
        member.parked = Parked::Sync(ticket);
        let is_leader = self.leader.as_ref() == Some(&member.id);
        // If the leader retries, keep its first assignment, which may be sent to the members at any moment.
        if is_leader && let Phase::Completing { sync_deadline, write: None } = self.phase {
            let assignments = request.assignments.iter().map(|member| (member.member_id, member.assignment));
            let assignments: BTreeMap<&str, &[u8]> = assignments.collect();
            let record =
                self.record(cx.now.wall_ms, |member| assignments.get(&*member.id).copied().unwrap_or_default());
            let write = cx.write(vec![record], Purpose::Assignment { group_id: self.id.clone() });
            self.phase = Phase::Completing { sync_deadline, write: Some(write) };
        }
    }

    fn check_sync(&self, request: &Sync<'_>) -> Result<(), Error> {
        self.members.check(request.member_id, request.instance_id)?;
        if request.generation != self.generation {
            return Err(Error::IllegalGeneration);
        }
        let differs = |asked: Option<&str>, known: &str| asked.is_some_and(|asked| asked != known);
        if differs(request.protocol_type, &self.protocol_type)
            || differs(request.protocol, self.protocol.as_deref().unwrap_or_default())
        {
            return Err(Error::InconsistentGroupProtocol);
        }
        if matches!(self.phase, Phase::Preparing { .. }) { Err(Error::RebalanceInProgress) } else { Ok(()) }
    }

    fn answer_sync(&self, cx: &mut Context<'_>, ticket: Ticket, member_id: &str) {
        let Some(member) = self.members.get(member_id) else { return };
        cx.answer(ticket, Response::Sync(Ok(self.synced(member))));
    }

    fn synced(&self, member: &Member) -> Synced {
        Synced {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            assignment: member.assignment.clone(),
        }
    }

    /// Handles the outcome of the write that `sync` started. It is ignored if a rebalance has begun meanwhile.
    pub(crate) fn on_assignment(&mut self, cx: &mut Context<'_>, write: WriteId, outcome: Result<(), WriteError>) {
        let Phase::Completing { sync_deadline, write: Some(current) } = self.phase else { return };
        if write != current {
            return;
        }
        if let Err(error) = outcome {
            self.refuse_syncs(cx, error.into());
            return self.rebalance(cx);
        }
        self.phase = Phase::Stable { sync_deadline };
        cx.rebalances.completed += 1;
        for member in self.members.iter() {
            if let Parked::Sync(ticket) = member.parked {
                cx.answer(ticket, Response::Sync(Ok(self.synced(member))));
            }
        }
        for member in self.members.iter_mut().filter(|member| member.parked != Parked::None) {
            member.parked = Parked::None;
            member.session_deadline = cx.deadline_in(member.session_timeout_ms);
        }
    }
}
