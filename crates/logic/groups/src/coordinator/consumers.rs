//! Requests to KIP-848 groups, in either protocol, and the outcome of their writes.
//!
//! *Invariants*: a response waits until the group's records are replicated, those of earlier requests too. A request
//! that is refused writes nothing.

use super::Groups;
use crate::consumer::{self, Batch, Surroundings};
use crate::context::{Purpose, Written};
use crate::effects::Notices;
use crate::membership::JOIN_EPOCH;
use crate::memory::GROUP_BYTES;
use crate::{
    Budget, Catalog, ConsumerBeat, ConsumerHeartbeat, Effects, Error, FetchOffsets, GroupConfig, Join, JoinRefused,
    Leave, Missed, Now, Refusal, Response, Sync, Ticket, WriteError,
};

impl Groups {
    /// Handles a ConsumerGroupHeartbeat request. A member that joins a classic group converts it.
    pub fn consumer_heartbeat(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: &ConsumerHeartbeat<'_>,
        catalog: &dyn Catalog,
        config: &GroupConfig,
        effects: &mut Effects,
    ) {
        let mut batch = Batch::new(request.group_id);
        let result = self.plan_heartbeat(now, request, (catalog, config), &mut batch, effects);
        if result.is_err() {
            batch.records.clear();
        }
        let written = Written { session_timeout_ms: Some(config.session_timeout_ms), ..Written::new(request.group_id) };
        self.respond(ticket, Response::ConsumerHeartbeat(result), batch, written, effects);
    }

    fn plan_heartbeat(
        &mut self,
        now: Now,
        request: &ConsumerHeartbeat<'_>,
        (catalog, config): (&dyn Catalog, &GroupConfig),
        batch: &mut Batch,
        effects: &mut Effects,
    ) -> Result<ConsumerBeat, Refusal> {
        self.check_loaded()?;
        consumer::validate(request)?;
        let group_id = request.group_id;
        let joins = request.member_epoch == JOIN_EPOCH;
        if self.shares.has(group_id) {
            return Err(Refusal::new(Error::GroupIdNotFound, "the group is a share group: use another group id"));
        }
        let is_new = !self.entries.contains_key(group_id);
        if is_new && joins {
            if !self.allowance.lets_begin(Budget::Groups, GROUP_BYTES + group_id.len()) {
                effects.over_budget(group_id, Budget::Groups);
                return Err(Refusal::new(
                    Error::GroupMaxSizeReached,
                    "the coordinator has no memory left for new groups",
                ));
            }
            self.create(group_id);
        }
        let around = Surroundings { catalog, room: self.allowance.room(Budget::Members, is_new) };
        let result = self.call(group_id, now, effects, |group, cx| match group.consumer_mut() {
            Some(group) => {
                group.set_session_timeout(cx, config.session_timeout_ms);
                group.heartbeat(cx, around, request, config, batch)
            }
            None if joins => {
                let mut converted = consumer::Group::from_classic(&group.classic, catalog, batch)?;
                let beat = converted.heartbeat(cx, around, request, config, batch)?;
                group.classic.release_clients(cx);
                Ok(beat)
            }
            // The group has become classic without this member. Unlike Kafka's GROUP_ID_NOT_FOUND, this makes it rejoin.
            None => Err(Error::UnknownMemberId.into()),
        });
        result.unwrap_or(Err(Error::GroupIdNotFound.into()))
    }

    /// Handles ConsumerGroupDescribe for one group. A classic group is not found.
    pub fn describe_consumer_group(
        &self,
        ticket: Ticket,
        group_id: &str,
        catalog: &dyn Catalog,
        effects: &mut Effects,
    ) {
        let group =
            self.check_member_request(group_id).and_then(|()| self.consumer(group_id).ok_or(Error::GroupIdNotFound));
        let response = Response::DescribeConsumerGroup(group.map(|group| group.describe(catalog)));
        effects.answer_after(ticket, response, self.read_at(Some(group_id)));
    }

    /// As [`Groups::fetch_offsets`], with the member id and member epoch of OffsetFetch 9. They are checked if the group
    /// is a KIP-848 group and the epoch is not negative.
    pub fn fetch_member_offsets(
        &self,
        ticket: Ticket,
        request: &FetchOffsets<'_>,
        (member_id, member_epoch): (&str, i32),
        effects: &mut Effects,
    ) {
        let group = self.consumer(request.group_id).filter(|_| member_epoch >= 0);
        match self.check_loaded().and_then(|()| group.map_or(Ok(()), |it| it.check_fetch(member_id, member_epoch))) {
            Ok(()) => self.fetch_offsets(ticket, request, effects),
            Err(error) => {
                effects.answer_after(ticket, Response::FetchOffsets(Err(error)), self.read_at(Some(request.group_id)));
            }
        }
    }

