//! `chronik flamegraph`: draws where a broker on this machine spends its CPU time.
//!
//! [`perf`] takes the samples, [`symbols`] finds function names in a program that an upgrade has replaced, and
//! [`stacks`] draws the graph.
//! *Why not in the server*: the sandbox of the server's systemd unit forbids sampling, and the drawing library has the
//! CDDL licence.

mod perf;
mod stacks;
mod symbols;

use std::path::PathBuf;
use std::time::Duration;

use operator::{Outcome, Verdict, note};
use units::{count, thousands};

use self::perf::{Sampler, StackUnwinding};
use self::stacks::Stacks;
use crate::Result;
use crate::output_file::{OutputFile, PRIVATE_FILE_MODE, PUBLIC_FILE_MODE, timestamped_name};
use crate::process::{BrokerProcess, SERVER_PROGRAM};
use crate::stop::Stop;

/// The fewest samples from which a graph is drawn. A graph of fewer would show only noise.
const SAMPLES_MIN: u64 = 20;
/// The command warns that the broker was almost idle if its mean CPU usage, counted in processors, was below this
/// value. The graph then shows mostly timers.
const IDLE_BELOW_PROCESSORS: f64 = 0.05;
/// If less than this fraction of the samples has a call stack that reaches its thread's outermost function, the command
/// warns that callers are missing. The limit is well below 1, because a C library without frame pointers cuts some
/// stacks short in any build.
const COMPLETE_STACKS_FRACTION_MIN: f64 = 0.7;
const BUSIEST_THREADS_SHOWN: usize = 5;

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
    call_graph: StackUnwinding,
    /// Also keeps the samples, for `perf report --input FILE`
    #[arg(long, value_name = "FILE")]
    perf_data: Option<PathBuf>,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let sampler = Sampler::new(args.selected_brokers()?, args.shard, args.call_graph, args.duration)?;
    let picture = OutputFile::new(
        args.output.clone().unwrap_or_else(|| timestamped_name("flamegraph", "svg")),
        PUBLIC_FILE_MODE,
    )?;
    let perf_data = args.perf_data.clone().map(|path| OutputFile::new(path, PRIVATE_FILE_MODE)).transpose()?;

    let recording = sampler.record(&Stop::on_signals())?;
    let stacks = sampler.stacks_of(&recording)?;
    let samples = count(thousands(stacks.sample_count()), "sample");
    let taken = format!("{samples} of {sampler} in {:.1} s", recording.duration.as_secs_f64());
    if stacks.sample_count() < SAMPLES_MIN {
        return Err(format!("nothing to draw from {taken}: give the broker load, or use a longer --duration").into());
    }
    let summary = format!("{taken}; {:.1} % have a whole stack", stacks.complete_stacks_fraction() * 100.0);
    picture.write(&stacks.draw_svg(&summary)?[..])?;
    if let Some(file) = perf_data {
        file.write(&recording.perf_data)?;
    }

    let samples_per_busy_processor = f64::from(sampler.frequency_hz) * recording.duration.as_secs_f64();
    note(summary);
    note(format_args!(
        "busiest threads, in % of a processor: {}",
        describe_busiest_threads(&stacks, samples_per_busy_processor)
    ));
    if stacks.sample_count() as f64 / samples_per_busy_processor < IDLE_BELOW_PROCESSORS {
        note("these threads were almost idle: record under load to find a bottleneck");
    }
    let has_complete_stacks = stacks.complete_stacks_fraction() >= COMPLETE_STACKS_FRACTION_MIN;
    if !has_complete_stacks {
        note(format_args!("the picture lacks many callers: {}", args.call_graph.incomplete_stacks_advice()));
    }
    note(format_args!("wrote {}; open it in a browser", picture.display_path()));
    Ok(Verdict::fine_if(has_complete_stacks))
}

impl Args {
    fn selected_brokers(&self) -> Result<Vec<BrokerProcess>, String> {
        if !self.pid.is_empty() {
            return Ok(self.pid.clone());
        }
        match &BrokerProcess::all()[..] {
            [] => {
                Err(format!("this user sees no running {SERVER_PROGRAM}: run this on the broker's machine, with sudo"))
            }
            [only] => Ok(vec![*only]),
            several => Err(format!(
                "the processes {} are brokers: choose with --pid. `pgrep -a {SERVER_PROGRAM}` shows their flags",
                comma_separated(several.iter().map(|broker| broker.pid))
            )),
        }
    }
}

fn describe_busiest_threads(stacks: &Stacks, samples_per_busy_processor: f64) -> String {
    let shown = |(name, samples)| format!("{name} {:.0}", samples as f64 / samples_per_busy_processor * 100.0);
    Vec::from_iter(stacks.samples_by_thread().into_iter().take(BUSIEST_THREADS_SHOWN).map(shown)).join(", ")
}

/// Joins process or thread ids with commas, as `--pid` takes them.
fn comma_separated(ids: impl Iterator<Item = u32>) -> String {
    Vec::from_iter(ids.map(|id| id.to_string())).join(",")
}
