//! kafka-go reads what compaction leaves. Its reader panics if two batches without records follow each other.

use std::process::Command;

use super::topic::{Topic, options};
use crate::support::broker::Broker;
use crate::support::clients::{build_go, succeed};
use crate::support::temporary_folder;

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_go_reads_the_newest_record_of_each_key() {
    let folder = temporary_folder("kafka-go-");
    let reader = build_go("compaction/kafka_go", folder.path());
    let broker = Broker::start_with(options(&[]));
    let mut topic = Topic::create(&broker.bootstrap(), "updates", &[]);
    let mut newest = vec![topic.write_segment(&[("first", Some(1))])];
    // Each write has a producer of its own, whose last batch stays without its records.
    let updates: Vec<i64> = (0..4).map(|_| topic.write_segment(&[("key", Some(1)); 3])).collect();
    newest.extend([updates[3], topic.write_segment(&[("end", Some(1))])]);
    topic.compact_on(&[&broker]);
    let read = succeed(Command::new(reader).args([&broker.bootstrap(), topic.name]));
    assert_eq!(read.lines().map(|line| line.parse().expect("an offset")).collect::<Vec<i64>>(), newest);
}
