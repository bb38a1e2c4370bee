//! `chronik take-over promote --force`: promotes copies as they are.
//!
//! *Why* the aborts follow the promotion: until then a copier could still import an outcome, or open another transaction.

use std::collections::BTreeMap;

use extensions::import::SOURCE;
use kafka_client::cluster::{Cluster, Each, Partition};
use kafka_client::{check, requests};
use model::ProducerId;
use operator::{Consent, Failure, Outcome, note};
use serde_json::json;
use takeover::topic;
use units::count;

use crate::Result;
use crate::configs::alter_topics;
use crate::position::high_watermarks;
use crate::take_over::access::Access;
use crate::take_over::topics::{self, Pair};
use crate::take_over::{Both, Clusters, readiness};
use crate::terminal::done;
use crate::transaction::active_producers;

pub(super) fn run(both: &Both, consent: &Consent) -> Outcome {
    let (mut here, selects) = (both.connect_to_chronik()?, |name: &str| both.selects_copy(name));
    let mut copies = topics::ours(&mut here, &selects)?;
    copies.retain(|_, it| topic::source_of(&it.configs).is_some());
    let compared = both.connect_to_kafka(&here).and_then(|kafka| {
        let clusters = &mut Clusters { kafka, here: here.twin() };
        let mut pairs = topics::pairs(both, clusters)?;
        pairs.retain(Pair::is_copy);
        copies.retain(|name, _| pairs.iter().any(|pair| pair.name == *name));
        Ok((Access::compare(both, clusters, &pairs)?, readiness::look(clusters, &pairs), pairs))
    });
    let (mut access, mut facts) = (Access::default(), Each::new());
    match compared {
        Ok(_) if both.topics.is_none() => {
            return Err("Kafka answers, so name the topics that --force is meant for with --topics".to_owned().into());
        }
        Ok((Access { exposure: Some(why), .. }, ..)) => return Err(why.into()),
        Ok((lacking, look, pairs)) => {
            for pair in pairs.iter().filter(|pair| !pair.is_promoted()) {
                lacking.obstacle(&pair.name).map_or(Ok(()), |why| Err(format!("topic {}: {why}", pair.name)))?;
            }
            let blockers = readiness::blockers(both, &pairs, &Access::default(), &look);
            lacking.differences().into_iter().chain(readiness::lines(&blockers)).for_each(note);
            note("Kafka answers. The records that are not copied yet stay there, and so do all later ones");
            (access, facts) = (lacking, look.facts);
        }
        Err(Failure::Transient(why)) => note(format_args!(
            "{why}. The records that are not copied yet are given up. Groups that have not moved will need `chronik group seek`"
        )),
        Err(failure) => return Err(failure),
    }
    if copies.is_empty() {
        return Err("no copy matches --topics and --exclude-topics".to_owned().into());
    }
    let partitions = Vec::from_iter(copies.iter().flat_map(|(name, it)| it.partitions_as(name)));
    let importing = BTreeMap::from_iter(copies.iter().filter_map(|(name, it)| Some((name, it.configs.get(SOURCE)?))));
    let mut preview = Vec::from_iter(importing.keys().map(|name| format!("topic {name} would be promoted as it is")));
    preview.extend(open_transactions(&mut here, &partitions)?.iter().map(|open| format!("{open} would be aborted")));
    preview.extend(access.missing().map(|missing| format!("{missing} of Kafka would be added")));
    consent.ask(&here.any, &preview.join("\n"), "end these copies for good, and discard their open transactions")?;
    access.add(&mut here)?.iter().for_each(note);
    let mut offsets = BTreeMap::<String, i128>::new();
    for (partition, end) in here.ask_leaders(&partitions, high_watermarks)? {
        // The offsets that Kafka has lost would hide as many late records.
        let both_ends = facts.get(&partition).and_then(|it| Some((it.source?.log_end, it.copy?.log_end)));
        let end = both_ends.filter(|(theirs, ours)| theirs < ours).map_or(end, |(theirs, _)| theirs);
        *offsets.entry(partition.topic).or_default() += i128::from(end);
    }
    let changes = importing.iter().map(|(name, source)| ((*name).clone(), topic::promotion(source, offsets[*name])));
    alter_topics(&mut here, &Vec::from_iter(changes))?;
    importing.keys().for_each(|name| note(format_args!("promoted topic {name}")));
    let mut aborted = Vec::new();
    // A leader may take imports until it has learnt of the promotion, and refuses aborts as long.
    here.await_spread(|broker| {
        let still = topics::ours(&mut Cluster::connect(broker.to(broker.address()), note)?, &selects)?;
        Ok(importing.keys().all(|name| still.get(*name).is_none_or(|it| !it.configs.contains_key(SOURCE))))
    });
    for open in open_transactions(&mut here, &partitions)? {
        open.abort(&mut here).map_err(|failure| failure.reworded(|text| format!("{text}; run this command again")))?;
        note(format_args!("aborted {open}"));
        aborted.push(open);
    }
    let sentence =
        format!("promoted {}, and aborted {}", count(importing.len(), "topic"), count(aborted.len(), "transaction"));
    done(&both.common, json!({"promoted": Vec::from_iter(importing.keys()), "aborted": aborted}), sentence)
}

/// A transaction of Kafka's that has no outcome in a copy.
#[derive(serde::Serialize)]
struct Open {
    #[serde(flatten)]
    partition: Partition,
    producer_id: i64,
    producer_epoch: i16,
    first_offset: i64,
}

fn open_transactions(here: &mut Cluster, partitions: &[Partition]) -> Result<Vec<Open>> {
    let all = active_producers(here, partitions)?.into_iter().flat_map(|(partition, producers)| {
        let open = producers.into_iter().filter(|it| *it.producer_id >= ProducerId::IMPORTED);
        open.filter(|it| it.current_txn_start_offset >= 0).map(move |it| Open {
            partition: partition.clone(),
            producer_id: *it.producer_id,
            producer_epoch: it.producer_epoch as i16,
            first_offset: it.current_txn_start_offset,
        })
    });
    Ok(all.collect())
}

impl Open {
    fn abort(&self, here: &mut Cluster) -> Result<()> {
        let request = requests::write_abort_marker(
            &self.partition.topic,
            self.partition.index,
            self.producer_id,
            self.producer_epoch,
            i32::MAX,
        );
        let aborted = here.ask_leaders(std::slice::from_ref(&self.partition), |leader, _| {
            let results =
                leader.call(&request)?.markers.into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions);
            let what = format!("cannot abort {self}");
            Ok(results.map(|it| (self.partition.clone(), check(&what, it.error_code, None))).collect())
        });
        aborted.map(drop)
    }
}

impl std::fmt::Display for Open {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (id, Open { partition, first_offset, .. }) = (self.producer_id - ProducerId::IMPORTED, self);
        write!(f, "the transaction of Kafka's producer {id} in {partition}, from offset {first_offset} on")
    }
}
