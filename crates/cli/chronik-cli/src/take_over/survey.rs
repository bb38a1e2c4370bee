//! Looks in Kafka for what no config shows: records that cannot be copied, transactions that may hang, and what stays
//! behind.
//!
//! *Invariants*: a look that fails is named, and fails no command.

use std::collections::BTreeMap;

use kafka_client::Client;
use kafka_client::cluster::{Cluster, Each, Partition, keys};
use operator::Failure;
use takeover::batches::whole;
use takeover::partition::Stop;

use super::plan::some_of;
use super::requests::{self, FETCH_BYTES_MAX, FETCH_BYTES_MIN, Place, TopicIds};
use super::topics::Pair;
use super::{Both, TOPICS_OF_BROKERS, group, in_kafka, readiness};
use crate::Result;
use crate::position::{known_ranges, now_ms, time_text};
use crate::transaction::active_producers;

/// The default of `transaction.timeout.ms`.
const TRANSACTION_IDLE_MS_MAX: i64 = 60_000;

/// What the first records of some topics have shown.
#[derive(Default)]
pub(super) struct FirstRecords {
    /// Why a copy would stop, by topic.
    pub obstacles: BTreeMap<String, String>,
    /// Kafka has sent none for these partitions.
    pub unseen: Vec<String>,
}

/// A log has its oldest message format at its start.
pub(super) fn first_records<'a>(kafka: &mut Cluster, pairs: impl Iterator<Item = &'a Pair> + Clone) -> FirstRecords {
    let ids = TopicIds::from_iter(pairs.clone().filter_map(|it| Some((it.name.clone(), it.kafka.as_ref()?.id))));
    let partitions = Vec::from_iter(pairs.flat_map(Pair::partitions));
    let (ranges, mut found) = (known_ranges(kafka, &partitions), FirstRecords::default());
    found.unseen.extend(partitions.iter().filter(|it| !ranges.contains_key(it)).map(Partition::to_string));
    let place = |offset| Place { offset, leader_epoch: -1, bytes_max: FETCH_BYTES_MIN, insists_on_leader: true };
    let filled = ranges.into_iter().filter(|(_, range)| !range.is_empty());
    let mut waiting = filled.map(|(partition, range)| (partition, place(range.start)));
    let mut places = Each::new();
    loop {
        places.extend(waiting.by_ref().take((FETCH_BYTES_MAX / FETCH_BYTES_MIN) as usize - places.len()));
        let verdicts = judge_first(kafka, &places, &ids);
        if verdicts.is_empty() {
            found.unseen.extend(places.into_iter().chain(waiting).map(|(partition, _)| partition.to_string()));
            return found;
        }
        for (partition, obstacle) in verdicts {
            places.remove(&partition);
            found.obstacles.extend(obstacle.map(|why| (partition.topic, why)));
        }
    }
}

/// Has an entry for each partition whose answer tells whether it has an obstacle.
fn judge_first(kafka: &mut Cluster, places: &Each<Place>, ids: &TopicIds) -> Each<Option<String>> {
    let (fetch, mut answers) = (requests::fetch(places, ids, FETCH_BYTES_MAX), Each::new());
    let with_refusals = |leader: &mut Client, partitions: &[Partition]| {
        Ok(fetch(leader, partitions)?.into_iter().map(|(partition, answer)| (partition, Ok(answer))).collect())
    };
    let _unseen = kafka.ask_leaders_once(&keys(places), &mut answers, &with_refusals);
    let verdicts = answers.into_iter().filter_map(|(partition, answer)| {
        let obstacle = match answer {
            Ok(fetched) if whole(fetched.batches()).next().is_some() => {
                Stop::within(fetched.batches()).map(|stop| format!("in partition {}, {stop}", partition.index))
            }
            Err(refusal @ Failure::Final(_)) => Some(in_kafka(refusal).to_string()),
            Ok(_) | Err(Failure::Transient(_)) => return None,
        };
        Some((partition, obstacle))
    });
    verdicts.collect()
}

/// A line for the transactions that may never end. They would block the promotion when the producers have stopped.
pub(super) fn hanging_transactions(kafka: &mut Cluster, pairs: &[Pair]) -> Option<String> {
    let waiting = pairs.iter().filter(|pair| pair.state.is_awaited()).flat_map(Pair::partitions);
    let mut offsets = Each::new();
    let listed = kafka.ask_leaders_once(&Vec::from_iter(waiting), &mut offsets, &readiness::offsets);
    offsets.retain(|_, it| it.last_stable < it.high_watermark);
    match (idle_transactions(kafka, &keys(&offsets)), listed) {
        (Ok(idle), _) if !idle.is_empty() => Some(format!(
            "a transaction may hang in {}, and would block the promotion; run `chronik transaction list --hanging` against Kafka",
            some_of(&idle, "partition")
        )),
        (Err(failure), _) | (_, Err(failure)) => {
            Some(format!("hanging transactions may go unnoticed: {}", in_kafka(failure)))
        }
        (Ok(_), Ok(())) => None,
    }
}

fn idle_transactions(kafka: &mut Cluster, partitions: &[Partition]) -> Result<Vec<String>> {
    let idle = active_producers(kafka, partitions)?.into_iter().filter_map(|(partition, producers)| {
        let open = producers.iter().filter(|it| it.current_txn_start_offset >= 0);
        let (last_ms, offset) = open.map(|it| (it.last_timestamp, it.current_txn_start_offset)).min()?;
        (last_ms < now_ms() - TRANSACTION_IDLE_MS_MAX)
            .then(|| format!("{partition} (from offset {offset}, last record at {})", time_text(last_ms)))
    });
    Ok(idle.collect())
}

/// The topics that no stage takes, with the reason.
pub(super) fn left_behind(both: &Both, kafka: &mut Cluster, pairs: &[Pair]) -> Option<String> {
    let topics = kafka.metadata(None).map(|mut all| {
        pairs.iter().for_each(|pair| _ = all.remove(&pair.name));
        Vec::from_iter(all.into_keys().filter(|it| both.excludes(it) && !TOPICS_OF_BROKERS.contains(&it.as_str())))
    });
    remark(topics, "topic", "left out by --exclude-topics, or because --topics has no pattern with `__`")
}

/// No API tells which records beyond its start offsets a share group has finished.
pub(super) fn repeated_deliveries(kafka: &mut Cluster) -> Option<String> {
    let what = "only the start offsets and configs move, so finished records beyond those offsets are delivered again";
    remark(group::share_groups(kafka), "share group", what)
}

fn remark(names: Result<Vec<String>>, noun: &str, what: &str) -> Option<String> {
    match names {
        Ok(names) => (!names.is_empty()).then(|| format!("{}: {what}", some_of(&names, noun))),
        Err(failure) => Some(format!("perhaps some {noun}s, which cannot be listed ({}): {what}", in_kafka(failure))),
    }
}
