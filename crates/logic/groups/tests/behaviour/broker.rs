//! A test broker that drives the coordinator. It models one partition's log and high watermark, and records responses.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use groups::record::{Key, TopicId};
use groups::{
    Allowance, Budget, ConsumerHeartbeat, DescribedConsumerGroup, Effect, Effects, GroupConfig, GroupState, Groups,
    Join, KnownTopic, ListedGroup, Memory, Now, Record, Removal, Response, Settings, Sync, Ticket, WriteError, WriteId,
};

use super::catalog::{Topics, id_of};
use super::metadata::Metadata;

/// Wall time at monotonic time 0.
pub(crate) const EPOCH_MS: i64 = 1_700_000_000_000;

pub(crate) struct Broker {
    pub groups: Groups,
    pub settings: Settings,
    pub now_ms: u64,
    /// The log of `__consumer_offsets`: the record at each offset.
    pub log: Vec<Record>,
    pub high_watermark: i64,
    /// Writes that are appended and not replicated yet: the id and the end offset of each.
    pub in_flight: VecDeque<(WriteId, i64)>,
    /// Whether each batch is replicated at once.
    pub replicates: bool,
    /// The next writes are refused for these reasons.
    pub refusals: VecDeque<WriteError>,
    /// Everything that has happened since the test last emptied this list.
    pub done: Vec<Done>,
    pub memory_limit: Memory,
    pub metadata: Rc<Metadata>,
    /// The topics that KIP-848 groups see.
    pub topics: Topics,
    /// Responses that wait for the high watermark.
    waiting: Vec<(Ticket, Response, i64)>,
    issued: BTreeSet<Ticket>,
    answered: BTreeSet<Ticket>,
    effects: Effects,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Done {
    Answered(Ticket, Response),
    Wrote(WriteId, Vec<Record>),
    Refused(WriteId, WriteError),
    Reported(Removal),
    OverBudget(Budget),
    /// The leadership ended while the response was waiting for the high watermark. The client is told to look up the
    /// coordinator again.
    NeverSent(Ticket),
}

impl Broker {
    pub(crate) fn new(settings: Settings) -> Broker {
        let metadata = Rc::<Metadata>::default();
        let mut broker = Broker {
            groups: Groups::new(settings.clone(), metadata.clone()),
            settings,
            now_ms: 0,
            log: Vec::new(),
            high_watermark: 0,
            in_flight: VecDeque::new(),
            replicates: true,
            refusals: VecDeque::new(),
            done: Vec::new(),
            memory_limit: Allowance::default().limit,
            metadata,
            topics: Topics::default(),
            waiting: Vec::new(),
            issued: BTreeSet::new(),
            answered: BTreeSet::new(),
            effects: Effects::new(),
        };
        broker.call(|groups, now, effects| groups.on_loaded(now, effects));
        broker
    }

    pub(crate) fn now(&self) -> Now {
        Now { monotonic_ms: self.now_ms, wall_ms: EPOCH_MS + self.now_ms as i64, has_jumped: false }
    }

    pub(crate) fn topic_id(&self, topic: &str) -> Option<TopicId> {
        self.metadata.named(topic)
    }

    pub(crate) fn on_topic_changed(&mut self, before: &KnownTopic) {
        self.call(|groups, now, effects| groups.on_topic_changed(now, before, effects));
    }

    pub(crate) fn id_of(&self, topic: &str) -> model::TopicId {
        self.topic_id(topic).map_or(id_of(topic, 0), Into::into)
    }

    pub(crate) fn beat(&mut self, request: &ConsumerHeartbeat<'_>, config: &GroupConfig) -> Ticket {
        let topics = self.topics.clone();
        self.request(|groups, now, ticket, fx| groups.consumer_heartbeat(now, ticket, request, &topics, config, fx))
    }

    pub(crate) fn join(&mut self, request: &Join<'_>) -> Ticket {
        let topics = self.topics.clone();
        self.request(|groups, now, ticket, effects| groups.join_with_catalog(now, ticket, request, &topics, effects))
    }

    pub(crate) fn sync(&mut self, request: &Sync<'_>) -> Ticket {
        let topics = self.topics.clone();
        self.request(|groups, now, ticket, effects| groups.sync_with_catalog(now, ticket, request, &topics, effects))
    }

