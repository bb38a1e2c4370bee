//! Finds and aborts the transactions that are open in a partition, although no coordinator will end them.
//!
//! *Invariants*: a transaction hangs only if every coordinator has answered, if ACLs have hidden nothing in those
//! answers, and if it was open at the same offset before and after that. Its age proves nothing, because producers
//! choose the timestamps.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_client::cluster::{Cluster, Partition, only, partitions_of};
use kafka_client::{check, text};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{ListTransactionsRequest, WriteTxnMarkersRequest};
use operator::table::count;
use operator::units::parse_duration;
use operator::{Common, Consent, Failure, Outcome, Verdict, note};
use serde::Serialize;
use serde_json::json;

use super::{Transaction, active_producers, listed, visibility};
use crate::Result;
use crate::position::time_text;
use crate::terminal::{done, show, table};

const STATE_TOPIC: &str = "__transaction_state";

#[derive(clap::Args)]
pub(crate) struct Search {
    /// The transactions that are open in a partition, but that no coordinator knows; use this as a super user
    #[arg(long)]
    pub(super) hanging: bool,
    /// Only in this topic
    #[arg(short, long, requires = "hanging")]
    topic: Option<String>,
    /// Only in these partitions
    #[arg(short, long, value_name = "N,..", value_delimiter = ',', requires = "topic")]
    partition: Vec<i32>,
    /// Only if the last record is this old
    #[arg(long, value_name = "DURATION", default_value = "15min", value_parser = parse_duration, requires = "hanging")]
    older_than: Duration,
}

#[derive(Serialize)]
struct Open {
    #[serde(flatten)]
    partition: Partition,
    producer_id: i64,
    producer_epoch: i32,
    coordinator_epoch: i32,
    open_from_offset: i64,
    last_timestamp: i64,
}

impl Search {
    pub(super) fn list(&self, common: &Common) -> Outcome {
        let found = self.find(&mut common.cluster()?)?;
        show(common, json!({"hanging": found}), listing(&found))?;
        Ok(Verdict::fine_if(found.is_empty()))
    }

    pub(super) fn abort(&self, consent: &Consent, common: &Common) -> Outcome {
        let cluster = &mut common.cluster()?;
        let (shown, mut aborted) = (self.find(cluster)?, Vec::new());
        if !shown.is_empty() {
            let deed = "discard these transactions' records here, even if they were committed in other partitions";
            consent.ask(&cluster.any, &listing(&shown), deed)?;
        }
        for it in shown {
            // The question may have been open for long, and a marker would also end a later transaction.
            if hanging(cluster, std::slice::from_ref(&it.partition))?.iter().any(|now| now.is(&it)) {
                it.abort(cluster)?;
                aborted.push(it);
            }
        }
        done(common, json!({"aborted": aborted}), format!("aborted {}", count(aborted.len(), "hanging transaction")))
    }

    fn find(&self, cluster: &mut Cluster) -> Result<Vec<Open>> {
        let mut partitions = match &self.topic {
            Some(topic) => cluster.partitions(std::slice::from_ref(topic), &self.partition)?,
            None => {
                visibility::check_topics(cluster)?;
                partitions_of(&cluster.persist(|cluster| cluster.metadata(None))?)
            }
        };
        partitions.retain(|it| it.topic != STATE_TOPIC);
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        let age = |it: &Open| now.saturating_sub(Duration::from_millis(it.last_timestamp.max(0).cast_unsigned()));
        let (old, young): (Vec<_>, Vec<_>) =
            hanging(cluster, &partitions)?.into_iter().partition(|it| age(it) >= self.older_than);
        if !young.is_empty() {
            note(format_args!("{} may hang: add --older-than 0", count(young.len(), "younger transaction")));
        }
        Ok(old)
    }
}

