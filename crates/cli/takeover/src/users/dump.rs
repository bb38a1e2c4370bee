//! Reads the output of `kafka-dump-log.sh --cluster-metadata-decoder`, in UTF-8, or in UTF-16 with a byte order mark.
//!
//! ```text
//! Dumping PATH
//! baseOffset: 7 lastOffset: 7 count: 1 ... isControl: false ... isvalid: true
//! | offset: 7 CreateTime: MS keySize: -1 valueSize: 171 ... payload: {"type":"...","version":0,"data":{...}}
//! ```
//! *Invariants*: every record that a batch announces must follow, so other lines, such as Java's warnings, can be
//! skipped. The text has no checksum. But a user's record must have its stated size, which shows whether a locale or a
//! shell has replaced letters of the name.

use std::io::{self, BufRead, BufReader, Read};

use auth::credential::Credential;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use encoding_rs_io::DecodeReaderBytesBuilder;
use serde_json::Value;

use super::binary::{unknown_version, value_bytes};
use super::part::{Part, Record};
use super::{BATCH_BYTES_MAX, Error};

const UNKNOWN: &str = "this is no snapshot or segment of Kafka's metadata, and not the whole output of \
                       `kafka-dump-log.sh --cluster-metadata-decoder`";
const INCOMPLETE: &str = "records are missing; give the whole output of `kafka-dump-log.sh --cluster-metadata-decoder`, \
                          unfiltered and without --skip-record-metadata";

pub(super) fn read(file: impl Read) -> Result<Vec<Part>, Error> {
    let mut file = BufReader::new(DecodeReaderBytesBuilder::new().strip_bom(true).build(file));
    let (mut dump, mut number) = (Dump::default(), 0_u64);
    while let Some(line) = read_line(&mut file)? {
        number += 1;
        dump.on_line(line.trim()).map_err(|why| format!("line {number}: {why}"))?;
    }
    dump.finish_part().map_err(|why| format!("at its end: {why}"))?;
    if dump.parts.is_empty() { Err(UNKNOWN.to_owned().into()) } else { Ok(dump.parts) }
}

/// A line that is longer than any batch could produce is returned in pieces.
fn read_line(file: &mut impl BufRead) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    file.take(BATCH_BYTES_MAX as u64).read_until(b'\n', &mut bytes)?;
    Ok((!bytes.is_empty()).then(|| String::from_utf8_lossy(&bytes).into_owned()))
}

#[derive(Default)]
struct Dump {
    parts: Vec<Part>,
    part: Option<Part>,
    /// The records of the last batch that have not come yet.
    records_due: i64,
    is_control: bool,
}

impl Dump {
    fn on_line(&mut self, line: &str) -> Result<(), String> {
        if let Some(path) = line.strip_prefix("Dumping ") {
            self.finish_part()?;
            self.part = Some(Part::new(path));
        } else if line.starts_with("baseOffset:") {
            self.on_batch(line)?;
        } else if line.starts_with("| ") {
            self.on_record(line)?;
        } else if line.starts_with("Found ") && line.contains(" invalid bytes") || line.starts_with("Exception in ") {
            return Err("the dump tool could not read a file to its end; copy that file again".to_owned());
        }
        Ok(())
    }

    fn on_batch(&mut self, line: &str) -> Result<(), String> {
        match (self.records_due, number(line, "count:"), word(line, "isvalid:")) {
            (_, _, Some("false")) => return Err("the dump tool has found a damaged batch".to_owned()),
            (0, Some(count), Some("true")) => self.records_due = count,
            _ => return Err(INCOMPLETE.to_owned()),
        }
        self.is_control = word(line, "isControl:") == Some("true");
        Ok(())
    }

    fn on_record(&mut self, line: &str) -> Result<(), String> {
        let part = self.part.as_mut().ok_or(UNKNOWN)?;
        let (head, payload) = line.split_once(" payload: ").unwrap_or((line, ""));
        let (1.., Some(offset), Some(time_ms), Some(size)) =
            (self.records_due, number(head, "offset:"), number(head, "CreateTime:"), number(head, "valueSize:"))
        else {
            return Err(INCOMPLETE.to_owned());
        };
        self.records_due -= 1;
        let record = match self.is_control {
            true if head.contains(" SnapshotHeader") => Record::SnapshotHeader,
            true if head.contains(" SnapshotFooter") => Record::SnapshotFooter,
            true => Record::Other,
            false => decode(payload, size)?,
        };
        part.push(offset, time_ms, record)
    }

    /// Indexes and other files that the tool was given have no records.
    fn finish_part(&mut self) -> Result<(), String> {
        if self.records_due != 0 {
            return Err(INCOMPLETE.to_owned());
        }
        self.parts.extend(self.part.take().filter(|part| !part.is_blank()).map(Part::finish).transpose()?);
        Ok(())
    }
}

fn word<'a>(line: &'a str, label: &str) -> Option<&'a str> {
    line.split_whitespace().skip_while(|word| *word != label).nth(1)
}

fn number(line: &str, label: &str) -> Option<i64> {
    word(line, label)?.parse().ok()
}

fn decode(payload: &str, size: i64) -> Result<Record, String> {
    let json: Value = serde_json::from_str(payload).unwrap_or_default();
    let (Some(kind), Some(version), data) = (json["type"].as_str(), json["version"].as_i64(), &json["data"]) else {
        return Err("the record is cut off or not decoded; run the dump tool of the cluster's own release, with \
                    --cluster-metadata-decoder"
            .to_owned());
    };
    let credential = match kind {
        "USER_SCRAM_CREDENTIAL_RECORD" | "REMOVE_USER_SCRAM_CREDENTIAL_RECORD" if version != 0 => {
            return Err(unknown_version(version));
        }
        "USER_SCRAM_CREDENTIAL_RECORD" => Some(credential(data).ok_or(
            "the dump lacks this user's keys, or they are masked; give the files in Kafka's folder __cluster_metadata-0",
        )?),
        "REMOVE_USER_SCRAM_CREDENTIAL_RECORD" => None,
        "BEGIN_TRANSACTION_RECORD" => return Ok(Record::Begin),
        "END_TRANSACTION_RECORD" => return Ok(Record::End),
        "ABORT_TRANSACTION_RECORD" => return Ok(Record::Abort),
        _ => return Ok(Record::Other),
    };
    let mechanism = data["mechanism"].as_i64().and_then(|it| it.try_into().ok());
    let (user, mechanism) = data["name"].as_str().zip(mechanism).ok_or("the record of a user is malformed")?;
    if user.contains(char::REPLACEMENT_CHARACTER) || value_bytes(user, credential.as_ref()) as i64 != size {
        return Err("this user's record has changed in the dump. If the name has letters beyond ASCII, dump it again \
                    in a UTF-8 locale, or give the files in Kafka's folder __cluster_metadata-0"
            .to_owned());
    }
    Record::change(user.to_owned(), mechanism, credential)
}

fn credential(data: &Value) -> Option<Credential> {
    let bytes = |field: &str| STANDARD.decode(data[field].as_str()?).ok();
    let key = |field| bytes(field).filter(|key| key.iter().any(|byte| *byte != 0));
    let iterations = data["iterations"].as_i64()?.try_into().unwrap_or(0);
    Some(Credential { salt: bytes("salt")?, iterations, stored_key: key("storedKey")?, server_key: key("serverKey")? })
}
