//! A read_committed consumer that begins at any offset, also in the middle of a transaction, with small fetches. If
//! followers serve consumers, it asks any broker. At the end it reads each replica whole.

use anyhow::{Context, Result, anyhow, ensure};
use kafka_client::requests::{self, LATEST, text};
use kafka_protocol::messages::fetch_response::PartitionData;
use model::transaction::Outcome;
use records::batch::{BatchHeader, batches};

use super::ENDING_NS_MAX;
use crate::check::Checker;
use crate::check::offsets::check_fresh;
use crate::check::transactions::BatchId;
use crate::check::transactions::filter::Filter;
use crate::client::rpc::{self, READ_COMMITTED};
use crate::client::{Client, inspect};
use crate::mix::Feature;
use crate::record::Record;
use crate::wire::Wire;

const FETCH_VERSION: i16 = 11;
const FETCHES_PER_VISIT: usize = 4;
/// With a limit of 1, a fetch returns one batch.
const FETCH_BYTES: [i32; 3] = [1, 600, 10_000];

/// A connection to one replica.
struct Visit<'a> {
    client: &'a Client,
    partition: i32,
    wire: Wire,
    /// The rack of the broker, so that it sends the consumer nowhere else.
    rack: String,
    due: i64,
}

pub(in crate::client) async fn run(client: Client) {
    let has_choice = client.mix.has(Feature::FollowerReads);
    while !client.await_turn().await {
        let partition = client.random(client.topic.mix.partitions.unsigned_abs().into()) as i32;
        let broker = has_choice.then(|| 1 + client.random(client.mix.brokers as u64) as usize);
        if let Err(error) = sample(&client, partition, broker).await {
            client.on_lost(partition);
            client.log(format_args!("{partition}: {error:#}"));
        }
        client.pause(300).await;
    }
    let deadline_ns = client.rt.now().0 + ENDING_NS_MAX;
    for partition in 0..client.topic.mix.partitions {
        while let Err(error) = read_all_replicas(&client, partition, has_choice).await {
            if client.rt.now().0 > deadline_ns {
                return client.check(Checker::TransactionsEnd, partition, Err(error));
            }
            client.on_lost(partition);
            client.back_off(&error).await;
        }
    }
}

async fn sample(client: &Client, partition: i32, broker: Option<usize>) -> Result<()> {
    let mut visit = Visit::begin(client, partition, broker).await?;
    let end = client.topic.history(partition).borrow().told_end();
    let back_max = if client.random(2) == 0 { 20 } else { end.unsigned_abs() + 1 };
    visit.due = visit.due.max(end - client.random(back_max) as i64);
    let listed = if broker.is_none() { visit.latest().await? } else { 0 };
    for _ in 0..FETCHES_PER_VISIT {
        let stable = visit.fetch(FETCH_BYTES[client.random(3) as usize]).await?.last_stable_offset;
        if stable < listed {
            let breach = anyhow!("ListOffsets returned {listed}, and then the last stable offset is {stable}");
            client.check(Checker::Offsets, partition, Err(breach));
        }
    }
    Ok(())
}

/// Fails while a replica has an open transaction.
async fn read_all_replicas(client: &Client, partition: i32, has_choice: bool) -> Result<()> {
    // Retention goes on meanwhile, and a response with OFFSET_OUT_OF_RANGE does not tell the log start.
    inspect::log_start(client, &mut client.connect(partition).await?, partition).await?;
    let metadata = rpc::metadata(&mut client.connect_to_any().await?, client.topic.mix.name).await?;
    let mut partitions = metadata.into_iter().flat_map(|it| it.topics).flat_map(|topic| topic.partitions);
    let in_sync = partitions.find(|it| it.partition_index == partition).context("no partition")?.isr_nodes;
    let in_sync = in_sync.iter().map(|broker| Some(broker.0.unsigned_abs() as usize));
    for broker in if has_choice { in_sync.collect() } else { vec![None] } {
        let mut visit = Visit::begin(client, partition, broker).await?;
        loop {
            let PartitionData { last_stable_offset: stable, high_watermark, .. } = visit.fetch(100_000).await?;
            ensure!(stable == high_watermark, "broker {broker:?} is stable up to {stable} of {high_watermark}");
            if visit.due >= stable {
                break;
            }
        }
    }
    Ok(())
}

