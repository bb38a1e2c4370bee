//! Clients that wait for records while the broker stops.

use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::messages::fetch_request::FetchRequest;

use crate::support::broker::{Broker, Options};
use crate::support::eventually;
use crate::support::load::{LIMIT, create_topic};
use crate::support::wire::{FETCH_VERSION, Wire, long_poll};

#[test]
fn a_stop_answers_consumers_that_wait_for_records() {
    let mut broker = Broker::start_with(Options::default().shards(2));
    create_topic(&broker.bootstrap(), "t", 4, &[]);
    let fetch = long_poll("t", 0..4, 600_000);
    let mut waiting: Vec<(Wire, i32)> = (0..4)
        .map(|_| {
            let mut wire = broker.connect();
            // The response shows that the broker serves this connection, so it will read the fetch that follows.
            wire.ask(&ApiVersionsRequest::default(), 0);
            let id = wire.send(&fetch, FETCH_VERSION);
            (wire, id)
        })
        .collect();
    // The broker counts a request as soon as it has read it, so this metric shows when all fetches have arrived.
    eventually(LIMIT, "all of them wait", || {
        let fetches = broker.scrape().into_iter().find(|(series, _)| is_fetches(series));
        fetches.filter(|(_, count)| *count >= 4.0)
    });
    assert_eq!(broker.stop(LIMIT).code(), Some(0));
    // A broker that stops closes the connections of requests that stay unanswered. These fetches must get an answer.
    for (wire, id) in &mut waiting {
        let answer = wire.receive::<FetchRequest>(FETCH_VERSION, *id);
        let parts = answer.responses.iter().flat_map(|topic| &topic.partitions);
        let empty = parts
            .filter(|part| part.error_code == 0 && part.records.as_ref().is_some_and(|records| records.is_empty()));
        assert_eq!(empty.count(), 4, "{answer:?}");
    }
}

fn is_fetches(series: &str) -> bool {
    series.starts_with("chronik_requests_total") && series.contains("Fetch")
}
