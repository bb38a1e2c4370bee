//! `chronik produce`: turns lines into records.
//!
//! *Invariants*: what has been read is sent before the program waits for more. At an invalid line, all lines before it
//! are stored and none after it.

mod producer;

use std::io::{self, BufRead, BufReader, IsTerminal, Read};

use clap::builder::NonEmptyStringValueParser;
use operator::{Common, Outcome, note};
use records::batch::Compression;
use serde_json::json;
use units::count;

use crate::Result;
use crate::record::{BYTES_MAX, Data, Header, Record};
use crate::terminal::{Progress, done, pair};
use producer::Producer;

/// How much input goes into one round of requests.
const ROUND_BYTES: usize = 1 << 20;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The topic, which must exist
    topic: String,
    /// The key of every record; it chooses the partition as in Kafka's Java client
    #[arg(short, long, conflicts_with = "key_separator")]
    key: Option<String>,
    /// Splits each line into key and value at the first occurrence of this text; \t is a tab
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new(), conflicts_with = "format")]
    key_separator: Option<String>,
    /// Adds a header to every record; may be repeated
    #[arg(short = 'H', long, value_name = "NAME=VALUE", value_parser = pair)]
    header: Vec<(String, String)>,
    /// The partition of every record
    #[arg(short, long, value_name = "N")]
    partition: Option<i32>,
    /// Ignores the "partition" of JSON lines, so that their keys choose it: for a topic with other partitions
    #[arg(long, conflicts_with = "partition")]
    by_key: bool,
    /// With text, a line is the value. With json, a line is an object as `consume --json` prints it: it has "value", and
    /// may have "key", "headers", "timestamp" and "partition". A key or value may be any JSON, and the headers a map
    #[arg(short, long, value_parser = ["text", "json"], default_value = "text")]
    format: String,
    /// Compresses the batches with none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, value_name = "CODEC", value_parser = codec, default_value = "none")]
    compression: Compression,
    #[command(flatten)]
    common: Common,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let mut producer = Producer::start(args.common.cluster()?, &args.topic, args.compression)?;
    if io::stdin().is_terminal() {
        note("Each line is a record. Ctrl-D ends the input.");
    }
    let outcome = send_lines(args, &mut producer);
    let summary = format!("produced {} to {}", count(producer.stored(), "record"), args.topic);
    match outcome {
        Ok(()) => done(&args.common, json!({"topic": args.topic, "records": producer.stored()}), summary),
        Err(failure) => Err(format!("{failure}\n{summary}{}", producer.stored_lines()).into()),
    }
}

fn send_lines(args: &Args, producer: &mut Producer) -> Result<()> {
    let (mut input, mut progress) =
        (BufReader::with_capacity(ROUND_BYTES, io::stdin()), Progress::beside(&io::stdin()));
    let (mut line, mut may_warn) = (Vec::new(), args.partition.is_none());
    for number in 1_u64.. {
        line.clear();
        let record = match input.by_ref().take(BYTES_MAX as u64).read_until(b'\n', &mut line) {
            Ok(0) => break,
            Ok(BYTES_MAX) => Err("it is too long".to_owned()),
            Ok(_) => args.parse(line.strip_prefix("\u{feff}".as_bytes()).filter(|_| number == 1).unwrap_or(&line)),
            Err(error) => Err(error.to_string()),
        };
        if may_warn
            && let Ok(Some(Record { key: Some(key), partition: Some(named), .. })) = &record
            && let home = producer.partition_of(key)
            && home != *named
        {
            may_warn = false;
            note(format_args!(
                "warning: line {number} names partition {named}, but its key belongs in partition {home} of {}. All \
                 lines go to the partitions that they name; with --by-key, their keys choose",
                args.topic
            ));
        }
        let added = record.and_then(|record| record.map_or(Ok(()), |record| producer.add(number, record)));
        if added.is_err() || !input.buffer().contains(&b'\n') {
            producer.flush()?;
            progress.show(format_args!("produced {} records", producer.stored()));
        }
        added.map_err(|why| format!("line {number}: {why}"))?;
    }
    Ok(())
}

impl Args {
    /// `None` is a blank line, in a format in which that cannot be a record.
    fn parse(&self, line: &[u8]) -> Result<Option<Record>, String> {
        let line = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n")).unwrap_or(line);
        let mut record = match (&*self.format, &self.key_separator) {
            ("json", _) if line.trim_ascii().is_empty() => return Ok(None),
            ("json", _) => Record::parse(line)?,
            (_, None) => Record { value: Some(Data::of(line)), ..Record::default() },
            (_, Some(separator)) => {
                let separator = if separator == r"\t" { b"\t" } else { separator.as_bytes() };
                let Some(at) = line.windows(separator.len()).position(|it| it == separator) else {
                    return if line.trim_ascii().is_empty() {
                        Ok(None)
                    } else {
                        Err("it has no key separator".to_owned())
                    };
                };
                let [key, value] = [&line[..at], &line[at + separator.len()..]].map(|it| Some(Data::of(it)));
                Record { key, value, ..Record::default() }
            }
        };
        record.key = self.key.as_ref().map(Data::of).or(record.key);
        record.partition = self.partition.or(record.partition.filter(|_| !self.by_key));
        record
            .headers
            .extend(self.header.iter().map(|(key, value)| Header { key: key.clone(), value: Some(Data::of(value)) }));
        Ok(Some(record))
    }
}

fn codec(name: &str) -> Result<Compression, &'static str> {
    let all = [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];
    all.into_iter()
        .find(|it| format!("{it:?}").eq_ignore_ascii_case(name))
        .ok_or("give none, gzip, snappy, lz4 or zstd")
}
