//! Apache Kafka's own programs, which use its Java client: console, verifiable, performance and transaction tools.
//! The gate tests Kafka's other admin tools (tests/black_box/clients).

mod transactions;

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use project::command::capture;
use project::install::{Need, ensure_packages, kafka};
use serde_json::Value;

use self::transactions::{abort, terminate};
use super::checks::{Check, run_checks};
use super::{Skip, Test, kcat, logs, security};
use crate::lines::eventually;

const NAME: &str = "kafka-tools";
const RECORDS: usize = 20_000;

const CHECKS: [Check; 7] = [
    ("what the console producer sends is what the console consumer prints", console),
    ("verifiable consumers of a group go on where the one before has committed", |at| verifiable(at, "classic")),
    ("so do verifiable consumers with the protocol of KIP-848", |at| verifiable(at, "consumer")),
    ("the performance tools write and read every record", performance),
    ("the performance tool writes in transactions", transactional_performance),
    ("kafka-transactions.sh shows an open transaction, and terminates it", terminate),
    ("kafka-transactions.sh aborts a transaction in a partition", abort),
];

pub(crate) fn install(_client: &str) -> Result<String> {
    ensure_packages(Need::Clients)?;
    kafka::install()?;
    kafka::version()
}

pub(crate) fn run(client: &str, skips: &[Skip]) -> Result<Vec<Test>> {
    run_checks(client, &[3], &CHECKS, skips)
}

fn console(bootstrap: &str) -> Result<()> {
    let written: Vec<String> = (0..RECORDS).map(|n| format!("key-{n}\tvalue-{n}")).collect();
    let lines = logs(NAME)?.join("lines.txt");
    fs::write(&lines, written.join("\n") + "\n")?;
    let mut producer = tool("ConsoleProducer", bootstrap, "console")?;
    producer.args(["--reader-property", "parse.key=true", "--compression-codec", "zstd"]);
    capture(producer.stdin(fs::File::open(lines)?))?;
    let mut consumer = tool("consumer.ConsoleConsumer", bootstrap, "console")?;
    consumer.args(["--from-beginning", "--formatter-property", "print.key=true", "--max-messages"]);
    let read = capture(consumer.arg(RECORDS.to_string()))?;
    let (mut read, mut written): (Vec<&str>, Vec<&str>) =
        (read.lines().collect(), written.iter().map(String::as_str).collect());
    read.sort_unstable();
    written.sort_unstable();
    ensure!(read == written, "{} of {} records were read, or others", read.len(), written.len());
    Ok(())
}

fn verifiable(bootstrap: &str, protocol: &str) -> Result<()> {
    let name = &format!("verifiable-{protocol}");
    let mut producer = tool("VerifiableProducer", bootstrap, name)?;
    let printed = capture(producer.args(["--max-messages", &RECORDS.to_string(), "--acks", "-1"]))?;
    ensure!(
        count(&printed, "producer_send_success", None)? == RECORDS,
        "not every record was acknowledged:\n{printed}"
    );
    let mut read = 0;
    for _half in 0..2 {
        let mut consumer = tool("VerifiableConsumer", bootstrap, name)?;
        consumer.args(["--group-id", name, "--group-protocol", protocol, "--reset-policy", "earliest"]);
        let printed = capture(consumer.args(["--max-messages", &(RECORDS / 2).to_string()]))?;
        ensure!(!printed.contains("\"success\":false"), "offsets were not committed:\n{printed}");
        read += count(&printed, "records_consumed", Some("count"))?;
    }
    ensure!(read == RECORDS, "{read} of {RECORDS} records were read");
    ensure_committed(bootstrap, name, name)
}

fn performance(bootstrap: &str) -> Result<()> {
    let records = RECORDS.to_string();
    let mut producer = tool("ProducerPerformance", bootstrap, "performance")?;
    let printed = capture(producer.args(["--num-records", &records, "--record-size", "1000", "--throughput", "-1"]))?;
    ensure!(printed.contains(&format!("{records} records sent")), "{printed}");
    let mut consumer = tool("ConsumerPerformance", bootstrap, "performance")?;
    // By default it gives up after 10 s, which a busy machine may need to log in and join the group.
    let printed = capture(consumer.args(["--num-records", &records, "--timeout", "60000"]))?;
    let row = printed.lines().last().with_context(|| printed.clone())?;
    ensure!(row.split(", ").nth(4) == Some(records.as_str()), "{printed}");
    Ok(())
}

fn transactional_performance(bootstrap: &str) -> Result<()> {
    let mut producer = tool("ProducerPerformance", bootstrap, "transactional")?;
    producer.args(["--num-records", &RECORDS.to_string(), "--record-size", "100", "--throughput", "-1"]);
    capture(producer.args(["--transactional-id", "performance", "--transaction-duration-ms", "20"]))?;
    eventually(|| {
        let read = kcat::read(bootstrap, "transactional", "%o")?.lines().count();
        ensure!(read == RECORDS, "{read} of {RECORDS} records are committed");
        Ok(())
    })
}

/// Fails unless a group has committed the end offset of every partition of a topic that it has read.
pub(crate) fn ensure_committed(bootstrap: &str, group: &str, topic: &str) -> Result<()> {
    let mut command = security::tool("consumer.group.ConsumerGroupCommand", bootstrap)?;
    let described = capture(command.args(["--group", group, "--describe"]))?;
    let rows = described.lines().filter(|line| line.split_whitespace().take(2).eq([group, topic]));
    let lags: Vec<&str> = rows.filter_map(|row| row.split_whitespace().nth(5)).collect();
    ensure!(!lags.is_empty() && lags.iter().all(|lag| *lag == "0"), "records are left:\n{described}");
    Ok(())
}

/// Counts the JSON lines in `printed` that contain `kind`. If `field` is given, sums that field of those lines instead.
fn count(printed: &str, kind: &str, field: Option<&str>) -> Result<usize> {
    let mut sum = 0;
    for line in printed.lines().filter(|line| line.contains(kind)) {
        let event: Value = serde_json::from_str(line).with_context(|| line.to_owned())?;
        let number = field.map_or(Some(1), |field| event[field].as_u64());
        sum += usize::try_from(number.with_context(|| line.to_owned())?)?;
    }
    Ok(sum)
}

fn tool(class: &str, bootstrap: &str, topic: &str) -> Result<Command> {
    let mut tool = security::tool(class, bootstrap)?;
    tool.args(["--topic", topic]);
    Ok(tool)
}