fn hanging(cluster: &mut Cluster, partitions: &[Partition]) -> Result<Vec<Open>> {
    let mut suspects = open(cluster, partitions)?;
    if suspects.is_empty() {
        return Ok(suspects);
    }
    let producers = BTreeSet::from_iter(suspects.iter().map(|it| it.producer_id.into()));
    let request = ListTransactionsRequest::default().with_producer_id_filters(Vec::from_iter(producers));
    let known = cluster.persist(|cluster| {
        let (before, known) = (coordinator_epochs(cluster)?, listed(cluster, &request)?);
        let has_moved = coordinator_epochs(cluster)? != before;
        if has_moved { Err(Failure::Transient("a coordinator has moved".to_owned())) } else { Ok(known) }
    })?;
    for known in known {
        let covered = Transaction::of(cluster, &known.id)?.partitions;
        suspects.retain(|it| it.producer_id != known.producer_id || !covered.contains(&it.partition));
    }
    let partitions = BTreeSet::from_iter(suspects.iter().map(|it| it.partition.clone()));
    let mut still_open = open(cluster, &Vec::from_iter(partitions))?;
    still_open.retain(|now| suspects.iter().any(|it| it.is(now)));
    if !still_open.is_empty() {
        visibility::check_transactional_ids(cluster)?;
    }
    Ok(still_open)
}

/// No broker lists the transactions of a coordinator that is down, so this fails for one.
fn coordinator_epochs(cluster: &mut Cluster) -> Result<Vec<i32>> {
    let topic = only(cluster.metadata(Some(&[STATE_TOPIC.to_owned()]))?.into_values().collect())?;
    if topic.error_code != kafka_protocol::ResponseError::UnknownTopicOrPartition.code() {
        check(&format!("topic {STATE_TOPIC}"), topic.error_code, None)?;
    }
    match topic.partitions.iter().find(|it| *it.leader_id < 0) {
        Some(it) => Err(Failure::Transient(format!(
            "{STATE_TOPIC}-{} has no leader, so nobody knows which transactions hang",
            it.partition_index
        ))),
        None => Ok(topic.partitions.iter().map(|it| it.leader_epoch).collect()),
    }
}

fn open(cluster: &mut Cluster, partitions: &[Partition]) -> Result<Vec<Open>> {
    let all = active_producers(cluster, partitions)?.into_iter().flat_map(|(partition, producers)| {
        producers.into_iter().filter(|it| it.current_txn_start_offset >= 0).map(move |it| Open {
            partition: partition.clone(),
            producer_id: *it.producer_id,
            producer_epoch: it.producer_epoch,
            coordinator_epoch: it.coordinator_epoch,
            open_from_offset: it.current_txn_start_offset,
            last_timestamp: it.last_timestamp,
        })
    });
    Ok(all.collect())
}

impl Open {
    fn is(&self, other: &Open) -> bool {
        self.partition == other.partition
            && (self.producer_id, self.open_from_offset) == (other.producer_id, other.open_from_offset)
    }

    fn abort(&self, cluster: &mut Cluster) -> Result<()> {
        let topic = WritableTxnMarkerTopic::default()
            .with_name(text(&self.partition.topic).into())
            .with_partition_indexes(vec![self.partition.index]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.producer_epoch as i16)
            .with_coordinator_epoch(self.coordinator_epoch.max(0))
            .with_transaction_result(false)
            .with_topics(vec![topic]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let written = cluster.ask_leaders(std::slice::from_ref(&self.partition), |leader, _| {
            let result = only(only(only(leader.call(&request)?.markers)?.topics)?.partitions)?;
            Ok([self.partition.clone().answer(result.error_code, ())].into())
        });
        written.map(drop)
    }
}

fn listing(all: &[Open]) -> String {
    if all.is_empty() {
        return "no hanging transaction was found".to_owned();
    }
    let rows = all.iter().map(|it| {
        let [producer, offset] = [it.producer_id, it.open_from_offset].map(|it| it.to_string());
        [it.partition.to_string(), producer, offset, time_text(it.last_timestamp)]
    });
    table(["PARTITION", "PRODUCER", "OPEN FROM OFFSET", "LAST RECORD"], rows)
}
