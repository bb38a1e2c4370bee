//! Checks the house rules that the compiler does not check.
//!
//! Owns: walking the tree, and the report. The rules are in `words` (names that are not allowed in some files),
//!   `skips` (tests that do not run), `links` (into the manual) and `destroy` (calls that could destroy records).
//! Invariants: a finding fails the run, a notice does not; both name the file.
//! Why: a rule that is documented but not enforced is soon broken.

mod destroy;
mod links;
mod skips;
mod source;
mod words;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use source::Source;

use project::workspace;

/// Files with more lines than this get a notice.
const LINES_NOTICED: usize = 450;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    file: PathBuf,
    line: usize,
    what: String,
}

impl Finding {
    fn new(file: &Path, line: usize, what: impl Into<String>) -> Self {
        Self { file: file.to_path_buf(), line, what: what.into() }
    }
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}: {}", self.file.display(), self.line, self.what)
    }
}

/// Checks the whole working tree.
pub(crate) fn run() -> Result<()> {
    let files = workspace::files()?;
    let mut findings = Vec::new();
    let mut sources = Vec::new();
    for file in &files {
        let bytes = fs::read(workspace::root().join(file)).with_context(|| file.display().to_string())?;
        let Ok(text) = String::from_utf8(bytes) else { continue };
        findings.extend(words::in_any_text(file, &text));
        findings.extend(links::in_text(file, &text));
        if file.extension().is_some_and(|extension| extension == "rs") {
            sources.push(Source::new(file, &text));
        }
    }
    for source in &sources {
        findings.extend(words::in_source(source));
        findings.extend(skips::in_source(source));
        findings.extend(destroy::in_source(source));
        let lines = source.text.lines().count();
        if lines > LINES_NOTICED {
            println!("notice: {} has {lines} lines", source.file.display());
        }
    }
    findings.sort();
    for finding in &findings {
        println!("{finding}");
    }
    ensure!(findings.is_empty(), "{} findings in {} files", findings.len(), files.len());
    println!("{} files in order", files.len());
    Ok(())
}
