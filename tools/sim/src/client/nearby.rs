//! A consumer with a rack. It begins at any broker, whatever the metadata says, and goes where it is sent.
//!
//! *Why* it sends no leader epoch: a broker that has been replaced as the leader must not depend on that to notice.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kafka_client::requests::{self, text};
use records::batch::batches;

use super::Client;
use crate::check::Checker;
use crate::check::offsets::check_fresh;
use crate::record::Record;
use crate::status::Phase;

const FETCH_VERSION: i16 = 11;
const FETCHES_PER_VISIT: usize = 6;

pub(super) async fn run(client: Client) {
    while client.status.phase() == Phase::Faults {
        let partition = client.random(client.topic.mix.partitions.unsigned_abs().into()) as i32;
        if let Err(error) = visit(&client, partition).await {
            client.log(format_args!("{partition}: {error:#}"));
        }
        client.pause(200).await;
    }
}

/// Reads the newest records of a partition, and waits for a few more.
async fn visit(client: &Client, partition: i32) -> Result<()> {
    let history = client.topic.history(partition);
    let [home, other] = [(); 2].map(|()| client.random(client.mix.brokers as u64));
    let rack = client.mix.rack(home as usize + 1).context("no rack")?;
    let address = |index| client.leaders.borrow().bootstrap(index);
    let mut wire = client.connect_to(address(if client.random(3) == 0 { other } else { home })).await?;
    let mut due = (history.borrow().told_end() - client.random(30) as i64).max(0);
    for _ in 0..FETCHES_PER_VISIT {
        let request = requests::fetch(client.topic.mix.name, partition, due, 60_000).with_rack_id(text(&rack));
        let request = request.with_min_bytes(1).with_max_wait_ms([0, 200][client.random(2) as usize]);
        let acknowledged_end = history.borrow().acknowledged_end();
        let topics = wire.ask(&request, FETCH_VERSION).await?.responses;
        let part = topics.into_iter().flat_map(|topic| topic.partitions).next().context("no partition")?;
        ensure!(part.error_code == 0, "error {}", part.error_code);
        if let Ok(node) = u64::try_from(part.preferred_read_replica.0) {
            client.log(format_args!("{partition}: in {rack}, it is sent to broker {node}"));
            wire = client.connect_to(address(node - 1)).await?;
            continue;
        }
        if client.mix.reads_safely() {
            client.check(Checker::FreshReads, partition, check_fresh(part.high_watermark, acknowledged_end));
        }
        let taken = take(client, partition, &part.records.unwrap_or_default(), &mut due);
        client.check(Checker::OneValue, partition, taken);
        client.log(format_args!("{partition}: in {rack}, up to {due} of {}", part.high_watermark));
    }
    Ok(())
}

fn take(client: &Client, partition: i32, fetched: &Bytes, due: &mut i64) -> Result<()> {
    for batch in batches(fetched) {
        let (header, batch) = batch?;
        ensure!(header.base_offset <= *due || client.topic.mix.is_compacted, "offset {due} is skipped");
        for (offset, record) in Record::all_of(&header, fetched.slice_ref(batch))? {
            if offset >= *due {
                client.topic.history(partition).borrow_mut().on_told(offset, &record)?;
            }
        }
        *due = header.end_offset().max(*due);
    }
    Ok(())
}
