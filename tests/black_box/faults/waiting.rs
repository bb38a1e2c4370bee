//! Clients that wait for records while the broker stops.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use kafka_protocol::messages::{ApiVersionsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::support::broker::{Broker, Options};
use crate::support::load::{LIMIT, create_topic};
use crate::support::wire::Wire;

const FETCH_VERSION: i16 = 12;

#[test]
fn a_stop_answers_consumers_that_wait_for_records() {
    let mut broker = Broker::start_with(Options { arguments: vec!["--shards=2".into()], ..Options::default() });
    create_topic(&broker.bootstrap(), "t", 4, &[]);
    let partitions = (0..4).map(|index| FetchPartition::default().with_partition(index).with_partition_max_bytes(1000));
    let topic = FetchTopic::default()
        .with_topic(TopicName(StrBytes::from_static_str("t")))
        .with_partitions(partitions.collect());
    let fetch = FetchRequest::default()
        .with_max_wait_ms(600_000)
        .with_min_bytes(1)
        .with_max_bytes(1000)
        .with_topics(vec![topic]);
    let mut waiting: Vec<(Wire, i32)> = (0..4)
        .map(|_| {
            let mut wire = Wire::connect(&broker.bootstrap());
            // The response shows that the broker serves this connection, so it will read the fetch that follows.
            wire.ask(&ApiVersionsRequest::default(), 0);
            let id = wire.send(&fetch, FETCH_VERSION);
            (wire, id)
        })
        .collect();
    // The broker counts a request as soon as it has read it, so this metric shows when all fetches have arrived.
    crate::support::eventually(LIMIT, "all of them wait", || {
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
