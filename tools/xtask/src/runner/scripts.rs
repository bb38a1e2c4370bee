//! Lints the source code that is not Rust, and checks its types.
//!
//! Invariants: files are found by their extension or their `#!` line, so a new script is checked without being listed.
//!   A script for an interpreter that has no checker here is an error. Every checker runs, even after another has failed.
//! Not here: the manual's Java and Go, which tests/black_box/commands/applications.rs checks before it runs them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use project::build::QUICK_GO;
use project::command::{capture, command, quietly, run};
use project::install::{self, kafka, once};
use project::workspace;

use crate::package::ansible;

/// The folder with the status page's script, its `tsconfig.json`, and the `package.json` that pins JavaScript's checkers.
const STATUS_PAGE: &str = "crates/broker/admin/src/page";
/// The clients of `cargo xtask compare`. They lie in `tests/`, but are no tests, so their Python needs annotations.
const COMPARE_CLIENTS: &str = "tests/clients/compare";
/// Folders with Go that this step does not vet, because it would first have to compile further Kafka clients. The
/// black-box tests vet their programs when they build them.
const GO_WITHOUT_VET: [&str; 2] = ["tests/black_box", "tests/clients/take-over"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Language {
    Shell,
    Python,
    Java,
    Go,
    JavaScript,
    C,
}

impl Language {
    const ALL: [Language; 6] = [Self::Shell, Self::Python, Self::Java, Self::Go, Self::JavaScript, Self::C];

    /// The language of a file with this path and text. `None` for Rust, and for files that are not source code.
    fn of(file: &Path, text: &str) -> Result<Option<Language>> {
        Ok(Some(match file.extension().and_then(|extension| extension.to_str()) {
            Some("sh" | "bash") => Self::Shell,
            Some("py") => Self::Python,
            Some("java") => Self::Java,
            Some("go") => Self::Go,
            Some("js" | "mjs" | "cjs") => Self::JavaScript,
            Some("c") => Self::C,
            _ => match interpreter(text) {
                None => return Ok(None),
                Some("sh" | "bash") => Self::Shell,
                Some("python3") => Self::Python,
                Some(other) => bail!("{}: add a checker for {other} to {}", file.display(), file!()),
            },
        }))
    }

    /// Runs this language's checkers on `files`, which are absolute or relative to the repository's root.
    fn check(self, files: &[PathBuf]) -> Result<()> {
        match self {
            Self::Shell => run(&mut command("shellcheck", files)),
            Self::Python => check_python(files),
            Self::Java => check_java(files),
            Self::Go => check_go(files),
            Self::JavaScript => check_javascript(files),
            Self::C => check_c(files),
        }
    }
}

pub(super) fn check() -> Result<()> {
    install::linters()?;
    let sources = find_sources()?;
    let results = Language::ALL.map(|language| {
        let in_language = sources.iter().filter(|(its_language, _)| *its_language == language);
        language.check(&Vec::from_iter(in_language.map(|(_, file)| file.clone())))
    });
    let errors = results.into_iter().chain([ansible::lint()]).filter_map(Result::err);
    let errors = Vec::from_iter(errors.map(|error| format!("{error:#}")));
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

/// Returns all files in one of the languages. Among them are the Python blocks of the Markdown pages, which this
/// function copies into files below the build folder.
fn find_sources() -> Result<Vec<(Language, PathBuf)>> {
    let examples = workspace::empty_folder(workspace::target().join("manual-examples"))?;
    let mut sources = Vec::new();
    for file in workspace::files()? {
        let bytes = fs::read(workspace::root().join(&file)).with_context(|| file.display().to_string())?;
        let Ok(text) = String::from_utf8(bytes) else { continue };
        if file.extension().is_some_and(|extension| extension == "md") {
            let page = file.with_extension("").display().to_string().replace(['/', '-', '.'], "_");
            for (code, number) in python_blocks(&text).zip(1..) {
                let example = examples.join(format!("{page}_{number}.py"));
                fs::write(&example, code)?;
                sources.push((Language::Python, example));
            }
        } else if let Some(language) = Language::of(&file, &text)? {
            sources.push((language, file));
        }
    }
    Ok(sources)
}

/// The name of the program that the `#!` line of a script starts, directly or through `env`.
fn interpreter(text: &str) -> Option<&str> {
    let line = text.lines().next()?.strip_prefix("#!")?.trim_start().strip_prefix('/')?;
    let mut names = line.split_whitespace().filter_map(|word| word.rsplit('/').next());
    names.find(|name| *name != "env" && !name.starts_with('-'))
}

fn python_blocks(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").filter_map(|block| block.strip_prefix("python\n"))
}

/// Lints all files. Those that are not tests must also have type annotations, and pass mypy.
fn check_python(files: &[PathBuf]) -> Result<()> {
    let programs = workspace::target().join("clients/bin");
    let ruff = |rules: &str, files: &[&PathBuf]| {
        let mut ruff = command(programs.join("ruff"), ["check", "--quiet", "--no-cache", "--isolated"]);
        run(ruff.args(["--select", rules, "--line-length", "120", "--target-version", "py315"]).args(files))
    };
    let is_test = |file: &&PathBuf| file.starts_with("tests") && !file.starts_with(COMPARE_CLIENTS);
    let (tests, annotated): (Vec<_>, Vec<_>) = files.iter().partition(is_test);
    let mut mypy = command(programs.join("mypy"), ["--strict", "--no-error-summary", "--cache-dir=/dev/null"]);
    ruff("B,E,F,I", &tests).and(ruff("ANN,B,E,F,I", &annotated)).and(run(mypy.args(&annotated)))
}

/// Compiles the files with all lints. A file in a folder with a `pom.xml`, or below one, is left out: it needs jars that
/// only its own test suite downloads.
fn check_java(files: &[PathBuf]) -> Result<()> {
    let has_own_jars =
        |file: &Path| file.ancestors().any(|folder| workspace::root().join(folder).join("pom.xml").exists());
    kafka::compile(files.iter().filter(|file| !has_own_jars(file)), tempfile::tempdir()?.path())
}

fn check_go(files: &[PathBuf]) -> Result<()> {
    let unformatted = capture(command("gofmt", ["-l"]).args(files))?;
    ensure!(unformatted.is_empty(), "run `gofmt -w` on these files:\n{unformatted}");
    let to_vet = files.iter().filter(|file| !GO_WITHOUT_VET.iter().any(|folder| file.starts_with(folder)));
    let mut folders = Vec::from_iter(to_vet.filter_map(|file| file.parent()));
    folders.dedup();
    folders.iter().try_for_each(|folder| run(command("go", ["vet", "-C"]).arg(folder).envs(QUICK_GO)))
}

/// Lints all files. TypeScript's compiler also checks the status page's script, by its JSDoc types.
fn check_javascript(files: &[PathBuf]) -> Result<()> {
    let home = workspace::target().join("script-checkers");
    let manifest = workspace::read(format!("{STATUS_PAGE}/package.json"))?;
    once(&home, &manifest, || {
        fs::write(home.join("package.json"), &manifest)?;
        quietly(command("npm", ["install", "--include=dev", "--no-audit", "--no-fund"]).current_dir(&home))
    })?;
    let programs = home.join("node_modules/.bin");
    let mut oxlint = command(programs.join("oxlint"), ["--deny-warnings", "--warn", "suspicious"]);
    run(&mut command(programs.join("tsc"), ["--project", STATUS_PAGE])).and(run(oxlint.args(files)))
}

fn check_c(files: &[PathBuf]) -> Result<()> {
    let mut gcc = command("gcc", ["-std=gnu23", "-fsyntax-only", "-Wall", "-Wextra", "-Werror"]);
    // The failing disk and the limited drive are FUSE programs, and FUSE's header needs these two flags.
    run(gcc.args(["-D_FILE_OFFSET_BITS=64", "-I/usr/include/fuse3"]).args(files))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_found_by_its_extension_or_its_first_line() {
        for (file, text, language) in [
            ("a.bash", "", Some(Language::Shell)),
            ("a.test.mjs", "", Some(Language::JavaScript)),
            ("postinst", "#!/bin/sh -e\n", Some(Language::Shell)),
            ("run", "#! /usr/bin/env -S python3 -u\n", Some(Language::Python)),
            ("a.rs", "#![expect(unsafe_code)]\n", None),
            ("LICENSE", "", None),
        ] {
            assert_eq!(Language::of(Path::new(file), text).unwrap(), language, "{file}");
        }
    }

    #[test]
    fn a_script_without_a_checker_is_refused() {
        let error = Language::of(Path::new("report"), "#!/usr/bin/perl\n").unwrap_err().to_string();
        assert!(error.starts_with("report: add a checker for perl"), "{error}");
    }

    #[test]
    fn only_the_python_blocks_of_a_page_are_taken() {
        let page = "```python\na = 1\n```\ntext\n```sh\npython\n```\n```python\nb = 2\n```\n";
        assert_eq!(Vec::from_iter(python_blocks(page)), ["a = 1\n", "b = 2\n"]);
    }
}
