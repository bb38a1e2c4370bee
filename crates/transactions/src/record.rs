//! The records of `__transaction_state`, in Kafka's format, so that its tools can print them.
//!
//! ```text
//! key    i16 0, i16 length, transactional id
//! value  i16 1, i64 producer id, i16 epoch, i32 timeout, i8 status, nullable [topic], i64 updated, i64 started, tags
//! topic  name, [i32 partition], tags
//! ```
//!
//! The value is flexible: its lengths are varints. Kafka's tags are 0 (the previous producer id), 1 (the next one) and
//! 2 (i16 version of the protocol). Ours, which Kafka skips, are the predecessor (i64 id, i16 epoch) and a topic's id.

mod fields;

use std::collections::BTreeSet;

use bytes::BufMut;
use model::transaction::Producer;
use model::{ProducerId, TopicId};

use self::fields::{Reader, put_length, put_tags};
use crate::{Partitions, Record, State, Status, Topic};

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;

const PREVIOUS_ID_TAG: u32 = 0;
const NEXT_ID_TAG: u32 = 1;
const PROTOCOL_TAG: u32 = 2;
const PREDECESSOR_TAG: u32 = 10_000;
const TOPIC_ID_TAG: u32 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed record: {0}")]
pub struct Malformed(&'static str);

/// `None` gives a tombstone.
pub fn encode(transactional_id: &str, state: Option<&State>) -> Record {
    let mut key = Vec::with_capacity(4 + transactional_id.len());
    key.put_i16(KEY_VERSION);
    key.put_i16(i16::try_from(transactional_id.len()).expect("longer ids are refused"));
    key.put_slice(transactional_id.as_bytes());
    Record { key: key.into(), value: state.map(|state| encode_value(state).into()) }
}

fn encode_value(state: &State) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    out.put_i16(VALUE_VERSION);
    out.put_slice(&producer_bytes(state.producer));
    out.put_i32(state.timeout_ms);
    out.put_u8(Status::ALL.iter().position(|status| *status == state.status).expect("all are listed") as u8);
    put_length(&mut out, (state.status != Status::Empty).then_some(state.partitions.0.len()));
    for (topic_id, topic) in &state.partitions.0 {
        put_length(&mut out, Some(topic.name.len()));
        out.put_slice(topic.name.as_bytes());
        put_length(&mut out, Some(topic.partitions.len()));
        topic.partitions.iter().for_each(|partition| out.put_i32(*partition));
        put_tags(&mut out, &[(TOPIC_ID_TAG, Some(topic_id.0.as_bytes()))]);
    }
    out.put_i64(state.updated_ms);
    out.put_i64(state.started_ms);
    let previous_id = state.predecessor.map(|it| it.id).filter(|id| *id != state.producer.id);
    let [previous_id, next_id] = [previous_id, state.next_id].map(|id| id.map(|id| id.0.to_be_bytes()));
    let predecessor = state.predecessor.map(producer_bytes);
    let tags = [
        (PREVIOUS_ID_TAG, previous_id.as_ref().map(|bytes| &bytes[..])),
        (NEXT_ID_TAG, next_id.as_ref().map(|bytes| &bytes[..])),
        (PROTOCOL_TAG, state.is_v2.then_some(&[0, 2][..])),
        (PREDECESSOR_TAG, predecessor.as_ref().map(|bytes| &bytes[..])),
    ];
    put_tags(&mut out, &tags);
    out
}

fn producer_bytes(producer: Producer) -> [u8; 10] {
    let mut bytes = [0; 10];
    bytes[..8].copy_from_slice(&producer.id.0.to_be_bytes());
    bytes[8..].copy_from_slice(&producer.epoch.to_be_bytes());
    bytes
}

/// Returns the transactional id, or `None` for a kind of record that this build does not know.
pub fn decode_key(key: &[u8]) -> Result<Option<&str>, Malformed> {
    let mut reader = Reader(key);
    if reader.i16()? != KEY_VERSION {
        return Ok(None);
    }
    let length = usize::try_from(reader.i16()?).map_err(|_| Malformed("the transactional id is null"))?;
    reader.text(length).map(Some)
}

pub fn decode_value(value: &[u8]) -> Result<State, Malformed> {
    let mut reader = Reader(value);
    if reader.i16()? != VALUE_VERSION {
        return Err(Malformed("the version of the value is unknown"));
    }
    let (producer, timeout_ms, [status]) = (read_producer(&mut reader)?, reader.i32()?, reader.array()?);
    let status = *Status::ALL.get(usize::from(status)).ok_or(Malformed("the status is unknown"))?;
    let topics = (0..reader.length()?).map(|_| read_topic(&mut reader));
    let partitions = Partitions(topics.collect::<Result<_, _>>()?);
    let (updated_ms, started_ms) = (reader.i64()?, reader.i64()?);
    let (mut next_id, mut predecessor, mut is_v2) = (None, None, false);
    reader.tags(|tag, mut field| {
        match tag {
            NEXT_ID_TAG => next_id = Some(ProducerId(field.i64()?)).filter(|id| id.0 >= 0),
            PROTOCOL_TAG => is_v2 = field.i16()? >= 2,
            PREDECESSOR_TAG => predecessor = Some(read_producer(&mut field)?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(State { producer, next_id, predecessor, timeout_ms, status, partitions, is_v2, updated_ms, started_ms })
}

fn read_producer(reader: &mut Reader<'_>) -> Result<Producer, Malformed> {
    Ok(Producer { id: ProducerId(reader.i64()?), epoch: reader.i16()? })
}

fn read_topic(reader: &mut Reader<'_>) -> Result<(TopicId, Topic), Malformed> {
    let name_bytes = reader.length()?;
    let name = reader.text(name_bytes)?.into();
    let partitions = (0..reader.length()?).map(|_| reader.i32()).collect::<Result<BTreeSet<_>, _>>()?;
    let mut id = None;
    reader.tags(|tag, mut field| {
        if tag == TOPIC_ID_TAG {
            id = Some(TopicId(uuid::Uuid::from_bytes(field.array()?)));
        }
        Ok(())
    })?;
    Ok((id.ok_or(Malformed("a topic has no id"))?, Topic { name, partitions }))
}