    /// As [`Groups::join`], but also admits the member to a KIP-848 group.
    pub fn join_with_catalog(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: &Join<'_>,
        catalog: &dyn Catalog,
        effects: &mut Effects,
    ) {
        if !self.has_consumers(request.group_id) || self.check_join(request).is_err() {
            return self.join(now, ticket, request, effects);
        }
        let mut batch = Batch::new(request.group_id);
        let around = Surroundings { catalog, room: self.allowance.room(Budget::Members, false) };
        let result = self.touch(request.group_id, now, effects, |group, cx| {
            let group = group.consumer_mut()?;
            if group.is_due_to_be_classic() {
                group.to_classic(now, catalog, &mut batch);
                return None;
            }
            Some(group.join(cx, around, request, &mut batch).inspect_err(|_| batch.records.clear()))
        });
        // The caller repeats the join, which then finds the classic group.
        let again = || Err(JoinRefused { error: Error::Converted, member_id: request.member_id.into() });
        let response = Response::Join(result.flatten().unwrap_or_else(again));
        self.respond(ticket, response, batch, Written::new(request.group_id), effects);
    }

    /// As [`Groups::sync`], but also serves the members of a KIP-848 group.
    pub fn sync_with_catalog(
        &mut self,
        now: Now,
        ticket: Ticket,
        request: &Sync<'_>,
        catalog: &dyn Catalog,
        effects: &mut Effects,
    ) {
        if !self.has_consumers(request.group_id) {
            return self.sync(now, ticket, request, effects);
        }
        let result = self
            .touch(request.group_id, now, effects, |group, cx| Some(group.consumer_mut()?.sync(cx, catalog, request)));
        let response = Response::Sync(result.flatten().unwrap_or(Err(Error::UnknownMemberId)));
        effects.answer_after(ticket, response, self.members_shown_at(request.group_id));
    }

    pub(super) fn leave_consumers(&mut self, now: Now, ticket: Ticket, request: &Leave<'_>, effects: &mut Effects) {
        let mut batch = Batch::new(request.group_id);
        let members = self.consumer(request.group_id).map(|group| group.leave(now, request, &mut batch));
        let response = Response::Leave(members.ok_or(Error::UnknownMemberId));
        self.respond(ticket, response, batch, Written::new(request.group_id), effects);
    }

    /// Deletes an empty KIP-848 group that a classic member is about to join.
    pub(super) fn give_way(&mut self, group_id: &str, effects: &mut Effects) {
        if let Some(group) = self.consumer(group_id) {
            let tombstones = group.tombstones().collect();
            self.writes.start(tombstones, Purpose::Unawaited, effects);
        }
    }

    pub(super) fn consumer(&self, group_id: &str) -> Option<&consumer::Group> {
        self.entries.get(group_id)?.group.consumer()
    }

    /// Whether the group is a KIP-848 group with members, and is loaded.
    pub(super) fn has_consumers(&self, group_id: &str) -> bool {
        self.check_loaded().is_ok() && self.consumer(group_id).is_some_and(|group| group.member_count() > 0)
    }

    /// As [`Groups::shown_at`], but a heartbeat need not wait for commits of offsets.
    fn members_shown_at(&self, group_id: &str) -> i64 {
        let group = self.consumer(group_id).filter(|_| self.check_loaded().is_ok());
        group.map_or_else(|| self.shown_at(Some(group_id)), consumer::Group::end_offset)
    }

    fn respond(&mut self, ticket: Ticket, response: Response, batch: Batch, written: Written, effects: &mut Effects) {
        if batch.records.is_empty() {
            return effects.answer_after(ticket, response, self.members_shown_at(&written.group_id));
        }
        let written = Written { answer: Some((ticket, response)), ..written };
        self.writes.start(batch.records, Purpose::Consumer(Box::new(written)), effects);
    }

    /// The batch was appended, and `outcome` says whether it was replicated.
    pub(super) fn on_consumer_write(
        &mut self,
        now: Now,
        written: Written,
        outcome: Result<(), WriteError>,
        effects: &mut Effects,
    ) {
        self.call(&written.group_id, now, effects, |group, cx| {
            group.classic.settle(cx);
            let Some(group) = &mut group.recorded_consumer else { return };
            written.session_timeout_ms.into_iter().for_each(|timeout_ms| group.set_session_timeout(cx, timeout_ms));
            group.settle(cx);
            if !written.removed.is_empty() {
                group.on_expired(cx);
            }
        });
        for missed in [Missed::Heartbeat, Missed::Revocation, Missed::Join] {
            let members = written.removed.iter().filter(|(reason, _)| *reason == missed);
            effects.report(&written.group_id, missed, members.map(|(_, id)| id.clone()).collect());
        }
        written.finish(outcome.map_err(Refusal::from), effects);
    }
}

impl Written {
    /// Answers the request that waits for the write, if there is one.
    pub(super) fn finish(self, outcome: Result<(), Refusal>, effects: &mut Effects) {
        let Some((ticket, response)) = self.answer else { return };
        let response = match (outcome, response) {
            (Ok(()), response) => response,
            (Err(refusal), Response::Join(_)) => Response::Join(Err(refusal.error.into())),
            (Err(refusal), Response::Leave(_)) => Response::Leave(Err(refusal.error)),
            (Err(refusal), _) => Response::ConsumerHeartbeat(Err(refusal)),
        };
        effects.answer(ticket, response);
    }
}
