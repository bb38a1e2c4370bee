//! The command line.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};

/// Inspects the files of a partition offline, without changing them.
///
/// A partition is a directory such as data/partitions/orders-0. It holds segments, each named after the offset of its
/// first record (00000000000000000000.log, ...). A segment holds record batches back to back, in Kafka's format. Zeros
/// may follow the last batch: space that was prepared for writing. Each command takes directories and single segment
/// files.
///
/// Use it on a stopped broker or on a copy: a batch that a running broker is still writing looks damaged. Even
/// after a stop, the newest records may be only in the broker's journals. The tool reads those too, so copy
/// the whole data directory, and not only a partition.
#[derive(Debug, Parser)]
#[command(name = "chronik-log", version = program::version::text(), after_help = EXAMPLES)]
pub(crate) struct Options {
    #[command(subcommand)]
    pub command: Command,
    /// Print JSON, one object per line, instead of text.
    #[arg(long, global = true)]
    pub json: bool,
}

const EXAMPLES: &str = "\
Examples:
  chronik-log verify data/partitions/*            Is everything in order? Exit status 0: yes, 1: no
  chronik-log stats data/partitions/orders-0      How much is in it, and of what kind
  chronik-log dump data/partitions/orders-0       One line a batch
  chronik-log dump --records --from-offset 1000 --count 5 data/partitions/orders-0
                                                  Keys and values of five batches
  chronik-log dump --records data/partitions/__consumer_offsets-7
                                                  Committed offsets and members of consumer groups

Exit status: 0 all in order, 1 something is bad (said with file, byte and reason), 2 something could not be read at all.";

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Print the batches, one line each; with --records also their records.
    Dump(Dump),
    /// Check sizes, checksums, contiguous offsets, leader epochs that never decrease, indexes and the other small
    /// files. Prints the first bad byte of each segment, and why it is bad.
    Verify(Verify),
    /// Count batches, records and bytes by codec, and show offsets, timestamps, producers and leader epochs.
    Stats(Stats),
}

/// Arguments of `dump`.
#[derive(Debug, Args)]
pub(crate) struct Dump {
    /// Partition directories, or segment files.
    #[arg(required = true)]
    pub paths: Vec<PathBuf>,
    /// Also print the records: keys, values and headers.
    #[arg(long)]
    pub records: bool,
    /// How to read keys and values.
    #[arg(long, value_enum, value_name = "AS", default_value = "auto", requires = "records")]
    pub decode: Decode,
    /// Begin with the batch that holds this offset, or with the first one after it.
    #[arg(long, value_name = "OFFSET")]
    pub from_offset: Option<i64>,
    /// Print at most this many batches of each path.
    #[arg(long, value_name = "BATCHES")]
    pub count: Option<u64>,
    /// Print at most this many bytes of each key and value; 0 prints all.
    #[arg(long, value_name = "BYTES", default_value_t = 200)]
    pub value_bytes: usize,
    /// Decompress at most this many bytes of each batch.
    #[arg(long, value_name = "BYTES", default_value_t = DECOMPRESSED_BYTES_MAX)]
    pub decompressed_bytes_max: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Decode {
    /// As `offsets` in a directory of __consumer_offsets, as `transactions` in one of __transaction_state, and as
    /// `bytes` elsewhere.
    Auto,
    /// As committed offsets and members of consumer groups.
    Offsets,
    /// As the states of transactional ids.
    Transactions,
    /// As text, with other bytes escaped.
    Bytes,
}

/// Arguments of `verify`.
#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Partition directories, or segment files.
    #[arg(required = true)]
    pub paths: Vec<PathBuf>,
    /// Also decompress every batch and check its records. Faults found there came from the producer.
    #[arg(long)]
    pub records: bool,
    /// Decompress at most this many bytes of each batch.
    #[arg(long, value_name = "BYTES", default_value_t = DECOMPRESSED_BYTES_MAX)]
    pub decompressed_bytes_max: usize,
}

/// Arguments of `stats`.
#[derive(Debug, Args)]
pub(crate) struct Stats {
    /// Partition directories, or segment files.
    #[arg(required = true)]
    pub paths: Vec<PathBuf>,
}

/// As far as we know, no producer's batch is larger than this when decompressed.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
