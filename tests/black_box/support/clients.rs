//! Runs third-party programs: Kafka's tools on a JVM, Python scripts, kcat.
//!
//! Invariants: each run has a time limit; a program that exceeds it is killed, and the test fails with its output.
//! A missing program fails the test.
//! Not here: installing them (`cargo xtask tools`).

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use super::require_mark;

/// A third-party client that runs longer than this is considered stuck.
const LIMIT: Duration = Duration::from_secs(90);

const MISSING: &str = "is not installed; `cargo xtask tools` installs what the gate needs";

/// The programs that a test may use without `#[ignore]`, so that a plain `cargo test` needs no others.
const ON_EVERY_MACHINE: [&str; 5] = ["bash", "cc", "cp", "find", "sh"];

pub(crate) struct Output {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

/// The command for `org.apache.kafka.tools.<class>`. The arguments are separated by spaces.
pub(crate) fn kafka_tool(class: &str, arguments: &str) -> Command {
    let (jars, mut java) = (installed("kafka-tools"), program("java"));
    java.arg(format!("@{}/tool.flags", jars.display())).arg("-cp").arg(jars.join("*"));
    java.arg(format!("org.apache.kafka.tools.{class}")).args(arguments.split_whitespace());
    java
}

/// A JVM for Apache Kafka's broker, which starts quickly.
pub(crate) fn java() -> Command {
    let (jars, mut java) = (installed("kafka-tools"), program("java"));
    java.args(["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
    java.arg(format!("-XX:SharedArchiveFile={}", jars.join("classes.jsa").display())).arg("-Xlog:cds*=off");
    java.arg(format!("-Dlog4j2.configurationFile={}", jars.join("log4j2.properties").display()));
    java.arg("-cp").arg(jars.join("*"));
    java
}

/// Runs one of Kafka's tools against a broker, and returns its standard output. Panics if the tool fails.
pub(crate) fn run_tool(class: &str, bootstrap: &str, arguments: &str) -> String {
    succeed(&mut kafka_tool(class, &format!("--bootstrap-server {bootstrap} {arguments}")))
}

/// Runs a script of tests/black_box/python with these arguments, and returns its standard output.
pub(crate) fn python(script: &str, arguments: &[&str]) -> String {
    succeed(&mut python_command(script, arguments))
}

pub(crate) fn python_command(script: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(installed("clients").join("bin/python"));
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/black_box/python").join(script)).args(arguments);
    command
}

/// Checks the Go program in `sources`, builds it into `folder`, and returns its path. Relative `sources` lie in
/// tests/black_box.
pub(crate) fn build_go(sources: impl AsRef<Path>, folder: &Path) -> PathBuf {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/black_box").join(sources);
    let binary = folder.join("reader");
    for arguments in [&["vet"][..], &["build", "-o", binary.to_str().expect("a path in UTF-8")]] {
        let output =
            run(program("go").args(arguments).envs(project::build::QUICK_GO).current_dir(&sources), b"", 7 * LIMIT);
        assert!(output.status.success(), "go {arguments:?}: {}", output.stderr);
    }
    binary
}

/// Runs kcat, and returns its standard output.
pub(crate) fn kcat(arguments: &[&str], input: &[u8]) -> String {
    succeed_with_input(program("kcat").args(arguments), input)
}

/// Runs a program, and returns its standard output. Panics if it fails.
pub(crate) fn succeed(command: &mut Command) -> String {
    succeed_with_input(command, b"")
}

pub(crate) fn succeed_with_input(command: &mut Command, input: &[u8]) -> String {
    let Output { status, stdout, stderr } = run(command, input, LIMIT);
    assert!(status.success(), "{command:?} ended with {status}\n{stdout}\n{stderr}");
    stdout
}

/// Copies a data directory as an operator would, without any flush. `sparse` is `cp`'s option for holes.
pub(crate) fn copy_folder(from: &Path, to: &Path, sparse: &str) {
    succeed(program("cp").args(["-a", &format!("--sparse={sparse}")]).args([from, to]));
}

/// The command for an installed program. Panics if the program is missing.
pub(crate) fn program(name: &str) -> Command {
    if !ON_EVERY_MACHINE.contains(&name) {
        require_mark("cargo xtask tools", name);
    }
    // The `sbin` folders may be in root's `PATH` only.
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default());
    assert!(std::env::split_paths(&path).any(|folder| folder.join(name).exists()), "{name} {MISSING}");
    let mut command = Command::new(name);
    command.env("PATH", path);
    command
}

/// Runs a program with this input. Panics if it takes longer than `limit`.
pub(crate) fn run(command: &mut Command, input: &[u8], limit: Duration) -> Output {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let line = format!("{command:?}");
    let mut child = harness::process::spawn(command).unwrap_or_else(|error| panic!("{line}: {error}"));
    let mut stdin = child.stdin.take().expect("asked for");
    let stdout = read_aside(child.stdout.take().expect("asked for"));
    let stderr = read_aside(child.stderr.take().expect("asked for"));
    let input = input.to_vec();
    // A program may close its input without reading all of it. That is not an error.
    std::thread::spawn(move || stdin.write_all(&input));
    let ended = harness::poll(limit, Duration::from_millis(5), &line, || Ok(child.try_wait()?));
    if ended.is_err() {
        child.kill().and_then(|()| child.wait()).expect("our own child");
    }
    let (stdout, stderr) = (stdout.join().expect("a reader"), stderr.join().expect("a reader"));
    Output { status: ended.unwrap_or_else(|error| panic!("{error}\n{stdout}\n{stderr}")), stdout, stderr }
}

fn read_aside(mut stream: impl Read + Send + 'static) -> std::thread::JoinHandle<String> {
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        // Output from before an error is still worth showing.
        let _end = stream.read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// The folder in which `cargo xtask tools` has installed some clients. Panics if they are missing.
pub(crate) fn installed(name: &str) -> PathBuf {
    require_mark("cargo xtask tools", name);
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name(name);
    assert!(folder.join(".installed").exists(), "{} {MISSING}", folder.display());
    folder
}
