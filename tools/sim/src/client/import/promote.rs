//! Promotes the copy as soon as nothing blocks that, while stragglers try to import across the promotion.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use kafka_client::requests;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use takeover::partition::Stop;
use takeover::promotion::{Blocker, Facts, Offsets};
use takeover::topic::promotion;

use super::ImportFaults;
use super::copier::Copier;
use super::link::Link;
use crate::check::Checker;
use crate::check::import::Stage;
use crate::client::Client;
use crate::client::reconfigure::TOPIC_RESOURCE;
use crate::mix::SOURCE_NAME;
use crate::world::MS;

/// The operation of IncrementalAlterConfigs that deletes a config.
const DELETE: i8 = 1;
/// How often a complete copy may be found with an open transaction. Its offsets come from several requests.
const OPEN_LOOKS_MAX: u32 = 10;

pub(super) async fn run(client: Client, faults: ImportFaults) {
    let (take_over, mut open_looks) = (client.take_over(), 0);
    await_finishing(&client).await;
    while !take_over.is_over() {
        let outcome = match take_over.stage.get() {
            Stage::Finishing => decide(&client, faults, &mut open_looks).await,
            _ => promote(&client).await,
        };
        if let Err(error) = outcome {
            client.back_off(&error).await;
        }
    }
}

/// For `one-writer`. The connection is new, so that it has not moved to the partition's shard, and yet is established,
/// so that a stalled shard may read the import before it learns of the promotion.
pub(super) async fn straggle(client: Client, partition: i32) {
    await_finishing(&client).await;
    while !client.take_over().is_over() {
        let link = Link::open(&client, partition).await;
        client.pause(100).await;
        while client.take_over().stage.get() == Stage::Finishing && client.random(20) > 0 {
            client.pause(100).await;
        }
        if let Err(error) = async { link?.log_end().await }.await {
            client.log(format_args!("{error:#}"));
        }
    }
}

async fn await_finishing(client: &Client) {
    let take_over = client.take_over();
    while take_over.stage.get() == Stage::Copying {
        let left_ms = take_over.mix.source_ms.saturating_sub(client.rt.now().0 / MS);
        client.rt.sleep(Duration::from_millis(left_ms.clamp(50, 2_000))).await;
    }
}

async fn decide(client: &Client, faults: ImportFaults, open_looks: &mut u32) -> Result<()> {
    let take_over = client.take_over();
    for partition in 0..client.topic.mix.partitions {
        close_last_gap(client, partition);
        let (source, copy) = (offsets_of_source(client, partition), offsets_of_copy(client, partition, faults).await?);
        // No simulated failover loses records, so the asynchronous replicas need not be waited for.
        let blocker = Facts { source: Some(source), copy: Some(copy), asynchronous: Vec::new() }.blocker();
        match blocker {
            Some(Blocker::Ahead { source_end, .. }) => client.stop(partition, &Stop::Diverged(source_end), 0),
            Some(open @ Blocker::OpenInCopy(_)) if copy.start == source.start => {
                Copier::compare(client, partition, faults).await?;
                *open_looks += 1;
                if *open_looks > OPEN_LOOKS_MAX && !take_over.is_over() {
                    client.check(Checker::TransactionsEnd, partition, Err(anyhow!(open)));
                }
            }
            _ => {}
        }
        if let Some(blocker) = blocker {
            bail!("{partition}: {blocker}");
        }
        if copy.start != source.start {
            client.check(Checker::SameOffsets, partition, Err(anyhow!("{copy:?} may replace {source:?}")));
        }
        // The copy shows a new start before that is durable.
        if copy.start > 0 {
            Link::open(client, partition).await?.trim(copy.start).await?;
        }
        client.topic.history(partition).borrow_mut().deleted.on_told(client.leader_epoch(partition), copy.start);
        if !faults.promote_at_log_end {
            Copier::compare(client, partition, faults).await?;
        }
    }
    ensure!(!take_over.is_over(), "a copier has stopped the copy");
    take_over.stage.set(Stage::Promoting);
    Ok(())
}

/// Follows the advice of [`Stop::Silent`], and writes once more to a source that ends with a gap.
fn close_last_gap(client: &Client, partition: i32) {
    let source = &mut *client.take_over().source(partition).borrow_mut();
    if source.ends_with_gap() {
        let (dice, now_ms) = (&mut SmallRng::seed_from_u64(client.rt.random_u64()), client.source_ms());
        let keys = &mut client.topic.history(partition).borrow_mut().keys;
        source.produce(dice, client.topic.mix.is_compacted, now_ms).iter().for_each(|record| keys.on_sent(record));
        source.finish(dice, now_ms);
    }
}

fn offsets_of_source(client: &Client, partition: i32) -> Offsets {
    let source = client.take_over().source(partition).borrow();
    let (last_stable, high_watermark) = (source.last_stable_offset(), source.high_watermark());
    Offsets { start: source.offsets.start, last_stable, high_watermark, log_end: source.offsets.end }
}

async fn offsets_of_copy(client: &Client, partition: i32, faults: ImportFaults) -> Result<Offsets> {
    let mut link = Link::open(client, partition).await?;
    let (start, log_end) = (link.start().await?, link.log_end().await?);
    let (high_watermark, last_stable) = match faults.promote_at_log_end {
        true => (log_end, log_end),
        false => (link.high_watermark().await?, link.last_stable().await?),
    };
    Ok(Offsets { start, last_stable, high_watermark, log_end })
}

async fn promote(client: &Client) -> Result<()> {
    let changes = promotion(SOURCE_NAME, 0);
    let configs = Vec::from_iter(changes.iter().map(|(name, value)| (name.as_str(), value.as_deref().unwrap_or(""))));
    let mut request = requests::set_configs((TOPIC_RESOURCE, client.topic.mix.name), &configs);
    let deleted = request.resources[0].configs.iter_mut().zip(&changes).filter(|(_, (_, value))| value.is_none());
    deleted.for_each(|(config, _)| config.config_operation = DELETE);
    let answer = client.connect_to_any().await?.ask(&request, 1).await?;
    let answer = answer.responses.first().context("no resource")?;
    ensure!(answer.error_code == 0, "promotion: error {} {:?}", answer.error_code, answer.error_message);
    client.log(format_args!("promotes the copy"));
    client.take_over().stage.set(Stage::Promoted);
    Ok(())
}
