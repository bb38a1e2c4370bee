//! Transcript tests: `transcripts/*.txt` hold requests and events (`> ...`) and, below each, the records that are
//! written, the markers and the responses. A response has the number of its request. `1/0` is producer 1 in epoch 0.
//!
//! ```text
//! > init | init 1/0 timeout=60000      the spare id is one above the highest so far; `no-spare` leaves it out
//! > add 1/0 a:0 b:1                    AddPartitionsToTxn; no topic is named `z`, and `A` is a later topic named `a`
//! > refused-add 1/0                    AddPartitionsToTxn with an unknown topic
//! > enlist 1/0 a:0 | verify 1/0 a:0    the calls of a leader under TV2 and TV1
//! > commit 1/0 | abort 1/0 v2          EndTxn
//! > markers                            the oldest markers are replicated
//! > describe | list state=Ongoing producer=1 older=1000 | summary
//! > hold | replicated | timed-out      from now on batches stay in flight; the oldest is replicated, or not
//! > refuse                             the next batch is not appended
//! > time 3000 | fail-over | unload | allow 4096
//! > epoch 32766                        a fail-over, after which the producer has this epoch
//! > marker a 0                         this partition has the marker for the last record
//! > jumped                             from now on the wall clock is not trusted
//! > reset                              an empty partition
//! ```
//!
//! Each request is about the id `t`, or `id=`. `UPDATE_TRANSCRIPTS=1 cargo test -p transactions transcripts` rewrites the
//! files with the current behaviour; review the diff before you commit it.

use std::fmt::Display;
use std::path::Path;

use ::transcripts::Input;
use model::transaction::{Enlist, Outcome, Producer};
use model::{PartitionId, ProducerId};
use transactions::{
    Action, AddPartitions, EndTransaction, InitProducer, ListTransactions, Response, State, Status, WriteError, record,
};

use crate::broker::{Broker, Event, name, partition};

#[test]
fn transactions_match_the_transcripts() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/behaviour/transcripts");
    ::transcripts::check(&folder, 12, Broker::new, |broker, input| {
        let mut lines = Vec::from_iter(perform(broker, &Input::new(input)));
        lines.extend(broker.events.drain(..).map(show_event));
        lines.iter().map(|line| format!("{line}\n")).collect()
    });
}

fn perform(broker: &mut Broker, input: &Input<'_>) -> Option<String> {
    let number = || input.words[0].parse::<u64>().unwrap();
    match input.verb {
        "markers" => broker.write_markers(),
        "marker" => {
            let id = partition(input.words[0].as_bytes()[0], input.words[1].parse().unwrap());
            broker.coordinator.on_marker_written("t", broker.log.len() as i64 - 1, id);
        }
        "hold" => broker.holds = true,
        "replicated" => broker.replicate(),
        "timed-out" => broker.time_out_write(),
        "refuse" => broker.refusal = Some(WriteError::NotEnoughReplicas),
        "time" => broker.pass(number()),
        "fail-over" => broker.fail_over(broker.log.len()),
        "unload" => broker.call(|coordinator, _, effects| coordinator.unload(effects)),
        "allow" => broker.coordinator.allow(number() as usize),
        "jumped" => broker.now.has_jumped = true,
        "reset" => *broker = Broker::new(),
        "summary" => return Some(format!("{:?} {:?}", broker.coordinator.summary(), broker.coordinator.ended())),
        "epoch" => {
            let mut state = broker.coordinator.states().next().unwrap().1.clone();
            state.producer.epoch = number() as i16;
            broker.load_with(record::encode("t", Some(&state)));
        }
        _ => request(broker, input),
    }
    None
}

