//! The broker's CPU per GB over TLS, beside Apache Kafka: the same client, key, protocol version and cipher suite.
//!
//! Why librdkafka with large batches: encryption then outweighs the cost of requests, at which Kafka is slower.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use super::{Rig, Side, listeners};
use crate::clusters::{self, Usage};
use crate::disk;
use crate::paired::PORTS;
use crate::runner::{self, Turn};
use crate::topics::Topics;

/// Each broker offers nothing else.
const CIPHER: [&str; 2] = ["ssl.enabled.protocols=TLSv1.3", "ssl.cipher.suites=TLS_AES_256_GCM_SHA384"];
const RECORD_BYTES: u32 = 1_000;
const PARTITIONS: i32 = 4;

pub(super) fn cpu(rig: &Rig) -> Result<Value> {
    let sides = [start_kafka(rig)?, rig.start(1, "SSL", &CIPHER)?];
    let pass = || turn(rig, &sides[0]).map(|[produced, consumed]| [("produce", produced), ("consume", consumed)]);
    let warming = runner::warm_kafka(rig.options.warm_up, 0, |turn| turn.cpu_s_per_gb, pass)?;
    let titles = ["produce over TLS: chronik over kafka", "consume over TLS: chronik over kafka"];
    let mut result = rig.options.paired.compare(titles, |side| turn(rig, &sides[side]))?;
    result["warm_up"] = json!({ "seconds": rig.options.warm_up, "cpu_s_per_gb": warming });
    Ok(result)
}

fn start_kafka(rig: &Rig) -> Result<Side> {
    let (port, own) = (PORTS[0], listeners(PORTS[0], "SSL"));
    let mut settings = rig.secrets.tls_settings();
    settings.push(format!("listeners={own},CONTROLLER://127.0.0.1:{}", port + 1));
    settings.push(format!("advertised.listeners={own}"));
    let others = [
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
        // Frees the space of a turn's topic before the next turn.
        "log.segment.delete.delay.ms=100",
    ];
    let settings: Vec<&str> = settings.iter().map(String::as_str).chain(others).chain(CIPHER).collect();
    rig.side(clusters::kafka(&disk::folder("kafka")?, port, 1, &settings)?, "SSL")
}

/// Fills a new topic, and reads it.
fn turn(rig: &Rig, side: &Side) -> Result<[Turn; 2]> {
    let mut topics = Topics::at(&side.cluster.brokers[0])?;
    topics.create("tls", PARTITIONS, 1)?;
    topics.await_leaders("tls", PARTITIONS, harness::PAUSE)?;
    // Lets the broker open its logs, and the other side remove its last topic.
    std::thread::sleep(Duration::from_millis(500));
    let measure = |load: &str| {
        let common =
            format!("--topic tls --message-size {RECORD_BYTES} --records {} --warm-up 0s", rig.options.records);
        let (report, used) = Usage::during(&side.cluster, || side.load(&format!("{common} {load}"))?.report())?;
        let cpu_s_per_gb = Some(used.cpu_seconds / (report.records * f64::from(RECORD_BYTES) / 1e9));
        anyhow::Ok(Turn { msgs_per_s: Some(report.msgs_per_s), cpu_s_per_gb, ..Turn::default() })
    };
    let turns = [measure("--linger-ms 5 --concurrency 100000")?, measure("--mode consume")?];
    topics.delete("tls")?;
    Ok(turns)
}
