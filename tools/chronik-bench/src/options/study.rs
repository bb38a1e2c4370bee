//! The flags that do not describe the load: which runs are made (sweep, search, repeat, merge), and where their results
//! go.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::parser::ValueSource;
use clap::{ArgAction, ArgGroup, ArgMatches, Args, Command, CommandFactory, value_parser};

use super::{Options, Sweep};

/// The most `--sweep` flags. A chart can show two: one on its horizontal axis, and one as a line for each value.
const SWEPT_FLAGS_MAX: usize = 2;

#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("several_runs").args(["sweep", "max_p99", "merge"]).multiple(true)))]
pub(crate) struct SweepAndOutputFlags {
    /// Run once for each value of a flag: --sweep concurrency=1,8,64,256. With a second --sweep, run every combination
    #[arg(long, value_name = "FLAG=V1,V2,..", action = ArgAction::Append, help_heading = "Several runs")]
    pub sweep: Vec<Sweep>,
    /// Search for the highest rate that is reached without failures and with at most this p99, such as 20ms. The search
    /// starts at --rate, or at 10000. Each step takes --duration, whose default is then 10s
    #[arg(long, value_name = "TIME", value_parser = parse_p99_limit, conflicts_with = "concurrency", help_heading = "Several runs")]
    pub max_p99: Option<Duration>,
    /// The most steps of one search; it ends sooner when it knows the rate within 5 %
    #[arg(long, value_name = "COUNT", default_value_t = 32, value_parser = value_parser!(u16).range(1..=1000))]
    #[arg(requires = "max_p99", help_heading = "Several runs")]
    pub search_steps: u16,
    /// Make every run or search this many times, and report the median and the range
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = value_parser!(u16).range(1..=1000))]
    #[arg(help_heading = "Several runs")]
    pub repeat: u16,
    /// Send no load, but add up the --json files of load generators that ran at the same time
    #[arg(long, value_name = "FILE", num_args = 2.., action = ArgAction::Append, help_heading = "Several runs")]
    pub merge: Vec<String>,

    /// Write a line of JSON for each run, with configuration, figures, histograms and timeline, to this file, or to standard output (-)
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub json: Option<String>,
    /// Draw the results of the sweep to this file
    #[arg(long, value_name = "FILE", requires = "several_runs", help_heading = "Output")]
    pub svg: Option<String>,
    /// Write a self-contained page with charts, figures, the command and this machine's hardware to this file
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub html: Option<String>,
    /// Describe the brokers' hardware on that page, e.g. '16 cores, NVMe, XFS, 25 Gbit/s'
    #[arg(long, value_name = "TEXT", requires = "html", help_heading = "Output")]
    pub broker_hardware: Option<String>,
}

impl SweepAndOutputFlags {
    /// Whether these flags ask for just one run, reported as text and perhaps as JSON.
    pub(crate) fn is_single_run(&self) -> bool {
        self.sweep.is_empty() && self.max_p99.is_none() && self.repeat == 1 && self.html.is_none()
    }

    /// Checks that each flag that `--sweep` names exists and can be varied, and that the swept flags can be combined.
    pub(crate) fn check_sweeps(&self) -> Result<()> {
        ensure!(self.sweep.len() <= SWEPT_FLAGS_MAX, "--sweep can be given at most twice");
        let all = Options::command();
        let own = Self::augment_args(Command::new("study"));
        for (index, Sweep { flag, .. }) in self.sweep.iter().enumerate() {
            let find =
                |command: &Command| command.get_arguments().find(|known| known.get_long() == Some(flag)).cloned();
            let known = find(&all).with_context(|| format!("--sweep: there is no flag --{flag}"))?;
            ensure!(find(&own).is_none(), "--sweep: --{flag} is not a setting of the load");
            ensure!(known.get_action().takes_values(), "--sweep: --{flag} takes no value");
            let is_new = self.sweep[..index].iter().all(|earlier| earlier.flag != *flag);
            ensure!(is_new, "--sweep names --{flag} twice: give all its values in one list");
            let is_searched = self.max_p99.is_some() && ["rate", "concurrency"].contains(&flag.as_str());
            ensure!(!is_searched, "--max-p99 chooses the rates itself, so --{flag} cannot be swept");
        }
        Ok(())
    }

    /// Refuses the flags that `--merge` would ignore.
    pub(crate) fn check_merge_flags(matches: &ArgMatches) -> Result<()> {
        for known in Options::command().get_arguments() {
            let flag = known.get_long().unwrap_or_default();
            let is_given = matches.value_source(known.get_id().as_str()) == Some(ValueSource::CommandLine);
            let applies = flag == "merge" || known.get_help_heading() == Some("Output");
            ensure!(!is_given || applies, "--merge only reads files, so --{flag} would have no effect");
        }
        Ok(())
    }
}

/// Parses the value of `--max-p99`. A unit is required, because a bare number means seconds in other flags, while a p99
/// is usually meant in milliseconds.
fn parse_p99_limit(text: &str) -> Result<Duration, String> {
    let limit = super::values::duration(text)?;
    let is_valid = text.ends_with(char::is_alphabetic) && !limit.is_zero();
    if is_valid { Ok(limit) } else { Err("expected a time above zero with its unit, such as 20ms".to_owned()) }
}
