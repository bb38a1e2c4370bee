//! The records of `__transaction_state`: each has the whole state of one transactional id.

use model::fields::Malformed;
use serde_json::{Value, json};
use transactions::{State, Topic, record};

use super::{Decoded, Form};

/// `None` for a key of another kind.
pub(super) fn decode(key: &[u8], value: Option<&[u8]>, form: Form) -> Result<Option<Decoded>, Malformed> {
    let Some(id) = record::decode_key(key)? else { return Ok(None) };
    let value = value.map(record::decode_value).transpose()?;
    Ok(Some(Decoded::of_fields("transaction", &[("transactional_id", id)], value.as_ref().map(state), form)))
}

fn state(state: &State) -> Value {
    let topic = |it: &Topic| json!({"topic": &*it.name, "partitions": it.partitions});
    json!({
        "state": state.status.name(), "producer_id": state.producer.id.0, "producer_epoch": state.producer.epoch,
        "next_producer_id": state.next_id.map(|id| id.0), "timeout_ms": state.timeout_ms,
        "start_timestamp": Some(state.started_ms).filter(|at| *at >= 0),
        "topics": state.partitions.0.values().map(topic).collect::<Value>(),
    })
}
