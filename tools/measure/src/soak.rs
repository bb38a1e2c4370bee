//! Checks that a broker's use of resources does not grow: it runs under mixed load for a long time, while clients and
//! topics come and go.
//!
//! Owns: the rounds, and the verdict on memory, open files and disk space.
//! Invariants: every round is audited; the run fails if the broker uses more at the end than after its warm-up.
//! Not here: the load (chronik-bench).
//! Why medians over a quarter of the run: a single round may coincide with a checkpoint or a retention pass.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::process::Process;
use project::build::{self, BENCH, SERVER};

use crate::statistics::median;
use crate::{chronik_bench, clusters};

const PORT: u16 = 27_892;
/// Uses short intervals and small segments, so that each round triggers housekeeping that would normally take a week.
const SETTINGS: [&str; 6] = [
    "delete.topic.undo.ms=2000",
    "log.retention.check.interval.ms=1000",
    "log.segment.bytes=1048576",
    "log.retention.bytes=4194304",
    "log.roll.ms=5000",
    "producer.id.expiration.ms=60000",
];
/// Minimum number of rounds needed to distinguish growth from noise.
const ROUNDS_MIN: usize = 12;
/// Maximum ratio of resource use in the last quarter of the run to that in the second quarter. The margin allows for
/// allocator overhead and for caches that are still filling.
const GROWTH_MAX: f64 = 1.15;

/// Arguments of `cargo xtask soak`.
#[derive(Args)]
pub(crate) struct Options {
    /// Duration of the run.
    #[arg(long, default_value_t = 60)]
    minutes: u64,
}

/// The broker's resource usage, sampled between two rounds.
struct Usage {
    resident_mib: f64,
    open_files: f64,
    disk_mib: f64,
}

type Measure = (&'static str, fn(&Usage) -> f64);

const MEASURES: [Measure; 3] = [
    ("MiB of memory", |usage| usage.resident_mib),
    ("open files", |usage| usage.open_files),
    ("MiB of disk", |usage| usage.disk_mib),
];

/// Runs all rounds, and fails if a resource has grown.
pub(crate) fn run(options: &Options) -> Result<()> {
    build::binaries(&[SERVER, BENCH])?;
    let cluster = clusters::under_test(PORT, 1, &SETTINGS)?;
    let deadline = Instant::now() + Duration::from_secs(options.minutes * 60);
    let mut rounds = Vec::new();
    while Instant::now() < deadline || rounds.len() < ROUNDS_MIN {
        round(&cluster.bootstrap(), rounds.len())?;
        let usage = Usage {
            resident_mib: cluster.sum(Process::resident_mib)?,
            open_files: cluster.brokers[0].descriptors()?.len() as f64,
            disk_mib: space_bytes(cluster.folder())? as f64 / f64::from(1 << 20),
        };
        let [memory, files, disk] = MEASURES.map(|(name, of)| format!("{:.0} {name}", of(&usage)));
        println!("{:>4}: {memory}, {files}, {disk}", rounds.len() + 1);
        rounds.push(usage);
    }
    let grown: Vec<String> = MEASURES.iter().filter_map(|measure| growth(&rounds, measure)).collect();
    ensure!(grown.is_empty(), "the broker's use of resources grows: {}", grown.join(", "));
    println!("{} rounds, nothing grew", rounds.len());
    Ok(())
}

/// Runs new clients on a permanent topic, and on one that is deleted afterwards.
fn round(bootstrap: &str, number: usize) -> Result<()> {
    let run = |arguments: &str| chronik_bench::run(bootstrap, &format!("--warm-up 0s {arguments}"));
    run("--topic steady --partitions 16 --idempotence --duration 3s --message-size 100-2000")?;
    run("--topic steady --client raw --connections 50 --duration 1s")?;
    let topic = format!("--topic passing-{number} --partitions {} --topic-config retention.bytes=-1", 1 + number % 40);
    run(&format!("{topic} --duration 2s --idempotence --audit --delete-topic"))?;
    Ok(())
}

/// Describes the growth of a resource between the second and the last quarter of the rounds. Returns `None` if the
/// growth is within `GROWTH_MAX`.
fn growth(rounds: &[Usage], (name, of): &Measure) -> Option<String> {
    let quarter = rounds.len() / 4;
    let typical = |rounds: &[Usage]| median(rounds.iter().map(of).collect());
    let (before, after) = (typical(&rounds[quarter..2 * quarter])?, typical(&rounds[3 * quarter..])?);
    (after > before * GROWTH_MAX).then(|| format!("{before:.0} {name} became {after:.0}"))
}

/// Space that a file or folder takes. Files that disappear meanwhile count as 0.
fn space_bytes(path: &Path) -> Result<u64> {
    let metadata = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        metadata => metadata.with_context(|| path.display().to_string())?,
    };
    let mut bytes = metadata.blocks() * 512;
    if metadata.is_dir() {
        for entry in fs::read_dir(path).into_iter().flatten() {
            bytes += space_bytes(&entry?.path())?;
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rounds(memory: impl Fn(usize) -> f64) -> Vec<Usage> {
        (0..40).map(|round| Usage { resident_mib: memory(round), open_files: 100.0, disk_mib: 50.0 }).collect()
    }

    #[test]
    fn growth_differs_from_warm_up_and_noise() {
        let grown =
            |rounds: &[Usage]| MEASURES.iter().filter_map(|measure| growth(rounds, measure)).collect::<Vec<_>>();
        assert_eq!(grown(&rounds(|round| 100.0 + 2.0 * round as f64)), ["129 MiB of memory became 169"]);
        assert!(grown(&rounds(|round| if round < 8 { 20.0 } else { 100.0 + (round % 3) as f64 })).is_empty());
    }
}
