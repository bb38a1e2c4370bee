//! The records of `__transaction_state`, in Kafka's format, so that its tools can print them.
//!
//! ```text
//! key    i16 0, i16 length, transactional id
//! value  i16 1, i64 producer id, i16 epoch, i32 timeout, i8 status, nullable [topic], i64 updated, i64 started, tags
//! topic  name, [i32 partition], tags
//! ```
//!
//! The value is [flexible](model::fields). Kafka's tags are 0 (the previous producer id), 1 (the next one) and
//! 2 (i16 version of the protocol). Ours, which Kafka skips, are the predecessor (i64 id, i16 epoch), an empty tag that
//! marks a refused AddPartitionsToTxn, and a topic's id.
//!
//! | state | meaning |
//! |---|---|
//! | `Ongoing` | The transaction is open. |
//! | `PrepareCommit`, `PrepareAbort` | The outcome is decided. A timeout or a fenced producer also leads to `PrepareAbort`. |
//! | `CompleteCommit`, `CompleteAbort` | All markers are written. The coordinator omits this record if the id's next state follows at once. |

pub use model::fields::Malformed;
use model::fields::flexible::{put_list, put_null, put_tags, put_text};
use model::fields::{Reader, put_i16, put_i32, put_i64, put_string};
use model::transaction::Producer;
use model::{ProducerId, TopicId};

use crate::{Partitions, Record, State, Status, Topic};

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;

const PREVIOUS_ID_TAG: u32 = 0;
const NEXT_ID_TAG: u32 = 1;
const PROTOCOL_TAG: u32 = 2;
const PREDECESSOR_TAG: u32 = 10_000;
const REFUSED_ADD_PARTITIONS_TAG: u32 = 10_001;
const TOPIC_ID_TAG: u32 = 10_000;

/// `None` gives a tombstone.
pub fn encode(transactional_id: &str, state: Option<&State>) -> Record {
    assert!(i16::try_from(transactional_id.len()).is_ok(), "longer ids are refused");
    let mut key = Vec::with_capacity(4 + transactional_id.len());
    put_i16(&mut key, KEY_VERSION);
    put_string(&mut key, transactional_id);
    Record { key: key.into(), value: state.map(|state| encode_value(state).into()) }
}

fn encode_value(state: &State) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    put_i16(&mut out, VALUE_VERSION);
    out.extend_from_slice(&producer_bytes(state.producer));
    put_i32(&mut out, state.timeout_ms);
    out.push(Status::ALL.iter().position(|status| *status == state.status).expect("all are listed") as u8);
    match state.status {
        Status::Empty => put_null(&mut out),
        _ => put_list(&mut out, state.partitions.0.iter(), put_topic),
    }
    put_i64(&mut out, state.updated_ms);
    put_i64(&mut out, state.started_ms);
    let previous_id = state.predecessor.map(|it| it.id).filter(|id| *id != state.producer.id);
    let [previous_id, next_id] = [previous_id, state.next_id].map(|id| id.map(|id| id.0.to_be_bytes()));
    let predecessor = state.predecessor.map(producer_bytes);
    let tags = [
        (PREVIOUS_ID_TAG, previous_id.as_ref().map(|bytes| &bytes[..])),
        (NEXT_ID_TAG, next_id.as_ref().map(|bytes| &bytes[..])),
        (PROTOCOL_TAG, state.is_v2.then_some(&[0, 2][..])),
        (PREDECESSOR_TAG, predecessor.as_ref().map(|bytes| &bytes[..])),
        (REFUSED_ADD_PARTITIONS_TAG, state.has_refused_add_partitions.then_some(&[][..])),
    ];
    put_tags(&mut out, &tags);
    out
}

fn put_topic(out: &mut Vec<u8>, (id, topic): (&TopicId, &Topic)) {
    put_text(out, Some(&topic.name));
    put_list(out, topic.partitions.iter().copied(), put_i32);
    put_tags(out, &[(TOPIC_ID_TAG, Some(id.0.as_bytes()))]);
}

fn producer_bytes(producer: Producer) -> [u8; 10] {
    let mut bytes = [0; 10];
    bytes[..8].copy_from_slice(&producer.id.0.to_be_bytes());
    bytes[8..].copy_from_slice(&producer.epoch.to_be_bytes());
    bytes
}

/// Returns the transactional id, or `None` for a kind of record that this build does not know.
pub fn decode_key(key: &[u8]) -> Result<Option<&str>, Malformed> {
    let mut reader = Reader::new(key);
    if reader.i16()? == KEY_VERSION { reader.string().map(Some) } else { Ok(None) }
}

pub fn decode_value(value: &[u8]) -> Result<State, Malformed> {
    let mut reader = Reader::flexible(value);
    if reader.i16()? != VALUE_VERSION {
        return Err(Malformed("the version of the value is unknown"));
    }
    let producer = read_producer(&mut reader)?;
    let timeout_ms = reader.i32()?;
    let [status] = reader.array()?;
    let status = *Status::ALL.get(usize::from(status)).ok_or(Malformed("the status is unknown"))?;
    let partitions = Partitions(reader.nullable_list(read_topic)?);
    let updated_ms = reader.i64()?;
    let started_ms = reader.i64()?;
    let [next_id, protocol, predecessor, refused_add] = reader
        .some_tagged_fields([NEXT_ID_TAG, PROTOCOL_TAG, PREDECESSOR_TAG, REFUSED_ADD_PARTITIONS_TAG])?
        .map(|it| it.map(Reader::flexible));
    let next_id = next_id.map(|mut it| it.i64()).transpose()?.filter(|id| *id >= 0).map(ProducerId);
    let is_v2 = protocol.map(|mut it| it.i16()).transpose()? >= Some(2);
    let predecessor = predecessor.map(|mut it| read_producer(&mut it)).transpose()?;
    Ok(State {
        producer,
        next_id,
        predecessor,
        timeout_ms,
        status,
        partitions,
        is_v2,
        has_refused_add_partitions: refused_add.is_some(),
        updated_ms,
        started_ms,
    })
}

fn read_producer(reader: &mut Reader<'_>) -> Result<Producer, Malformed> {
    Ok(Producer { id: ProducerId(reader.i64()?), epoch: reader.i16()? })
}

fn read_topic(reader: &mut Reader<'_>) -> Result<(TopicId, Topic), Malformed> {
    let topic = Topic { name: reader.string()?.into(), partitions: reader.list(Reader::i32)? };
    let id = reader.tagged_field(TOPIC_ID_TAG)?.ok_or(Malformed("a topic has no id"))?;
    Ok((TopicId(uuid::Uuid::from_bytes(Reader::flexible(id).array()?)), topic))
}
