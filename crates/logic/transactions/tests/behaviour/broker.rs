//! Stands in for the shard: keeps the log, executes effects, and checks that each ticket is answered once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use model::transaction::Marker;
use model::{PartitionId, ProducerId, TopicId};
use transactions::{
    Action, Effect, Effects, Now, Record, Response, Settings, Ticket, Transactions, WriteError, WriteId,
};

/// Topics are letters. The broker knows all but `z`.
pub(crate) fn partition(topic: u8, partition: i32) -> PartitionId {
    PartitionId { topic_id: TopicId(uuid::Uuid::from_u128(topic.into())), partition }
}

pub(crate) fn name(topic_id: TopicId) -> Option<Arc<str>> {
    let letter = char::from(topic_id.0.as_u128() as u8);
    (letter != 'z').then(|| letter.to_ascii_lowercase().to_string().into())
}

pub(crate) enum Event {
    Written(Record),
    Answered(Ticket, Response),
    Asked(Action),
}

pub(crate) struct Broker {
    pub(crate) coordinator: Transactions,
    pub(crate) now: Now,
    pub(crate) log: Vec<Record>,
    pub(crate) high_watermark: i64,
    /// Batches stay in flight until `replicate`.
    pub(crate) holds: bool,
    pub(crate) refusal: Option<WriteError>,
    pub(crate) events: Vec<Event>,
    /// The markers that are being written, by the offset of their record.
    pub(crate) markers: BTreeMap<i64, (Arc<str>, Marker)>,
    pub(crate) unanswered: BTreeSet<Ticket>,
    coordinator_epoch: i32,
    tickets: u64,
    producer_ids: i64,
    /// Each write with its end offset.
    in_flight: VecDeque<(WriteId, i64)>,
    delayed: Vec<(i64, Ticket, Response)>,
}

impl Broker {
    pub(crate) fn new() -> Broker {
        let mut broker = Broker {
            coordinator: Transactions::new(Settings::default(), 0),
            now: Now { monotonic_ms: 0, wall_ms: 1_000_000, has_jumped: false },
            log: Vec::new(),
            high_watermark: 0,
            holds: false,
            refusal: None,
            events: Vec::new(),
            markers: BTreeMap::new(),
            unanswered: BTreeSet::new(),
            coordinator_epoch: 0,
            tickets: 0,
            producer_ids: 0,
            in_flight: VecDeque::new(),
            delayed: Vec::new(),
        };
        broker.call(Transactions::on_loaded);
        broker
    }

    pub(crate) fn spare_id(&mut self) -> Option<ProducerId> {
        self.producer_ids += 1;
        Some(ProducerId(self.producer_ids))
    }

    pub(crate) fn ask(&mut self, ask: impl FnOnce(&mut Transactions, Now, Ticket, &mut Effects)) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        self.unanswered.insert(ticket);
        self.call(|coordinator, now, effects| ask(coordinator, now, ticket, effects));
        ticket
    }

    pub(crate) fn call(&mut self, call: impl FnOnce(&mut Transactions, Now, &mut Effects)) {
        let mut effects = Effects::new();
        self.coordinator.on_high_watermark(self.high_watermark, self.now, &mut effects);
        call(&mut self.coordinator, self.now, &mut effects);
        while let Some(effect) = effects.pop() {
            match effect {
                Effect::Answer { ticket, response, after } => self.delayed.push((after, ticket, response)),
                Effect::Write { id, records, .. } => match self.refusal.take() {
                    Some(error) => self.coordinator.on_refused(id, error, self.now, &mut effects),
                    None => self.append(id, records),
                },
                Effect::Act(action) => self.act(action),
            }
        }
        for (_, ticket, response) in self.delayed.extract_if(.., |(after, ..)| *after <= self.high_watermark) {
            assert!(self.unanswered.remove(&ticket), "{ticket:?} is answered twice");
            self.events.push(Event::Answered(ticket, response));
        }
        if !self.holds && !self.in_flight.is_empty() {
            self.replicate();
        }
    }

    fn act(&mut self, action: Action) {
        if let Action::SendMarkers { transactional_id, marker, prepare_offset, .. } = &action {
            assert!(*prepare_offset < self.high_watermark, "markers are sent before their outcome is replicated");
            assert!(self.markers.insert(*prepare_offset, (transactional_id.clone(), *marker)).is_none());
        }
        self.events.push(Event::Asked(action));
    }

    fn append(&mut self, id: WriteId, records: Vec<Record>) {
        for record in records {
            self.coordinator.replay(self.log.len() as i64, &record.key, record.value.as_deref()).unwrap();
            self.events.push(Event::Written(record.clone()));
            self.log.push(record);
        }
        self.in_flight.push_back((id, self.log.len() as i64));
    }

    /// The oldest write in flight is replicated. Without one, the whole log is.
    pub(crate) fn replicate(&mut self) {
        let oldest = self.in_flight.pop_front();
        self.high_watermark = oldest.map_or(self.log.len() as i64, |(_, end_offset)| end_offset);
        self.call(|coordinator, now, effects| {
            oldest.into_iter().for_each(|(id, _)| coordinator.on_replicated(id, now, effects));
        });
    }

    pub(crate) fn time_out_write(&mut self) {
        if let Some((id, _)) = self.in_flight.pop_front() {
            self.call(|coordinator, now, effects| {
                coordinator.on_not_replicated(id, WriteError::TimedOut, now, effects)
            });
        }
    }

    /// The oldest markers are replicated.
    pub(crate) fn write_markers(&mut self) {
        if let Some((offset, (id, _))) = self.markers.pop_first() {
            self.call(|coordinator, now, effects| coordinator.on_markers_written(now, &id, offset, effects));
        }
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        let end_ms = self.now.monotonic_ms + ms;
        let mut timers = 0..10_000;
        while let Some(deadline) = self.coordinator.next_deadline().filter(|deadline| *deadline <= end_ms) {
            timers.next().expect("the timer does not spin");
            self.set_clock(deadline.max(self.now.monotonic_ms));
            self.call(Transactions::on_timer);
        }
        self.set_clock(end_ms);
    }

    fn set_clock(&mut self, monotonic_ms: u64) {
        self.now =
            Now { monotonic_ms, wall_ms: self.now.wall_ms + (monotonic_ms - self.now.monotonic_ms) as i64, ..self.now };
    }

    /// Another broker takes over, with its own monotonic clock and the first `end_offset` records.
    pub(crate) fn fail_over(&mut self, end_offset: usize) {
        self.in_flight.clear();
        self.call(|coordinator, _, effects| coordinator.unload(effects));
        for (_, ticket, _) in self.delayed.drain(..) {
            self.unanswered.remove(&ticket);
        }
        assert_eq!(self.unanswered, BTreeSet::new());
        self.markers.clear();
        self.log.truncate(end_offset);
        self.coordinator_epoch += 1;
        self.now.monotonic_ms = 0;
        self.coordinator = load(self.coordinator_epoch, (0..).zip(&self.log));
        self.call(Transactions::on_loaded);
    }

    /// Replaces the coordinator, after a record that no request would write soon.
    pub(crate) fn load_with(&mut self, record: Record) {
        self.log.push(record);
        self.high_watermark = self.log.len() as i64;
        self.fail_over(self.log.len());
    }
}

pub(crate) fn load<'a>(coordinator_epoch: i32, records: impl Iterator<Item = (i64, &'a Record)>) -> Transactions {
    let mut coordinator = Transactions::new(Settings::default(), coordinator_epoch);
    for (offset, record) in records {
        coordinator.replay(offset, &record.key, record.value.as_deref()).unwrap();
    }
    coordinator
}
