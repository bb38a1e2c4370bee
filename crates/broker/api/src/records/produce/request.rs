//! A Produce request that stays in its frame, and is read where it is needed.
//!
//! *Invariants*: it reads what the library would, and refuses what the library would. A property test compares them.
//! *Why*: the library allocates for each array, and counts a reference for each name and batch.

use bytes::{Buf, Bytes};
use kafka_protocol::messages::ProduceRequest;
use model::TopicId;
use records::batch::BatchHeader;
use shard::TopicKey;
use uuid::Uuid;

use crate::authorize::Decode;
use crate::wire::frame::TOPIC_IDS_SINCE;
use crate::wire::is_text;
use crate::{Close, Header};

/// First version with compact lengths and tagged fields (KIP-482).
const FLEXIBLE_SINCE: i16 = 9;

pub(crate) struct Request {
    pub(super) body: Bytes,
    version: i16,
    pub(crate) acks: i16,
    pub(super) timeout_ms: i32,
    /// Where the first topic begins in `body`.
    topics_at: usize,
    pub(super) counts: Counts,
    is_transactional: bool,
    has_tags: bool,
}

/// Sums over all topics.
#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) topics: usize,
    pub(super) name_bytes: usize,
    pub(super) partitions: usize,
}

/// The parts of a request, in order.
pub(super) struct Entries<'a> {
    rest: &'a [u8],
    version: i16,
}

impl Decode for Request {
    fn decode(body: Bytes, header: Header) -> Result<Request, Close> {
        Request::read(body, header.version).ok_or_else(|| header.malformed("a field is null, or its text is not UTF-8"))
    }
}

impl Request {
    fn read(body: Bytes, version: i16) -> Option<Request> {
        let mut entries = Entries { rest: &body, version };
        let id = entries.bytes::<2>().filter(|id| id.is_none_or(is_text))?;
        let (acks, timeout_ms) = (entries.rest.try_get_i16().ok()?, entries.rest.try_get_i32().ok()?);
        let mut counts = Counts { topics: entries.length::<4>()??, ..Counts::default() };
        let (topics_at, mut is_transactional) = (body.len() - entries.rest.len(), false);
        for _ in 0..counts.topics {
            let (key, partitions) = entries.try_topic()?;
            if let TopicKey::Name(name) = key {
                counts.name_bytes += is_text(name).then_some(name.len())?;
            }
            counts.partitions += partitions;
            for _ in 0..partitions {
                let (_, batch) = entries.try_partition()?;
                is_transactional |= id.is_some() && BatchHeader::parse(batch).is_ok_and(|it| it.is_transactional());
            }
            entries.skip_tags()?;
        }
        let has_tags = entries.skip_tags()? > 0;
        Some(Request { body, version, acks, timeout_ms, topics_at, counts, is_transactional, has_tags })
    }

    /// The id counts only if a batch is transactional: Erlang's clients send an empty one with ordinary batches.
    pub(crate) fn transactional_id(&self) -> Option<&str> {
        let mut entries = self.is_transactional.then(|| Entries { rest: &self.body, version: self.version })?;
        str::from_utf8(entries.bytes::<2>()??).ok()
    }

    /// Whether the request as a whole has tagged fields. Only [`Request::by_library`] reads them.
    pub(super) fn has_tags(&self) -> bool {
        self.has_tags
    }

    /// For the rare cases.
    pub(crate) fn by_library(&self, header: Header) -> Result<ProduceRequest, Close> {
        Decode::decode(self.body.clone(), header)
    }

    pub(super) fn entries(&self) -> Entries<'_> {
        Entries { rest: &self.body[self.topics_at..], version: self.version }
    }
}

impl<'a> Entries<'a> {
    /// The next topic, and its number of partitions. These follow, and then [`Entries::end_topic`].
    pub(super) fn begin_topic(&mut self) -> (TopicKey<'a>, usize) {
        self.try_topic().expect("the request was read before")
    }

    /// The next partition's index and batch.
    pub(super) fn partition(&mut self) -> (i32, &'a [u8]) {
        self.try_partition().expect("the request was read before")
    }

    pub(super) fn end_topic(&mut self) {
        self.skip_tags().expect("the request was read before");
    }

    #[inline]
    fn try_topic(&mut self) -> Option<(TopicKey<'a>, usize)> {
        let key = match self.version {
            TOPIC_IDS_SINCE.. => TopicKey::PublicId(TopicId(Uuid::from_u128(self.rest.try_get_u128().ok()?))),
            _ => TopicKey::Name(self.bytes::<2>()??),
        };
        Some((key, self.length::<4>()??))
    }

    #[inline]
    fn try_partition(&mut self) -> Option<(i32, &'a [u8])> {
        let partition = (self.rest.try_get_i32().ok()?, self.bytes::<4>()?.unwrap_or_default());
        self.skip_tags().map(|_| partition)
    }

