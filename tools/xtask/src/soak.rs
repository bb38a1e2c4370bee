//! Checks that a broker's use of resources does not grow: it runs under mixed load for a long time, while clients and
//! topics come and go.
//!
//! Owns: the rounds, and the verdict on memory, open files and disk space.
//! Invariants: every round is audited; the run fails if the broker uses more at the end than after its warm-up.
//! Not here: the load (chronik-bench).
//! Why medians over a quarter of the run: a single round may coincide with a checkpoint or a retention pass.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;

use crate::chronik_bench;
use crate::peer::{self, Peer};
use crate::statistics::median;

const PORT: u16 = 27_892;
/// Uses short intervals and small segments, so that each round triggers housekeeping that would normally take a week.
const SETTINGS: [&str; 5] = [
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
struct Held {
    resident_mib: f64,
    open_files: f64,
    disk_mib: f64,
}

type Measure = (&'static str, fn(&Held) -> f64);

const MEASURES: [Measure; 3] = [
    ("MiB of memory", |held| held.resident_mib),
    ("open files", |held| held.open_files),
    ("MiB of disk", |held| held.disk_mib),
];

/// Runs all rounds, and fails if a resource has grown.
pub(crate) fn run(options: &Options) -> Result<()> {
    peer::build()?;
    let peer = Peer::chronik(PORT, 1, &SETTINGS.map(str::to_owned))?;
    let deadline = Instant::now() + Duration::from_secs(options.minutes * 60);
    let mut rounds = Vec::new();
    while Instant::now() < deadline || rounds.len() < ROUNDS_MIN {
        round(&peer.bootstrap(), rounds.len())?;
        let held =
            Held { resident_mib: peer.resident_mib()?, open_files: peer.open_files()?, disk_mib: peer.disk_mib()? };
        let [memory, files, disk] = MEASURES.map(|(name, of)| format!("{:.0} {name}", of(&held)));
        println!("{:>4}: {memory}, {files}, {disk}", rounds.len() + 1);
        rounds.push(held);
    }
    let grown: Vec<String> = MEASURES.iter().filter_map(|measure| growth(&rounds, measure)).collect();
    ensure!(grown.is_empty(), "the broker holds more and more: {}", grown.join(", "));
    println!("{} rounds, nothing grew", rounds.len());
    Ok(())
}

/// Runs new clients on a permanent topic, and on one that is deleted afterwards.
fn round(bootstrap: &str, number: usize) -> Result<()> {
    let steady = ["--topic", "steady", "--partitions", "16", "--warm-up", "0s", "--idempotence"];
    chronik_bench::run(bootstrap, &[&steady[..], &["--duration", "3s", "--message-size", "100-2000"]].concat())?;
    let raw = ["--client", "raw", "--connections", "50", "--warm-up", "0s", "--duration", "1s"];
    chronik_bench::run(bootstrap, &[&["--topic", "steady"][..], &raw].concat())?;
    let (topic, partitions) = (format!("passing-{number}"), (1 + number % 40).to_string());
    let passing = ["--topic", &topic, "--partitions", &partitions, "--topic-config", "retention.bytes=-1"];
    let audited = ["--warm-up", "0s", "--duration", "2s", "--idempotence", "--audit", "--delete-topic"];
    chronik_bench::run(bootstrap, &[&passing[..], &audited].concat())?;
    Ok(())
}

/// Describes the growth of a resource between the second and the last quarter of the rounds. Returns `None` if the
/// growth is within `GROWTH_MAX`.
fn growth(rounds: &[Held], (name, of): &Measure) -> Option<String> {
    let quarter = rounds.len() / 4;
    let typical = |rounds: &[Held]| median(rounds.iter().map(of).collect());
    let (before, after) = (typical(&rounds[quarter..2 * quarter])?, typical(&rounds[3 * quarter..])?);
    (after > before * GROWTH_MAX).then(|| format!("{before:.0} {name} became {after:.0}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rounds(memory: impl Fn(usize) -> f64) -> Vec<Held> {
        (0..40).map(|round| Held { resident_mib: memory(round), open_files: 100.0, disk_mib: 50.0 }).collect()
    }

    #[test]
    fn growth_differs_from_warm_up_and_noise() {
        let grown = |rounds: &[Held]| MEASURES.iter().filter_map(|measure| growth(rounds, measure)).collect::<Vec<_>>();
        assert_eq!(grown(&rounds(|round| 100.0 + 2.0 * round as f64)), ["129 MiB of memory became 169"]);
        assert!(grown(&rounds(|round| if round < 8 { 20.0 } else { 100.0 + (round % 3) as f64 })).is_empty());
    }
}
