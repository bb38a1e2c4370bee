//! The Python clients: confluent-kafka (newest release, with librdkafka) and kafka-python (pure Python, with its own
//! protocol codec).

use crate::support::clients::python;
use crate::support::{fresh_name, shared};

#[test]
#[ignore = "needs cargo xtask tools"]
fn confluent_kafka_produces_reads_and_administers() {
    let said = python("confluent.py", &[&shared::bootstrap(), &fresh_name("confluent")]);
    assert!(said.ends_with("ok\n"), "{said}");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn kafka_python_produces_and_reads() {
    let said = python("kafka_python.py", &[&shared::bootstrap(), &fresh_name("kafka-python")]);
    assert!(said.ends_with("ok\n"), "{said}");
}
