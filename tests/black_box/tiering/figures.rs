//! Measures what tiering costs producers, how fast the history is read, and what it saves a wiped replica.
//!
//! Each ratio compares runs that follow each other on the same machine. `cargo xtask measure tiering` stores them, and
//! sets `CHRONIK_TIERING_PERCENT`, which scales all sizes and durations.

mod long_history;
mod past;

use std::process::Command;
use std::time::{Duration, Instant};

use bytes::Buf;
use serde_json::{Value, json};

use super::*;
use crate::support::clients::run;
use crate::support::number_from_environment;
use crate::support::store::Store;
use crate::support::store::mock::Mock;
use crate::support::wire::{FETCH_VERSION, SET, TOPIC, fetch_request};

const PAIRS: usize = 3;
const LONG: Duration = Duration::from_secs(600);
/// Batches of 100 kB.
const PRODUCER: &str = "--client raw --message-size 1000 --batch-records 100 --connections 4";

#[test]
#[ignore = "measures for minutes: cargo xtask measure tiering"]
fn tiering_is_measured() {
    let figures = match std::env::var("CHRONIK_TIERING_ROW").unwrap_or_default().as_str() {
        "tiering/frozen-store" => frozen_store(),
        "tiering/uploads" => uploads(),
        "tiering/discarded-uploads" => discarded_uploads(),
        "tiering/cold-consumer" => cold_consumer(),
        "tiering/wiped-replica" => wiped_replica(),
        "tiering/start" => start(),
        "tiering/long-history" => long_history::measure(),
        other => panic!("CHRONIK_TIERING_ROW names no row: {other:?}"),
    };
    println!("{}", json!({ "figures": figures }));
}

/// Two brokers get 10 MB/s in turns. The store of one is frozen all the time.
fn frozen_store() -> Value {
    let mut store = Store::chosen();
    let brokers = [Broker::start_with(store.attach(prompt(&[]))), Broker::start_with(prompt(&[]))];
    brokers.iter().zip([true, false]).for_each(|(broker, is_tiered)| create(broker, is_tiered, 16));
    // The store freezes during an upload or between two, and not before the first.
    write(&brokers[0], 40);
    await_local_start(&brokers[0], "t", 1);
    let arguments = format!("{PRODUCER} --rate 10000 --warm-up 500ms --duration {}ms", scaled(12_000));
    let p99 = |broker| bench(broker, &arguments, "p99_ms");
    let pairs = store.frozen_during(|| [(); PAIRS].map(|()| brokers.each_ref().map(p99)));
    let thawed = Instant::now();
    await_remote(&brokers[0], offset(&brokers[0], "t", LATEST) - 17_000);
    json!({"p99_ratio": ratio(&pairs), "p99_ms_with_and_without": pairs, "drained_in_s": thawed.elapsed().as_secs_f64()})
}

fn uploads() -> Value {
    during_uploads(scaled(8_000), &|pairs| pairs < PAIRS, &|turn| {
        let store = Store::chosen();
        turn(store.attach(prompt(&[])));
        megabytes(&store)
    })
}

/// This store takes no disk and little processor time from the broker, much like one on other machines.
fn discarded_uploads() -> Value {
    let until = Instant::now() + Duration::from_millis(scaled(70_000));
    during_uploads(4_000, &|pairs| pairs == 0 || Instant::now() < until, &|turn| {
        let store = Mock::start();
        store.bucket().discards_parts = true;
        store.requests_during(|| turn(store.attach(prompt(&[])))).iter().map(|it| it.body_bytes as f64 / 1e6).sum()
    })
}

/// Runs a turn with the options for a new store, and returns the megabytes that the store has got.
type WithStore = dyn Fn(&mut dyn FnMut(Options)) -> f64;

/// The p99 at half of the highest rate. Each turn has a new broker, so that no backlog disturbs the next.
fn during_uploads(turn_ms: u64, goes_on: &dyn Fn(usize) -> bool, with_store: &WithStore) -> Value {
    let turn = |tiered: Option<Options>, segment_bytes: u64, load: &str, figure| {
        // Both topics keep all their records on the disk, so that they differ only in the uploads.
        let configs =
            [("remote.storage.enable", &*tiered.is_some().to_string()), ("segment.bytes", &*segment_bytes.to_string())];
        let broker = Broker::start_with(tiered.unwrap_or_else(|| prompt(&[])));
        load::create_topic(&broker.bootstrap(), "t", 4, &configs);
        assert!(Command::new("sync").status().expect("it runs").success());
        bench(
            &broker,
            &format!("{PRODUCER} {load} --warm-up {}ms --duration {}ms", turn_ms / 4, turn_ms / 4 * 3),
            figure,
        )
    };
    let highest = turn(None, 32 << 20, "--in-flight 8", "mb_per_s");
    // On a slow machine too, the four partitions close their first segments during the warm-up.
    let segment_bytes = (highest as u64 * 500 * (turn_ms / 4) / 4).clamp(1 << 20, 32 << 20);
    let (half, mut pairs, mut uploaded) = (format!("--rate {:.0}", highest * 500.0), Vec::new(), Vec::new());
    while goes_on(pairs.len()) {
        let mut with = 0.0;
        let megabytes = with_store(&mut |options| with = turn(Some(options), segment_bytes, &half, "p99_ms"));
        uploaded.push(megabytes * 1e3 / turn_ms as f64);
        pairs.push([with, turn(None, segment_bytes, &half, "p99_ms")]);
    }
    assert!(median(uploaded.iter().copied()) > 1.0, "at half of {highest:.0} MB/s, a turn is too short for an upload");
    json!({
        "p99_ratio": ratio(&pairs),
        "p99_ms_with_and_without": pairs,
        "segment_bytes": segment_bytes,
        "mb_per_s": {"highest": highest, "uploaded": uploaded},
    })
}

