//! Java applications: fetches the jars listed in `tests/clients/NAME/pom.xml`, and runs the programs in that folder.
//!
//! Invariants: if the pom has changed since the jars were fetched, they are fetched again.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use harness::process::Process;
use project::command::{command, quietly};
use project::install::{Need, ensure_packages, kafka, once};
use project::workspace;

use super::logs;

/// Folder for the programs' data. `TEMPORARY` is for their temporary files, which remain when a program is killed.
const STORED: &str = "stored";
const TEMPORARY: &str = "temporary";

/// For a JVM that starts quickly.
pub(crate) const FLAGS: [&str; 3] = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];

/// Fetches the jars if necessary, and compiles the programs. Returns the version of Kafka's jars.
pub(crate) fn install(client: &str) -> Result<String> {
    ensure_packages(Need::Clients)?;
    ensure_packages(Need::Suites)?;
    kafka::install()?;
    let (sources, home) = (workspace::root().join("tests/clients").join(client), home(client));
    let pom = workspace::read(sources.join("pom.xml"))?.replace("${kafka.version}", &kafka::version()?);
    once(&home, &pom, || {
        fs::write(home.join("pom.xml"), &pom)?;
        kafka::fetch_jars(&home.join("pom.xml"), &home)
    })?;
    workspace::empty_folder(home.join(TEMPORARY))?;
    let mut programs: Vec<PathBuf> = fs::read_dir(&sources)?.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    programs.retain(|file| file.extension().is_some_and(|extension| extension == "java"));
    if !programs.is_empty() {
        let class_path = format!("{}{}/*", class_path(client), kafka::jars().display());
        quietly(command("javac", ["-proc:none", "-cp", &class_path, "-d"]).arg(&home).args(programs))?;
    }
    kafka::version()
}

/// The folder with a client's jars and compiled programs.
pub(crate) fn home(client: &str) -> PathBuf {
    workspace::target().join("java-clients").join(client)
}

/// Returns an empty folder for the data of a client's programs.
pub(crate) fn empty_folder(client: &str) -> Result<PathBuf> {
    workspace::empty_folder(home(client).join(STORED))
}

pub(crate) fn start(client: &str, class: &str, arguments: &[&str]) -> Result<Process> {
    static STARTED: AtomicUsize = AtomicUsize::new(0);
    let mut java = program(client, class)?;
    java.args(arguments).envs(super::security::variables());
    let number = STARTED.fetch_add(1, Ordering::Relaxed) + 1;
    let mut process = Process::new(java, logs(client)?.join(format!("program-{number}.log")))?;
    process.start()?;
    Ok(process)
}

/// The command that runs a class of the client or of Kafka.
pub(crate) fn program(client: &str, class: &str) -> Result<Command> {
    let mut java = kafka::java(&FLAGS, &class_path(client))?;
    java.arg(format!("-Djava.io.tmpdir={}", home(client).join(TEMPORARY).display())).arg(class);
    Ok(java)
}

/// What comes before Kafka's jars on the class path, because a client may need another release of them.
fn class_path(client: &str) -> String {
    format!("{home}:{home}/*:", home = home(client).display())
}