    /// Returns their number.
    #[inline]
    fn skip_tags(&mut self) -> Option<usize> {
        let count = if self.version >= FLEXIBLE_SINCE { self.varint()? } else { 0 };
        for _ in 0..count {
            let (_tag, bytes) = (self.varint()?, self.varint()?);
            self.rest.split_off(..bytes)?;
        }
        Some(count)
    }

    /// `Some(None)` is null. Before flexible versions, the length has `WIDTH` bytes.
    #[inline]
    fn bytes<const WIDTH: usize>(&mut self) -> Option<Option<&'a [u8]>> {
        self.length::<WIDTH>()?.map_or(Some(None), |length| self.rest.split_off(..length).map(Some))
    }

    #[inline]
    fn length<const WIDTH: usize>(&mut self) -> Option<Option<usize>> {
        Some(match (self.version, WIDTH) {
            (FLEXIBLE_SINCE.., _) => self.varint()?.checked_sub(1),
            (_, 2) => self.rest.try_get_i16().ok()?.try_into().ok(),
            _ => self.rest.try_get_i32().ok()?.try_into().ok(),
        })
    }

    #[inline]
    fn varint(&mut self) -> Option<usize> {
        let mut number = 0;
        for shift in (0..5).map(|digit| 7 * digit) {
            let byte = *self.rest.split_off_first()?;
            number |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use kafka_protocol::messages::{ApiKey, TopicName, TransactionalId};
    use kafka_protocol::protocol::Encodable;
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;
    use proptest::sample::{Index, select};

    use super::*;
    use crate::tags::Fields;
    use crate::wire::shape;

    fn tags() -> impl Strategy<Value = Fields> {
        vec((0..300, Just(Bytes::from("tag"))), 0..2).prop_map(Fields::from_iter)
    }

    fn requests() -> impl Strategy<Value = ProduceRequest> {
        let partition = (any::<i32>(), option::of(select(&[0, 1, 2, 130])), tags()).prop_map(|(index, bytes, tags)| {
            let data = PartitionProduceData::default().with_index(index).with_unknown_tagged_fields(tags);
            data.with_records(bytes.map(|bytes| vec![7; bytes].into()))
        });
        let topic =
            ("[aä]{0,3}", any::<u128>(), vec(partition, 0..3), tags()).prop_map(|(name, id, partitions, tags)| {
                let data =
                    TopicProduceData::default().with_name(TopicName(name.into())).with_topic_id(Uuid::from_u128(id));
                data.with_partition_data(partitions).with_unknown_tagged_fields(tags)
            });
        (option::of("[aä]{0,3}"), any::<(i16, i32)>(), vec(topic, 0..3), tags()).prop_map(
            |(id, (acks, ms), topics, tags)| {
                let request = ProduceRequest::default().with_transactional_id(id.map(|id| TransactionalId(id.into())));
                request.with_acks(acks).with_timeout_ms(ms).with_topic_data(topics).with_unknown_tagged_fields(tags)
            },
        )
    }

    fn assert_same(ours: &Request, theirs: &ProduceRequest) {
        assert_eq!((ours.acks, ours.timeout_ms), (theirs.acks, theirs.timeout_ms));
        assert_eq!(
            (ours.counts.topics, !ours.has_tags),
            (theirs.topic_data.len(), theirs.unknown_tagged_fields.is_empty())
        );
        let mut entries = ours.entries();
        for topic in &theirs.topic_data {
            let (key, partitions) = entries.begin_topic();
            match key {
                TopicKey::Name(name) => assert_eq!(name, topic.name.as_bytes()),
                TopicKey::PublicId(id) => assert_eq!(id.0, topic.topic_id),
            }
            let expected = topic.partition_data.iter().map(|it| (it.index, it.records.as_deref().unwrap_or_default()));
            assert!(expected.eq((0..partitions).map(|_| entries.partition())));
            entries.end_topic();
        }
    }

    proptest! {
        #[test]
        fn whole_and_damaged_requests_are_read_as_by_the_library(
            version in 3..=13_i16,
            request in requests(),
            changes in vec((any::<Index>(), select(&[0, 1, 0x80, 0xff])), 20),
        ) {
            let (header, mut whole) = (Header { key: ApiKey::Produce, version, correlation_id: 0 }, Vec::new());
            request.encode(&mut whole, version).unwrap();
            for (at, byte) in changes.iter().map(|(at, byte)| (at.index(whole.len()), *byte)).chain([(0, whole[0])]) {
                let body = Bytes::from([&whole[..at], &[byte], &whole[at + 1..]].concat());
                if shape::check(header.key, version, &body, usize::MAX).is_ok() {
                    match (Request::decode(body.clone(), header), ProduceRequest::decode(body, header)) {
                        (Ok(ours), Ok(theirs)) => assert_same(&ours, &theirs),
                        (ours, theirs) => prop_assert!(ours.is_err() && theirs.is_err() && byte != whole[at]),
                    }
                }
            }
        }
    }
}
