//! The part of librdkafka's tests that runs in the gate: tests that take seconds.
//!
//! Invariants: the tests are linked with the library that cargo has compiled for our own tests, and only the tests
//! themselves are compiled, so that the gate stays short. Tests that depend on timing are left out.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use project::command::{command, quietly};
use project::install::{Need, ensure_packages, kafka};
use project::workspace;

use super::{Access, CRATE, Job, SETTINGS, Test, run_all};
use crate::brokers;

const NUMBERS: [&str; 22] = [
    "0002", "0003", "0005", "0007", "0008", "0012", "0013", "0016", "0021", "0022", "0029", "0031", "0035", "0039",
    "0044", "0048", "0064", "0073", "0090", "0099", "0112", "0130",
];

/// Object files of the test program itself.
const PROGRAM: [&str; 8] = [
    "test.o",
    "rusage.o",
    "testcpp.o",
    "tinycthread.o",
    "tinycthread_extra.o",
    "rdlist.o",
    "sockem.o",
    "sockem_ctrl.o",
];

/// test.c declares every test. Making the declarations weak lets the program link when only some tests are compiled.
const DECLARATION: &str = "extern int main_##NAME";
const WEAK_DECLARATION: &str = "extern __attribute__((weak)) int main_##NAME";

pub(crate) fn install() -> Result<()> {
    ensure_packages(Need::Build)?;
    ensure_packages(Need::Clients)?;
    kafka::install()?;
    workspace::empty_folder(home())?;
    let compiled = compiled()?;
    for shared in ["src", "src-cpp", "mklove", "Makefile.config"] {
        symlink(compiled.join(shared), home().join(shared))?;
    }
    let tests = home().join("tests");
    quietly(command("cp", ["-r"]).arg(compiled.join("tests")).arg(&tests))?;
    let program = fs::read_to_string(tests.join("test.c"))?;
    ensure!(program.contains(DECLARATION), "librdkafka declares its tests in another way");
    fs::write(tests.join("test.c"), program.replace(DECLARATION, WEAK_DECLARATION))?;
    let mut objects = PROGRAM.map(str::to_owned).to_vec();
    for entry in fs::read_dir(&tests)? {
        let source = entry?.file_name().to_string_lossy().into_owned();
        if let Some(name) =
            source.strip_suffix(".c").filter(|name| NUMBERS.iter().any(|number| name.starts_with(number)))
        {
            objects.push(format!("{name}.o"));
        }
    }
    let cores = std::thread::available_parallelism()?;
    let mut make = command("make", [&format!("-j{cores}"), "-o", "interceptor_test", "test-runner", "CPPFLAGS=-O0 -w"]);
    quietly(make.arg(format!("OBJS={}", objects.join(" "))).current_dir(tests))
}

pub(crate) fn run() -> Result<Vec<Test>> {
    let cluster = brokers(3, &SETTINGS)?;
    let jobs = NUMBERS.map(Job::whole);
    run_all(jobs.to_vec(), &home(), "default", &cluster.bootstrap(), &Access::default())
}

fn home() -> PathBuf {
    workspace::target().join("librdkafka-quick")
}

/// The folder where cargo has compiled librdkafka most recently, in any profile.
fn compiled() -> Result<PathBuf> {
    let mut found = Vec::new();
    for profile in folders(&workspace::target())? {
        for package in folders(&profile.join("build")).unwrap_or_default() {
            let library = package.join("out/src/librdkafka.a");
            if package.file_name().is_some_and(|name| name.to_string_lossy().starts_with(CRATE)) && library.exists() {
                found.push((fs::metadata(library)?.modified()?, package.join("out")));
            }
        }
    }
    found.into_iter().max().map(|(_, folder)| folder).context("librdkafka is not compiled yet: cargo test --no-run")
}

fn folders(parent: &Path) -> Result<Vec<PathBuf>> {
    fs::read_dir(parent)?.map(|entry| Ok(entry?.path())).collect()
}