fn request(broker: &mut Broker, input: &Input<'_>) {
    let transactional_id = input.text("id").unwrap_or("t").to_owned();
    let number = |name| input.text(name).map(|text| text.parse::<i64>().unwrap());
    let current = input.words.iter().find_map(|word| word.split_once('/'));
    let current =
        current.map(|(id, epoch)| Producer { id: ProducerId(id.parse().unwrap()), epoch: epoch.parse().unwrap() });
    let partitions = input.words.iter().filter_map(|word| word.split_once(':'));
    let partitions = partitions.map(|(topic, index)| partition(topic.as_bytes()[0], index.parse().unwrap())).collect();
    let highest_id = broker.coordinator.states().map(|(_, state)| state.producer.id.0).max().unwrap_or(0);
    let spare_id = (!input.words.contains(&"no-spare")).then_some(ProducerId(highest_id + 1));
    broker.ask(|coordinator, now, ticket, effects| match input.verb {
        "init" => {
            let timeout_ms = number("timeout").unwrap_or(60_000) as i32;
            let request = InitProducer { transactional_id, timeout_ms, current, spare_id };
            coordinator.init_producer(now, ticket, &request, effects);
        }
        "add" => {
            let request = AddPartitions { transactional_id, producer: current.unwrap(), partitions };
            coordinator.add_partitions(now, ticket, &request, &name, effects);
        }
        "refused-add" => coordinator.refuse_add(now, ticket, &transactional_id, current.unwrap(), effects),
        "enlist" | "verify" => {
            let call =
                Enlist { transactional_id, producer: current.unwrap(), partitions, is_v2: input.verb == "enlist" };
            coordinator.add(now, ticket, &call, &name, effects);
        }
        "commit" | "abort" => {
            let outcome = if input.verb == "commit" { Outcome::Commit } else { Outcome::Abort };
            let is_v2 = input.words.contains(&"v2");
            let request = EndTransaction { transactional_id, producer: current.unwrap(), outcome, is_v2, spare_id };
            coordinator.end_transaction(now, ticket, &request, effects);
        }
        "describe" => coordinator.describe(ticket, &transactional_id, effects),
        "list" => {
            let request = ListTransactions {
                statuses: input.text("state").map(|name| Vec::from_iter(Status::named(name))),
                producer_ids: number("producer").map(|id| [ProducerId(id)].into()),
                older_than_ms: number("older"),
            };
            coordinator.list(now, ticket, &request, effects);
        }
        verb => panic!("unknown input: {verb}"),
    });
}

fn show_event(event: Event) -> String {
    match event {
        Event::Written(written) => {
            let state = written.value.map(|value| show_state(&record::decode_value(&value).unwrap()));
            let id = record::decode_key(&written.key).unwrap().unwrap();
            format!("write {id}: {}", state.as_deref().unwrap_or("tombstone"))
        }
        Event::Answered(ticket, response) => format!("#{} {}", ticket.0, show_response(response)),
        Event::Asked(Action::SendMarkers { marker, is_v2, partitions, .. }) => format!(
            "markers {:?} {} from coordinator {}{}:{}",
            marker.outcome,
            show_producer(marker.producer),
            marker.coordinator_epoch,
            if is_v2 { " v2" } else { "" },
            show_partitions(partitions.into_iter()),
        ),
        Event::Asked(notice) => format!("{notice:?}"),
    }
}

fn show_response(response: Response) -> String {
    fn show<T>(result: Result<T, impl Display>, show: impl FnOnce(T) -> String) -> String {
        result.map_or_else(|error| error.to_string(), show)
    }
    match response {
        Response::InitProducer(result) | Response::EndTransaction(result) => show(result, show_producer),
        Response::AddPartitions(result) => show(result, |()| "added".into()),
        Response::Enlist(result) => show(result, |it| format!("enlisted by coordinator {}", it.coordinator_epoch)),
        Response::Describe(result) => show(result, |state| {
            format!("{}, started {}, timeout {}", show_state(&state), state.started_ms, state.timeout_ms)
        }),
        Response::List(result) => show(result, |listed| {
            let each =
                listed.iter().map(|it| format!("{} {} {}", it.transactional_id, it.producer_id.0, it.status.name()));
            format!("[{}]", each.collect::<Vec<_>>().join(", "))
        }),
    }
}

fn show_state(state: &State) -> String {
    let producer = show_producer(state.producer);
    let partitions = show_partitions(state.partitions.ids());
    let next_id = state.next_id.map(|id| format!(" next={}", id.0)).unwrap_or_default();
    let predecessor = state.predecessor.map(|it| format!(" was={}", show_producer(it))).unwrap_or_default();
    let refused_add = if state.has_refused_add_partitions { " refused-add" } else { "" };
    format!("{} {producer}{partitions}{next_id}{predecessor}{refused_add}", state.status.name())
}

fn show_producer(producer: Producer) -> String {
    format!("{}/{}", producer.id.0, producer.epoch)
}

fn show_partitions(ids: impl Iterator<Item = PartitionId>) -> String {
    ids.map(|id| format!(" {}:{}", name(id.topic_id).unwrap(), id.partition)).collect()
}
