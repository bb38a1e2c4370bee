//! Checks for names that are not allowed in some files, or anywhere.
//!
//! Invariants: this file must pass its own checks, so it assembles some of the words from pieces.
//! Not here: rules that clippy can express (clippy.toml).

use std::path::Path;

use super::Finding;
use super::source::Source;

/// The only files that may name glommio, apart from the reactor.
const GLOMMIO_FILES: [&str; 2] = ["storage/src/disk.rs", "src/rt.rs"];

/// Modules that must be pure state machines. Each path covers both the `.rs` file and the folder of that name.
const PURE: [&str; 5] =
    ["src/partition", "groups/src", "src/metadata/change", "src/metadata/image", "src/metadata/controller"];

/// Names that a pure state machine must not use.
const IMPURE: [&str; 10] =
    ["reactor", "async", "await", "Instant", "SystemTime", "tracing", "rand", "glommio", "tokio", "thread"];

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
    let mut find = |view: &str, word: &str, what: &str| {
        findings
            .extend(Source::words(view, word).map(|at| Finding::new(file, source.line(at), format!("{word}: {what}"))));
    };
    if !is_one_of(file, &GLOMMIO_FILES) && !file.starts_with("reactor") {
        find(&source.code, "glommio", "only the reactor, disk.rs and rt.rs name it");
    }
    if starts_with_one_of(file, &PURE) {
        for word in IMPURE {
            find(&source.shipped, word, "this file is a pure state machine");
        }
    }
    for (at, _) in source.code.match_indices("allow(dead_code").chain(source.code.match_indices("allow(unused")) {
        findings.push(Finding::new(file, source.line(at), "delete what is not used"));
    }
    findings
}

fn is_one_of(file: &Path, files: &[&str]) -> bool {
    files.iter().any(|listed| file == Path::new(listed))
}

/// Whether the file is one of these modules or belongs to one: `src/group` matches `src/group.rs` and `src/group/x.rs`,
/// not `src/groups.rs`.
fn starts_with_one_of(file: &Path, modules: &[&str]) -> bool {
    modules.iter().any(|module| file.with_extension("").starts_with(module))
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
        assert!(findings("src/partition/a.rs", text).is_empty());
    }

    #[test]
    fn a_file_opens_with_its_header() {
        assert_eq!(findings("src/a.rs", "fn a() {}"), ["src/a.rs:1: does not open with //! (what the file owns)"]);
    }

    #[test]
    fn only_a_few_files_may_use_glommio_but_comments_may_name_it() {
        let text = "//! A.\nuse glommio::x;\n";
        assert!(findings("src/rt.rs", text).is_empty());
        assert!(findings("src/shard.rs", "//! A.\n// As glommio does.\n").is_empty());
        assert_eq!(findings("src/rt/ring.rs", text).len(), 1);
    }

    #[test]
    fn a_pure_file_has_no_clock_and_no_await() {
        let text = "//! A.\nasync fn a() { b.await }\nuse std::time::Instant;\n";
        assert_eq!(findings("src/partition/a.rs", text).len(), 3);
        assert_eq!(findings("src/metadata/image.rs", text).len(), 3);
        assert!(findings("src/partitions.rs", text).is_empty());
        assert!(findings("src/metadata/node.rs", text).is_empty());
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
