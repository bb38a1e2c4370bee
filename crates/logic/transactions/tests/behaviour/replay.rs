//! Seeded runs of several producers with failing writes and fail-overs. At every step the live state equals a replay of
//! the log, compacted or not, and no answer is taken back.

use std::collections::{BTreeMap, BTreeSet};

use model::transaction::{Enlist, Outcome, Producer};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use transactions::{
    Action, AddPartitions, EndTransaction, InitProducer, LAST_EPOCH, Response, Ticket, Transactions, WriteError, record,
};

use crate::broker::{Broker, Event, load, name, partition};

const IDS: [&str; 2] = ["s", "t"];

struct Run {
    random: SmallRng,
    broker: Broker,
    /// What each id's clients were told, oldest first.
    producers: BTreeMap<&'static str, Vec<Producer>>,
    /// The requests that may give a producer: their id, and whether they start a new instance.
    asked: BTreeMap<Ticket, (&'static str, bool)>,
    /// The outcome of the markers of each record.
    outcomes: BTreeMap<i64, Outcome>,
    started: BTreeSet<Producer>,
}

#[test]
fn the_live_state_equals_a_replay_and_every_transaction_ends() {
    let (mut transactions, mut new_ids) = (0, 0);
    for seed in 0..60 {
        let (producers, asked, outcomes, started) = Default::default();
        let random = SmallRng::seed_from_u64(seed);
        let mut run = Run { random, broker: Broker::new(), producers, asked, outcomes, started };
        run.broker.holds = true;
        for step in 0..400 {
            run.step();
            run.observe();
            if step % 8 == 0 {
                run.compare(seed);
            }
        }
        run.settle();
        transactions += run.outcomes.len();
        new_ids += run.producers.values().flat_map(|all| all.windows(2)).filter(|two| two[0].id != two[1].id).count();
    }
    assert!(transactions > 300 && new_ids > 30, "{transactions} transactions, {new_ids} new producer ids");
}

impl Run {
    fn step(&mut self) {
        let (broker, random) = (&mut self.broker, &mut self.random);
        match random.random_range(0..100) {
            0..30 => broker.replicate(),
            30..40 => broker.write_markers(),
            40..45 => broker.pass(*[0, 0, 10, 700, 6_000].choose(random).unwrap()),
            45 => broker.time_out_write(),
            46 => broker.refusal = Some(WriteError::NotEnoughReplicas),
            47 => broker.fail_over(random.random_range(broker.high_watermark as usize..=broker.log.len())),
            48 => self.use_up_epochs(),
            _ => self.request(),
        }
    }

    fn use_up_epochs(&mut self) {
        let idle = self.broker.coordinator.states().find(|(_, state)| state.partitions.0.is_empty());
        let Some((id, mut state)) = idle.map(|(id, state)| (id.clone(), state.clone())) else { return };
        state.producer.epoch = state.producer.epoch.max(LAST_EPOCH - 1);
        self.broker.load_with(record::encode(&id, Some(&state)));
        self.producers.get_mut(&*id).into_iter().for_each(|known| known.push(state.producer));
    }

    fn request(&mut self) {
        let (broker, random) = (&mut self.broker, &mut self.random);
        let id = *IDS.choose(random).unwrap();
        let current = self.producers.entry(id).or_default().iter().rev().nth(random.random_bool(0.15).into()).copied();
        let (transactional_id, spare_id, is_v2) = (id.to_owned(), broker.spare_id(), random.random_bool(0.6));
        let partitions = vec![partition(random.random_range(b'a'..=b'c'), random.random_range(0..3))];
        let (choice, outcome) =
            (random.random_range(0..20), *[Outcome::Commit, Outcome::Abort].choose(random).unwrap());
        let is_new_instance = current.is_none() || choice == 0;
        let ticket = broker.ask(|coordinator, now, ticket, effects| match (current, choice) {
            (None, _) | (_, 0..2) => {
                let current = current.filter(|_| !is_new_instance);
                let request = InitProducer { transactional_id, timeout_ms: 5_000, current, spare_id };
                coordinator.init_producer(now, ticket, &request, effects);
            }
            (Some(producer), 2..7) => {
                let request = AddPartitions { transactional_id, producer, partitions };
                coordinator.add_partitions(now, ticket, &request, &name, effects);
            }
            (Some(producer), 7..14) => {
                coordinator.add(now, ticket, &Enlist { transactional_id, producer, partitions, is_v2 }, &name, effects);
            }
            (Some(producer), _) => {
                let request = EndTransaction { transactional_id, producer, outcome, is_v2, spare_id };
                coordinator.end_transaction(now, ticket, &request, effects);
            }
        });
        self.asked.insert(ticket, (id, is_new_instance));
    }

    fn observe(&mut self) {
        for event in self.broker.events.drain(..) {
            match event {
                Event::Answered(
                    ticket,
                    Response::InitProducer(Ok(producer)) | Response::EndTransaction(Ok(producer)),
                ) => {
                    let (id, is_new_instance) = self.asked[&ticket];
                    assert!(producer.epoch <= LAST_EPOCH);
                    let is_unused = self.started.insert(producer);
                    assert!(is_unused || !is_new_instance, "two instances share {producer:?}");
                    if is_unused {
                        self.producers.entry(id).or_default().push(producer);
                    }
                }
                Event::Asked(Action::SendMarkers { marker, prepare_offset, .. }) => {
                    assert_eq!(*self.outcomes.entry(prepare_offset).or_insert(marker.outcome), marker.outcome);
                }
                Event::Answered(..) | Event::Asked(_) | Event::Written(_) => {}
            }
        }
    }

    fn compare(&self, seed: u64) {
        let view = |coordinator: &Transactions| {
            let states: Vec<_> = coordinator.states().map(|(id, state)| (id.clone(), state.clone())).collect();
            (states, coordinator.summary(), coordinator.memory())
        };
        let log = || (0..).zip(&self.broker.log);
        let latest: BTreeMap<_, i64> = log().map(|(offset, record)| (&record.key, offset)).collect();
        let compacted = log().filter(|(offset, record)| latest[&record.key] == *offset && record.value.is_some());
        assert_eq!(view(&self.broker.coordinator), view(&load(0, log())), "seed {seed}");
        assert_eq!(view(&self.broker.coordinator), view(&load(0, compacted)), "seed {seed}, compacted");
    }

    /// Without clients and faults, every transaction ends, and then every id expires.
    fn settle(&mut self) {
        (self.broker.holds, self.broker.refusal) = (false, None);
        for _ in 0..6 {
            self.broker.replicate();
            self.broker.write_markers();
            self.broker.pass(6_000);
        }
        assert_eq!((self.broker.coordinator.summary().open, self.broker.unanswered.len()), (0, 0));
        self.broker.pass(7 * 24 * 3_600_000);
        assert_eq!((self.broker.coordinator.memory(), self.broker.coordinator.next_deadline()), (0, None));
    }
}
