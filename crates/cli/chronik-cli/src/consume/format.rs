//! Writes a record as a line.
//!
//! *Invariants*: a file or a pipe gets the bytes as they are. On a terminal, no byte of a record can steer it.

use std::io::{self, Write};
use std::str::FromStr;

use kafka_client::cluster::Partition;
use operator::table::printable;
use records::Record;

use crate::position::time_text;
use crate::record::{self, Data, Header};

#[derive(Clone)]
pub(super) enum Format {
    Json,
    Template(Vec<Piece>),
}

#[derive(Clone, Copy)]
pub(super) enum Piece {
    Text(char),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    Value,
    Headers,
}

const PIECES: [(&str, Piece); 9] = [
    ("{topic}", Piece::Topic),
    ("{partition}", Piece::Partition),
    ("{offset}", Piece::Offset),
    ("{timestamp}", Piece::Timestamp),
    ("{key}", Piece::Key),
    ("{value}", Piece::Value),
    ("{headers}", Piece::Headers),
    (r"\t", Piece::Text('\t')),
    (r"\n", Piece::Text('\n')),
];

impl FromStr for Format {
    type Err = String;

    /// A mistyped field is refused: in a group, the records that it fails to print would count as read.
    fn from_str(text: &str) -> Result<Format, String> {
        let remedy = || format!("give `json`, or a line with {}", PIECES.map(|(name, _)| name).join(" "));
        let mut rest = match text {
            "json" => return Ok(Format::Json),
            "text" => "{value}",
            _ => text,
        };
        let mut pieces = Vec::new();
        while let Some(first) = rest.chars().next() {
            let (length, piece) = match PIECES.iter().find(|(name, _)| rest.starts_with(name)) {
                Some((name, piece)) => (name.len(), *piece),
                None if first == '{' && rest[1..].starts_with(char::is_alphabetic) => return Err(remedy()),
                None => (first.len_utf8(), Piece::Text(first)),
            };
            pieces.push(piece);
            rest = &rest[length..];
        }
        if pieces.iter().all(|piece| matches!(piece, Piece::Text(_))) {
            Err(remedy())
        } else {
            Ok(Format::Template(pieces))
        }
    }
}

impl Format {
    pub(super) fn write<W: Write>(
        &self,
        out: &mut W,
        partition: &Partition,
        record: &Record<'_>,
        is_terminal: bool,
    ) -> io::Result<()> {
        let data = |out: &mut W, bytes: Option<&[u8]>| match (bytes.unwrap_or_default(), is_terminal) {
            (bytes, true) => bytes
                .utf8_chunks()
                .try_for_each(|it| write!(out, "{}{}", printable(it.valid()), it.invalid().escape_ascii())),
            (bytes, false) => out.write_all(bytes),
        };
        match self {
            Format::Json => data(out, Some(&serde_json::to_vec(&owned(partition, record))?))?,
            Format::Template(pieces) => pieces.iter().try_for_each(|piece| match piece {
                Piece::Text(character) => write!(out, "{character}"),
                Piece::Topic => write!(out, "{}", partition.topic),
                Piece::Partition => write!(out, "{}", partition.index),
                Piece::Offset => write!(out, "{}", record.offset),
                Piece::Timestamp => write!(out, "{}", time_text(record.timestamp)),
                Piece::Key => data(out, record.key),
                Piece::Value => data(out, record.value),
                Piece::Headers => {
                    let pairs = record.headers().map(|(key, value)| [key, value.unwrap_or_default()].join(&b'='));
                    data(out, Some(&Vec::from_iter(pairs).join(&b',')))
                }
            })?,
        }
        out.write_all(b"\n")
    }
}

fn owned(partition: &Partition, record: &Record<'_>) -> record::Record {
    let headers = record
        .headers()
        .map(|(key, value)| Header { key: String::from_utf8_lossy(key).into(), value: value.map(Data::of) });
    record::Record {
        topic: Some(partition.topic.clone()),
        partition: Some(partition.index),
        offset: Some(record.offset),
        timestamp: Some(record.timestamp),
        key: record.key.map(Data::of),
        value: record.value.map(Data::of),
        headers: headers.collect(),
    }
}
