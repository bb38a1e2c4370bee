//! Java's consumer in a fetch session.

use std::thread;

use crate::support::broker::{Broker, Options};
use crate::support::clients::run_tool;
use crate::support::cluster::LIMIT;
use crate::support::eventually;
use crate::support::session::total;
use crate::support::wire::batch;

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_console_consumer_keeps_its_session_and_costs_only_the_partitions_that_change() {
    const PARTITIONS: i32 = 100;
    const RECORDS: i32 = 50;
    let broker = Broker::start_with(Options::with(&["group.initial.rebalance.delay.ms=0"]).shards(2));
    let mut wire = broker.connect();
    assert_eq!(wire.create_topic("t", PARTITIONS, 1).error_code, 0);
    let arguments = format!("--topic t --from-beginning --max-messages {} --timeout-ms 60000", RECORDS + 1);
    let bootstrap = broker.bootstrap();
    let consumer = thread::spawn(move || run_tool("consumer.ConsoleConsumer", &bootstrap, &arguments));
    let mut deliver = |number: i32| {
        assert_eq!(wire.produce("t", number * 7 % 20, -1, batch(&[number.to_string().as_bytes()])).error_code, 0);
        eventually(3 * LIMIT, "the record is fetched", || {
            (total(&broker, "chronik_fetch_records_total") > f64::from(number)).then_some(())
        });
    };
    deliver(0);
    let before = total(&broker, "chronik_fetch_partitions_total");
    (1..RECORDS).for_each(&mut deliver);
    let looked_at = total(&broker, "chronik_fetch_partitions_total") - before;
    assert!(looked_at < f64::from(RECORDS * PARTITIONS / 4), "{looked_at} partitions for {RECORDS} records");
    assert_eq!(total(&broker, "chronik_fetch_sessions"), 1.0);
    deliver(RECORDS);
    let read = consumer.join().expect("it succeeds");
    assert_eq!(Vec::from_iter(read.lines()), Vec::from_iter((0..=RECORDS).map(|number| number.to_string())));
    assert!(broker.scrape().keys().all(|series| !series.contains("FETCH_SESSION")));
}
