//! Compares what a leader serves with the model.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::fetch_response::PartitionData;
use records::Records;
use records::batch::batches;

use super::{Update, newest_values};
use crate::support::cluster::{Cluster, LIMIT};
use crate::support::eventually;
use crate::support::wire::{FETCH_VERSION, Wire, fetch_request};

const FETCH_BYTES: i32 = 4 << 20;
const REREAD_PAUSE: Duration = Duration::from_millis(300);

/// Reads a partition from broker `node` until compaction has left one record of each key. Asserts each time that its log
/// begins at `start`, ends with the history, and gives the model's value for every key.
pub(crate) fn compare(cluster: &Cluster, node: i32, at: (&str, usize), start: usize, history: &[Update]) {
    let name = format!("{}-{} on broker {node}", at.0, at.1);
    let keys = eventually(LIMIT * 3, &format!("{name} is compacted"), || {
        let read = read(&cluster[node].bootstrap(), &name, at, start, history);
        assert_same_values(&name, &read, start, history);
        let keys: BTreeSet<u32> = read.iter().map(|(_, update)| update.key).collect();
        if keys.len() < read.len() {
            std::thread::sleep(REREAD_PAUSE);
        }
        (keys.len() == read.len()).then_some(keys.len())
    });
    println!("{name}: {keys} keys are left of {} records, and all are right", history.len() - start);
}

fn read(address: &str, name: &str, at: (&str, usize), start: usize, history: &[Update]) -> Vec<(usize, Update)> {
    let (mut read, mut next) = (Vec::new(), start as i64);
    while next < history.len() as i64 {
        let what = format!("{name} has a batch at offset {next}");
        let fetched = eventually(LIMIT, &what, || fetch(address, at, next));
        assert_eq!(fetched.log_start_offset, start as i64, "the log start of {name}");
        assert!(fetched.high_watermark <= history.len() as i64, "{name} ends at {}", fetched.high_watermark);
        let from = next;
        // The response may end within a batch.
        for (header, batch) in batches(&fetched.records.unwrap_or_default()).map_while(Result::ok) {
            for record in Records::of(batch, usize::MAX).expect("readable records").iter() {
                let record = record.expect("a readable record");
                if record.offset >= next {
                    let (offset, update) = (record.offset as usize, history[record.offset as usize]);
                    assert!(update.is(offset, record.key, record.value), "{name}: offset {offset} is not {update:?}");
                    read.push((offset, update));
                }
            }
            next = next.max(header.end_offset());
        }
        assert!(next > from, "{name}: a reader does not get past offset {from}");
    }
    read
}

fn assert_same_values(name: &str, read: &[(usize, Update)], start: usize, history: &[Update]) {
    let expected = newest_values(history.iter().copied().enumerate().skip(start));
    let found = newest_values(read.iter().copied());
    let lost: Vec<_> = expected.iter().filter(|(key, offset)| found.get(key) != Some(offset)).collect();
    let back: Vec<_> = found.iter().filter(|(key, _)| !expected.contains_key(key)).collect();
    assert!(
        lost.is_empty() && back.is_empty(),
        "{name}: {} values are lost and {} deleted keys are back; the first as (key, offset): {:?}, {:?}",
        lost.len(),
        back.len(),
        lost.first(),
        back.first(),
    );
}

/// `None`: the broker has returned no records, as it may for a moment after it became the leader.
fn fetch(address: &str, (topic, partition): (&str, usize), offset: i64) -> Option<PartitionData> {
    let request = fetch_request(topic, [partition as i32], offset, FETCH_BYTES);
    let fetched = Wire::connect(address).try_ask(&request, FETCH_VERSION)?.responses.pop()?.partitions.pop()?;
    fetched.records.as_ref().is_some_and(|records| !records.is_empty()).then_some(fetched)
}
