//! Torn and damaged files. For each damaged byte there is a separate partition, so that one restart tests them all.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use harness::requests;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};

use crate::support::broker::Broker;
use crate::support::eventually;
use crate::support::load::{LIMIT, create_topic};
use crate::support::wire::{FETCH_VERSION, PRODUCE_VERSION, Wire, batch, fetch_request};

const TOPIC: &str = "t";
const NOT_LEADER_OR_FOLLOWER: i16 = 6;

/// The values that every partition gets, each in its own batch.
const VALUES: [&[u8]; 5] = [b"zero", b"one", b"two", b"three", b"four"];

/// The first segment of a partition.
fn segment(broker: &Broker, partition: usize) -> File {
    let path = broker.partition_dir(TOPIC, index(partition)).join("00000000000000000000.log");
    OpenOptions::new().read(true).write(true).open(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn index(partition: usize) -> i32 {
    i32::try_from(partition).expect("few")
}

/// Produces the values to each partition of a new topic. Returns the length of each batch on disk.
fn fill(broker: &Broker, partitions: usize) -> Vec<usize> {
    create_topic(&broker.bootstrap(), TOPIC, index(partitions), &[]);
    let mut wire = broker.connect();
    let batches: Vec<Bytes> = VALUES.iter().map(|value| batch(&[value])).collect();
    for (number, batch) in batches.iter().enumerate() {
        let produce = |partition| requests::produce(TOPIC, index(partition), -1, batch.clone());
        let requests: Vec<ProduceRequest> = (0..partitions).map(produce).collect();
        let ids: Vec<i32> = requests.iter().map(|request| wire.send(request, PRODUCE_VERSION)).collect();
        let codes: Vec<i16> =
            ids.into_iter().map(|id| code(&wire.receive::<ProduceRequest>(PRODUCE_VERSION, id))).collect();
        for (request, first) in requests.iter().zip(codes).filter(|(_, first)| *first != 0) {
            // A new partition may need a moment to open.
            assert!(number == 0 && first == NOT_LEADER_OR_FOLLOWER, "error {first}");
            eventually(LIMIT, "it takes a batch", || (code(&wire.ask(request, PRODUCE_VERSION)) == 0).then_some(()));
        }
    }
    batches.iter().map(Bytes::len).collect()
}

/// The error code of a response about one partition.
fn code(response: &ProduceResponse) -> i16 {
    response.responses[0].partition_responses[0].error_code
}

/// Fetches a whole partition: its bytes, or the error code.
fn fetch(wire: &mut Wire, partition: usize) -> Result<Bytes, i16> {
    let response = wire.ask(&fetch_request(TOPIC, [index(partition)], 0, 1 << 20), FETCH_VERSION);
    assert_eq!(response.error_code, 0);
    let partition = &response.responses[0].partitions[0];
    match partition.error_code {
        0 => Ok(partition.records.clone().unwrap_or_default()),
        code => Err(code),
    }
}

#[test]
fn a_tail_torn_at_any_byte_of_the_last_three_batches_costs_only_the_torn_batches() {
    let torn: usize = VALUES[2..].iter().map(|value| batch(&[value]).len()).sum();
    let mut broker = Broker::start();
    let lengths = fill(&broker, torn);
    let whole: usize = lengths.iter().sum();
    let before: Vec<Bytes> = {
        let mut wire = broker.connect();
        (0..torn).map(|partition| fetch(&mut wire, partition).expect("just written")).collect()
    };
    // The broker is stopped, not killed: otherwise its journal could still contain the torn batches, and none would be
    // lost.
    assert!(broker.stop(LIMIT).success());
    for cut in 1..=torn {
        let file = segment(&broker, cut - 1);
        let at = (whole - cut) as u64;
        let end = file.metadata().expect("it is open").len();
        if cut % 2 == 0 {
            file.set_len(at).expect("ours");
        } else {
            let zeros = vec![0; usize::try_from(end.min(at + 4096) - at).expect("small")];
            file.write_all_at(&zeros, at).expect("ours");
        }
        file.sync_all().expect("ours");
    }
    // This removes the checkpoints, because the broker would report a torn batch below a checkpoint as corruption.
    fs::remove_dir_all(broker.data_dir().join("checkpoints")).expect("a broker that was stopped left some");
    broker.launch();
    let mut wire = broker.connect();
    for cut in 1..=torn {
        let mut ends = lengths.iter().scan(0, |end, length| {
            *end += length;
            Some(*end)
        });
        let batches_left = ends.clone().filter(|end| *end <= whole - cut).count();
        let bytes_left = ends.nth(batches_left - 1).expect("two batches are never torn");
        let found = fetch(&mut wire, cut - 1).unwrap_or_else(|code| panic!("cut {cut}: error {code}"));
        assert_eq!(found, before[cut - 1].slice(..bytes_left), "cut {cut}");
        let partition = wire.produce(TOPIC, index(cut - 1), -1, batch(&[b"again"]));
        assert_eq!((partition.error_code, partition.base_offset), (0, batches_left as i64), "cut {cut}");
    }
}

#[test]
fn a_bit_flipped_at_any_byte_is_an_error_or_harmless_and_never_wrong_data() {
    let whole: usize = VALUES.iter().map(|value| batch(&[value]).len()).sum();
    let mut broker = Broker::start();
    fill(&broker, whole);
    let good = fetch(&mut broker.connect(), 0).expect("just written");
    assert_eq!(good.len(), whole);
    assert!(broker.stop(LIMIT).success());
    for at in 0..whole {
        let file = segment(&broker, at);
        let mut byte = [0];
        file.read_exact_at(&mut byte, at as u64).expect("it was written");
        assert_eq!(byte[0], good[at], "a segment holds the batches as they are served");
        byte[0] ^= 1 << (at % 8);
        file.write_all_at(&byte, at as u64).expect("ours");
        file.sync_all().expect("ours");
    }
    broker.launch();
    let mut wire = broker.connect();
    let mut outcomes: BTreeMap<String, usize> = BTreeMap::new();
    let mut wrong = Vec::new();
    for at in 0..whole {
        let outcome = match fetch(&mut wire, at) {
            Ok(found) => {
                if !good.starts_with(&found) {
                    wrong.push(at);
                }
                format!("{} bytes", found.len())
            }
            Err(code) => format!("error {code}"),
        };
        *outcomes.entry(outcome).or_default() += 1;
    }
    println!("{whole} flips: {outcomes:?}");
    assert!(wrong.is_empty(), "something else is served where these bytes were spoiled: {wrong:?}");
    assert!(outcomes.keys().any(|outcome| outcome.starts_with("error")), "nothing was noticed");
}
