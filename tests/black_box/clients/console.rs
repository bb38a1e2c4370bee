//! Kafka's command-line producers and consumer: the Java client, with its own batches and codecs.

use futures_lite::future::block_on;
use rdkafka::admin::{AlterConfig, ResourceSpecifier};

use crate::support::clients::{kafka_tool, run_tool, succeed_with_input};
use crate::support::load::{Record, admin, admin_options, offsets, produce, read_all};
use crate::support::shared;
use crate::support::wire::stored_codecs;

/// Reads the first records of partition 0, and prints these fields before each value.
fn consume(bootstrap: &str, topic: &str, records: usize, fields: &[&str]) -> String {
    let mut arguments =
        format!("--topic {topic} --partition 0 --offset earliest --max-messages {records} --timeout-ms 30000");
    arguments.extend(fields.iter().map(|field| format!(" --formatter-property print.{field}=true")));
    run_tool("consumer.ConsoleConsumer", bootstrap, &arguments)
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_console_consumer_reads_what_the_console_producer_wrote_with_every_codec() {
    let (bootstrap, topic) = shared::new_topic("console", 1, &[]);
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let lines: String = (0..200).map(|n| format!("h1:{codec},h2:\tk{n}\t{codec} {n}\n")).collect();
        let target = format!("--bootstrap-server {bootstrap} --topic {topic} --compression-codec {codec}");
        let reader = "--reader-property parse.key=true --reader-property parse.headers=true";
        let producer = "--command-property acks=all --command-property linger.ms=20";
        succeed_with_input(
            &mut kafka_tool("ConsoleProducer", &format!("{target} {reader} {producer}")),
            lines.as_bytes(),
        );
    }
    let read = consume(&bootstrap, &topic, 1000, &["key", "headers", "offset"]);
    let lines: Vec<&str> = read.lines().collect();
    assert_eq!(lines.len(), 1000);
    for (offset, line) in lines.iter().enumerate() {
        let codec = ["none", "gzip", "snappy", "lz4", "zstd"][offset / 200];
        let n = offset % 200;
        assert_eq!(*line, format!("Offset:{offset}\th1:{codec},h2:\tk{n}\t{codec} {n}"));
    }
}

/// The topic's `compression.type` changes, so that the broker recompresses batches with each codec.
#[test]
#[ignore = "needs cargo xtask tools"]
fn the_console_consumer_reads_recompressed_batches_and_their_append_time() {
    let (bootstrap, topic) = shared::new_topic("recompressed", 1, &[("message.timestamp.type", "LogAppendTime")]);
    let codecs = ["uncompressed", "gzip", "snappy", "lz4", "zstd"];
    for codec in codecs {
        let change = AlterConfig::new(ResourceSpecifier::Topic(&topic)).set("compression.type", codec);
        let change = change.set("message.timestamp.type", "LogAppendTime");
        block_on(admin(&bootstrap).alter_configs([&change], &admin_options())).expect("an answer")[0]
            .as_ref()
            .expect("altered");
        let records: Vec<Record> = (0..100).map(|n| Record::of(format!("{codec} {n} {}", "x".repeat(900)))).collect();
        let sent_as = if codec == "zstd" { "gzip" } else { "zstd" };
        produce(&bootstrap, &topic, 0, &[("compression.codec", sent_as), ("linger.ms", "50")], &records);
    }
    let stored = stored_codecs(&bootstrap, &topic, 0);
    assert!((0..5).all(|codec| stored.contains(&codec)) && stored.is_sorted(), "{stored:?}");
    let read = consume(&bootstrap, &topic, 500, &["timestamp"]);
    assert_eq!(read.lines().count(), 500);
    for (n, line) in read.lines().enumerate() {
        let (time, value) = line.split_once('\t').expect("a timestamp");
        assert!(time.starts_with("LogAppendTime:17") || time.starts_with("LogAppendTime:18"), "{time}");
        assert!(value.starts_with(&format!("{} {} x", codecs[n / 100], n % 100)), "{value}");
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_producer_performance_tool_has_every_record_acknowledged() {
    let (bootstrap, topic) = shared::new_topic("perf", 4, &[]);
    let load = format!("--topic {topic} --num-records 50000 --record-size 1024 --throughput -1");
    let producer = "--command-property acks=all linger.ms=1 enable.idempotence=true";
    let said = run_tool("ProducerPerformance", &bootstrap, &format!("{load} {producer}"));
    assert!(said.contains("50000 records sent"), "{said}");
    let ends: i64 = (0..4).map(|partition| offsets(&bootstrap, &topic, partition).1).sum();
    assert_eq!(ends, 50_000);
    let records = read_all(&bootstrap, &topic, 0);
    assert!(records.iter().all(|record| record.value.as_ref().is_some_and(|value| value.len() == 1024)));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_verifiable_producer_sees_its_offsets_in_order() {
    let (bootstrap, topic) = shared::new_topic("verifiable", 1, &[]);
    let said = run_tool("VerifiableProducer", &bootstrap, &format!("--topic {topic} --max-messages 500 --acks -1"));
    let acknowledged: Vec<serde_json::Value> = said
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
        .filter(|event| event["name"] == "producer_send_success")
        .collect();
    assert_eq!(acknowledged.len(), 500, "{said}");
    let records = read_all(&bootstrap, &topic, 0);
    for event in acknowledged {
        let offset = usize::try_from(event["offset"].as_i64().expect("a number")).expect("not negative");
        let value = String::from_utf8(records[offset].value.clone().expect("a value")).expect("digits");
        assert_eq!(value, event["value"].as_str().expect("text"));
    }
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_share_consumer_begins_where_the_tool_has_put_its_group() {
    let (bootstrap, topic) = shared::new_topic("shared", 1, &[]);
    produce(&bootstrap, &topic, 0, &[], &[Record::of("one"), Record::of("two")]);
    let tool =
        |words: &str| run_tool("consumer.group.ShareGroupCommand", &bootstrap, &format!("--group {topic} {words}"));
    tool(&format!("--reset-offsets --topic {topic} --to-earliest --execute"));
    let arguments = format!("--topic {topic} --group {topic} --max-messages 2 --timeout-ms 30000");
    assert_eq!(run_tool("consumer.ConsoleShareConsumer", &bootstrap, &arguments), "one\ntwo\n");
    produce(&bootstrap, &topic, 0, &[], &[Record::of("three")]);
    let described = tool("--describe");
    assert!(Vec::from_iter(described.split_whitespace()).ends_with(&["0", "2", "1"]), "{described}");
}
