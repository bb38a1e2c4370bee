//! A store that is set up wrongly costs no record, and `chronik health` names the remedy.

use kafka_protocol::ResponseError;

use super::*;
use crate::support::manual::Manual;
use crate::support::pump::audit;
use crate::support::store::{SECRET, Store};
use crate::support::wire::{FETCH_VERSION, long_poll};

#[test]
fn an_empty_mount_point_gets_a_remedy_and_loses_nothing() {
    let mut store = Store::directory();
    let mut broker = with_history(&store);
    store.stop();
    expect_remedy(&broker, "chronik-store");
    broker.kill();
    broker.launch();
    expect_remedy(&broker, "chronik-store");
    store.start();
    expect_recovery(&broker);
}

#[test]
#[ignore = "needs SeaweedFS"]
fn wrong_credentials_and_a_missing_bucket_get_a_remedy_and_lose_nothing() {
    let store = Store::seaweedfs();
    let mut broker = with_history(&store);
    let right = broker.options.clone();
    let restart = |broker: &mut Broker, options| {
        broker.kill();
        broker.options = options;
        broker.launch();
    };
    restart(&mut broker, store.log_in(right.clone(), "a-wrong-secret"));
    expect_remedy(&broker, "AWS_SECRET_ACCESS_KEY");
    restart(&mut broker, store.log_in(prompt(&[]), SECRET).arguments(&["--remote-storage", "s3://missing/path"]));
    expect_remedy(&broker, "bucket");
    restart(&mut broker, right);
    expect_recovery(&broker);
    assert!(!broker.log().contains(SECRET) && !broker.log().contains("a-wrong-secret"));
}

fn with_history(store: &Store) -> Broker {
    let broker = Broker::start_with(store.attach(prompt(&[])));
    load::create_topic(&broker.bootstrap(), "t", 1, &TIERED);
    fill(&broker, "t", 15);
    await_local_start(&broker, "t", 10);
    broker
}

/// The text of the store's trouble in `health`.
fn trouble(broker: &Broker) -> Option<String> {
    let health = Manual::open(&broker.bootstrap()).json("health");
    health["troubles"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|it| it["kind"] == "store-failing")
        .map(ToString::to_string)
}

fn await_trouble(broker: &Broker, is_expected: impl Fn(Option<&str>) -> bool) {
    let look = || Ok(is_expected(trouble(broker).as_deref()).then_some(()));
    harness::poll(3 * LIMIT, 15 * harness::PAUSE, "health is as expected", look)
        .unwrap_or_else(|error| panic!("{error}: {:?}", trouble(broker)));
}

/// Producers and local reads go on, and a reader of the history gets an error that it retries.
fn expect_remedy(broker: &Broker, remedy: &str) {
    fill(broker, "t", 10);
    await_trouble(broker, |trouble| trouble.is_some_and(|it| it.contains(remedy) && !it.contains("-secret")));
    assert!(broker.log().contains(remedy));
    let code = eventually(LIMIT, "a fetch of the history fails", || {
        let response = broker.connect().ask(&long_poll("t", [0], 500), FETCH_VERSION);
        Some(response.responses[0].partitions[0].error_code).filter(|code| *code != 0)
    });
    assert_eq!(code, ResponseError::KafkaStorageError.code());
    assert_eq!([EARLIEST, EARLIEST_LOCAL].map(|it| offset(broker, "t", it)), [0, 10]);
    audit(&broker.bootstrap(), "t", 0, 10, offset(broker, "t", LATEST));
}

fn expect_recovery(broker: &Broker) {
    await_local_start(broker, "t", 30);
    audit(&broker.bootstrap(), "t", 0, 0, 35);
    await_trouble(broker, |trouble| trouble.is_none());
}

#[test]
fn the_only_replica_is_repaired_from_the_store_and_waits_for_it() {
    let mut store = Store::directory();
    let mut broker = Broker::start_with(store.attach(prompt(&[])));
    load::create_topic(&broker.bootstrap(), "t", 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    fill(&broker, "t", 15);
    eventually(LIMIT, "a segment is uploaded", || (offset(&broker, "t", LATEST_TIERED) == 9).then_some(()));
    broker.stop(LIMIT);
    let segment = broker.partition_dir("t", 0).join("00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).expect("it is still local");
    bytes[RECORD_BYTES / 2] ^= 1;
    std::fs::write(&segment, bytes).expect("written");
    store.stop();
    broker.launch();
    eventually(LIMIT, "the repair waits for the store", || {
        broker.connect().ask(&long_poll("t", [0], 10), FETCH_VERSION);
        broker.log().contains("the store: ").then_some(())
    });
    store.start();
    broker.await_logged("is repaired");
    audit(&broker.bootstrap(), "t", 0, 0, 15);
    assert_eq!(offset(&broker, "t", EARLIEST_LOCAL), 0);
    assert!(!broker.log().contains("are lost"));
}
