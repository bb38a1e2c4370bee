//! Consumers: each reads every partition from the start, repeatedly, and reports all records to the checkers.

use anyhow::{Result, anyhow, bail, ensure};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::records::RecordBatchDecoder;

use crate::check::FetchedOffsets;
use crate::client::{Client, topic_name};
use crate::inspect;
use crate::wire::Wire;

const FETCH_VERSION: i16 = 11;
const OFFSET_OUT_OF_RANGE: i16 = 1;

/// Reads all partitions repeatedly. The last pass begins after the last producer is done.
pub(crate) async fn run(client: Client) {
    loop {
        let is_last = client.history.done().0 == client.crew.producers;
        for partition in 0..client.crew.partitions {
            let mut due = 0;
            while let Err(error) = read_to_end(&client, partition, &mut due, is_last).await {
                client.log(format_args!("{partition}: {error:#}"));
                client.on_lost(partition);
                client.pause(200).await;
            }
            if let Err(error) = inspect::run(&client, partition).await {
                client.log(format_args!("{partition}: {error:#}"));
            }
        }
        if is_last {
            client.log(format_args!("has read everything"));
            return client.history.on_consumer_done();
        }
        client.pause(500).await;
    }
}

async fn read_to_end(client: &Client, partition: i32, due: &mut i64, is_last: bool) -> Result<()> {
    let mut wire = client.connect(partition).await?;
    let mut offsets = FetchedOffsets::default();
    while read_once(client, &mut wire, &mut offsets, partition, due).await? {}
    // This fails if a new leader's high watermark is still lower than its predecessor's was. The caller then retries.
    let told_end = client.history.told_end(partition);
    ensure!(!is_last || *due >= told_end, "it ends at {due}, where all below {told_end} was told of");
    Ok(())
}

/// Sends one fetch starting at offset `due`. Returns whether there are more records.
async fn read_once(
    client: &Client,
    wire: &mut Wire,
    offsets: &mut FetchedOffsets,
    partition: i32,
    due: &mut i64,
) -> Result<bool> {
    let deleted_end = client.history.deleted_end(partition, client.leader_epoch(partition));
    let wanted = FetchPartition::default()
        .with_partition(partition)
        .with_current_leader_epoch(client.leader_epoch(partition))
        .with_fetch_offset(*due)
        .with_partition_max_bytes(60_000);
    let topic = FetchTopic::default().with_topic(topic_name()).with_partitions(vec![wanted]);
    let request =
        FetchRequest::default().with_max_wait_ms(300).with_min_bytes(1).with_max_bytes(60_000).with_topics(vec![topic]);
    let answer = wire.ask(&request, FETCH_VERSION).await?;
    let Some(part) = answer.responses.into_iter().next().and_then(|topic| topic.partitions.into_iter().next()) else {
        bail!("error {}, no partition", answer.error_code)
    };
    if part.error_code == OFFSET_OUT_OF_RANGE {
        let log_start = inspect::log_start(client, wire, partition).await?;
        if log_start > *due {
            client.log(format_args!("{partition}: {due} to {log_start} is deleted"));
            *due = log_start;
            return Ok(true);
        }
        // The log starts at or below `due`, and this client has read all records below `due`, so `due` cannot be out of
        // range.
        client
            .history
            .note(Err(anyhow!("partition {partition}: all below {due} was read, and now that is out of range")));
    }
    ensure!(part.error_code == 0, "error {}", part.error_code);
    client.history.note(offsets.on_fetched(partition, part.log_start_offset, part.high_watermark));
    client.history.on_log_start(partition, part.log_start_offset, deleted_end);
    let before = *due;
    for set in RecordBatchDecoder::decode_all(&mut part.records.unwrap_or_default())? {
        for record in set.records.iter().filter(|record| record.offset >= before) {
            client.history.note(offsets.on_record(partition, record.offset, *due));
            client.history.on_seen(partition, record.offset, record.value.as_deref().unwrap_or_default());
            *due = record.offset + 1;
        }
    }
    client.log(format_args!("{partition}: {before} to {due} of {}", part.high_watermark));
    Ok(*due < part.high_watermark)
}