    /// Sends a request with a new ticket.
    pub(crate) fn request(&mut self, ask: impl FnOnce(&mut Groups, Now, Ticket, &mut Effects)) -> Ticket {
        let ticket = Ticket(self.issued.len() as u64 + 1);
        self.issued.insert(ticket);
        self.call(|groups, now, effects| ask(groups, now, ticket, effects));
        ticket
    }

    /// Runs `call` on the coordinator and handles all resulting effects.
    pub(crate) fn call(&mut self, call: impl FnOnce(&mut Groups, Now, &mut Effects)) {
        let now = self.now();
        self.groups.on_high_watermark(self.high_watermark);
        self.groups.allow(Allowance { used: self.groups.memory(), limit: self.memory_limit });
        call(&mut self.groups, now, &mut self.effects);
        while let Some(effect) = self.effects.pop() {
            match effect {
                Effect::Answer { ticket, response, after } if after <= self.high_watermark => {
                    self.answer(ticket, response)
                }
                Effect::Answer { ticket, response, after } => self.waiting.push((ticket, response, after)),
                Effect::Write { id, records, .. } => self.write(id, records),
                Effect::Act(groups::Notice::Removal(removal)) => self.done.push(Done::Reported(removal)),
                Effect::Act(groups::Notice::OverBudget { budget, .. }) => self.done.push(Done::OverBudget(budget)),
            }
        }
    }

    fn write(&mut self, id: WriteId, records: Vec<Record>) {
        assert!(!records.is_empty(), "a batch has records");
        if let Some(error) = self.refusals.pop_front() {
            self.done.push(Done::Refused(id, error));
            let now = self.now();
            return self.groups.on_refused(id, error, now, &mut self.effects);
        }
        for record in &records {
            let offset = self.log.len() as i64;
            self.groups.replay(offset, &record.key, record.value.as_deref()).unwrap();
            self.log.push(record.clone());
        }
        self.done.push(Done::Wrote(id, records));
        self.in_flight.push_back((id, self.log.len() as i64));
        if self.replicates {
            self.on_replicated();
        }
    }

    /// Replicates the oldest batch in flight.
    pub(crate) fn replicate(&mut self) {
        self.on_replicated();
        self.call(|_, _, _| {});
    }

    fn on_replicated(&mut self) {
        let (id, end_offset) = self.in_flight.pop_front().unwrap();
        self.high_watermark = end_offset;
        let (ready, waiting) =
            std::mem::take(&mut self.waiting).into_iter().partition(|(_, _, after)| *after <= end_offset);
        self.waiting = waiting;
        for (ticket, response, _) in ready {
            self.answer(ticket, response);
        }
        let now = self.now();
        self.groups.on_replicated(id, now, &mut self.effects);
    }

    /// Reports that the replicas did not acknowledge the oldest batch in time.
    pub(crate) fn time_out(&mut self) {
        let (id, _) = self.in_flight.pop_front().unwrap();
        self.call(|groups, now, effects| groups.on_not_replicated(id, WriteError::TimedOut, now, effects));
    }

    /// Moves the clock, and calls the timer whenever it is due.
    pub(crate) fn advance_to(&mut self, to_ms: u64) {
        for calls in 0.. {
            assert!(calls < 100_000, "the timer is due again and again");
            let Some(deadline) = self.groups.next_deadline().filter(|deadline| *deadline <= to_ms) else { break };
            self.now_ms = self.now_ms.max(deadline);
            self.call(|groups, now, effects| groups.on_timer(now, effects));
        }
        self.now_ms = to_ms;
    }

    /// Another broker becomes the leader, with nothing but the log.
    pub(crate) fn fail_over(&mut self) {
        self.unload();
        self.load();
    }

    /// Another broker becomes the leader, and lacks the records that were not replicated.
    pub(crate) fn fail_over_without_unreplicated(&mut self) {
        self.unload();
        self.log.truncate(self.high_watermark as usize);
        self.load();
    }

    fn unload(&mut self) {
        self.call(|groups, _, effects| groups.unload(effects));
        for (ticket, _, _) in std::mem::take(&mut self.waiting) {
            assert!(self.answered.insert(ticket), "{ticket:?} is answered twice");
            self.done.push(Done::NeverSent(ticket));
        }
        while let Some((id, _)) = self.in_flight.pop_front() {
            self.call(|groups, now, effects| groups.on_replicated(id, now, effects));
        }
    }

