//! An idempotent producer that writes to whichever topic has the name.

use anyhow::{Result, ensure};
use bytes::Bytes;
use kafka_client::requests;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use model::{ProducerId, TopicId};
use records::batch::{BatchBuilder, NewRecord};

use super::{BY_ID, Library, TOPIC, User};
use crate::check::{Checker, no_fatal_error};
use crate::client::rpc::{self, PRODUCE_VERSION};
use crate::mix::{Feature, RECORD_AGE_MS};
use crate::wire::Wire;

struct Producer {
    user: User,
    creates_topic: bool,
    id: Option<ProducerId>,
    epoch: i16,
    sequence: i32,
}

pub(super) async fn run(user: User) {
    // A cluster that is still growing would give the topic too few replicas.
    let creates_topic = user.client.random(4) == 0 && !user.client.mix.has(Feature::Growth);
    let mut producer = Producer { user, creates_topic, id: None, epoch: 0, sequence: 0 };
    while producer.user.goes_on().await {
        if let Err(error) = producer.produce().await {
            producer.user.client.log(format_args!("{error:#}"));
        }
    }
}

impl Producer {
    async fn produce(&mut self) -> Result<()> {
        let (mut wire, topic_id) = self.user.connect(self.creates_topic).await?;
        let User { client, library, ledger, .. } = &self.user;
        let topic_id = (*library == Library::Java).then_some(topic_id);
        let id = match self.id {
            Some(id) => id,
            None => {
                let answer = wire.ask(&requests::init_idempotent_producer(), 1).await?;
                ensure!(answer.error_code == 0, "InitProducerId: error {}", answer.error_code);
                *self.id.insert(ProducerId(answer.producer_id.0))
            }
        };
        loop {
            let target = topic_id.map_or(TOPIC.to_owned(), |id| id.0.to_string());
            let value = Bytes::from(format!("{target} {}/{}", self.epoch, self.sequence));
            let batch = BatchBuilder::new(client.rt.wall_ms() - RECORD_AGE_MS).producer(id, self.epoch, self.sequence);
            let answer = send(&mut wire, topic_id, batch.with(NewRecord::value(&value))).await?;
            if client.retries_in_place(answer.error_code) {
                continue;
            }
            if *library == Library::Java && answer.error_code == ResponseError::OutOfOrderSequenceNumber.code() {
                (self.epoch, self.sequence) = (self.epoch + 1, 0);
            } else {
                client
                    .status
                    .note(Checker::NoFatalError.of(&client.name, no_fatal_error::check(answer.error_code, false)));
            }
            ensure!(answer.error_code == 0, "error {} at {}", answer.error_code, self.sequence);
            client.log(format_args!("{} at offset {}", self.sequence, answer.base_offset));
            ledger.acknowledged.borrow_mut().extend(topic_id.map(|id| ((id, answer.base_offset), value)));
            self.sequence += 1;
            self.user.on_served(topic_id);
            if !self.user.goes_on().await {
                return Ok(());
            }
        }
    }
}

/// Without an id, the request has the name.
pub(super) async fn send(
    wire: &mut Wire,
    id: Option<TopicId>,
    batch: BatchBuilder,
) -> Result<PartitionProduceResponse> {
    let mut request = rpc::produce(id.map_or(TOPIC, |_| ""), 0, batch.build(), -1);
    request.topic_data[0].topic_id = id.map(|id| id.0).unwrap_or_default();
    rpc::produced(wire.ask(&request, id.map_or(PRODUCE_VERSION, |_| BY_ID)).await?)
}
