//! A connection to the leader of a partition of the copy, with the requests of a take-over.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use extensions::IMPORT_TAG;
use extensions::import::Span;
use kafka_client::requests::{self, EARLIEST, LATEST};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use model::TopicId;
use takeover::partition::Import;

use crate::check::Checker;
use crate::client::Client;
use crate::client::rpc::{self, READ_COMMITTED, TIMEOUT_MS};
use crate::wire::Wire;

/// No log of a run ends here.
const NOWHERE: i64 = 1 << 50;

pub(super) struct Link<'a> {
    client: &'a Client,
    partition: i32,
    topic_id: TopicId,
    wire: Wire,
}

impl Link<'_> {
    /// Every new link looks for the leader again.
    pub(super) async fn open(client: &Client, partition: i32) -> Result<Link<'_>> {
        client.on_lost(partition);
        let mut wire = client.connect(partition).await?;
        let metadata = rpc::metadata(&mut wire, client.topic.mix.name).await?.context("no topic")?;
        Ok(Link { client, partition, topic_id: TopicId(metadata.topics[0].topic_id), wire })
    }

    pub(super) async fn start(&mut self) -> Result<i64> {
        self.list(EARLIEST, 0).await
    }

    pub(super) async fn high_watermark(&mut self) -> Result<i64> {
        self.list(LATEST, 0).await.inspect(|end| self.on_copied(*end))
    }

    pub(super) async fn last_stable(&mut self) -> Result<i64> {
        self.list(LATEST, READ_COMMITTED).await
    }

    /// Asks with an import that has no offsets. Fails after the promotion.
    pub(super) async fn log_end(&mut self) -> Result<i64> {
        let answer = self.send(Import { offsets: NOWHERE..NOWHERE, batches: Vec::new() }).await?;
        ensure!(answer.error_code == ResponseError::OffsetOutOfRange.code(), "import: error {}", answer.error_code);
        Ok(answer.base_offset)
    }

    /// Returns the new log end.
    pub(super) async fn import(&mut self, import: Import) -> Result<i64> {
        let offsets = import.offsets.clone();
        let PartitionProduceResponse { error_code, error_message, .. } = self.send(import).await?;
        ensure!(error_code == 0, "import of {offsets:?}: error {error_code} {error_message:?}");
        self.client.log(format_args!("imports {offsets:?}"));
        self.on_copied(offsets.end);
        Ok(offsets.end)
    }

    /// Returns the new log start.
    pub(super) async fn trim(&mut self, offset: i64) -> Result<i64> {
        self.client.topic.history(self.partition).borrow_mut().deleted.on_asked(offset);
        let mut request = requests::delete_records(self.client.topic.mix.name, [(self.partition, offset)])
            .with_timeout_ms(TIMEOUT_MS);
        request.topics[0].unknown_tagged_fields.insert(IMPORT_TAG, Bytes::copy_from_slice(self.topic_id.0.as_bytes()));
        let topics = self.wire.ask(&request, 2).await?.topics;
        let part = topics.into_iter().flat_map(|topic| topic.partitions).next().context("no partition")?;
        ensure!(part.error_code == 0, "trim to {offset}: error {}", part.error_code);
        self.client.log(format_args!("trims to {offset}"));
        Ok(part.low_watermark)
    }

    /// Fetches one batch.
    pub(super) async fn fetch(&mut self, offset: i64) -> Result<PartitionData> {
        let wanted = FetchPartition::default()
            .with_partition(self.partition)
            .with_current_leader_epoch(self.client.leader_epoch(self.partition))
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1);
        rpc::fetch(&mut self.wire, FetchTopic::default().with_topic(self.client.topic_name()), wanted, 11, 0).await
    }

    async fn send(&mut self, Import { offsets, batches }: Import) -> Result<PartitionProduceResponse> {
        let Link { client, partition, topic_id, .. } = *self;
        let mut request = rpc::produce("", partition, batches, -1);
        request.unknown_tagged_fields.insert(IMPORT_TAG, Bytes::new());
        request.topic_data[0].topic_id = topic_id.0;
        request.topic_data[0].partition_data[0].unknown_tagged_fields = Span(offsets).to_fields();
        let answer = rpc::produced(self.wire.ask(&request, 13).await?)?;
        if [0, ResponseError::OffsetOutOfRange.code()].contains(&answer.error_code) {
            let outcome = client.take_over().check_considered(partition, answer.base_offset);
            client.check(Checker::OneWriter, partition, outcome);
        }
        Ok(answer)
    }

    async fn list(&mut self, timestamp: i64, isolation_level: i8) -> Result<i64> {
        let leader_epoch = self.client.leader_epoch(self.partition);
        let request =
            requests::list_offsets_in_leader_epoch(self.client.topic.mix.name, self.partition, leader_epoch, timestamp);
        let topics = self.wire.ask(&request.with_isolation_level(isolation_level), 5).await?.topics;
        let part = topics.into_iter().flat_map(|topic| topic.partitions).next().context("no partition")?;
        ensure!(part.error_code == 0, "ListOffsets: error {}", part.error_code);
        Ok(part.offset)
    }

    fn on_copied(&self, end: i64) {
        let Link { client, partition, .. } = *self;
        let told = client.take_over().on_copied(partition, end, &mut client.topic.history(partition).borrow_mut());
        client.check(Checker::SameOffsets, partition, told);
    }
}
