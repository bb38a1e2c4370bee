//! Takes the next step of some partitions' copies, with one request for each kind of step and leader.

use std::ops::Range;

use extensions::import::Span;
use kafka_client::Client;
use kafka_client::cluster::{Answers, Cluster, Each, Partition, keys};
use operator::Failure;
use takeover::partition::{Fetched, PartitionCopy, Step, Stop};
use takeover::topic::CaughtUp;

use super::requests::{self, FETCH_BYTES_MAX, FETCH_BYTES_MIN, Place, TopicIds};
use super::topics::Pair;
use super::{Clusters, in_kafka};
use crate::position::{Isolation, both_ends};

/// Copies that take their steps together.
#[derive(Default)]
pub(super) struct Copies {
    pub each: Each<PartitionCopy>,
    pub kafka_ids: TopicIds,
    pub our_ids: TopicIds,
}

#[derive(Default)]
pub(super) struct Round {
    /// The partitions whose step has succeeded and changed something.
    pub advanced: Each<()>,
    /// The bytes of each import.
    pub imported: Each<usize>,
    /// The bytes of each import that was not made.
    pub dropped: Each<usize>,
    /// The offsets that Kafka has deleted before they were copied.
    pub missed: Each<Range<i64>>,
    pub stops: Each<Stop>,
    /// The partitions whose step has failed in a way that no retry cures, such as a missing ACL.
    pub refused: Each<()>,
    pub failures: Vec<Failure>,
    /// A quota in Kafka has held records back.
    pub is_throttled: bool,
}

impl Copies {
    /// The partitions that both topics have, if the pair is importing.
    pub(super) fn of(pair: &Pair) -> Copies {
        let Some((kafka, here)) = pair.importing() else { return Copies::default() };
        let copy = PartitionCopy::new(CaughtUp::of(&here.configs), pair.delete_retention_ms());
        let partitions = pair.partitions().into_iter().take(here.partitions as usize);
        let [kafka_ids, our_ids] = [kafka.id, here.id].map(|id| [(pair.name.clone(), id)].into());
        Copies { each: partitions.map(|it| (it, copy.clone())).collect(), kafka_ids, our_ids }
    }

    pub(super) fn join(mut self, other: Copies) -> Copies {
        self.each.extend(other.each);
        self.kafka_ids.extend(other.kafka_ids);
        self.our_ids.extend(other.our_ids);
        self
    }

    /// Without `writes`, an import is dropped and counts as no advance. `bytes_max` limits each fetch from Kafka.
    pub(super) fn step(&mut self, Clusters { kafka, here }: &mut Clusters, writes: bool, bytes_max: i32) -> Round {
        // The requests name the ids of the pair, whatever topic has their name by now.
        kafka.forget_topic_ids();
        here.forget_topic_ids();
        let (mut locate, mut bound, mut trim, mut recall, mut fetch) =
            (Vec::new(), Vec::new(), Each::new(), Each::new(), Each::new());
        for (partition, copy) in &mut self.each {
            copy.on_source_leader_epoch(kafka.leader_epoch(partition));
            let partition = partition.clone();
            match copy.step() {
                Step::Locate => locate.push(partition),
                Step::Bound => bound.push(partition),
                Step::Trim(offset) => _ = trim.insert(partition, offset),
                Step::Recall(offset) => {
                    _ = recall.insert(
                        partition,
                        Place { offset, leader_epoch: -1, bytes_max: FETCH_BYTES_MAX, insists_on_leader: false },
                    )
                }
                Step::Fetch(offset) => {
                    let bytes_max = if !writes && copy.lag() != Some(0) { FETCH_BYTES_MIN } else { bytes_max };
                    let (leader_epoch, insists_on_leader) = (copy.source_leader_epoch(), copy.insists_on_leader());
                    fetch.insert(partition, Place { offset, leader_epoch, bytes_max, insists_on_leader });
                }
            }
        }
        let (timeout_ms, mut asking) = (here.timeout_ms(), Asking { copies: &mut self.each, round: Round::default() });
        asking.ask(Side::Here(here), &locate, both_ends(Isolation::Uncommitted), |copy, _, offsets| {
            copy.on_located(offsets);
            true
        });
        let mut missed = Each::new();
        asking.ask(Side::Kafka(kafka), &bound, both_ends(Isolation::Uncommitted), |copy, partition, offsets| {
            missed.extend(copy.on_bounds(offsets).map(|offsets| (partition.clone(), offsets)));
            copy.step() != Step::Bound
        });
        asking.ask(
            Side::Here(here),
            &keys(&trim),
            requests::trim(&trim, &self.our_ids, timeout_ms),
            |copy, _, start| {
                copy.on_trimmed(start);
                true
            },
        );
        let request = requests::fetch(&recall, &self.our_ids, FETCH_BYTES_MAX);
        asking.ask(Side::Here(here), &keys(&recall), request, |copy, _, fetched| {
            let before = copy.step();
            if fetched.data.is_some() {
                copy.on_recalled(fetched.batches())
            } else {
                copy.doubt_copy()
            }
            copy.step() != before
        });
        let (mut imports, mut stops, mut is_throttled) = (Each::new(), Each::new(), false);
        let request = requests::fetch(&fetch, &self.kafka_ids, bytes_max);
        asking.ask(Side::Kafka(kafka), &keys(&fetch), request, |copy, partition, fetched| {
            let before = copy.step();
            is_throttled |= fetched.is_throttled;
            match on_fetched(copy, &fetched) {
                Ok(import) => imports.extend(import.map(|import| (partition.clone(), import))),
                Err(stop) => _ = stops.insert(partition.clone(), stop),
            }
            // After OFFSET_OUT_OF_RANGE the caller pauses, because the cause may last.
            fetched.data.is_some() && copy.step() != before
        });
        let mut dropped = Each::from_iter(imports.iter().map(|(it, (_, batches))| (it.clone(), batches.len())));
        let mut imported = Each::new();
        if writes {
            let request = requests::import(&imports, &self.our_ids, timeout_ms);

            asking.ask(Side::Here(here), &keys(&imports), request, |copy, partition, is_done| {
                if is_done {
                    copy.on_imported(imports[partition].0.0.end)
                } else {
                    copy.doubt_copy()
                }
                imported.extend(is_done.then(|| dropped.remove_entry(partition)).flatten());
                is_done
            });
        }
        Round { imported, dropped, missed, stops, is_throttled, ..asking.round }
    }
}

