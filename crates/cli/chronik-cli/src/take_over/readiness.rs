//! Finds what blocks the promotion of topics, for `status` and `promote`.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use extensions::IMPORT_TAG;
use extensions::import::Span;
use kafka_client::cluster::{Answers, Cluster, Each, Partition};
use kafka_client::{Client, RETRY_PAUSE, requests};
use operator::Failure;
use takeover::partition::{Step, Stop};
use takeover::promotion::{Facts, Offsets, Replica};
use takeover::topic::TopicState;

use super::access::Access;
use super::requests::FETCH_BYTES_MAX;
use super::steps::Copies;
use super::topics::Pair;
use super::{Both, Clusters, in_kafka};
use crate::Result;
use crate::configs::can_delete;
use crate::position::{Isolation, both_ends, high_watermarks, log_ends};

/// The reasons against a promotion, by topic.
pub(super) type Blockers = BTreeMap<String, Vec<String>>;

/// The offsets of some partitions in both clusters.
pub(super) struct Look {
    pub facts: Each<Facts>,
    /// Why some are unknown.
    pub failures: Vec<Failure>,
}

/// Covers all partitions that Kafka has of these topics.
pub(super) fn look(Clusters { kafka, here }: &mut Clusters, pairs: &[Pair]) -> Look {
    let is_paired = |pair: &&Pair| pair.is_copy() && pair.state != TopicState::Orphaned;
    let theirs = Vec::from_iter(pairs.iter().filter(is_paired).flat_map(Pair::partitions));
    let ours = pairs.iter().filter_map(|pair| Some(pair.importing()?.1.partitions_as(&pair.name)));
    let (ours, mut failures) = (Vec::from_iter(ours.flatten()), Vec::new());
    let (mut sources, mut copies) = (Each::new(), Each::new());
    // Kafka is asked last, so that a record which arrives in between blocks.
    failures.extend(here.ask_leaders_once(&ours, &mut copies, &offsets).err());
    let mut asynchronous = asynchronous(here, &ours).map_err(|failure| failures.push(failure));
    failures.extend(kafka.ask_leaders_once(&theirs, &mut sources, &offsets).err().map(in_kafka));
    let facts = theirs.into_iter().map(|it| {
        let (source, copy) = (sources.remove(&it), copies.remove(&it).filter(|_| asynchronous.is_ok()));
        let asynchronous = asynchronous.as_mut().ok().and_then(|all| all.remove(&it)).unwrap_or_default();
        (it, Facts { source, copy, asynchronous })
    });
    Look { facts: facts.collect(), failures }
}

/// The lower offsets come first, because all of them only rise.
pub(super) fn offsets(leader: &mut Client, partitions: &[Partition]) -> Answers<Offsets> {
    let stable = both_ends(Isolation::Committed)(leader, partitions)?;
    let (mut high, mut ends) = (high_watermarks(leader, partitions)?, log_ends(leader, partitions)?);
    let all = stable.into_iter().filter_map(|(partition, stable)| {
        let (high, end) = (high.remove(&partition)?, ends.remove(&partition)?);
        let offsets = stable.and_then(|stable| {
            Ok(Offsets { start: stable.start, last_stable: stable.end, high_watermark: high?, log_end: end? })
        });
        Some((partition, offsets))
    });
    Ok(all.collect())
}

fn asynchronous(here: &mut Cluster, partitions: &[Partition]) -> Result<Each<Vec<Replica>>> {
    let (mut all, mut flushed) = (Each::new(), BTreeMap::<i32, Each<i64>>::new());
    if partitions.is_empty() {
        return Ok(all);
    }
    for (topic, index, brokers) in operator::asynchronous_replicas(&mut here.any)? {
        let partition = Partition::new(&topic, index);
        if partitions.binary_search(&partition).is_ok() {
            let ends = brokers.into_iter().map(|id| {
                let of_broker = flushed.entry(id).or_insert_with(|| flushed_ends(here, id).unwrap_or_default());
                (id, of_broker.get(&partition).copied())
            });
            let ends = ends.collect();
            all.insert(partition, ends);
        }
    }
    Ok(all)
}

