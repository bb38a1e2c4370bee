//! `chronik bug-report`: collects what a bug report needs into one text file.
//!
//! The report's sections describe the [`cluster`], this [`machine`], and each [`broker`] on this machine.
//! *Invariants*: a section that cannot be collected is listed with the reason, and the others are still collected. No
//! settings file, key, command line, environment or data file is copied: the sections hold what programs print, and
//! these programs print neither secrets nor records. As a second guard, [`redact`] removes lines that look like
//! secrets.
//! *Why plain text*: the user can read and edit the whole report before sending it.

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

use crate::output_file::{OutputFile, PRIVATE_FILE_MODE, timestamped_name};
use crate::process::BrokerProcess;
use crate::terminal::show;

const INSTALLED_SETTINGS_PATH: &str = "/etc/chronik/chronik.toml";
const ADVICE_BEFORE_SENDING: &str = "\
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

/// The text of a section of the report, or the reason why the text could not be collected.
type SectionText = Result<String, String>;

/// A titled section of the report. Its text has passed through [`redact`].
struct Section {
    title: String,
    content: SectionText,
}

impl Section {
    fn new(title: impl AsRef<str>, content: SectionText) -> Section {
        let content =
            content.map(|text| redact::without_secrets(&text)).map_err(|why| redact::without_secrets(why.trim()));
        Section { title: printable(title.as_ref()), content }
    }
}

pub(crate) fn run(args: &Args) -> Outcome {
    let default = || timestamped_name(&format!("bug-report-{}", machine::host_name()), "txt");
    let file = OutputFile::new(args.output.clone().unwrap_or_else(default), PRIVATE_FILE_MODE)?;
    note("examining this machine");
    let mut sections = machine::sections();
    sections.extend(args.sections_of_brokers());
    sections.extend(
        args.log.iter().map(|path| Section::new(format!("log {}", path.display()), capture::read_broker_log(path))),
    );
    note(format_args!("asking {}", args.common.client().cluster_name()));
    sections.extend(cluster::sections(&args.common));

    let collected = Vec::from_iter(sections.iter().filter_map(|part| Some((&part.title, part.content.as_ref().ok()?))));
    let missing = Vec::from_iter(sections.iter().filter_map(|part| Some((&part.title, part.content.as_ref().err()?))));
    let mut contents = "The report holds:\n".to_owned();
    contents.extend(collected.iter().map(|(title, text)| format!("  {title} ({})\n", units::size(text.len() as u64))));
    contents.extend((!missing.is_empty()).then_some("It lacks:\n"));
    contents.extend(missing.iter().map(|(title, why)| format!("  {title}: {}\n", why.replace('\n', "\n    "))));

    let now = chrono::Utc::now().format("%F %T UTC");
    let mut report =
        format!("Bug report of {}, {now}, by chronik {}\n\n{contents}", machine::host_name(), program::version::text());
    report.extend(collected.iter().map(|(title, text)| format!("\n===== {title} =====\n{text}\n")));
    file.write(report.as_bytes())?;

    let json = json!({
        "file": file.display_path(),
        "parts": Vec::from_iter(collected.iter().map(|(title, _)| title)),
        "missing": Vec::from_iter(missing.iter().map(|(title, why)| json!({"part": title, "why": why}))),
    });
    show(
        &args.common,
        json,
        format_args!("{contents}\n{ADVICE_BEFORE_SENDING}\n\nwrote {}", printable(&file.display_path())),
    )
}

impl Args {
    /// Examines the brokers that the flags select, or else all that run on this machine. If none runs, examines the
    /// installed settings file.
    fn sections_of_brokers(&self) -> Vec<Section> {
        if let Some(settings) = &self.config {
            return broker::sections_of_stopped(settings);
        }
        match if self.pid.is_empty() { BrokerProcess::all() } else { self.pid.clone() } {
            none if none.is_empty() => broker::sections_of_stopped(Path::new(INSTALLED_SETTINGS_PATH)),
            running => {
                running.into_iter().flat_map(|process| broker::sections_of_running(process, &self.common)).collect()
            }
        }
    }
}
