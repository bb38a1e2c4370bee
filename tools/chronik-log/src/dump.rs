//! `dump`: one line for each batch, and on request for each record.

use std::io::Write;

use anyhow::Result;
use records::Records;
use records::batch::read_marker;

use crate::decode::Form;
use crate::mapped::Mapped;
use crate::options::{Decode, Dump};
use crate::partition::Partition;
use crate::print;
use crate::walk::{Step, Walk};

/// Dumps every path. Returns false if it finds corruption.
pub(crate) fn run(options: &Dump, json: bool, out: &mut impl Write) -> Result<bool> {
    let mut is_good = true;
    for path in &options.paths {
        is_good &= partition(&Partition::open(path)?, options, json, out)?;
    }
    Ok(is_good)
}

fn partition(partition: &Partition, options: &Dump, json: bool, out: &mut impl Write) -> Result<bool> {
    let mut is_good = true;
    let mut left = options.count.unwrap_or(u64::MAX);
    let from_offset = options.from_offset.unwrap_or(i64::MIN);
    for (index, segment) in partition.segments.iter().enumerate() {
        let ends_before = partition.segments.get(index + 1).and_then(|next| next.base_offset);
        if left == 0 || ends_before.is_some_and(|next| next <= from_offset) {
            continue;
        }
        if !json {
            writeln!(out, "{}", segment.path.display())?;
        }
        let decode = options.decode.of(&segment.path);
        let mapped = Mapped::of_segment(segment)?;
        for step in Walk::new(mapped.bytes(), segment.base_offset, None) {
            match step {
                Step::Batch { header, .. } if header.last_offset() < from_offset => {}
                Step::Batch { .. } if left == 0 => break,
                Step::Batch { position, header, bytes } => {
                    left -= 1;
                    print::batch(out, json, &segment.path, position, &header, read_marker(bytes))?;
                    let decode = if header.is_control() { Decode::Bytes } else { decode };
                    if options.records
                        && let Err(reason) = records(bytes, decode, options, json, out)?
                    {
                        is_good = false;
                        print::bad(out, json, &segment.path, position, &reason)?;
                    }
                }
                Step::End { zeros: 0, .. } => {}
                Step::End { position, zeros } if !json => {
                    writeln!(out, "byte {position}: {zeros} zeros to the end of the file")?
                }
                Step::End { .. } => {}
                Step::Bad(bad) => {
                    is_good = false;
                    print::bad(out, json, &segment.path, bad.position, &print::reason(&bad))?;
                }
            }
        }
    }
    Ok(is_good)
}

/// Prints a batch's records, stopping at the first invalid record. The inner error says why it is invalid.
fn records(
    batch: &[u8],
    decode: Decode,
    options: &Dump,
    json: bool,
    out: &mut impl Write,
) -> Result<Result<(), String>> {
    let records = match Records::of(batch, options.decompressed_bytes_max) {
        Ok(records) => records,
        Err(error) => return Ok(Err(error.to_string())),
    };
    let form = Form { is_json: json, bytes_max: options.value_bytes };
    for record in records.iter() {
        match record {
            Ok(record) => {
                let decoded = decode.record(record.key, record.value, form);
                print::record(out, json, &record, decoded, options.value_bytes)?;
            }
            Err(error) => return Ok(Err(error.to_string())),
        }
    }
    Ok(Ok(()))
}
