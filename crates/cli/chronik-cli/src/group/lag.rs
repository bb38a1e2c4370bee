//! Gathers the facts from which a group's lag follows. `extensions::lag` has the rule.
//!
//! The offsets come from Kafka's APIs, so they are current on any broker. A coordinator of Chronik adds what it has
//! watched. Where it does not, the command reads one batch itself, unless that batch is in the remote store.

use extensions::LAG_TAG;
use extensions::lag::{Answer, Batch, Ends, Facts, Lag, Next, Note, Question, SEARCH_BYTES, Watched, WatchedPartition};
use kafka_client::cluster::{Answers, Cluster, Each, Partition, keys, only};
use kafka_client::{Client, check, requests};

use crate::Result;
use crate::position::{Isolation, both_ends, known_ranges, local_starts, now_ms};

/// The most fetches that one command makes to find the ages of unread records. Within a group, the partitions with the
/// largest lags are fetched first.
pub(super) const AGE_FETCHES_MAX: usize = 500;

pub(super) struct Measured {
    pub facts: Facts,
    pub lag: Lag,
    pub commit_age_seconds: Option<u64>,
}

/// Asks a group coordinator for the lag that it has been tracking, of `group` or else of all its groups. The answer is
/// empty if the broker is Apache Kafka or an earlier build of Chronik, or if the user may not describe the cluster.
pub(super) fn ask_observed_lag(coordinator: &mut Client, group: Option<&str>) -> Answer {
    let question = serde_json::to_vec(&Question { group: group.map(str::to_owned) }).expect("it is plain data");
    let request = requests::describe_cluster_extension(LAG_TAG, question);
    let json = coordinator.call(&request).ok().and_then(|mut it| it.unknown_tagged_fields.remove(&LAG_TAG));
    json.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
}

/// `commits` has the facts that come from the coordinator.
pub(super) fn measure(
    cluster: &mut Cluster,
    commits: &Each<Facts>,
    watched: &Watched,
    searches_left: &mut usize,
) -> Each<Measured> {
    let ranges = known_ranges(cluster, &keys(commits));
    let stable = ask_once(cluster, &keys(&ranges), both_ends(Isolation::Committed));
    let mut seen = Each::from_iter(watched.partitions.iter().map(|it| (Partition::new(&it.topic, it.index), it)));
    // The coordinator's last round is a moment old. That does for members that move on, but not after a seek.
    seen.retain(|partition, then| {
        commits.get(partition).is_some_and(|now| {
            now.committed == then.committed || (now.committed > then.committed && watched.members > 0)
        })
    });
    let mut all = Each::from_iter(commits.iter().map(|(partition, commit)| {
        let (stable, seen) = (stable.get(partition).map(|it| it.end), seen.get(partition).copied());
        let ends = ranges.get(partition).map(|it| Ends {
            start: it.start,
            stable: stable.filter(|end| *end < it.end),
            end: it.end,
            sent_bytes: None,
        });
        let facts = Facts { ends, next: seen.and_then(|it| it.next), ..*commit };
        (partition.clone(), Measured::of(facts, seen))
    }));
    for (partition, next) in search_undated(cluster, &all, searches_left) {
        let (mut facts, seen) = (all[&partition].facts, seen.get(&partition).copied());
        facts.on_searched(next);
        all.insert(partition, Measured::of(facts, seen));
    }
    all
}

impl Measured {
    fn of(facts: Facts, seen: Option<&WatchedPartition>) -> Measured {
        let mut lag = facts.lag(now_ms());
        let Some(seen) = seen else { return Measured { facts, lag, commit_age_seconds: None } };
        let has_moved = seen.committed != facts.committed;
        if lag.records > Some(0) {
            if lag.seconds.is_none() || seen.lag.seconds.is_some_and(|it| it.is_exact) {
                lag = Lag { records: lag.records, note: lag.note, ..seen.lag };
            }
            lag.note = seen.lag.note.filter(|note| *note == Note::Stalled && !has_moved).or(lag.note);
        }
        Measured { facts, lag, commit_age_seconds: if has_moved { Some(0) } else { seen.commit_age_seconds } }
    }
}

fn search_undated(cluster: &mut Cluster, all: &Each<Measured>, searches_left: &mut usize) -> Each<Next> {
    let mut undated = Vec::from_iter(all.iter().filter(|(_, it)| it.lag.seconds.is_none_or(|it| !it.is_exact)));
    undated.sort_by_key(|(_, it)| std::cmp::Reverse(it.lag.records));
    let offsets =
        undated.into_iter().filter_map(|(partition, it)| Some((partition.clone(), it.facts.search_offset()?)));
    let mut offsets = Each::from_iter(offsets.take(*searches_left));
    *searches_left -= offsets.len();
    let local = ask_once(cluster, &keys(&offsets), local_starts);
    offsets.retain(|partition, offset| local.get(partition).is_none_or(|start| *start <= *offset));
    // One request each, because only the first partition of a response may exceed the limit.
    ask_once(cluster, &keys(&offsets), |leader, partitions| {
        partitions.iter().map(|it| Ok((it.clone(), search(leader, it, offsets[it])?))).collect()
    })
}

/// The inner failure concerns only this partition.
fn search(leader: &mut Client, partition: &Partition, from: i64) -> Result<Result<Next>> {
    let request = requests::fetch(&partition.topic, partition.index, from, SEARCH_BYTES as i32)
        .with_isolation_level(Isolation::Committed as i8);
    let data = only(only(leader.call_in(4..=12, &request)?.responses)?.partitions)?;
    let batches = records::batch::batches(data.records.as_deref().unwrap_or_default()).map_while(Result::ok);
    let batches = batches.map(|(it, _)| Batch {
        end_offset: it.end_offset(),
        transaction: it.is_transactional().then_some(it.producer_id.0),
        is_marker: it.is_control(),
        is_empty: it.record_count == 0,
        timestamp_ms: it.max_timestamp,
    });
    let aborted = data.aborted_transactions.iter().flatten().map(|it| (it.producer_id.0, it.first_offset));
    Ok(check("cannot fetch", data.error_code, None).map(|()| Next::search(from, batches, aborted.collect())))
}

/// Asks the leaders of `partitions` without retrying. A partition that fails is missing from the result, and the
/// command shows its value as unknown.
fn ask_once<T: Send>(
    cluster: &mut Cluster,
    partitions: &[Partition],
    ask: impl Fn(&mut Client, &[Partition]) -> Answers<T> + Sync,
) -> Each<T> {
    let mut answers = Each::new();
    _ = cluster.ask_leaders_once(partitions, &mut answers, &ask);
    answers
}