/// librdkafka against curl. Its rate from the local disk shows whether the client is the limit.
fn cold_consumer() -> Value {
    let store = Store::chosen();
    let mut broker = Broker::start_with(store.attach(prompt(&[])));
    create(&broker, false, 32);
    let records = write(&broker, scaled(1_000).max(80));
    let consume = "--mode consume --property fetch.queue.backoff.ms=1";
    let local = bench(&broker, consume, "mb_per_s");
    set(&broker, "remote.storage.enable", "true");
    await_remote(&broker, records - 3_400);
    let (objects, size) = (store.objects(), megabytes(&store));
    let mut cold = |read: &dyn Fn(&Broker) -> f64| {
        // Empties the broker's caches.
        assert!(broker.stop(LIMIT).success());
        broker.launch();
        let (consumed, begun) = (read(&broker), Instant::now());
        store.download(objects.keys().filter(|key| key.contains(".upload/")));
        [consumed, size / begun.elapsed().as_secs_f64()]
    };
    let pairs = [(); PAIRS].map(|()| cold(&|broker| bench(broker, consume, "mb_per_s")));
    let bare = [(); PAIRS].map(|()| cold(&fetch_history));
    json!({
        "rate_ratio": ratio(&pairs),
        "bare_rate_ratio": ratio(&bare),
        "mb_per_s": {"librdkafka_and_download": pairs, "bare_and_download": bare, "librdkafka_without_tiering": local},
    })
}

/// MB/s of bare fetches, which do as little with the bytes as curl does.
fn fetch_history(broker: &Broker) -> f64 {
    let (mut wire, end_offset) = (broker.connect(), offset(broker, "t", EARLIEST_LOCAL));
    let (mut next, mut bytes, begun) = (0, 0, Instant::now());
    while next < end_offset {
        let request = fetch_request("t", [0], next, 1 << 20).with_min_bytes(1).with_max_wait_ms(500);
        let mut records =
            wire.ask(&request, FETCH_VERSION).responses[0].partitions[0].records.take().unwrap_or_default();
        assert!(begun.elapsed() < LONG, "the fetches are stuck at offset {next}");
        // A batch has its length at byte 8, and its number of records at byte 57. The last one may be cut.
        while let Some(size) =
            records.get(8..12).map(|mut it| 12 + it.get_u32() as usize).filter(|it| *it <= records.len())
        {
            next += i64::from(records.split_to(size).slice(57..).get_u32());
            bytes += size;
        }
    }
    bytes as f64 / 1e6 / begun.elapsed().as_secs_f64()
}

/// The same replica is wiped while it is empty, when it is full, and when 95 % of it are only in the store.
fn wiped_replica() -> Value {
    let (store, size) = (Store::chosen(), scaled(6_000));
    let mut cluster = Cluster::new(3, &store.attach(prompt(&["balance.mode=off"]))).started();
    // No election of a controller is part of the time.
    let leader = cluster.controller(&NODES);
    let wiped = leader % 3 + 1;
    let [segment, local] = [5_000, 47_500].map(|per_mb| (size * per_mb).max(1 << 20).to_string());
    let configs = [("retention.ms", "-1"), ("segment.bytes", &*segment), ("local.retention.bytes", &*local)];
    cluster[leader].connect().create_topic_on("t", &[leader, wiped], &configs);
    let wipe = |cluster: &mut Cluster| {
        cluster.await_members(&NODES, &[]);
        cluster.wipe(wiped);
        assert!(Command::new("sync").status().expect("it runs").success());
        let in_sync = |cluster: &Cluster| cluster.metadata(leader).topics[0].partitions[0].isr_nodes.len();
        eventually(LIMIT, "the broker is fenced", || {
            (cluster.metadata(leader).brokers.len() == 2 && in_sync(cluster) == 1).then_some(())
        });
        let begun = Instant::now();
        cluster.launch_only(&[wiped]);
        eventually(LONG, "the replica is in sync", || (in_sync(cluster) == 2).then(|| begun.elapsed().as_secs_f64()))
    };
    let empty = wipe(&mut cluster);
    let records = write(&cluster[leader], size);
    let without = wipe(&mut cluster);
    set(&cluster[leader], "remote.storage.enable", "true");
    await_remote(&cluster[leader], records * 94 / 100);
    eventually(LONG, "the uploads end", || {
        (offset(&cluster[leader], "t", LATEST_TIERED) >= records * 99 / 100).then_some(())
    });
    let share = offset(&cluster[leader], "t", EARLIEST_LOCAL) as f64 / records as f64;
    let with = wipe(&mut cluster);
    let seconds = json!({"with": with, "without": without, "empty": empty});
    json!({"time_ratio": with / without, "seconds": seconds, "megabytes": size, "tiered_share": share})
}

