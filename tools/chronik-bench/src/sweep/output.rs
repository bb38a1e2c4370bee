//! Where the results go: text to the terminal, lines of JSON, the plot and the page.
//!
//! Invariants: no file is changed before a run has finished. The JSON has a line for each run, and at the end one with
//!   the field `search` for each search, and one with the field `spread` for each repeated case.

use std::fs::{self, File};
use std::io::{self, Write};

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use super::{RepeatedCase, SearchResult, SweepResults, file, table};
use crate::options::SweepAndOutputFlags;
use crate::page::{self, Provenance};
use crate::plot;

const STDOUT_PATH: &str = "-";

pub(crate) struct Output {
    flags: SweepAndOutputFlags,
    provenance: Provenance,
    /// The destination of `--json`. It is opened only when the first line is written.
    json_writer: Option<Box<dyn Write>>,
}

#[derive(Serialize)]
struct JsonLine<T> {
    tool: &'static str,
    version: &'static str,
    #[serde(flatten)]
    content: T,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum SummaryLine<'a> {
    Search(&'a SearchResult),
    Spread(&'a RepeatedCase),
}

impl Output {
    /// Checks that the output files can be written, so that a wrong path is noticed before the first run.
    pub(crate) fn open(flags: &SweepAndOutputFlags, provenance: Provenance) -> Result<Self> {
        let resolved = |name: &String| fs::canonicalize(name).or_else(|_| std::path::absolute(name)).ok();
        let mut taken = Vec::from_iter(flags.merge.iter().map(resolved));
        for name in flags.json.iter().filter(|name| *name != STDOUT_PATH).chain(&flags.svg).chain(&flags.html) {
            file::check_writable(name)?;
            let is_taken = file::is_overwritable(name) && taken.contains(&resolved(name));
            ensure!(!is_taken, "{name} is named twice: give each output a file of its own");
            taken.push(resolved(name));
        }
        Ok(Self { flags: flags.clone(), provenance, json_writer: None })
    }

    /// Prints text for people: on standard output, unless the JSON goes there.
    pub(crate) fn print(&self, text: &str) {
        // Control characters are replaced, because text from merged files or brokers' errors could contain escape
        // sequences for the terminal.
        let text = text.replace(|character: char| character.is_control() && character != '\n', "\u{fffd}");
        // If writing to standard output fails, the text goes to standard error, and the command goes on to write its
        // files. That happens when the output is piped into `tee`, and Ctrl-C has ended `tee`.
        if self.flags.json.as_deref() == Some(STDOUT_PATH) || writeln!(io::stdout(), "{text}").is_err() {
            let _ = writeln!(io::stderr(), "{text}");
        }
    }

    /// Writes a line of JSON, if `--json` asks for it.
    pub(crate) fn write_json_line(&mut self, content: impl Serialize) -> Result<()> {
        let Some(name) = &self.flags.json else { return Ok(()) };
        let line = JsonLine { tool: "chronik-bench", version: env!("CARGO_PKG_VERSION"), content };
        let line = serde_json::to_string(&line)? + "\n";
        let json = match &mut self.json_writer {
            Some(json) => json,
            unopened if name == STDOUT_PATH => unopened.insert(Box::new(io::stdout())),
            unopened => {
                unopened.insert(Box::new(File::create(name).with_context(|| file::cannot_write_message(name))?))
            }
        };
        json.write_all(line.as_bytes()).with_context(|| file::cannot_write_message(name))
    }

    /// Rewrites the files of `--svg` and `--html` with the results so far. This is called after each run, and skips
    /// pipes and terminals.
    pub(super) fn update_svg_and_html(&self, results: &SweepResults) -> Result<()> {
        self.write_svg_and_html(results, file::is_overwritable)
    }

    /// Prints the final tables and the results of searches, and completes the output files.
    pub(crate) fn finish(&mut self, results: &SweepResults) -> Result<()> {
        if results.runs.is_empty() {
            return Ok(());
        }
        self.print(&table::final_report(results));
        let drawn = self.write_svg_and_html(results, |_| true);
        results.search_results.iter().try_for_each(|answer| self.write_json_line(SummaryLine::Search(answer)))?;
        // The summary lines of repeated runs are written only for `--repeat` and `--merge`. A value that `--sweep`
        // lists twice also yields repeated runs, but scripts expect such a command to write nothing but one line for
        // each run.
        if self.flags.repeat > 1 || !self.flags.merge.is_empty() {
            results
                .repeated_cases()
                .iter()
                .try_for_each(|repeated| self.write_json_line(SummaryLine::Spread(repeated)))?;
        }
        drawn
    }

    fn write_svg_and_html(&self, results: &SweepResults, is_wanted: fn(&str) -> bool) -> Result<()> {
        if let Some(name) = self.flags.svg.as_deref().filter(|name| is_wanted(name)) {
            file::replace(name, &plot::draw(results))?;
        }
        if let Some(name) = self.flags.html.as_deref().filter(|name| is_wanted(name)) {
            file::replace(name, &page::render(results, &self.provenance))?;
        }
        Ok(())
    }
}
