//! Tests with transcripts: text files with inputs (`> ...`) and, below each, the expected output. Comments begin with
//! `# `.
//!
//! `UPDATE_TRANSCRIPTS=1 cargo test transcripts` writes the current output to the files; review the difference before
//! you commit.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// Runs each transcript (`*.txt`) of a folder and compares the output with the file. `stage` makes the initial state
/// for a transcript, and `perform` applies an input to it and returns the output. The folder must contain at least
/// `count` transcripts.
///
/// # Panics
/// If the output differs from a file, or if a transcript is missing or cannot be read.
pub fn check<S>(folder: &Path, count: usize, stage: impl Fn() -> S, perform: impl Fn(&mut S, &str) -> String) {
    let files = fs::read_dir(folder).expect("the folder is there");
    let mut paths: Vec<PathBuf> = files.map(|file| file.expect("it can be listed").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    paths.sort();
    assert!(paths.len() >= count, "transcripts are there");
    for path in paths {
        let written = fs::read_to_string(&path).expect("it is text");
        let mut stage = stage();
        let played = play(&written, |input| perform(&mut stage, input));
        if env::var_os("UPDATE_TRANSCRIPTS").is_some() {
            fs::write(&path, &played).expect("it can be written");
        } else {
            assert_eq!(written, played, "{}", path.display());
        }
    }
}

fn play(transcript: &str, mut perform: impl FnMut(&str) -> String) -> String {
    let mut out = String::new();
    for line in transcript.lines() {
        match line.strip_prefix("> ") {
            Some(input) => writeln!(out, "{line}\n{}", perform(input)).expect("a string takes all"),
            None if line.starts_with("# ") => writeln!(out, "{line}").expect("a string takes all"),
            None => {}
        }
    }
    out
}

/// An input line, split into words: a verb, arguments, and `name=value` pairs.
pub struct Input<'a> {
    pub verb: &'a str,
    /// All words after the verb.
    pub words: Vec<&'a str>,
}

impl<'a> Input<'a> {
    pub fn new(line: &'a str) -> Input<'a> {
        let mut words = line.split(' ');
        Input { verb: words.next().unwrap_or_default(), words: words.collect() }
    }

    /// The value of `name=value`.
    pub fn text(&self, name: &str) -> Option<&'a str> {
        self.words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
    }
}
