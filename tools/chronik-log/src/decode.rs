//! Decodes the records of the internal topics, as text and as JSON.
//!
//! Invariants: strings come from clients, so in text they are quoted and escaped. Only opaque data is shortened.
//! Why a record that cannot be decoded is no fault: Apache Kafka writes further kinds, and an ordinary topic of the
//!   first release may have a directory of that name.
//! Not here: the formats (`groups::record`, `transactions::record`).

mod consumers;
mod offsets;
mod shares;
mod states;

use std::fmt;
use std::path::Path;

use model::fields::Malformed;
use serde_json::Value;

use crate::options::Decode;
use crate::print::text;

/// The names of the topics' directories, up to the partition's number.
const DIRECTORIES: [(&str, Decode); 4] = [
    ("__consumer_offsets", Decode::Offsets),
    ("__consumer_offsets+groups", Decode::Offsets),
    ("__transaction_state", Decode::Transactions),
    ("__transaction_state+transactions", Decode::Transactions),
];

/// What a record means.
pub(crate) enum Decoded {
    Text(String),
    Json(Value),
}

#[derive(Clone, Copy)]
pub(crate) struct Form {
    pub is_json: bool,
    /// The most bytes of opaque data that are shown.
    pub bytes_max: usize,
}

impl Decode {
    /// Replaces `Auto` by what the segment's directory stands for.
    pub(crate) fn of(self, segment: &Path) -> Decode {
        if self != Decode::Auto {
            return self;
        }
        // A relative path may not name the directory.
        let path = segment.canonicalize().unwrap_or_else(|_| segment.to_owned());
        let parts = path.parent().and_then(|directory| directory.file_name()?.to_str()?.rsplit_once('-'));
        let topic = parts.filter(|(_, partition)| partition.parse::<u32>().is_ok()).map(|(topic, _)| topic);
        DIRECTORIES.into_iter().find(|(name, _)| Some(*name) == topic).map_or(Decode::Bytes, |(_, decode)| decode)
    }

    /// `None` if records stay bytes. The error says why the record cannot be decoded.
    pub(crate) fn record(
        self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        form: Form,
    ) -> Option<Result<Decoded, String>> {
        let decoded = match (self, key) {
            (Decode::Auto | Decode::Bytes, _) => return None,
            (_, None) => return Some(Err("the record has no key".to_owned())),
            (Decode::Offsets, Some(key)) => of_groups(key, value, form),
            (Decode::Transactions, Some(key)) => states::decode(key, value, form),
        };
        let unknown = || "the kind of its key is unknown".to_owned();
        Some(decoded.map_err(|error| error.to_string()).and_then(|decoded| decoded.ok_or_else(unknown)))
    }
}

fn of_groups(key: &[u8], value: Option<&[u8]>, form: Form) -> Result<Option<Decoded>, Malformed> {
    let decoders = [offsets::decode, consumers::decode, shares::decode];
    decoders.iter().find_map(|decode| decode(key, value, form).transpose()).transpose()
}

impl Decoded {
    /// A record whose text is made from its JSON. Without a value it is a tombstone.
    fn of_fields(kind: &str, key: &[(&str, impl Clone + Into<Value>)], value: Option<Value>, form: Form) -> Decoded {
        let key = key.iter().map(|(field, name)| (*field, Into::<Value>::into(name.clone())));
        if form.is_json {
            return Decoded::Json(key.chain([("type", kind.into()), ("value", value.into())]).collect());
        }
        let names: Vec<_> = key.map(|(field, name)| format!("{} {}", words(field), plain(&name))).collect();
        let shown = value.as_ref().map_or_else(|| "deleted".to_owned(), plain);
        Decoded::Text(format!("{}, {}: {shown}", names.join(", "), words(kind)))
    }
}

impl fmt::Display for Decoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decoded::Text(text) => text.fmt(f),
            Decoded::Json(json) => json.fmt(f),
        }
    }
}

impl From<Decoded> for Value {
    fn from(decoded: Decoded) -> Value {
        match decoded {
            Decoded::Text(text) => text.into(),
            Decoded::Json(json) => json,
        }
    }
}

/// JSON for people: without braces, and without the fields that are null.
fn plain(value: &Value) -> String {
    let list = |items: Vec<String>| items.join(", ");
    let nested = |value: &Value| if value.is_object() { format!("({})", plain(value)) } else { plain(value) };
    match value {
        Value::String(text) => quoted(text),
        Value::Array(items) => format!("[{}]", list(items.iter().map(nested).collect())),
        Value::Object(fields) => {
            let present = fields.iter().filter(|(_, value)| !value.is_null());
            list(present.map(|(field, value)| format!("{} {}", words(field), nested(value))).collect())
        }
        other => other.to_string(),
    }
}

fn words(field: &str) -> String {
    field.replace('_', " ")
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", text(name.as_bytes(), 0))
}
