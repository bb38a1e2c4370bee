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

const STANDARD_OUTPUT: &str = "-";

pub(crate) struct Output {
    study: SweepAndOutputFlags,
    origin: Provenance,
    /// The destination of `--json`. It is opened only when the first line is written.
    json: Option<Box<dyn Write>>,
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
enum Summary<'a> {
    Search(&'a SearchResult),
    Spread(&'a RepeatedCase),
}

impl Output {
    /// Checks the files, so that a wrong path is noticed before the first run.
    pub(crate) fn open(study: &SweepAndOutputFlags, origin: Provenance) -> Result<Self> {
        let resolved = |name: &String| fs::canonicalize(name).or_else(|_| std::path::absolute(name)).ok();
        let mut taken = Vec::from_iter(study.merge.iter().map(resolved));
        for name in study.json.iter().filter(|name| *name != STANDARD_OUTPUT).chain(&study.svg).chain(&study.html) {
            file::check(name)?;
            let is_taken = file::is_replaceable(name) && taken.contains(&resolved(name));
            ensure!(!is_taken, "{name} is named twice: give each output a file of its own");
            taken.push(resolved(name));
        }
        Ok(Self { study: study.clone(), origin, json: None })
    }

    /// Prints text for people: on standard output, unless the JSON goes there.
    pub(crate) fn print(&self, text: &str) {
        // Control characters are replaced, because text from merged files or brokers' errors could contain escape
        // sequences for the terminal.
        let text = text.replace(|character: char| character.is_control() && character != '\n', "\u{fffd}");
        // If standard output fails, the text goes to standard error. Ctrl-C also ends a `tee` that reads it, and the
        // files must still be written.
        if self.study.json.as_deref() == Some(STANDARD_OUTPUT) || writeln!(io::stdout(), "{text}").is_err() {
            let _ = writeln!(io::stderr(), "{text}");
        }
    }

    /// Writes a line of JSON, if `--json` asks for it.
    pub(crate) fn write_json_line(&mut self, content: impl Serialize) -> Result<()> {
        let Some(name) = &self.study.json else { return Ok(()) };
        let line = JsonLine { tool: "chronik-bench", version: env!("CARGO_PKG_VERSION"), content };
        let line = serde_json::to_string(&line)? + "\n";
        let json = match &mut self.json {
            Some(json) => json,
            unopened if name == STANDARD_OUTPUT => unopened.insert(Box::new(io::stdout())),
            unopened => unopened.insert(Box::new(File::create(name).with_context(|| file::cannot_write(name))?)),
        };
        json.write_all(line.as_bytes()).with_context(|| file::cannot_write(name))
    }

    /// Brings the plot and the page up to date between two runs.
    pub(super) fn save(&self, results: &SweepResults) -> Result<()> {
        self.draw(results, file::is_replaceable)
    }

    /// Prints the tables and answers, and completes the files.
    pub(crate) fn finish(&mut self, results: &SweepResults) -> Result<()> {
        if results.runs.is_empty() {
            return Ok(());
        }
        self.print(&table::text(results));
        let drawn = self.draw(results, |_| true);
        results.answers.iter().try_for_each(|answer| self.write_json_line(Summary::Search(answer)))?;
        // Spreads are written only for `--repeat` and `--merge`. A value that `--sweep` names twice is a repeat too,
        // but scripts expect only runs from such a command.
        if self.study.repeat > 1 || !self.study.merge.is_empty() {
            results.repeated().iter().try_for_each(|repeated| self.write_json_line(Summary::Spread(repeated)))?;
        }
        drawn
    }

    fn draw(&self, results: &SweepResults, is_wanted: fn(&str) -> bool) -> Result<()> {
        if let Some(name) = self.study.svg.as_deref().filter(|name| is_wanted(name)) {
            file::replace(name, &plot::draw(results))?;
        }
        if let Some(name) = self.study.html.as_deref().filter(|name| is_wanted(name)) {
            file::replace(name, &page::render(results, &self.origin))?;
        }
        Ok(())
    }
}
