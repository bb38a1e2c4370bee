//! A client that creates a topic, writes to it, deletes it, and begins again with the same name.
//!
//! It is the checker `deleted-topics`: a topic has the records that were acknowledged for it, and none of those that
//! were acknowledged for an earlier topic of that name.
//! *Why* it names topics by id: a request that timed out may still arrive when the name belongs to the next topic.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kafka_protocol::messages::DeleteTopicsRequest;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::records::RecordBatchDecoder;
use model::TopicId;
use records::batch::{BatchBuilder, NewRecord};

use super::Client;
use super::leaders::Leaders;
use super::requests::{self, PRODUCE_VERSION, TIMEOUT_MS};
use crate::check::Checker;
use crate::mix::{Feature, RECORD_AGE_MS};
use crate::wire::Wire;

const TOPIC: &str = "passing";
/// The first version with topic ids.
const FETCH_VERSION: i16 = 13;
/// How many records a topic gets before it is deleted.
const RECORDS: usize = 6;

struct Recreator {
    client: Client,
    /// For each acknowledged value, its topic and offset.
    acknowledged: BTreeMap<Bytes, (TopicId, i64)>,
    /// The topics that have all their records, and are to be deleted.
    full: BTreeSet<TopicId>,
    values_made: u64,
}

/// Runs until one more topic was filled after the last fault.
pub(super) async fn run(client: Client) {
    let mut recreator = Recreator { client, acknowledged: BTreeMap::new(), full: BTreeSet::new(), values_made: 0 };
    let mut full_at_calm = 0;
    while recreator.client.status.is_busy() || recreator.full.len() == full_at_calm {
        if let Err(error) = recreator.step().await {
            recreator.client.back_off(&error).await;
        }
        if recreator.client.status.is_busy() {
            full_at_calm = recreator.full.len();
        }
        recreator.client.pause(300).await;
    }
}

impl Recreator {
    /// Creates the topic, deletes it, or checks it and adds a record.
    async fn step(&mut self) -> Result<()> {
        let mut wire = self.client.connect_to_any().await?;
        let Some(metadata) = requests::metadata(&mut wire, TOPIC).await? else {
            let mix = &self.client.mix;
            let tiering = mix.eager_tiering().into_iter().filter(|_| mix.has(Feature::Tiering));
            return requests::create_topic(&mut wire, mix, TOPIC, 1, tiering.chain([("retention.ms", "-1")])).await;
        };
        let id = TopicId(metadata.topics[0].topic_id);
        if self.full.contains(&id) {
            return self.delete(&mut wire, id).await;
        }
        let mut leaders = Leaders::new(Vec::new());
        leaders.on_metadata(&metadata);
        let mut wire = self.client.connect_to(leaders.address(0).context("no leader")?).await?;
        // A produce names the topic. The fetch shows that this broker knows it by the new id.
        self.check(&mut wire, id).await?;
        self.produce(&mut wire, id).await?;
        if self.acknowledged.values().filter(|(topic, _)| *topic == id).count() >= RECORDS {
            self.full.insert(id);
        }
        Ok(())
    }

    async fn check(&self, wire: &mut Wire, id: TopicId) -> Result<()> {
        let wanted = FetchPartition::default().with_partition_max_bytes(60_000);
        let part = requests::fetch(wire, FetchTopic::default().with_topic_id(id.0), wanted, FETCH_VERSION, 0).await?;
        ensure!(part.error_code == 0, "Fetch: error {}", part.error_code);
        let sets = RecordBatchDecoder::decode_all(&mut part.records.unwrap_or_default())?;
        let outcome = sets.into_iter().flat_map(|set| set.records).try_for_each(|record| {
            let (place, value) = ((id, record.offset), record.value.unwrap_or_default());
            let other = self.acknowledged.iter().find(|(known, at)| (**known == value) != (**at == place));
            ensure!(other.is_none(), "{place:?} holds {value:?}, but {other:?} was acknowledged");
            Ok(())
        });
        self.client.status.note(Checker::DeletedTopics.of(TOPIC, outcome));
        Ok(())
    }

    async fn produce(&mut self, wire: &mut Wire, id: TopicId) -> Result<()> {
        self.values_made += 1;
        let value = Bytes::from(self.values_made.to_string());
        let batch = BatchBuilder::new(self.client.rt.wall_ms() - RECORD_AGE_MS).with(NewRecord::value(&value)).build();
        let answer = requests::produced(wire.ask(&requests::produce(TOPIC, 0, batch, -1), PRODUCE_VERSION).await?)?;
        ensure!(answer.error_code == 0, "Produce: error {}", answer.error_code);
        self.acknowledged.insert(value, (id, answer.base_offset));
        Ok(())
    }

    async fn delete(&self, wire: &mut Wire, id: TopicId) -> Result<()> {
        let topic = DeleteTopicState::default().with_name(None).with_topic_id(id.0);
        let answer =
            wire.ask(&DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS), 6).await?;
        let code = answer.responses.first().context("no topic")?.error_code;
        ensure!(code == 0, "DeleteTopics: error {code}");
        self.client.log(format_args!("deletes {TOPIC}"));
        Ok(())
    }
}
