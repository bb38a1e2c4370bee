//! What a produce and a fetch request cost a real broker: allocations, copies of their records, and system calls.
//!
//! Each cost is the lowest of several rounds, because housekeeping and a busy machine can only raise it.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik::cli::{self, Action};
use harness::requests::{self, create_topic};
use harness::wire::{Wire, encode};
use kafka_protocol::protocol::Request;
use records::batch::{BatchBuilder, NewRecord};

use crate::counters;

const VERSION: i16 = 12;
const LIMIT: Duration = Duration::from_secs(60);
/// How often each cost is measured. The shard creates its journal during the first rounds, so the later ones show the
/// steady state.
const ROUNDS: usize = 100;

fn start_broker(folder: &std::path::Path) -> Wire {
    let port = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a free port").port();
    let words = format!("chronik-server --shards 1 --no-pin --bind-addr 127.0.0.1 --kafka-port {port} --admin-port 0");
    let words = words.split(' ').chain(["--data-dir", folder.to_str().expect("it is text"), "standalone"]);
    let Action::Run(config) = cli::parse(words.map(Into::into), [], &cli::machine()).expect("valid options") else {
        panic!("it runs no broker")
    };
    std::thread::spawn(|| chronik::server::run(*config));
    let begun = Instant::now();
    loop {
        match Wire::open(&format!("127.0.0.1:{port}"), "costs") {
            Ok(wire) => return wire,
            Err(error) => assert!(begun.elapsed() < LIMIT, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn batch(value_bytes: usize) -> Bytes {
    BatchBuilder::new(0).with(NewRecord::value(&vec![7; value_bytes])).build().into()
}

/// Sends `request` `count` times at once, and returns the allocations, copies and system calls per request, each from
/// its cheapest round. Copies are given in multiples of `record_bytes`.
fn cost<R: Request>(wire: &mut Wire, request: &R, count: usize, record_bytes: usize) -> [f64; 3] {
    let frames = encode(request, VERSION, 0, "costs").expect("it is valid").repeat(count);
    let rounds = (0..ROUNDS).map(|_| {
        counters::during(|| {
            wire.send_raw(&frames).expect("it is open");
            (0..count).for_each(|_| drop(wire.receive_raw().expect("it is answered")));
        })
    });
    let least = rounds.reduce(|least, round| std::array::from_fn(|index| least[index].min(round[index])));
    let [allocations, copied, calls] = least.expect("there are rounds").map(|sum| sum as f64 / count as f64);
    [allocations, copied / record_bytes as f64, calls]
}

#[test]
fn requests_stay_cheap() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
    let mut wire = start_broker(folder.path());
    let mut too_high = Vec::new();
    wire.set_limit(LIMIT);
    let mut check = |what: String, found: [f64; 3], most: [f64; 3]| {
        let line = format!("{what}: {:.1} allocations, {:.2} copies, {:.2} system calls", found[0], found[1], found[2]);
        println!("{line}");
        assert!(found[0] > 0.0 && found[2] > 0.0, "nothing is counted");
        too_high.extend(found.iter().zip(most).any(|(found, most)| *found > most).then_some(line));
    };
    // The limits are for a produce request, a fetch from the tail, and a fetch of the log's first batch.
    for (topic, bytes, count, [produced, newest, oldest]) in [
        ("small", 200, 32, [[9.0, 0.0, 0.5], [14.0, 0.0, 1.5], [14.0, 0.0, 1.5]]),
        ("large", 500_000, 1, [[36.0, 1.05, 16.0], [17.0, 0.0, 6.0], [26.0, 0.0, 12.0]]),
    ] {
        wire.ask(&create_topic(topic, 1, 1, &[("retention.ms", "-1")]), 7).expect("it is answered");
        let produce = requests::produce(topic, 0, -1, batch(bytes)).with_timeout_ms(60_000);
        check(format!("{topic} produce"), cost(&mut wire, &produce, count, bytes), produced);
        for (age, offset, most) in [("newest", ROUNDS * count - 1, newest), ("oldest", 0, oldest)] {
            let fetch = requests::fetch(topic, 0, offset as i64, bytes as i32 + 100);
            let records =
                wire.ask(&fetch, VERSION).expect("it is answered").responses.remove(0).partitions.remove(0).records;
            assert!(records.is_some_and(|records| records.len() > bytes), "all batches were stored");
            check(format!("{topic} fetch, {age}"), cost(&mut wire, &fetch, count, bytes), most);
        }
    }
    assert!(too_high.is_empty(), "{too_high:#?}");
}
