//! Builds librdkafka's test program with only some of its tests, and without optimisation.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Result, ensure};
use project::command::{command, quietly};

use super::make;

/// The object files that the test program needs whichever tests it has.
const COMMON_OBJECTS: [&str; 8] = [
    "test.o",
    "rusage.o",
    "testcpp.o",
    "tinycthread.o",
    "tinycthread_extra.o",
    "rdlist.o",
    "sockem.o",
    "sockem_ctrl.o",
];

const UNOPTIMISED: &str = "CPPFLAGS=-O0 -w";

/// test.c declares every test. Making the declarations weak lets the program link when only some tests are compiled.
const DECLARATION: &str = "extern int main_##NAME";
const WEAK_DECLARATION: &str = "extern __attribute__((weak)) int main_##NAME";

/// Builds the test program in `home`, with only the tests that have these `numbers`. `library` is a folder in which
/// the C library has been compiled, but not its wrapper for C++.
pub(super) fn build(library: &Path, home: &Path, numbers: &[&str]) -> Result<()> {
    for shared in ["src", "config.h", "mklove", "Makefile.config"] {
        symlink(library.join(shared), home.join(shared))?;
    }
    quietly(command("cp", ["-r"]).arg(library.join("src-cpp")).arg(library.join("tests")).arg(home))?;
    make(&home.join("src-cpp"), &["librdkafka++.a", UNOPTIMISED])?;
    let tests = home.join("tests");
    let program = fs::read_to_string(tests.join("test.c"))?;
    ensure!(program.contains(DECLARATION), "librdkafka declares its tests in another way");
    fs::write(tests.join("test.c"), program.replace(DECLARATION, WEAK_DECLARATION))?;
    let mut objects = COMMON_OBJECTS.map(str::to_owned).to_vec();
    for entry in fs::read_dir(&tests)? {
        let source = entry?.file_name().to_string_lossy().into_owned();
        if let Some(name) =
            source.strip_suffix(".c").filter(|name| numbers.iter().any(|number| name.starts_with(number)))
        {
            objects.push(format!("{name}.o"));
        }
    }
    let objects = format!("OBJS={}", objects.join(" "));
    make(&tests, &["-o", "interceptor_test", "test-runner", UNOPTIMISED, &objects])
}
