//! Java applications: fetches the jars listed in `tests/clients/NAME/pom.xml`, and runs the programs in that folder.
//!
//! Invariants: if the pom has changed since the jars were fetched, they are fetched again.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result};

use super::logs;
use crate::command::{command, quietly};
use crate::peer::{Node, Start};
use crate::tools::{Need, ensure_packages, fetch_jars, install_kafka, kafka_jars, kafka_version};
use crate::workspace;

/// Placeholder port for programs whose readiness is not checked through a port.
const NO_PORT: u16 = 0;
/// Folder for the programs' data. `TEMPORARY` is for their temporary files, which remain when a program is killed.
const STORED: &str = "stored";
const TEMPORARY: &str = "temporary";

/// Fetches the jars if necessary, and compiles the programs.
pub(crate) fn install(client: &str) -> Result<()> {
    ensure_packages(Need::Clients)?;
    ensure_packages(Need::Suites)?;
    install_kafka()?;
    let (sources, home) = (workspace::root().join("tests/clients").join(client), home(client));
    let pom = fs::read_to_string(sources.join("pom.xml")).with_context(|| format!("the pom of {client}"))?;
    let pom = pom.replace("${kafka.version}", &kafka_version()?);
    let stamp = home.join(".installed");
    if !fs::read_to_string(&stamp).is_ok_and(|installed| installed == pom) {
        println!("fetching the jars of {client} from Maven Central");
        empty(home.clone())?;
        fs::write(home.join("pom.xml"), &pom)?;
        fetch_jars(&home.join("pom.xml"), &home)?;
        fs::write(stamp, pom)?;
    }
    empty(home.join(TEMPORARY))?;
    for entry in fs::read_dir(&sources)? {
        let program = entry?.path();
        if program.extension().is_some_and(|extension| extension == "java") {
            let mut compiler = command("javac", ["-proc:none", "-cp"]);
            quietly(compiler.arg(class_path(client)).arg("-d").arg(&home).arg(program))?;
        }
    }
    Ok(())
}

/// The folder with a client's jars and compiled programs.
pub(crate) fn home(client: &str) -> PathBuf {
    workspace::target().join("java-clients").join(client)
}

/// Returns an empty folder for the data of a client's programs.
pub(crate) fn empty_folder(client: &str) -> Result<PathBuf> {
    empty(home(client).join(STORED))
}

fn empty(folder: PathBuf) -> Result<PathBuf> {
    if folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| folder.display().to_string())?;
    }
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    Ok(folder)
}

pub(crate) struct Program {
    pub process: Node,
    log: PathBuf,
}

impl Program {
    pub(crate) fn start(client: &'static str, class: &str, arguments: &[&str]) -> Result<Self> {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let mut java = command("java", ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
        java.arg(format!("-Dlog4j2.configurationFile={}", kafka_jars().join("log4j2.properties").display()));
        java.arg(format!("-Djava.io.tmpdir={}", home(client).join(TEMPORARY).display()));
        java.arg("-cp").arg(class_path(client)).arg(class).args(arguments);
        let number = STARTED.fetch_add(1, Ordering::Relaxed) + 1;
        let log = logs(client)?.join(format!("program-{number}.log"));
        let start = Start { name: client, port: NO_PORT, command: java, is_ready: |_| true, log: log.clone() };
        Ok(Self { process: Node::start(start)?, log })
    }

    /// All output of the program, including that from before a restart.
    pub(crate) fn said(&self) -> Result<String> {
        fs::read_to_string(&self.log).with_context(|| self.log.display().to_string())
    }
}

/// A client's own jars come first, because it may need another release of Kafka's jars.
fn class_path(client: &str) -> String {
    let (home, kafka) = (home(client), kafka_jars());
    format!("{home}:{home}/*:{kafka}/*", home = home.display(), kafka = kafka.display())
}
