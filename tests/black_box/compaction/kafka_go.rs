//! kafka-go reads what compaction leaves. Its reader panics if two batches without records follow each other.

use std::path::Path;

use super::topic::{Topic, options};
use crate::support::broker::Broker;
use crate::support::clients::{program, run};
use crate::support::load::LIMIT;

/// Runs `go` in the reader's folder, and returns what it prints.
fn go(arguments: &[&str]) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/black_box/compaction/kafka_go");
    let output = run(program("go").args(arguments).current_dir(folder), b"", 10 * LIMIT);
    assert!(output.status.success(), "go {arguments:?}: {}", output.stderr);
    output.stdout
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_go_reads_the_newest_record_of_each_key() {
    go(&["vet", "."]);
    let broker = Broker::start_with(options(&[]));
    let mut topic = Topic::create(&broker.bootstrap(), "updates", &[]);
    let mut newest = vec![topic.write_segment(&[("first", Some(1))])];
    // Each write has a producer of its own, whose last batch stays without its records.
    let updates: Vec<i64> = (0..4).map(|_| topic.write_segment(&[("key", Some(1)); 3])).collect();
    newest.extend([updates[3], topic.write_segment(&[("end", Some(1))])]);
    topic.compact_on(&[&broker]);
    let read = go(&["run", ".", &broker.bootstrap(), topic.name]);
    assert_eq!(read.lines().map(|line| line.parse().expect("an offset")).collect::<Vec<i64>>(), newest);
}
