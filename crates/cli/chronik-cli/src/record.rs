//! A record as one line of JSON. `produce` reads what `consume` writes, so a pipe between them changes no byte.
//!
//! *Invariants*: a key or value that is itself JSON is stored as written. Parsing it would round numbers and sort fields.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Serialize, Serializer};
use serde_json::{Deserializer, json};

/// The largest line of input, and the largest batch after decompression.
pub(crate) const BYTES_MAX: usize = 256 << 20;

#[derive(Default, Serialize)]
pub(crate) struct Record {
    pub topic: Option<String>,
    pub partition: Option<i32>,
    pub offset: Option<i64>,
    pub timestamp: Option<i64>,
    pub key: Option<Data>,
    pub value: Option<Data>,
    pub headers: Vec<Header>,
}

#[derive(Serialize)]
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

impl Record {
    pub(crate) fn parse(line: &[u8]) -> Result<Record, String> {
        serde_json::from_slice::<IgnoredAny>(line).map_err(|error| error.to_string().replace("at line 1 ", "at "))?;
        let names = ["topic", "partition", "offset", "timestamp", "key", "value", "headers"];
        let [_, partition, _, timestamp, key, value, headers] = fields(line.trim_ascii(), names)?;
        Ok(Record {
            partition: read(partition.unwrap_or(NULL), "`partition` must be a number")?,
            timestamp: read(timestamp.unwrap_or(NULL), "`timestamp` must be a number of milliseconds")?,
            key: data(key.unwrap_or(NULL))?,
            // It has no default, because null deletes the key from a compacted topic.
            value: data(value.ok_or("missing field `value`")?)?,
            headers: headers.map_or(Ok(Vec::new()), parse_headers)?,
            ..Record::default()
        })
    }
}

const NULL: &[u8] = b"null";

fn parse_headers(json: &[u8]) -> Result<Vec<Header>, String> {
    let header = |key, value| Ok(Header { key: read(key, "a header's `key` must be a string")?, value: data(value)? });
    let listed =
        |it| fields(it, ["key", "value"]).and_then(|[key, value]| header(key.unwrap_or(NULL), value.unwrap_or(NULL)));
    match json {
        [b'{', ..] => parts(json).chunks(2).map(|pair| header(pair[0], pair[1])).collect(),
        [b'[', ..] => parts(json).into_iter().map(listed).collect(),
        NULL => Ok(Vec::new()),
        _ => Err("`headers` must be a map or a list".to_owned()),
    }
}

fn data(json: &[u8]) -> Result<Option<Data>, String> {
    const NO_BASE64: &str = "`base64` must be a string in Base64";
    let bytes = match (json, fields(json, ["base64"])) {
        (NULL, _) => return Ok(None),
        ([b'"', ..], _) => read::<String>(json, "a string is not valid Unicode")?.into_bytes(),
        (_, Ok([Some(text)])) => BASE64_STANDARD.decode(read::<String>(text, NO_BASE64)?).map_err(|_| NO_BASE64)?,
        _ => json.to_vec(),
    };
    Ok(Some(Data(bytes)))
}

fn read<T: DeserializeOwned>(json: &[u8], otherwise: &str) -> Result<T, String> {
    serde_json::from_slice(json).map_err(|_| otherwise.to_owned())
}

/// The text of these fields of an object, which may have no others.
fn fields<'a, const N: usize>(json: &'a [u8], names: [&str; N]) -> Result<[Option<&'a [u8]>; N], String> {
    if !json.starts_with(b"{") {
        return Err(r#"expected an object such as {"key": "a", "value": "b"}"#.to_owned());
    }
    let mut found = [None; N];
    for pair in parts(json).chunks(2) {
        let name: String = read(pair[0], "a name is not valid Unicode")?;
        let unknown = || format!("unknown field `{name}`; the fields are {}", names.join(", "));
        if found[names.iter().position(|it| *it == name).ok_or_else(unknown)?].replace(pair[1]).is_some() {
            return Err(format!("duplicate field `{name}`"));
        }
    }
    Ok(found)
}

/// The text of the elements of a valid array, or of the names and values of a valid object in turn.
fn parts(mut json: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let [b'{' | b'[' | b':' | b',', rest @ ..] = json.trim_ascii_start() {
        let mut values = Deserializer::from_slice(rest).into_iter::<IgnoredAny>();
        let Some(Ok(_)) = values.next() else { break };
        parts.push(rest[..values.byte_offset()].trim_ascii());
        json = &rest[values.byte_offset()..];
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_within_a_record_is_kept_as_written() {
        for value in [r#"{"z": 1.10, "a": [123456789012345678901234567890, "},"]}"#, "{}", "[ ]", "true", "1e3"] {
            for headers in [r#"{"b":1,"a":null}"#, r#"[{"key":"b","value":{"base64":"MQ=="}} , {"key":"a"}]"#] {
                let line = format!(r#" {{"key":7,"headers":{headers}, "value" : {value}}} "#);
                let record = json!(Record::parse(line.as_bytes()).unwrap());
                assert_eq!([&record["key"], &record["value"]], ["7", value]);
                assert_eq!(record["headers"], json!([{"key": "b", "value": "1"}, {"key": "a", "value": null}]));
            }
        }
    }

    #[test]
    fn a_doubtful_line_is_refused() {
        for end in ["1", "1} {}", r#"1,"value":2}"#, r#"1,"kye":2}"#, r#"{"base64":"?"}}"#, r#"1,"headers":[1]}"#] {
            assert!(Record::parse(format!(r#"{{"value":{end}"#).as_bytes()).is_err(), "{end}");
        }
    }
}
