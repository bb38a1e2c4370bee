//! Checks for names that are not allowed in some files, or anywhere.
//!
//! Invariants: this file must pass its own checks, so it assembles some of the words from pieces.
//! Not here: rules that clippy can express (clippy.toml).

use std::path::Path;

use super::Finding;
use super::source::Source;

/// Crates that must be pure state machines. Their manifests offer no runtime, randomness or logging.
const PURE: [&str; 5] =
    ["crates/base/auth", "crates/base/model", "crates/base/records", "crates/cli/takeover", "crates/logic"];

/// What the language and `std` would still offer them.
const IMPURE: [&str; 5] = ["async", "await", "Instant", "SystemTime", "thread"];

/// Checks a text file for paths outside the project and for markers of unfinished work.
pub(crate) fn in_any_text(file: &Path, text: &str) -> Vec<Finding> {
    let foreign = [concat!("../", "shared"), concat!("/wo", "rk/"), concat!("/ro", "ot/"), concat!("/ho", "me/")];
    let unfinished = [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("XX", "X:")];
    let is_prose_or_code = file.extension().is_some_and(|extension| extension == "rs" || extension == "md");
    let mut findings = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let mut find = |what: String| findings.push(Finding::new(file, number + 1, what));
        for path in foreign.iter().filter(|path| line.contains(**path)) {
            find(format!("names {path}, which is not of this project"));
        }
        for word in unfinished.iter().filter(|word| is_prose_or_code && line.contains(**word)) {
            find(format!("{word}: do it, or leave it out"));
        }
    }
    findings
}

/// Checks the names in a Rust file.
pub(crate) fn in_source(source: &Source) -> Vec<Finding> {
    let mut findings = Vec::new();
    let file = source.file.as_path();
    if !source.text.starts_with("//!") {
        findings.push(Finding::new(file, 1, "does not open with //! (what the file owns)"));
    }
    if file.file_name().is_some_and(|name| name == "mod.rs") {
        findings.push(Finding::new(file, 1, "mod.rs: a module lies in foo.rs, its children in foo/"));
    }
    if PURE.iter().any(|folder| file.starts_with(folder)) && file.iter().any(|part| part == "src") {
        for word in IMPURE {
            let uses = Source::words(&source.code, word).map(|at| source.line(at));
            findings.extend(uses.map(|line| Finding::new(file, line, format!("{word}: this crate is pure"))));
        }
    }
    for (at, _) in source.code.match_indices("allow(dead_code").chain(source.code.match_indices("allow(unused")) {
        findings.push(Finding::new(file, source.line(at), "delete what is not used"));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(file: &str, text: &str) -> Vec<String> {
        in_source(&Source::new(Path::new(file), text)).into_iter().map(|finding| finding.to_string()).collect()
    }

    #[test]
    fn a_clean_file_has_no_finding() {
        let text = "//! A.\nfn a() { b.expect(\"c\") }\n#[cfg(test)]\nmod tests { fn d() { e.unwrap() } }\n";
        assert!(findings("crates/logic/replication/src/a.rs", text).is_empty());
    }

    #[test]
    fn a_file_opens_with_its_header() {
        assert_eq!(findings("src/a.rs", "fn a() {}"), ["src/a.rs:1: does not open with //! (what the file owns)"]);
    }

    #[test]
    fn a_pure_file_has_no_clock_and_no_await() {
        let text = "//! A.\nasync fn a() { b.await }\nuse std::time::Instant;\n";
        assert_eq!(findings("crates/logic/replication/src/a.rs", text).len(), 3);
        assert_eq!(findings("crates/logic/metadata/src/image.rs", text).len(), 3);
        assert!(findings("crates/broker/cluster/src/node.rs", text).is_empty());
    }

    #[test]
    fn silenced_warnings_are_found() {
        assert_eq!(findings("src/a.rs", "//! A.\n#[allow(dead_code)]\nfn a() {}\n").len(), 1);
    }

    #[test]
    fn unfinished_work_and_foreign_paths_are_found_in_any_text() {
        let text = concat!("fine\na TO", "DO here\nsee ../", "shared/x and /wo", "rk/y\n");
        let found: Vec<usize> = in_any_text(Path::new("README.md"), text).iter().map(|finding| finding.line).collect();
        assert_eq!(found, [2, 3, 3]);
        assert!(in_any_text(Path::new("a.json"), concat!("TO", "DO")).is_empty());
    }
}
