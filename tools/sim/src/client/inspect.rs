//! What consumers do besides reading: they search for records by time if there is only one broker, and ask for the
//! deletion of records.

use anyhow::{Context, Result, ensure};
use kafka_client::requests::{self, EARLIEST};

use super::Client;
use crate::check::Checker;
use crate::check::by_time::Search;
use crate::check::import::Stage;
use crate::mix::Feature;
use crate::wire::Wire;

const LIST_OFFSETS_VERSION: i16 = 5;
const DELETE_RECORDS_VERSION: i16 = 1;

/// Searches for records by time if there is only one broker. Sometimes deletes records, if the clients may do that.
pub(super) async fn run(client: &Client, partition: i32) -> Result<()> {
    let searches = client.mix.brokers == 1 && !client.topic.mix.has_gaps() && !client.topic.mix.is_transactional;
    let deletes =
        client.mix.has(Feature::DeleteRecords) && client.topic.stage() == Stage::Promoted && client.random(3) == 0;
    if !searches && !deletes {
        return Ok(());
    }
    let mut wire = client.connect(partition).await?;
    for _ in 0..if searches { 3 } else { 0 } {
        search(client, &mut wire, partition).await?;
    }
    if deletes {
        delete(client, &mut wire, partition).await?;
        if searches {
            search(client, &mut wire, partition).await?;
        }
    }
    Ok(())
}

/// Asks the leader for the start of the partition's log.
pub(super) async fn log_start(client: &Client, wire: &mut Wire, partition: i32) -> Result<i64> {
    let deleted_end = client.deleted_end(partition);
    let (offset, _) = list_offset(client, wire, partition, EARLIEST).await?.context("a log has a start")?;
    client.on_log_start(partition, offset, deleted_end);
    Ok(offset)
}

async fn search(client: &Client, wire: &mut Wire, partition: i32) -> Result<()> {
    let history = client.topic.history(partition);
    let Some(asked) = Search::draw(&history.borrow(), client.rt.random_u64()) else { return Ok(()) };
    let answer = list_offset(client, wire, partition, asked.timestamp).await?;
    log_start(client, wire, partition).await?;
    client.log(format_args!("{partition}: since {} there is {answer:?}", asked.timestamp));
    client.check(Checker::ByTime, partition, asked.check(&history.borrow(), answer));
    Ok(())
}

/// Returns (offset, timestamp) of the first record at or after `timestamp`, or `None` if there is none. Fails if the
/// request fails, for example because the broker is not the leader in the leader epoch that the client knows.
async fn list_offset(client: &Client, wire: &mut Wire, partition: i32, timestamp: i64) -> Result<Option<(i64, i64)>> {
    let request = requests::list_offsets_in_leader_epoch(
        client.topic.mix.name,
        partition,
        client.leader_epoch(partition),
        timestamp,
    );
    let answer = wire.ask(&request, LIST_OFFSETS_VERSION).await?;
    let part = answer.topics.first().and_then(|topic| topic.partitions.first()).context("no partition")?;
    ensure!(part.error_code == 0, "ListOffsets: error {}", part.error_code);
    Ok((part.offset >= 0).then_some((part.offset, part.timestamp)))
}

/// Asks for the deletion of all records below a random offset that clients know of. The offset may be in the middle of
/// a batch.
async fn delete(client: &Client, wire: &mut Wire, partition: i32) -> Result<()> {
    let (history, leader_epoch) = (client.topic.history(partition), client.leader_epoch(partition));
    let (start, end) = (client.deleted_end(partition), history.borrow().told_end());
    if end <= start {
        return Ok(());
    }
    // Usually this deletes only a few records, so that the other consumers still find some to read.
    let most = if client.random(8) == 0 { end - start } else { (end - start).min(20) };
    let most = most.min(client.topic.mix.deleted_at_once_max);
    let to = start + 1 + client.random(most.unsigned_abs()) as i64;
    history.borrow_mut().deleted.on_asked(to);
    let request = requests::delete_records(client.topic.mix.name, [(partition, to)]).with_timeout_ms(2_000);
    let answer = wire.ask(&request, DELETE_RECORDS_VERSION).await?;
    let part = answer.topics.first().and_then(|topic| topic.partitions.first()).context("no partition")?;
    ensure!(part.error_code == 0, "DeleteRecords: error {}", part.error_code);
    client.log(format_args!("{partition}: deleted below {to}, it starts at {}", part.low_watermark));
    // DeleteRecords carries no leader epoch, so confirm it with ListOffsets, which fails if the broker is not the
    // leader in that epoch.
    list_offset(client, wire, partition, EARLIEST).await?;
    history.borrow_mut().deleted.on_told(leader_epoch, part.low_watermark);
    Ok(())
}
