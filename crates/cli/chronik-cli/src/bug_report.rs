//! `chronik bug-report`: collects what a bug report needs into one text file.
//!
//! The parts come from the [`cluster`], from this [`machine`], and from each [`broker`] on it.
//! *Invariants*: a part that cannot be had is listed with the reason, and stops no other part. No settings file, key,
//! command line, environment or data file is copied: the parts are what the programs print, and these print neither
//! secrets nor records. [`redact`] is a second guard.
//! *Why plain text*: the user can read and edit all of it before sending it.

mod broker;
mod capture;
mod cluster;
mod machine;
mod metrics;
mod redact;

use std::path::{Path, PathBuf};

use operator::table::printable;
use operator::{Common, Outcome, note};
use serde_json::json;

use crate::output_file::{OutputFile, PRIVATE, dated};
use crate::process::BrokerProcess;
use crate::terminal::show;

const INSTALLED_SETTINGS: &str = "/etc/chronik/chronik.toml";
const ADVICE: &str = "\
Logs, checks and metrics are those of this machine only: run this command on each broker that is involved.
The file has no passwords, keys or records. It names hosts, users, clients, topics and groups, so read it before you
send it. Add what you did, what you expected, and when it happened.";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Where to write the report [default: bug-report-HOST-DATE-TIME.txt]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// The process ids of the brokers to examine [default: all on this machine]
    #[arg(long, value_name = "PID,..", value_delimiter = ',', value_parser = BrokerProcess::parse)]
    pid: Vec<BrokerProcess>,
    /// Examines the stopped broker with these settings instead [default: /etc/chronik/chronik.toml, if no broker runs]
    #[arg(long, value_name = "FILE", conflicts_with = "pid")]
    config: Option<PathBuf>,
    /// Adds the end of a broker's log that is not in the journal; may be repeated
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,
    #[command(flatten)]
    common: Common,
}

/// A text, or why it is missing.
type Content = Result<String, String>;

struct Part {
    title: String,
    content: Content,
}

impl Part {
    fn new(title: impl AsRef<str>, content: Content) -> Part {
        let content = content.map(|text| redact::lines(&text)).map_err(|why| redact::lines(why.trim()));
        Part { title: printable(title.as_ref()), content }
    }
}

pub(crate) fn run(args: &Args) -> Outcome {
    let default = || dated(&format!("bug-report-{}", machine::name()), "txt");
    let file = OutputFile::new(args.output.clone().unwrap_or_else(default), PRIVATE)?;
    note("examining this machine");
    let mut parts = machine::parts();
    parts.extend(args.parts_of_brokers());
    parts.extend(args.log.iter().map(|path| Part::new(format!("log {}", path.display()), capture::log(path))));
    note(format_args!("asking {}", args.common.client().cluster_name()));
    parts.extend(cluster::parts(&args.common));

    let held = Vec::from_iter(parts.iter().filter_map(|part| Some((&part.title, part.content.as_ref().ok()?))));
    let missing = Vec::from_iter(parts.iter().filter_map(|part| Some((&part.title, part.content.as_ref().err()?))));
    let mut contents = "The report holds:\n".to_owned();
    contents.extend(held.iter().map(|(title, text)| format!("  {title} ({})\n", units::size(text.len() as u64))));
    contents.extend((!missing.is_empty()).then_some("It lacks:\n"));
    contents.extend(missing.iter().map(|(title, why)| format!("  {title}: {}\n", why.replace('\n', "\n    "))));

    let now = chrono::Utc::now().format("%F %T UTC");
    let mut report =
        format!("Bug report of {}, {now}, by chronik {}\n\n{contents}", machine::name(), program::version::text());
    report.extend(held.iter().map(|(title, text)| format!("\n===== {title} =====\n{text}\n")));
    file.write(report.as_bytes())?;

    let json = json!({
        "file": file.name(),
        "parts": Vec::from_iter(held.iter().map(|(title, _)| title)),
        "missing": Vec::from_iter(missing.iter().map(|(title, why)| json!({"part": title, "why": why}))),
    });
    show(&args.common, json, format_args!("{contents}\n{ADVICE}\n\nwrote {}", printable(&file.name())))
}

impl Args {
    fn parts_of_brokers(&self) -> Vec<Part> {
        if let Some(settings) = &self.config {
            return broker::stopped(settings);
        }
        match if self.pid.is_empty() { BrokerProcess::all() } else { self.pid.clone() } {
            none if none.is_empty() => broker::stopped(Path::new(INSTALLED_SETTINGS)),
            running => running.into_iter().flat_map(|process| broker::running(process, &self.common)).collect(),
        }
    }
}
