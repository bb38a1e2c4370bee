//! Finds and aborts the transactions that are open in a partition, although no coordinator will end them.
//!
//! *Invariants*: a transaction hangs only if every coordinator has answered, if ACLs have hidden nothing in those
//! answers, and if it was open at the same offset before and after that. Its age proves nothing, because producers
//! choose the timestamps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_client::cluster::{Cluster, Each, Partition, only, partitions_of};
use kafka_client::{Client, check, requests};
use kafka_protocol::messages::ListTransactionsRequest;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use operator::{Common, Consent, Failure, Outcome, Verdict, note};
use serde::Serialize;
use serde_json::json;
use units::{count, parse_duration};

use super::{Transaction, active_producers, visibility};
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
    for known in cluster.persist(|cluster| coordinated(cluster, &request))? {
        let covered = Transaction::of(cluster, &known.transactional_id)?.partitions;
        suspects.retain(|it| it.producer_id != *known.producer_id || !covered.contains(&it.partition));
    }
    let partitions = BTreeSet::from_iter(suspects.iter().map(|it| it.partition.clone()));
    let mut still_open = open(cluster, &Vec::from_iter(partitions))?;
    still_open.retain(|now| suspects.iter().any(|it| it.is(now)));
    if !still_open.is_empty() {
        visibility::check_transactional_ids(cluster)?;
    }
    Ok(still_open)
}

/// The leader and the leader epoch of each partition of [`STATE_TOPIC`], as one broker knows them.
type Coordinators = BTreeMap<i32, (i32, i32)>;

fn coordinated(cluster: &mut Cluster, request: &ListTransactionsRequest) -> Result<Vec<TransactionState>> {
    let answers = cluster.ask_brokers(|id, broker| {
        let (before, listed) = (coordinators(broker)?, broker.call(request)?);
        check("cannot list the transactions", listed.error_code, None)?;
        Ok(vec![([(id, before), (id, coordinators(broker)?)], listed.transaction_states)])
    })?;
    let (views, lists): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
    check_covered(views.as_flattened()).map(|()| lists.concat())
}

fn coordinators(broker: &mut Client) -> Result<Coordinators> {
    let request = requests::metadata(STATE_TOPIC, false);
    let topic = only(broker.call(&request)?.topics)?;
    if topic.error_code != kafka_protocol::ResponseError::UnknownTopicOrPartition.code() {
        check(&format!("topic {STATE_TOPIC}"), topic.error_code, None)?;
    }
    Ok(topic.partitions.iter().map(|it| (it.partition_index, (*it.leader_id, it.leader_epoch))).collect())
}

/// Each broker lists what it believes to coordinate. So a partition can be in no list while its leader changes.
fn check_covered(views: &[(i32, Coordinators)]) -> Result<()> {
    let unknown = |why: &str| Err(Failure::Transient(format!("{why}, so nobody knows which transactions hang")));
    let Some((_, agreed)) = views.first().filter(|(_, first)| views.iter().all(|(_, view)| view == first)) else {
        return unknown("a coordinator is moving");
    };
    match agreed.iter().find(|(_, (leader, _))| views.iter().all(|(asked, _)| asked != leader)) {
        Some((index, _)) => unknown(&format!("{STATE_TOPIC}-{index} has no leader")),
        None => Ok(()),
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
        let request = requests::write_abort_marker(
            &self.partition.topic,
            self.partition.index,
            self.producer_id,
            self.producer_epoch as i16,
            self.coordinator_epoch.max(0),
        );
        // A second attempt could end the producer's next transaction.
        cluster.ask_leaders_once(
            std::slice::from_ref(&self.partition),
            &mut Each::new(),
            &|leader: &mut Client, _: &[Partition]| {
                let result = only(only(only(leader.call(&request)?.markers)?.topics)?.partitions)?;
                Ok([self.partition.clone().answer(result.error_code, ())].into())
            },
        )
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_count_only_if_all_brokers_agree_on_a_leader_that_was_asked() {
        let counts = |first, second| check_covered(&[(1, [(0, first)].into()), (2, [(0, second)].into())]).is_ok();
        assert!(counts((2, 7), (2, 7)));
        assert!(!counts((2, 7), (1, 6)), "each takes the other for the leader");
        assert!(!counts((3, 7), (3, 7)) && !counts((-1, 7), (-1, 7)));
    }
}