fn on_fetched(copy: &mut PartitionCopy, fetched: &requests::Fetched) -> Result<Option<(Span, bytes::Bytes)>, Stop> {
    let (offsets, is_redirected) = match &fetched.data {
        Some(data) if data.high_watermark < 0 => return Ok(None),
        Some(data) => (data.log_start_offset..data.high_watermark, *data.preferred_read_replica >= 0),
        None => {
            copy.doubt_source();
            return Ok(None);
        }
    };
    let (batches, had_room, during_ms) = (fetched.batches(), fetched.had_room, fetched.during_ms.clone());
    let import = copy.on_fetched(&Fetched { offsets, batches, had_room, is_redirected, during_ms })?;
    Ok(import.map(|import| (Span(import.offsets), import.batches.into())))
}

enum Side<'a> {
    Kafka(&'a mut Cluster),
    Here(&'a mut Cluster),
}

struct Asking<'a> {
    copies: &'a mut Each<PartitionCopy>,
    round: Round,
}

impl Asking<'_> {
    /// `on_answer` returns whether the copy has advanced. A copy without an answer doubts that side.
    fn ask<T: Send>(
        &mut self,
        side: Side<'_>,
        partitions: &[Partition],
        request: impl Fn(&mut Client, &[Partition]) -> Answers<T> + Sync,
        mut on_answer: impl FnMut(&mut PartitionCopy, &Partition, T) -> bool,
    ) {
        let is_kafka = matches!(side, Side::Kafka(_));
        let (Side::Kafka(cluster) | Side::Here(cluster)) = side;
        let mut answers = Each::new();
        if let Err(failure) = cluster.ask_leaders_once(partitions, &mut answers, &request) {
            // This broker may be the one that is cut off.
            cluster.any.move_on();
            let refused =
                partitions.iter().filter(|it| matches!(failure, Failure::Final(_)) && !answers.contains_key(it));
            self.round.refused.extend(refused.map(|it| (it.clone(), ())));
            self.round.failures.push(if is_kafka { in_kafka(failure) } else { failure });
        }
        for partition in partitions {
            let copy = self.copies.get_mut(partition).expect("it has taken this step");
            match answers.remove(partition).map(|answer| on_answer(copy, partition, answer)) {
                Some(true) => _ = self.round.advanced.insert(partition.clone(), ()),
                Some(false) => {}
                None if is_kafka => copy.doubt_source(),
                None => copy.doubt_copy(),
            }
        }
    }
}
