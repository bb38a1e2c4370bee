//! Decides whether a batch of a Produce request goes to its shard.

use std::rc::Rc;

use auth::acl::Operation;
use bytes::Bytes;
use config::topic::is_importing;
use kafka_protocol::ResponseError;
use mesh::message::{InTransaction, ProduceError, ProducePart};
use metadata::controller::is_internal_topic;
use metadata::image::Image;
use model::{Monotonic, PartitionId, ProducerId, ShardId};
use records::batch::{BatchHeader, ProducedError};
use replication::Acks;
use shard::{Destination, TopicKey};

use super::draft::Blank;
use super::handover::Handover;
use super::recompress::{Recompressed, recompress};
use super::{Refusal, Request};
use crate::RequestContext;
use crate::broker::TimeSlice;
use crate::wire::error::KafkaCode;

/// First version in which a transactional batch adds its partition to the transaction (KIP-890).
const ADDS_PARTITIONS_SINCE: i16 = 12;

/// `None`: there is no such topic. An error: the client may not write to it.
pub(super) type Found = Option<Result<Rc<Destination>, ResponseError>>;

/// The check of one request.
pub(super) struct Check<'a> {
    context: &'a RequestContext,
    request: &'a Request,
    /// This broker's time, and the cluster's. A record may fit either.
    walls_ms: [i64; 2],
    slice: TimeSlice<'a>,
    transaction: Option<InTransaction>,
    /// The producer of the first batch in that transaction.
    producer: Option<(ProducerId, i16)>,
}

impl<'a> Check<'a> {
    pub(super) fn new(context: &'a RequestContext, request: &'a Request, received: Monotonic) -> Check<'a> {
        let (rt, is_v2) = (&context.broker.rt, context.header.version >= ADDS_PARTITIONS_SINCE);
        let transaction = request.transactional_id().map(|id| InTransaction { id: id.into(), is_v2 });
        let walls_ms = [rt.cached_wall_ms(received), context.broker.shard.cx.wall_ms_at(received)];
        Check { context, request, walls_ms, slice: TimeSlice::new(rt, received), transaction, producer: None }
    }

    pub(super) fn acks(&self) -> Option<Acks> {
        match self.request.acks {
            0 => Some(Acks::None),
            1 => Some(Acks::Leader),
            -1 => Some(Acks::All),
            _ => None,
        }
    }

    /// `image` is the shard's present one.
    pub(super) fn topic(&self, image: &Image, key: TopicKey<'_>) -> Found {
        let found = self.context.broker.shard.cx.destination(key);
        let allowed =
            self.context.access().found_topic(image, Operation::Write, key, found.as_ref().map(|it| &it.topic));
        allowed.map(|()| found).transpose()
    }

    /// Validates a partition's batch, recompresses it if the topic has another codec, and adds it to the handover.
    pub(super) async fn batch(
        &mut self,
        topic: &Found,
        key: TopicKey<'_>,
        index: i32,
        sent: &[u8],
        (handover, blank): (&mut Handover<'_>, Blank),
    ) -> Result<(), Refusal> {
        let broker = &self.context.broker;
        self.acks().ok_or_else(|| Refusal::new(ResponseError::InvalidRequiredAcks, "acks must be -1, 0 or 1"))?;
        let (destination, partition, shard) = locate(topic, key, index)?;
        if broker.config.injected.check_import_in_handler.is_on() && is_importing(&destination.topic.configs) {
            return Err(Refusal::of(ProduceError::Importing));
        }
        let gone = || Refusal::new(ResponseError::UnknownTopicOrPartition, "the topic is being deleted");
        let (allowed, codec) = destination.batch_limits(self.walls_ms, self.transaction.is_some()).ok_or_else(gone)?;
        let refuse = |error: ProducedError| {
            if let ProducedError::Timestamp { .. } = error {
                broker.shard.housekeeping.on_timestamps_refused(&destination.topic.name, sent);
            }
            Refusal { code: error.code(), message: error.to_string(), records: error.records().to_vec() }
        };
        // A coordinator acts on a transaction's header before the append, and acks=0 has no answer for a log's refusal.
        let may_leave_crc = self.transaction.is_none() && self.request.acks != 0;
        let admitted = broker.batch_checks.admit(&mut self.slice, sent, &allowed, codec, may_leave_crc);
        let checked = admitted.await.map_err(refuse)?;
        self.of_one_producer(&checked.header)?;
        if checked.must_be_recompressed {
            // Boxed, because the future of every request would otherwise have the size of this one.
            let work =
                Box::pin(recompress(broker, handover, self.request.body.slice_ref(sent), checked, codec, allowed));
            let Recompressed { batch, header, growth } = work.await.map_err(refuse)?;
            handover.add(shard, blank, self.accept(partition, batch, header, sent.len()));
            growth.into_iter().for_each(|growth| handover.hold_growth(shard, growth));
        } else {
            let batch = self.request.body.slice_ref(sent);
            handover.add(shard, blank, self.accept(partition, batch, checked.header, sent.len()));
        }
        Ok(())
    }

    /// Counts a batch for its client, and makes it a part of the call to its shard.
    #[inline]
    fn accept(&self, partition: PartitionId, batch: Bytes, header: BatchHeader, sent_bytes: usize) -> ProducePart {
        self.context.session.usage.count_produced(&header, sent_bytes);
        let follows_refusal = self.context.session.refused_batches.take(partition);
        ProducePart { partition, batch, header, transaction: self.transaction.clone(), follows_refusal }
    }

    /// A request in a transaction has a valid id and one producer, so it costs at most one question to the coordinator
    /// for each shard.
    fn of_one_producer(&mut self, header: &BatchHeader) -> Result<(), Refusal> {
        let Some(transaction) = &self.transaction else { return Ok(()) };
        if !transaction.has_valid_id() {
            let message = format!("a transactional id has 1 to {} bytes", transactions::ID_BYTES);
            return Err(Refusal::new(ResponseError::InvalidRequest, message));
        }
        let producer = (header.producer_id, header.producer_epoch);
        if *self.producer.get_or_insert(producer) != producer {
            return Err(Refusal::new(ResponseError::InvalidRecord, "a transaction's batches have different producers"));
        }
        Ok(())
    }
}

#[inline]
pub(super) fn locate<'a>(
    topic: &'a Found,
    key: TopicKey<'_>,
    index: i32,
) -> Result<(&'a Destination, PartitionId, ShardId), Refusal> {
    let unknown = |message| Refusal::new(ResponseError::UnknownTopicOrPartition, message);
    let found = topic.as_ref().ok_or_else(|| match key {
        TopicKey::PublicId(id) => {
            Refusal::new(ResponseError::UnknownTopicId, format!("there is no topic with id {}", id.0))
        }
        TopicKey::Name(name) => unknown(format!("there is no topic {}", String::from_utf8_lossy(name))),
    })?;
    let destination = found.as_ref().map_err(|denial| Refusal::new(*denial, "no ACL allows writing to this topic"))?;
    let name = &destination.topic.name;
    if is_internal_topic(name) {
        return Err(Refusal::new(ResponseError::InvalidTopicException, format!("only coordinators write to {name}")));
    }
    let located = destination.locate(index).map(|(partition, shard)| (&**destination, partition, shard));
    located.ok_or_else(|| unknown(format!("topic {name} has no partition {index}")))
}
