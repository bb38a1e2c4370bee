//! Output lines: text for people, JSON objects for programs.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::path::Path;

use model::transaction::{Marker, Outcome};
use records::Record;
use records::batch::{BatchHeader, Compression};
use serde_json::{Map, Value, json};

use crate::decode::Decoded;
use crate::walk::Bad;

pub(crate) fn codec(header: &BatchHeader) -> &'static str {
    match header.compression() {
        Ok(Compression::None) => "none",
        Ok(Compression::Gzip) => "gzip",
        Ok(Compression::Snappy) => "snappy",
        Ok(Compression::Lz4) => "lz4",
        Ok(Compression::Zstd) => "zstd",
        Err(_) => "unknown",
    }
}

/// Prints the file, byte position and reason of a fault.
pub(crate) fn bad(out: &mut impl Write, json: bool, file: &Path, position: usize, reason: &str) -> io::Result<()> {
    if json {
        let object = json!({"kind": "bad", "file": file.to_string_lossy(), "position": position, "reason": reason});
        return writeln!(out, "{object}");
    }
    writeln!(out, "BAD {}: byte {position}: {reason}", file.display())
}

pub(crate) fn reason(bad: &Bad) -> String {
    let mut reason = format!("{} (the batch at byte {})", bad.fault, bad.batch_position);
    if let Some((position, offset)) = bad.next_good {
        write!(reason, "; the next good batch is at byte {position}, offset {offset}")
            .expect("a string takes all that is written to it");
    }
    reason
}

/// Prints a batch's header, and its marker if it is one.
pub(crate) fn batch(
    out: &mut impl Write,
    json: bool,
    file: &Path,
    position: usize,
    header: &BatchHeader,
    marker: Option<Marker>,
) -> io::Result<()> {
    let marker =
        marker.map(|it| (if it.outcome == Outcome::Commit { "COMMIT" } else { "ABORT" }, it.coordinator_epoch));
    let (base, last, epoch) = (header.base_offset, header.last_offset(), header.leader_epoch.0);
    let (count, bytes, codec) = (header.record_count, header.batch_bytes, codec(header));
    let (from, to) = (header.base_timestamp, header.max_timestamp);
    if json {
        let mut object = json!({
            "kind": "batch", "file": file.to_string_lossy(), "position": position, "base_offset": base, "last_offset": last,
            "records": count, "bytes": bytes, "leader_epoch": epoch, "compression": codec, "base_timestamp": from,
            "max_timestamp": to, "producer_id": header.producer_id.0, "producer_epoch": header.producer_epoch,
            "base_sequence": header.base_sequence, "transactional": header.is_transactional(),
            "control": header.is_control(), "crc": header.crc,
        });
        if let Some((outcome, coordinator_epoch)) = marker {
            object["marker"] = json!({"outcome": outcome, "coordinator_epoch": coordinator_epoch});
        }
        return writeln!(out, "{object}");
    }
    write!(out, "byte {position}: offsets {base} to {last}, {count} records, {bytes} bytes, {codec}, epoch {epoch}")?;
    write!(out, ", time {from} to {to}, crc {:#010x}", header.crc)?;
    if header.producer_id.0 >= 0 {
        let (id, epoch, sequence) = (header.producer_id.0, header.producer_epoch, header.base_sequence);
        write!(out, ", producer {id} epoch {epoch} sequence {sequence}")?;
    }
    let flags = [(header.is_transactional(), ", transactional"), (header.is_control(), ", control")];
    for (_, flag) in flags.iter().filter(|(is_set, _)| *is_set) {
        write!(out, "{flag}")?;
    }
    if let Some((outcome, coordinator_epoch)) = marker {
        write!(out, ", {outcome} by coordinator epoch {coordinator_epoch}")?;
    }
    writeln!(out)
}

/// Prints a record, with at most `bytes_max` bytes of each key and value. `decoded` is present for a record of
/// an internal topic: what it means, or why that is unknown.
pub(crate) fn record(
    out: &mut impl Write,
    json: bool,
    record: &Record<'_>,
    decoded: Option<Result<Decoded, String>>,
    bytes_max: usize,
) -> io::Result<()> {
    let cut = |bytes: &[u8]| text(bytes, bytes_max);
    let shown = |bytes: Option<&[u8]>| bytes.map_or("null".to_owned(), |bytes| format!("\"{}\"", cut(bytes)));
    if json {
        let headers: Vec<Value> =
            record.headers().map(|(name, value)| json!({"name": cut(name), "value": value.map(cut)})).collect();
        let mut object = Map::new();
        object.insert("kind".into(), "record".into());
        object.insert("offset".into(), record.offset.into());
        object.insert("timestamp".into(), record.timestamp.into());
        object.insert("key".into(), record.key.map(cut).into());
        object.insert("key_bytes".into(), record.key.map(<[u8]>::len).into());
        object.insert("value".into(), record.value.map(cut).into());
        object.insert("value_bytes".into(), record.value.map(<[u8]>::len).into());
        object.insert("headers".into(), headers.into());
        object.extend(decoded.map(|decoded| match decoded {
            Ok(entry) => ("decoded".into(), entry.into()),
            Err(reason) => ("not_decoded".into(), reason.into()),
        }));
        return writeln!(out, "{}", Value::Object(object));
    }
    write!(out, "  offset {}, time {}, ", record.offset, record.timestamp)?;
    let raw = || format!("key {}, value {}", shown(record.key), shown(record.value));
    match decoded {
        Some(Ok(entry)) => write!(out, "{entry}")?,
        Some(Err(reason)) => write!(out, "{}, not decoded: {reason}", raw())?,
        None => write!(out, "{}", raw())?,
    }
    for (name, value) in record.headers() {
        write!(out, ", header \"{}\" = {}", cut(name), shown(value))?;
    }
    writeln!(out)
}

/// Whether a character begins a new line, or changes the direction in which the rest of the line is shown.
fn changes_layout(character: char) -> bool {
    matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Formats bytes as text. Quotes, backslashes, control characters and invalid UTF-8 are escaped, so that a value cannot
/// be mistaken for other output. At most `bytes_max` bytes are shown; 0 means all.
pub(crate) fn text(bytes: &[u8], bytes_max: usize) -> String {
    let kept = if bytes_max == 0 { bytes } else { &bytes[..bytes.len().min(bytes_max)] };
    let mut text = String::with_capacity(kept.len());
    for chunk in kept.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' => text.extend(['\\', character]),
                _ if character.is_control() || changes_layout(character) => text.extend(character.escape_default()),
                _ => text.push(character),
            }
        }
        for byte in chunk.invalid() {
            write!(text, "\\x{byte:02x}").expect("a string takes all that is written to it");
        }
    }
    if kept.len() < bytes.len() {
        write!(text, "... ({} bytes)", bytes.len()).expect("a string takes all that is written to it");
    }
    text
}
