//! Whatever clients send, and whether or not they read the responses, the broker stays within its budgets.

use std::time::Duration;

use api::TABLE;
use bytes::Bytes;
use harness::requests::metadata;
use uuid::Uuid;

use crate::support::broker::{Broker, Options};
use crate::support::cgroup::Cgroup;
use crate::support::load::LIMIT;
use crate::support::wire::{FETCH_VERSION, Wire, batch, encode, fetch_request, frame};
use crate::support::{eventually, expensive};

/// The budgets that requests and responses use.
const BUDGETS: [&str; 5] = ["requests", "decoded_requests", "fetched_records", "responses", "connections"];
/// What one request may take of a shard with 64 MiB.
const DECODED_BYTES_MAX: usize = 6 << 20;

fn start(cgroup: &Cgroup) -> (Broker, Uuid) {
    let settings = ["offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2"];
    let broker = Broker::start_with(cgroup.confine(Options::with(&settings).shards(2)));
    let topic_id = expensive::prepare(&broker.bootstrap(), |topic, value| {
        assert_eq!(broker.connect().produce(topic, 0, -1, batch(&[value])).error_code, 0);
    });
    broker.connect().start_instance("large", 60_000);
    (broker, topic_id)
}

/// Sends as much of the bytes as the kernel takes at once, and reads nothing.
pub(super) fn send_unread(bootstrap: &str, bytes: &[u8]) -> std::io::Result<std::net::TcpStream> {
    let mut stream = std::net::TcpStream::connect(bootstrap)?;
    stream.set_nonblocking(true)?;
    _ = std::io::Write::write_all(&mut stream, bytes);
    Ok(stream)
}

/// The size of the response; `None`: the connection was closed.
pub(super) fn ask(wire: &mut Wire, request: &Bytes) -> Option<usize> {
    wire.send_raw(request).and_then(|()| wire.receive_raw()).ok().map(|response| response.len())
}

/// The sum of the limits, or of the uses, of some budgets over all shards.
pub(super) fn budget_mib(broker: &Broker, family: &str, is_wanted: impl Fn(&str) -> bool) -> f64 {
    let prefix = format!("chronik_memory_{family}_bytes{{budget=\"");
    let is_wanted =
        |series: &str| series.strip_prefix(&prefix).and_then(|it| it.split('"').next()).is_some_and(&is_wanted);
    broker.scrape().iter().filter(|(series, _)| is_wanted(series)).map(|(_, bytes)| bytes / f64::from(1 << 20)).sum()
}

#[test]
#[ignore = "needs cgroups"]
fn the_most_expensive_requests_of_every_api_stay_within_the_budgets() {
    let cgroup = Cgroup::with_mib(128);
    let (broker, topic_id) = start(&cgroup);
    let limits = |budgets: &[&str]| budget_mib(&broker, "limit", |budget| budgets.contains(&budget));
    eventually(LIMIT, "both shards show their budgets", || (limits(&["decoded_requests"]) == 16.0).then_some(()));
    let allowed = broker.resident_mib().expect("it runs") + 1.25 * limits(&BUDGETS);
    let assert_within = |what: &str| {
        let peak = broker.peak_resident_mib().unwrap_or(f64::INFINITY);
        assert!(peak <= allowed, "{peak} MiB instead of {allowed} after {what}");
    };
    let controller_seconds = || broker.thread_cpu_seconds("metadata").expect("it runs");
    for api in TABLE {
        let answered = expensive::requests(api, topic_id, DECODED_BYTES_MAX).into_iter().filter_map(|request| {
            let (before, bytes) = (controller_seconds(), ask(&mut broker.connect(), &request.frame));
            assert_within(&request.description);
            let seconds = controller_seconds() - before;
            assert!(seconds < 0.2, "raft has waited {seconds} s for {}", request.description);
            Some((bytes?, request))
        });
        let (bytes, largest) =
            answered.max_by_key(|(bytes, _)| *bytes).unwrap_or_else(|| panic!("{api:?} is not answered"));
        // The kernel takes a small response whole, so further connections would only repeat the work.
        let connections = if bytes > 256 << 10 { 300 } else { 10 };
        let unread = Vec::from_iter(
            (0..connections).map(|_| send_unread(&broker.bootstrap(), &largest.frame).expect("it listens")),
        );
        let cpu_seconds = || broker.cpu_seconds_during(|| std::thread::sleep(Duration::from_millis(50))).1;
        eventually(LIMIT, "the broker has done what it can", || (cpu_seconds() == 0.0).then_some(()));
        assert_within(&format!("{} connections with {}", unread.len(), largest.description));
        assert_eq!(broker.connect().ask(&metadata("unknown", false), 12).topics.len(), 1);
    }
}

#[test]
#[ignore = "needs cgroups"]
fn clients_that_do_not_read_are_closed_once_others_wait_for_their_memory() {
    let cgroup = Cgroup::with_mib(128);
    let (broker, _) = start(&cgroup);
    let fetch = fetch_request("large", [0], 0, 1 << 20).with_max_wait_ms(25_000);
    let many = frame(&encode(&fetch, FETCH_VERSION, 1)).repeat(20);
    let _unread = Vec::from_iter((0..8).map(|_| send_unread(&broker.bootstrap(), &many).expect("it listens")));
    let used = || budget_mib(&broker, "used", |budget| budget == "fetched_records");
    eventually(LIMIT, "they hold the budget", || (used() > 5.5).then_some(()));
    let mut wire = broker.connect();
    wire.set_limit(LIMIT);
    let response = wire.ask(&fetch, FETCH_VERSION);
    assert!(response.responses[0].partitions[0].records.as_ref().is_some_and(|records| records.len() > 1_000_000));
    broker.await_logged("it has not read its response, while other clients wait");

    assert!(wire.try_ask(&fetch_request("large", 0..13_000, 0, 1), FETCH_VERSION).is_none());
    broker.await_logged("its Fetch request has too many entries: one request may take 6291456 bytes");
}

#[test]
#[ignore = "needs cgroups"]
fn unread_slices_of_larger_pages_stay_within_the_budget() {
    let cgroup = Cgroup::with_mib(256);
    let mut broker = Broker::start_with(
        cgroup.confine(Options::with(&["log.retention.ms=-1", "socket.send.buffer.bytes=4096"]).shards(1)),
    );
    assert_eq!(broker.connect().create_topic("t", 20, 1).error_code, 0);
    (0..4).for_each(|_| assert_eq!(broker.connect().produce_to_all("t", 20, &batch(&[&[7; 66_000]])), Some(20)));
    broker.stop(LIMIT);
    broker.launch();
    let mut unread = Vec::from_iter((0..100).map(|_| broker.connect()));
    unread.iter_mut().for_each(|wire| drop(wire.ask(&metadata("t", false), 12)));
    // All fetches get their memory before the first read ends.
    broker.signal(libc::SIGSTOP);
    unread
        .iter_mut()
        .for_each(|wire| _ = wire.send(&fetch_request("t", 0..20, 0, 70_000).with_max_bytes(50 << 20), FETCH_VERSION));
    broker.signal(libc::SIGCONT);
    let mib = |family| budget_mib(&broker, family, |budget| budget == "fetched_records");
    let share = eventually(LIMIT, "they hold the budget", || Some(mib("used") / mib("limit")).filter(|it| *it > 0.5));
    assert!(share <= 1.25, "{share} of the budget");
}
