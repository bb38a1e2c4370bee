//! The state of one group id: a classic group or a KIP-848 group, and which of them is in force.
//!
//! *Why* both kinds side by side, and not one of two: their records have different keys, so a log can have both for a
//! while, in any order. Each kind replays its own records, whatever the other one holds.

use std::sync::Arc;

use crate::classic::{CONSUMER, Subscriptions, UnusedSince};
use crate::context::Context;
use crate::offsets::Tombstones;
use crate::record::Key;
use crate::record::consumer::Change;
use crate::{
    CommitOffsets, Error, GroupState, GroupType, Heartbeat, ListedGroup, Memory, Record, Settings, classic, consumer,
};

#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) classic: classic::Group,
    /// Present while the log has records of a KIP-848 group.
    pub(crate) recorded_consumer: Option<Box<consumer::Group>>,
}

impl Group {
    pub(crate) fn new(id: Arc<str>) -> Group {
        Group { classic: classic::Group::new(id), recorded_consumer: None }
    }

    pub(crate) fn id(&self) -> &Arc<str> {
        self.classic.id()
    }

    /// The KIP-848 group, if it is in force. An empty one gives way to a classic group.
    pub(crate) fn consumer(&self) -> Option<&consumer::Group> {
        self.recorded_consumer.as_deref().filter(|group| group.member_count() > 0 || self.classic.is_vacant())
    }

    pub(crate) fn consumer_mut(&mut self) -> Option<&mut consumer::Group> {
        self.consumer()?;
        self.recorded_consumer.as_deref_mut()
    }

    pub(crate) fn state(&self) -> GroupState {
        self.consumer().map_or(self.classic.state(), consumer::Group::state)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state() == GroupState::Empty
    }

    /// Whether the group has neither members nor clients that are about to join.
    pub(crate) fn is_unused(&self) -> bool {
        self.is_empty() && self.classic.is_unused()
    }

    /// Whether the group is unused and the log has no record of it.
    pub(crate) fn is_vacant(&self) -> bool {
        self.recorded_consumer.is_none() && self.classic.is_vacant()
    }

    /// How many rebalances were counted as started, and have not ended.
    pub(crate) fn rebalances_under_way(&self) -> u64 {
        let of_consumer = self.recorded_consumer.as_ref().is_some_and(|group| group.is_rebalancing());
        u64::from(self.classic.is_rebalancing()) + u64::from(of_consumer)
    }

    pub(crate) fn memory(&self) -> Memory {
        let Some(group) = &self.recorded_consumer else { return self.classic.memory() };
        self.classic.memory() + Memory { groups: size_of::<consumer::Group>(), members: group.bytes() }
    }

    pub(crate) fn list(&self) -> ListedGroup {
        let Some(group) = self.consumer() else { return self.classic.list() };
        let (group_id, protocol_type) = (self.id().clone(), CONSUMER.into());
        ListedGroup { group_id, group_type: GroupType::Consumer, protocol_type, state: group.state() }
    }

    pub(crate) fn subscriptions(&self) -> Subscriptions {
        self.consumer().map_or_else(|| self.classic.subscriptions(), |group| Subscriptions::Topics(group.topics()))
    }

    /// When the retention period of the group's offsets starts; `None` while no offset may expire.
    pub(crate) fn unused_since(&self) -> Option<UnusedSince> {
        let Some(group) = self.consumer() else { return self.classic.unused_since() };
        Some(group.empty_since_ms().map_or(UnusedSince::Commit, UnusedSince::CommitOr))
    }

    /// When the last member left; `None` if the group has members, or never had any.
    pub(crate) fn empty_since_ms(&self) -> Option<i64> {
        match self.unused_since()? {
            UnusedSince::Commit => None,
            UnusedSince::CommitOr(ms) | UnusedSince::Timestamp(ms) => Some(ms),
        }
    }

    pub(crate) fn heartbeat(&mut self, cx: &mut Context<'_>, request: &Heartbeat<'_>) -> Result<(), Error> {
        match self.consumer_mut() {
            Some(group) => group.classic_heartbeat(cx, request),
            None => self.classic.heartbeat(cx, request),
        }
    }

    pub(crate) fn check_commit(&mut self, cx: &mut Context<'_>, request: &CommitOffsets<'_>) -> Result<(), Error> {
        match self.consumer() {
            Some(_) if cx.settings.injected.take_any_commit.is_on() => Ok(()),
            Some(group) => group.check_commit(request),
            None => self.classic.check_commit(cx, request.member_id, request.instance_id, request.generation),
        }
    }

    pub(crate) fn check_transactional_commit(&self, request: &CommitOffsets<'_>) -> Result<(), Error> {
        match self.consumer() {
            Some(group) => group.check_transactional_commit(request),
            None => self.classic.check_transactional_commit(request.member_id, request.instance_id, request.generation),
        }
    }

    /// Applies a record of the KIP-848 group. Returns whether it was the last tombstone, and has ended a rebalance.
    pub(crate) fn replay_consumer(&mut self, offset: i64, change: Change<'_>) -> bool {
        let group =
            self.recorded_consumer.get_or_insert_with(|| Box::new(consumer::Group::new(self.classic.id().clone())));
        group.replay(offset, change);
        self.recorded_consumer.take_if(|group| group.is_vacant()).is_some_and(|group| group.is_rebalancing())
    }

    pub(crate) fn on_loaded(&mut self, cx: &mut Context<'_>) {
        self.classic.on_loaded(cx);
        self.recorded_consumer.iter_mut().for_each(|group| group.on_loaded(cx));
    }

    pub(crate) fn on_deadline(&mut self, cx: &mut Context<'_>) {
        self.classic.on_deadline(cx);
        self.recorded_consumer.iter_mut().for_each(|group| group.on_deadline(cx));
    }

    pub(crate) fn next_deadline(&self, settings: &Settings) -> u64 {
        let of_consumer = self.recorded_consumer.as_ref().map_or(u64::MAX, |group| group.next_deadline(settings));
        self.classic.next_deadline().min(of_consumer)
    }

    /// Adds the tombstones of an empty group to `batch`. Returns `None` if they do not all fit.
    pub(crate) fn delete(&self, batch: &mut Tombstones) -> Option<()> {
        self.recorded_consumer.iter().flat_map(|group| group.tombstones()).try_for_each(|it| batch.add_key(it.key))?;
        if self.consumer().is_some() { Some(()) } else { batch.add(Key::Group { group_id: self.id() }) }
    }

    /// The group's newest records in the log, rebuilt from its state.
    pub(crate) fn rebuilt_records(&self) -> impl Iterator<Item = Record> {
        self.classic.rebuilt_record().into_iter().chain(self.recorded_consumer.iter().flat_map(|it| it.records()))
    }
}
