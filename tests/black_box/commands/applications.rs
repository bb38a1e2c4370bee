//! Lints and runs the programs of the page for application developers, inside that page's script for tests.
//!
//! Invariants: the page has the only copy of each program.

use std::fs;
use std::path::Path;

use super::first_steps::free_port;
use crate::support::broker::cli;
use crate::support::clients::{Output, build_go, installed, program, succeed};
use crate::support::manual::Manual;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// The page's first block in a language.
fn block(language: &str) -> String {
    let page = fs::read_to_string(Path::new(ROOT).join("docs/start/applications.md")).expect("the page exists");
    let code = page.split("```").find_map(|it| it.strip_prefix(language)?.strip_prefix('\n'));
    code.expect("the page has such a block").to_owned()
}

/// A manual whose folder has the program in this language as `file`.
fn with_example(language: &str, file: &str) -> Manual {
    let manual = Manual::open("");
    fs::write(manual.folder().join(file), block(language)).expect("it can be written");
    manual
}

fn assert_sends_reads_and_commits(manual: &Manual, command: &str) {
    // The group gets only the second order if the example has committed the first, in the partition of its key.
    let tests = format!(
        "{command}
         echo ann:cake | chronik produce orders --key-separator : -b $BROKERS >&2
         chronik consume orders -g billing --until-end --format '{{value}} at {{offset}}' -b $BROKERS"
    );
    let port = free_port();
    let script = block("sh").replace("19092", &port.to_string()).replace("23092", &(port + 4000).to_string());
    let script = script.replace("./run-tests", &tests);
    // `$!` must be the program, not the subshell of a function.
    let setting = format!("unset -f chronik; hash -p '{}' chronik; export TMPDIR=$PWD", cli().display());
    let Output { status, stdout, stderr } = manual.shell(&format!("{setting}\n{script}"));
    assert!(status.success() && stdout.ends_with("ann ordered tea\ncake at 1\n"), "{stdout}\n{stderr}");
    assert_eq!(manual.shell("find . -name 'chronik-dev-*'").stdout, "");
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_java_example_works() {
    let (manual, jars) = (with_example("java", "Orders.java"), installed("kafka-tools"));
    // Two lints are off because they are about the manifests and annotations of the jars.
    let flags = ["-J-XX:TieredStopAtLevel=1", "-proc:none", "-Xlint:all,-path,-classfile", "-Werror", "-cp"];
    succeed(program("javac").args(flags).arg(jars.join("*")).arg(manual.folder().join("Orders.java")));
    assert_sends_reads_and_commits(&manual, &format!("java '@{0}/tool.flags' -cp '{0}/*:.' Orders", jars.display()));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_python_example_works() {
    let (manual, programs) = (with_example("python", "orders.py"), installed("clients").join("bin"));
    let lint = "ruff check --quiet --isolated --select ANN,B,E,F,I --line-length 120 orders.py";
    assert_sends_reads_and_commits(&manual, &format!("'{0}'/{lint}; '{0}'/python orders.py", programs.display()));
}

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_go_example_works() {
    let manual = with_example("go", "main.go");
    let folder = manual.folder();
    for file in ["go.mod", "go.sum"] {
        fs::copy(Path::new(ROOT).join("tests/black_box/support/go_reader").join(file), folder.join(file)).unwrap();
    }
    assert_eq!(succeed(program("go").arg("fmt").current_dir(folder)), "", "gofmt changes the example");
    assert_sends_reads_and_commits(&manual, &format!("'{}'", build_go(folder, folder).display()));
}
