//! `chronik flamegraph`: draws where a broker on this machine spends its CPU time.
//!
//! [`perf`] takes the samples, [`symbols`] finds the names in a program that was replaced, and [`stacks`] draws.
//! *Why not in the server*: the sandbox of its systemd unit forbids sampling, and the library that draws is under the
//! CDDL.

mod perf;
mod stacks;
mod symbols;

use std::path::PathBuf;
use std::time::Duration;

use operator::{Outcome, Verdict, note};
use units::{count, thousands};

use self::perf::{Sampling, Unwinding};
use self::stacks::Stacks;
use crate::Result;
use crate::output_file::{OutputFile, PRIVATE, PUBLIC, dated};
use crate::process::{BrokerProcess, SERVER};
use crate::stop::Stop;

/// A picture of fewer samples shows only chance.
const SAMPLES_MIN: u64 = 20;
/// A broker that keeps fewer processors busy than this mostly runs its timers.
const BUSY_PROCESSORS_MIN: f64 = 0.05;
/// A C library without frame pointers breaks some stacks of any build.
const WHOLE_SHARE_MIN: f64 = 0.7;
const THREADS_SHOWN: usize = 5;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The broker's process id; several give the sum of all [default: the one broker on this machine]
    #[arg(long, value_name = "PID,..", value_delimiter = ',', value_parser = BrokerProcess::parse)]
    pid: Vec<BrokerProcess>,
    /// Only this shard [default: all threads, with the shards added up]
    #[arg(long, value_name = "N")]
    shard: Option<u32>,
    /// How long to record; Ctrl-C draws the picture sooner
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = units::duration_within(1..=600))]
    duration: Duration,
    /// Where to write the picture [default: flamegraph-DATE-TIME.svg]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// How perf finds the callers
    #[arg(long, value_name = "METHOD", value_enum, default_value = "fp")]
    call_graph: Unwinding,
    /// Also keeps the samples, for `perf report --input FILE`
    #[arg(long, value_name = "FILE")]
    perf_data: Option<PathBuf>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let sampling = Sampling::new(args.brokers()?, args.shard, args.call_graph, args.duration)?;
    let picture = OutputFile::new(args.output.clone().unwrap_or_else(|| dated("flamegraph", "svg")), PUBLIC)?;
    let perf_data = args.perf_data.clone().map(|path| OutputFile::new(path, PRIVATE)).transpose()?;

    let recording = sampling.record(&Stop::on_signals())?;
    let stacks = sampling.stacks_of(&recording)?;
    let samples = count(thousands(stacks.samples()), "sample");
    let taken = format!("{samples} of {sampling} in {:.1} s", recording.length.as_secs_f64());
    if stacks.samples() < SAMPLES_MIN {
        return Err(format!("nothing to draw from {taken}: give the broker load, or use a longer --duration").into());
    }
    let summary = format!("{taken}; {:.1} % have a whole stack", stacks.whole_share() * 100.0);
    picture.write(&stacks.draw(&summary)?[..])?;
    if let Some(file) = perf_data {
        file.write(&recording.data)?;
    }

    let samples_per_processor = f64::from(sampling.frequency_hz) * recording.length.as_secs_f64();
    note(summary);
    note(format_args!("busiest threads, in % of a processor: {}", busiest(&stacks, samples_per_processor)));
    if stacks.samples() as f64 / samples_per_processor < BUSY_PROCESSORS_MIN {
        note("these threads were almost idle: record under load to find a bottleneck");
    }
    let is_whole = stacks.whole_share() >= WHOLE_SHARE_MIN;
    if !is_whole {
        note(format_args!("the picture lacks many callers: {}", args.call_graph.remedy()));
    }
    note(format_args!("wrote {}; open it in a browser", picture.name()));
    Ok(Verdict::fine_if(is_whole))
}

impl Args {
    fn brokers(&self) -> Result<Vec<BrokerProcess>, String> {
        if !self.pid.is_empty() {
            return Ok(self.pid.clone());
        }
        match &BrokerProcess::all()[..] {
            [] => Err(format!("this user sees no running {SERVER}: run this on the broker's machine, with sudo")),
            [only] => Ok(vec![*only]),
            several => Err(format!(
                "the processes {} are brokers: choose with --pid. `pgrep -a {SERVER}` shows their flags",
                list(several.iter().map(|broker| broker.pid))
            )),
        }
    }
}

fn busiest(stacks: &Stacks, samples_per_processor: f64) -> String {
    let shown = |(name, samples)| format!("{name} {:.0}", samples as f64 / samples_per_processor * 100.0);
    Vec::from_iter(stacks.busiest_threads().into_iter().take(THREADS_SHOWN).map(shown)).join(", ")
}

/// Ids as `--pid` takes them.
fn list(ids: impl Iterator<Item = u32>) -> String {
    Vec::from_iter(ids.map(|id| id.to_string())).join(",")
}