fn flushed_ends(here: &mut Cluster, broker: i32) -> Result<Each<i64>> {
    let request = requests::describe_log_dirs().with_unknown_tagged_field(IMPORT_TAG, [][..].into());
    let topics = here.broker(broker)?.call(&request)?.results.into_iter().flat_map(|dir| dir.topics);
    let ends = topics.flat_map(|topic| {
        topic.partitions.into_iter().filter_map(move |it| {
            Some((Partition::new(&topic.name, it.partition_index), Span::from_fields(&it.unknown_tagged_fields)?.0.end))
        })
    });
    Ok(ends.collect())
}

/// What the topics and their offsets show.
pub(super) fn blockers(both: &Both, pairs: &[Pair], access: &Access, look: &Look) -> Blockers {
    let mut blockers = Blockers::new();
    for pair in pairs.iter().filter(|pair| !pair.is_promoted()) {
        let mut all = Vec::from_iter(pair.state.obstacle().into_iter().chain(access.obstacle(&pair.name)));
        all.extend((pair.state == TopicState::New).then(|| "it has no copy; run `chronik take-over copy`".to_owned()));
        if let Some((kafka, here)) = pair.importing() {
            all.extend(access.exposure.clone());
            all.extend(access.missing().map(|missing| {
                format!("`chronik take-over copy` has yet to add {missing}; if a running one does not, start it again")
            }));
            if here.partitions > kafka.partitions {
                let (ours, theirs) = (here.partitions, kafka.partitions);
                all.push(format!(
                    "the copy has {ours} partitions and Kafka {theirs}, so keys would go to other partitions"
                ));
            }
            let mut differing = pair.configs_to_take(both, &here.configs).set;
            differing.retain(|name, value| can_delete(name, Some(value), here.configs.get(name).map(String::as_str)));
            all.extend(differing.iter().map(|(name, value)| {
                format!("the copy may delete more than Kafka, which has {name}={value}; if you want that, give --exclude-configs")
            }));
            let of_partitions = pair.partitions().into_iter().filter_map(|it| Some((look.facts[&it].blocker()?, it)));
            all.extend(of_partitions.map(|(blocker, partition)| format!("partition {}: {blocker}", partition.index)));
        }
        blockers.extend((!all.is_empty()).then(|| (pair.name.clone(), all)));
    }
    blockers
}

/// Does what a copier would do next, without importing, and adds why it would stop. So the copy's last batches are
/// compared with Kafka's, whether or not a copier runs. Returns the partitions that have passed.
pub(super) fn probe(
    clusters: &mut Clusters,
    pairs: &[Pair],
    mut wanted: BTreeSet<Partition>,
    blockers: &mut Blockers,
) -> BTreeSet<Partition> {
    const PARTITIONS_AT_ONCE: usize = 500;
    const ROUNDS_WITHOUT_ADVANCE: usize = 5;
    if wanted.is_empty() {
        return wanted;
    }
    let mut all = pairs.iter().map(Copies::of).fold(Copies::default(), Copies::join);
    all.each.retain(|partition, _| wanted.contains(partition));
    let mut rest = std::mem::take(&mut all.each).into_iter();
    let mut block = |partition: &Partition, why: &dyn std::fmt::Display| {
        wanted.remove(partition);
        blockers.entry(partition.topic.clone()).or_default().insert(0, format!("partition {}: {why}", partition.index));
    };
    loop {
        all.each = rest.by_ref().take(PARTITIONS_AT_ONCE).map(|(it, copy)| (it, copy.read_only())).collect();
        if all.each.is_empty() {
            return wanted;
        }
        let mut idle_rounds = 0;
        while !all.each.is_empty() && idle_rounds < ROUNDS_WITHOUT_ADVANCE {
            let (before, round) = (all.each.len(), all.step(clusters, false, FETCH_BYTES_MAX));
            round.stops.iter().for_each(|(partition, stop)| block(partition, stop));
            all.each.retain(|it, copy| {
                let is_settled = copy.is_complete() || round.dropped.contains_key(it) || round.stops.contains_key(it);
                // These two have blockers of their own.
                !is_settled && copy.shorter_source().is_none() && !round.missed.contains_key(it)
            });
            let is_idle = round.advanced.is_empty() && all.each.len() == before && !round.is_throttled;
            idle_rounds = if is_idle { idle_rounds + 1 } else { 0 };
            if is_idle {
                thread::sleep(RETRY_PAUSE);
            }
        }
        for (partition, copy) in &all.each {
            match (copy.step(), copy.silent_ms()) {
                (Step::Fetch(offset), Some(_)) => block(partition, &Stop::Silent(offset)),
                _ => block(partition, &"its last records could not be compared with Kafka's"),
            }
        }
    }
}