    fn load(&mut self) {
        self.groups = replayed(self, &self.log);
        self.high_watermark = self.log.len() as i64;
        self.call(|groups, now, effects| groups.on_loaded(now, effects));
        self.advance_to(self.now_ms);
    }

    fn answer(&mut self, ticket: Ticket, response: Response) {
        assert!(self.issued.contains(&ticket), "{ticket:?} was never issued");
        assert!(self.answered.insert(ticket), "{ticket:?} is answered twice");
        self.done.push(Done::Answered(ticket, response));
    }

    pub(crate) fn unanswered(&self) -> Vec<Ticket> {
        self.issued.difference(&self.answered).copied().collect()
    }

    /// Checks that a replay of the log restores the durable state. Rebalancing groups are left out, because their state
    /// is newer.
    pub(crate) fn check_replay(&self) {
        let collect = |groups: &Groups| groups.records().map(|record| (record.key, record.value)).collect();
        let (live, replayed): (BTreeMap<_, _>, BTreeMap<_, _>) =
            (collect(&self.groups), collect(&replayed(self, &self.log)));
        for keeps_tombstones in [true, false] {
            let compacted = compacted(self, &self.log, keeps_tombstones);
            assert_eq!(collect(&compacted), replayed, "compaction changes nothing");
        }
        for (key, value) in &live {
            assert_eq!(replayed.get(key), Some(value), "{:?}", Key::read(key));
        }
        for key in replayed.keys().filter(|key| !live.contains_key(*key)) {
            let Ok(Some(Key::Group { group_id })) = Key::read(key) else { panic!("{:?} is missing", Key::read(key)) };
            let state = self.state(group_id).unwrap();
            assert!(matches!(state, GroupState::PreparingRebalance | GroupState::CompletingRebalance), "{group_id}");
        }
    }

    /// The group's state. The request leaves no entry in `done`.
    pub(crate) fn state(&self, group_id: &str) -> Option<GroupState> {
        self.listed(group_id).map(|group| group.state)
    }

    pub(crate) fn listed(&self, group_id: &str) -> Option<ListedGroup> {
        let mut effects = Effects::new();
        self.groups.list_groups(Ticket(0), &Default::default(), &mut effects);
        let Some(Effect::Answer { response: Response::ListGroups(Ok(groups)), .. }) = effects.pop() else {
            return None;
        };
        groups.into_iter().find(|group| *group.group_id == *group_id)
    }

    pub(crate) fn consumer_group(&self, group_id: &str) -> Option<DescribedConsumerGroup> {
        let mut effects = Effects::new();
        self.groups.describe_consumer_group(Ticket(0), group_id, &self.topics, &mut effects);
        match effects.pop() {
            Some(Effect::Answer { response: Response::DescribeConsumerGroup(group), .. }) => group.ok(),
            _ => None,
        }
    }

    /// Sends a request that is answered at once, and takes its response.
    pub(crate) fn ask(&mut self, ask: impl FnOnce(&mut Groups, Now, Ticket, &mut Effects)) -> Response {
        let ticket = self.request(ask);
        let at = self.done.iter().position(|done| matches!(done, Done::Answered(answered, _) if *answered == ticket));
        let Done::Answered(_, response) = self.done.remove(at.unwrap()) else { unreachable!() };
        response
    }
}

/// Replays `log` into a new coordinator, without calling `on_loaded`.
pub(crate) fn replayed(broker: &Broker, log: &[Record]) -> Groups {
    let mut groups = Groups::new(broker.settings.clone(), broker.metadata.clone());
    for (offset, record) in log.iter().enumerate() {
        groups.replay(offset as i64, &record.key, record.value.as_deref()).unwrap();
    }
    groups
}

/// Replays what compaction leaves of `log`: the newest record of each key, at its offset.
fn compacted(broker: &Broker, log: &[Record], keeps_tombstones: bool) -> Groups {
    let newest: BTreeMap<_, _> = log.iter().enumerate().map(|(offset, record)| (&record.key, offset)).collect();
    let mut groups = Groups::new(broker.settings.clone(), broker.metadata.clone());
    for offset in newest.into_values().collect::<BTreeSet<_>>() {
        let Record { key, value } = &log[offset];
        if keeps_tombstones || value.is_some() {
            groups.replay(offset as i64, key, value.as_deref()).unwrap();
        }
    }
    groups
}