/// Each partition uploads a record to a store that notes its requests. The broker then starts again.
fn start() -> Value {
    // Only requests are counted, so the many small files need not wait for a disk.
    let data = tempfile::tempdir_in("/dev/shm").expect("a folder");
    let options = prompt(&[]).data_dir(data.path().join("data"));
    let (store, partitions) = (Mock::start(), i32::try_from(scaled(10_000)).expect("few"));
    let mut broker = Broker::start_with(store.attach(options));
    load::create_topic(&broker.bootstrap(), "t", partitions, &[&TIERED[..], &[("segment.ms", "1")]].concat());
    let await_all = |broker: &Broker, timestamp, at_least| {
        let look =
            || Ok(try_offsets(broker, "t", partitions, timestamp).iter().all(|it| *it >= Some(at_least)).then_some(()));
        harness::poll(LONG, 25 * harness::PAUSE, "all partitions have the offset", look).expect("they do");
    };
    await_all(&broker, LATEST, 0);
    // The second batch has a later timestamp, and closes the segment.
    for records in [1, 3] {
        let batch = batch(&vec![b"a record".as_slice(); records]);
        assert_eq!(broker.connect().produce_to_all("t", partitions, &batch), Some(partitions));
    }
    // The records have old timestamps, so the restart would otherwise close and upload the last segments.
    set(&broker, "segment.ms", "9000000000000");
    await_all(&broker, EARLIEST_LOCAL, 1);
    assert!(broker.stop(4 * LIMIT).success());

    let requests = store.requests_during(|| {
        broker.launch();
        await_all(&broker, EARLIEST, 0);
        // Many rounds of uploads and of retention pass meanwhile.
        std::thread::sleep(Duration::from_secs(10));
    });
    let of_partitions = requests.iter().filter(|it| !it.key.starts_with("brokers/")).count();
    json!({"partitions": partitions, "requests": requests.len(), "of_partitions": of_partitions})
}

fn scaled(full: u64) -> u64 {
    full * u64::from(number_from_environment("CHRONIK_TIERING_PERCENT").unwrap_or(100)) / 100
}

/// The median of the pairs' ratios.
fn ratio(pairs: &[[f64; 2]]) -> f64 {
    median(pairs.iter().map(|[one, other]| one / other))
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn create(broker: &Broker, is_tiered: bool, segment_mib: u32) {
    let (is_tiered, segment) = (is_tiered.to_string(), (segment_mib << 20).to_string());
    let configs =
        [("remote.storage.enable", &*is_tiered), ("local.retention.bytes", "1"), ("segment.bytes", &*segment)];
    load::create_topic(&broker.bootstrap(), "t", 1, &configs);
}

fn set(broker: &Broker, name: &str, value: &str) {
    assert_eq!(broker.connect().alter_config((TOPIC, "t"), SET, name, value), (0, String::new()));
}

/// Appends records of 10 kB, and returns the end offset.
fn write(leader: &Broker, megabytes: u64) -> i64 {
    let load = "--client raw --message-size 10000 --batch-records 50 --in-flight 8 --warm-up 0s";
    bench(leader, &format!("{load} --records {}", megabytes * 100), "messages");
    offset(leader, "t", LATEST)
}

fn await_remote(leader: &Broker, below: i64) {
    eventually(LONG, "the records leave the disk", || (offset(leader, "t", EARLIEST_LOCAL) >= below).then_some(()));
}

fn megabytes(store: &Store) -> f64 {
    store.objects().values().sum::<u64>() as f64 / 1e6
}

/// Runs chronik-bench, and returns one of its figures.
fn bench(broker: &Broker, arguments: &str, figure: &str) -> f64 {
    let mut bench = Command::new(std::env::var_os("CHRONIK_TEST_BENCH").expect("CHRONIK_TEST_BENCH names the program"));
    bench.args(["--bootstrap-servers", &broker.bootstrap(), "--topic", "t", "--quiet", "--json", "-"]);
    let output = run(bench.args(arguments.split(' ')), b"", LONG);
    assert!(output.status.success(), "{arguments}: {}", output.stderr);
    let figures: Value = serde_json::from_str(&output.stdout).expect("one line of JSON");
    figures[figure].as_f64().unwrap_or_else(|| panic!("no {figure} in {figures}"))
}