/// A line for each reason, with at most a few for a topic.
pub(super) fn lines(blockers: &Blockers) -> Vec<String> {
    const LINES_PER_TOPIC: usize = 3;
    let of_topics = blockers.iter().flat_map(|(topic, all)| {
        let more = (all.len() > LINES_PER_TOPIC).then(|| format!("and {} more", all.len() - LINES_PER_TOPIC));
        all.iter().take(LINES_PER_TOPIC).cloned().chain(more).map(move |line| format!("topic {topic}: {line}"))
    });
    of_topics.collect()
}

impl Look {
    /// The partitions whose offsets are known in both clusters. The others are blocked already.
    pub(super) fn known(&self) -> BTreeSet<Partition> {
        self.facts.iter().filter(|(_, facts)| facts.lag().is_some()).map(|(partition, _)| partition.clone()).collect()
    }

    /// The sum of Kafka's end offsets, as a promotion notes it.
    pub(super) fn offsets_of(&self, pair: &Pair) -> Option<i128> {
        pair.partitions().iter().map(|it| Some(i128::from(self.facts.get(it)?.source?.log_end))).sum()
    }

    pub(super) fn late(&self, pairs: &[Pair]) -> Blockers {
        pairs.iter().filter_map(|pair| Some((pair.name.clone(), vec![self.late_records(pair)?]))).collect()
    }

    /// Says so if a promoted topic may have late records that this look has not seen.
    pub(super) fn doubt(&self, pair: &Pair) -> Option<String> {
        (pair.is_promoted() && self.offsets_of(pair).is_none())
            .then(|| "Kafka does not tell the offsets of all its partitions, so it may have late records".to_owned())
    }

    /// Says how many records Kafka has beyond those that the copy had at its promotion.
    pub(super) fn late_records(&self, pair: &Pair) -> Option<String> {
        let copied = match pair.state {
            TopicState::Promoted { offsets } => offsets,
            TopicState::Recreated => 0,
            _ => return None,
        };
        let late = Some(self.offsets_of(pair)? - copied).filter(|late| *late > 0)?;
        Some(format!(
            "Kafka has {} that came too late for the promotion; see \"Late records\" in docs/start/migration.md",
            units::count(late, "record")
        ))
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::super::topics::Topic;
    use super::*;

    #[test]
    fn a_silent_partition_rules_out_no_late_records() {
        let kafka = Some(Topic { id: Uuid::nil(), partitions: 2, replicas: 1, configs: [].into(), refusal: None });
        let pair = Pair { name: "t".to_owned(), state: TopicState::Promoted { offsets: 10 }, kafka, here: None };
        let known = Some(Offsets { start: 0, last_stable: 5, high_watermark: 5, log_end: 5 });
        let is_in_doubt = |second| {
            let facts = [known, second].map(|source| Facts { source, ..Facts::default() });
            let look = Look { facts: pair.partitions().into_iter().zip(facts).collect(), failures: Vec::new() };
            look.doubt(&pair).is_some()
        };
        assert_eq!([known, None].map(is_in_doubt), [false, true]);
    }
}