impl Visit<'_> {
    /// Connects to the broker with this node id, or to the leader.
    async fn begin(client: &Client, partition: i32, broker: Option<usize>) -> Result<Visit<'_>> {
        let address = broker.map(|broker| client.leaders.borrow().bootstrap(broker as u64 - 1));
        let wire = match address {
            Some(address) => client.connect_to(address).await?,
            None => client.connect(partition).await?,
        };
        let rack = broker.and_then(|broker| client.mix.rack(broker)).unwrap_or_default();
        let due = client.topic.history(partition).borrow().deleted.possible_end();
        Ok(Visit { client, partition, wire, rack, due })
    }

    async fn latest(&mut self) -> Result<i64> {
        let request = requests::list_offsets(self.client.topic.mix.name, self.partition, LATEST);
        let topics = self.wire.ask(&request.with_isolation_level(READ_COMMITTED), 5).await?.topics;
        let part = topics.into_iter().flat_map(|topic| topic.partitions).next().context("no partition")?;
        ensure!(part.error_code == 0, "ListOffsets: error {}", part.error_code);
        Ok(part.offset)
    }

    async fn fetch(&mut self, bytes_max: i32) -> Result<PartitionData> {
        let Visit { client, partition, due, .. } = *self;
        let history = client.topic.history(partition);
        let request = requests::fetch(client.topic.mix.name, partition, due, bytes_max).with_rack_id(text(&self.rack));
        let request = request.with_isolation_level(READ_COMMITTED).with_min_bytes(1).with_max_wait_ms(200);
        let acknowledged_end = history.borrow().acknowledged_end();
        let topics = self.wire.ask(&request, FETCH_VERSION).await?.responses;
        let part = topics.into_iter().flat_map(|topic| topic.partitions).next().context("no partition")?;
        history.borrow_mut().deleted.on_trimmed(part.log_start_offset);
        ensure!(part.error_code == 0, "error {} at offset {due}", part.error_code);
        ensure!(part.preferred_read_replica.0 < 0, "it is sent to broker {}", part.preferred_read_replica.0);
        if client.mix.reads_safely() && !self.rack.is_empty() {
            client.check(Checker::FreshReads, partition, check_fresh(part.high_watermark, acknowledged_end));
        }
        let taken = self.take(&part);
        client.check(Checker::OneValue, partition, taken);
        client.log(format_args!("{partition}: {due} to {} of {} {}", self.due, part.last_stable_offset, self.rack));
        Ok(part)
    }

    fn take(&mut self, part: &PartitionData) -> Result<()> {
        let Visit { client, partition, due, .. } = *self;
        let (fetched, mut filter) = (part.records.clone().unwrap_or_default(), filter_of(client, partition, part));
        for batch in batches(&fetched) {
            let (header, batch) = batch?;
            ensure!(header.base_offset <= self.due || client.topic.mix.is_compacted, "offset {} is skipped", self.due);
            if header.end_offset() > part.last_stable_offset {
                let breach =
                    anyhow!("{} is served, but {} is not stable", header.last_offset(), part.last_stable_offset);
                client.check(Checker::Offsets, partition, Err(breach));
            }
            let records = Record::all_of(&header, fetched.slice_ref(batch))?;
            if admits(client, partition, &mut filter, &header, &records, due) {
                let history = &mut *client.topic.history(partition).borrow_mut();
                let mut wanted = records.iter().filter(|(offset, _)| *offset >= due);
                wanted.try_for_each(|(offset, record)| history.on_told(*offset, record))?;
            }
            self.due = self.due.max(header.end_offset());
        }
        Ok(())
    }
}

/// The filter for a response, whose high watermark this reports to the checkers.
pub(in crate::client) fn filter_of(client: &Client, partition: i32, part: &PartitionData) -> Filter {
    let PartitionData { last_stable_offset: stable, high_watermark, .. } = *part;
    if stable > high_watermark {
        client.check(
            Checker::Offsets,
            partition,
            Err(anyhow!("{stable} is stable, but only {high_watermark} replicated")),
        );
    }
    client.topic.ledger.borrow_mut().on_high_watermark(partition, high_watermark);
    Filter::new(part.aborted_transactions.as_deref())
}

/// Whether the application gets the next batch of a fetch from offset `due`. Reports that as its transaction's outcome.
pub(in crate::client) fn admits(
    client: &Client,
    partition: i32,
    filter: &mut Filter,
    header: &BatchHeader,
    records: &[(i64, Record)],
    due: i64,
) -> bool {
    let is_admitted = filter.admits(header, records);
    if let Some(take_over) = &client.topic.take_over {
        let subject = format!("{} for {}", client.topic.name_of(partition), client.name);
        for (offset, record) in records.iter().filter(|(offset, _)| *offset >= due && !header.is_control()) {
            client.status.note(take_over.check_record((partition, &subject), (*offset, record), Some(is_admitted)));
        }
    } else if header.is_transactional() && !header.is_control() && records.iter().any(|(offset, _)| *offset >= due) {
        let (topic, offset) = (&client.topic, header.base_offset);
        let ledger = &mut *topic.ledger.borrow_mut();
        let outcome = if is_admitted { Outcome::Commit } else { Outcome::Abort };
        client.status.note(ledger.on_placed(topic, BatchId::of(partition, header), offset).and_then(|number| {
            let witness = format_args!("{} at offset {offset} of partition {partition}", client.name);
            ledger.on_outcome(topic, number, outcome, witness)
        }));
    }
    is_admitted
}
