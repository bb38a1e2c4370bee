//! Writes the group's record, and restores the group's durable state from it.

use std::sync::Arc;

use bytes::Bytes;

use super::members::Member;
use super::{CONSUMER, Group, Phase};
use crate::context::Context;
use crate::record::{GroupValue, Key};
use crate::{Effects, Error, Record};

impl Group {
    /// Applies the group's record. State that is not in the log is kept: parked requests, deadlines, and the protocols
    /// that are not selected. Returns whether this ended a rebalance and left the group without members.
    pub(crate) fn replay(&mut self, value: &GroupValue<'_>, bytes: &Bytes) -> bool {
        // Nearly all groups have this type, so they share its name.
        thread_local!(static USUAL_TYPE: Arc<str> = CONSUMER.into());
        self.protocol_type = match value.protocol_type {
            CONSUMER => USUAL_TYPE.with(Arc::clone),
            other => other.into(),
        };
        self.generation = value.generation;
        self.protocol = value.protocol.map(Arc::from);
        self.state_timestamp_ms = value.state_timestamp_ms;
        self.recorded = Some(bytes.clone());
        let protocol = self.protocol.clone().unwrap_or_default();
        let mut previous = std::mem::take(&mut self.members);
        for member in &value.members {
            let known = previous.remove(member.member_id).or_else(|| {
                // A static member that has rejoined has a new member id.
                let replaced = previous.with_instance_id(member.instance_id?)?.id.clone();
                previous.remove(&replaced)
            });
            self.members.insert(Member::replay(member, bytes, &protocol, known));
        }
        let shared = |id: &str| self.members.get(id).map_or_else(|| Arc::from(id), |member| member.id.clone());
        self.leader = value.leader.map(shared);
        let was_rebalancing = self.is_rebalancing();
        match self.phase {
            _ if self.members.is_empty() => self.phase = Phase::Empty,
            Phase::Empty => self.phase = Phase::Stable { sync_deadline: u64::MAX },
            // A rebalance ends only when its assignment is replicated.
            Phase::Preparing { .. } | Phase::Completing { .. } | Phase::Stable { .. } => {}
        }
        was_rebalancing && self.is_empty()
    }

    /// The group's newest record in the log, rebuilt from its state. `None` during a rebalance, which changes that state.
    pub(crate) fn rebuilt_record(&self) -> Option<Record> {
        let is_latest = self.recorded.is_some() && !self.is_rebalancing();
        is_latest.then(|| self.record(self.state_timestamp_ms, |member| &member.assignment))
    }

    /// Applies the group's tombstone. The group's offsets have separate tombstones.
    pub(crate) fn replay_tombstone(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        *self = Group { pending, ..Group::new(self.id.clone()) };
    }

    /// Called when all records have been replayed: starts the members' sessions.
    pub(crate) fn on_loaded(&mut self, cx: &mut Context<'_>) {
        self.settle(cx);
        if self.members.len() > cx.max_members() {
            self.rebalance(cx);
        }
    }

    pub(crate) fn unload(mut self, effects: &mut Effects) {
        for member in self.members.iter_mut() {
            super::refuse(effects, member, Error::NotCoordinator);
        }
    }

    /// The group's record, with the assignments that `assignment` gives.
    pub(super) fn record<'a>(&'a self, timestamp_ms: i64, assignment: impl Fn(&'a Member) -> &'a [u8]) -> Record {
        let members = self.members.iter().map(|member| (member, assignment(member)));
        self.record_of(timestamp_ms, self.leader.as_deref(), members)
    }

    pub(super) fn record_of<'a>(
        &'a self,
        state_timestamp_ms: i64,
        leader: Option<&'a str>,
        members: impl Iterator<Item = (&'a Member, &'a [u8])>,
    ) -> Record {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let value = GroupValue {
            protocol_type: &self.protocol_type,
            generation: self.generation,
            protocol: self.protocol.as_deref(),
            leader,
            state_timestamp_ms,
            members: members.map(|(member, assignment)| member.value(protocol, assignment)).collect(),
        };
        Record { key: Key::Group { group_id: &self.id }.write(), value: Some(value.write()) }
    }
}
