//! A record as one line of JSON. `produce` reads what `consume` writes, so a pipe between them changes no byte.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

/// The largest line of input, and the largest batch after decompression.
pub(crate) const BYTES_MAX: usize = 256 << 20;

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Record {
    pub topic: Option<String>,
    pub partition: Option<i32>,
    pub offset: Option<i64>,
    pub timestamp: Option<i64>,
    pub key: Option<Data>,
    /// Must be given, because null deletes the key from a compacted topic.
    #[serde(deserialize_with = "Option::deserialize")]
    pub value: Option<Data>,
    #[serde(default)]
    pub headers: Vec<Header>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Header {
    pub key: String,
    pub value: Option<Data>,
}

/// A string if the bytes are UTF-8, and `{"base64": "..."}` otherwise.
pub(crate) struct Data(Vec<u8>);

impl Data {
    pub(crate) fn of(bytes: impl AsRef<[u8]>) -> Data {
        Data(bytes.as_ref().to_vec())
    }
}

impl std::ops::Deref for Data {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl Serialize for Data {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(self) {
            Ok(text) => text.serialize(serializer),
            Err(_) => json!({"base64": BASE64_STANDARD.encode(&self.0)}).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Data, D::Error> {
        let bytes = match Value::deserialize(deserializer)? {
            Value::String(text) => Some(text.into_bytes()),
            Value::Object(fields) if fields.len() == 1 => {
                fields.get("base64").and_then(|it| BASE64_STANDARD.decode(it.as_str()?).ok())
            }
            _ => None,
        };
        bytes.map(Data).ok_or_else(|| D::Error::custom(r#"expected a string, null or {"base64": "..."}"#))
    }
}
